"""What the tests of encryption share."""
import pathlib, re, subprocess, time

ROOT = pathlib.Path(__file__).resolve().parents[2]
CLUSTER = "000000000000000a000000000000000b"


def block(guide, heading, index=0):
    """A block of code under a heading of a guide."""
    text = (ROOT / "docs/guides" / guide).read_text().split(f"# {heading}\n")[1]
    return re.findall(r"```\w*\n(.*?)```", text, re.S)[index]


def run(*words, code=0, **options):
    """Runs a program that has to end with `code` (None: with any); all that it printed."""
    done = subprocess.run([str(word) for word in words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, errors="replace", timeout=120, **options)
    assert code in (None, done.returncode), f"{words} ended with {done.returncode}:\n{done.stdout}"
    return done.stdout


def expect(part, output):
    assert part in output, f"expected '{part}' in:\n{output}"


def until(what, condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.02)
