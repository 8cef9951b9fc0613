"""The names that kvd and kvctl take as input, as lines of a .names file.

option kvctl cluster up --nodes 3      the subcommand lists the option in its help, and the parser accepts the value
config network epoll                   kvd accepts the line in its configuration file
environment KVCTL_USER                 kvctl's help names the variable
"""

import functools
import re
import subprocess
import tempfile

# Values to try for every option. A list records those that its release accepts; free-text options keep only the first one.
SAMPLES = ["1", "127.0.0.1:7001", "1=127.0.0.1:7101", "0123456789abcdef" * 2, "250..500", "1048576", "15m"]
SAMPLES += ["10", "2026-01-01T00:00:00Z", "pubsub 32mb 8mb 60", "6"]
KEYWORDS = [
    *("on", "off", "yes", "no", "optional", "required", "mutual"),
    *("auto", "epoll", "io_uring", "async", "inline", "thread"),
    *("debug", "info", "notice", "warning", "error"),
    *("set", "get", "incr", "mixed", "transaction"),
    *("man", "bash", "zsh", "fish", "config"),
    *("text", "json", "latest"),
    *("name", "host", "nodes", "subject-alt-name"),
]


def run(binaries, program, *arguments):
    return subprocess.run([binaries / program, *arguments], capture_output=True, text=True, timeout=60, check=False)


@functools.cache
def help_text(binaries, command):
    return run(binaries, *command, "--help").stdout


def listed_options(binaries, command):
    """Returns {spelling: whether it takes a value}."""
    rows = re.findall(r"^  (?:(-\w), )?(--[\w-]+)( <)?", help_text(binaries, command), re.MULTILINE)
    return {spelling: bool(value) for short, long, value in rows for spelling in (short, long) if spelling}


def commands(binaries, command):
    yield command
    for name in re.findall(r"^  ([a-z][\w-]*) ", help_text(binaries, command).partition("SUBCOMMANDS:")[2], re.MULTILINE):
        yield from commands(binaries, (*command, name))


def sample_values(binaries, command, option):
    def accepted(values):
        return [value for value in values if run(binaries, *command, option, value, "--help").returncode == 0]

    keywords = [] if accepted(["no-keyword"]) else accepted(KEYWORDS)
    return keywords or accepted(SAMPLES)[:1]


def documented(binaries):
    """The input names that a release's help mentions."""
    for command in [("kvd",), *commands(binaries, ("kvctl",))]:
        for option, takes_value in listed_options(binaries, command).items():
            if not takes_value:
                yield f"option {' '.join(command)} {option}"
                continue
            values = sample_values(binaries, command, option)
            if not values:
                raise RuntimeError(f"no sample value fits {option} of {' '.join(command)}")
            for value in values:
                yield f"option {' '.join(command)} {option} {value}"
                if command == ("kvd",) and option not in ("--config", "--generate"):
                    yield f"config {option[2:]} {value}"
    for variable in re.findall(r"KVCTL_[A-Z_]+", help_text(binaries, ("kvctl",))):
        yield f"environment {variable}"


def is_input(name):
    return name.startswith(("option ", "config ", "environment "))


def is_accepted(binaries, name):
    kind, *words = name.split()
    if kind == "environment":
        return words[0] in re.findall(r"KVCTL_[A-Z_]+", help_text(binaries, ("kvctl",)))
    if kind == "config":
        return accepts_configuration(binaries, words[0], " ".join(words[1:]))
    place = next(index for index, word in enumerate(words) if word.startswith("-"))
    if len(words) > place + 2:
        words[place + 1 :] = [" ".join(words[place + 1 :])]
    # The parser reads from left to right, so it rejects a bad option or value before it gets to --help.
    return words[place] in listed_options(binaries, tuple(words[:place])) and run(binaries, *words, "--help").returncode == 0


def accepts_configuration(binaries, key, value):
    """kvd reads the file before it looks for required options. With one of those missing, a valid line must not change the error."""
    arguments = ["--id", "1", *(["--data", "1"] if key == "data" else ["--cluster-id", SAMPLES[3]])]

    def error(text):
        with tempfile.NamedTemporaryFile("w") as file:
            file.write(text)
            file.flush()
            return run(binaries, "kvd", "--config", file.name, *arguments).stderr.replace(file.name, "FILE")

    return error(f"{key} {value}\n") == error("")
