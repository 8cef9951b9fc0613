"""Programs in the background, and the guarantee that none is left behind."""

import contextlib
import functools
import os
import secrets
import select
import signal
import subprocess
import sys
from pathlib import Path

from .waiting import until

VARIABLE = "CORACLE_TEST_OWNER"

# Under `&` or nohup these signals are ignored, and the tested programs would inherit that. They don't inherit a handler.
for number in (signal.SIGINT, signal.SIGHUP):
    if signal.getsignal(number) == signal.SIG_IGN:
        signal.signal(number, lambda *_: None)


def tail(path, lines=30):
    return "\n".join(
        Path(path).read_text(errors="replace")[-20_000:].splitlines()[-lines:]
    )


def has_exited(pid, seconds=0):
    """Waits that long for a process to exit. It need not be a child."""
    try:
        descriptor = os.pidfd_open(pid)
    except ProcessLookupError:
        return True
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    try:
        return bool(poll.poll(seconds * 1000))
    finally:
        os.close(descriptor)


class Owner:
    """Marks processes with an environment variable, which their descendants inherit even if they detach.

    Owners nest: killing one's processes also kills those of the owners that were created while it was `adopting`.
    """

    def __init__(self, mark=None):
        self.mark = (
            mark
            or f"{os.environ.get(VARIABLE) or watchdog().mark}{secrets.token_hex(4)}/"
        )

    def environment(self, base=None):
        return {**(os.environ if base is None else base), VARIABLE: self.mark}

    def pids(self):
        found = []
        for name in filter(str.isdigit, os.listdir("/proc")):
            with (
                contextlib.suppress(OSError),
                open(f"/proc/{name}/environ", "rb") as file,
            ):
                if f"{VARIABLE}={self.mark}".encode() in file.read():
                    found.append(int(name))
        return found

    def kill_all(self):
        while pids := self.pids():
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            for pid in pids:
                has_exited(pid, 60)

    @contextlib.contextmanager
    def adopting(self):
        """Owns every process that starts during the block, and kills them at its end."""
        before = os.environ[VARIABLE]
        os.environ[VARIABLE] = self.mark
        try:
            yield self
        finally:
            os.environ[VARIABLE] = before
            self.kill_all()


@functools.cache
def watchdog():
    """The outermost owner. A helper kills its processes when this process ends, even by SIGKILL."""
    owner = Owner(f"{secrets.token_hex(8)}/")
    program = "import sys; from harness import Owner; sys.stdin.read(); Owner(sys.argv[1]).kill_all()"
    owner.helper = subprocess.Popen(
        [sys.executable, "-c", program, owner.mark],
        cwd=Path(__file__).parents[1],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    os.environ[VARIABLE] = owner.mark
    return owner


class Process(subprocess.Popen):
    """A program in the background. Its output is appended to the file `log`, if that is given. Other options are Popen's.

    `close`, or the end of a `with` block, kills it and all its descendants.
    """

    def __init__(self, *words, log=None, env=None, **options):
        self.owner, self.log = Owner(), log and Path(log)
        with open(log, "ab") if log else contextlib.nullcontext() as file:
            self.log_start = file.tell() if log else 0
            defaults = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
            super().__init__(
                [str(word) for word in words],
                env=self.owner.environment(env),
                **defaults | options,
            )

    def __exit__(self, *exception):
        self.close()
        super().__exit__(*exception)

    def close(self):
        self.kill()
        self.wait()
        self.owner.kill_all()

    def output(self):
        """What this process has written to its log."""
        return self.log.read_bytes()[self.log_start :].decode(errors="replace")

    def wait_for(self, text, count=1, seconds=60):
        def has_printed():
            code = self.poll()
            found = self.output().count(text) >= count
            assert found or code is None, (
                f"{self.args[0]} exited with {code} before it printed '{text}':\n{tail(self.log)}"
            )
            return found

        until(f"{self.log.name} has '{text}'", has_printed, seconds)
        return self
