"""Where the programs are, and running one to completion."""

import dataclasses
import json
import os
import shlex
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
BIN = Path(os.environ.get("BIN") or ROOT / ".build/release").absolute()


def require(program, how="run 'Tests/Integration/install --full'"):
    """The path of a program. If it is missing, the error says `how` to get it."""
    folders = [
        ROOT / ".build/rclone/bin",
        os.environ["PATH"],
        ROOT / ".build/prometheus/usr/bin",
    ]
    path = shutil.which(program, path=os.pathsep.join(map(str, folders)))
    if not path:
        raise RuntimeError(f"{program} is missing: {how}")
    return path


def installed(path):
    """A directory or file that `Tests/Integration/install --full` puts into .build. `path` may be a pattern."""
    found = sorted((ROOT / ".build").glob(path))
    if not found:
        raise RuntimeError(f".build/{path} is missing: run 'Tests/Integration/install --full'")
    return found[0]


def built(name, programs=BIN):
    return require(str(Path(programs, name)), "run '.ci/run release', or set BIN")


@dataclasses.dataclass
class Result:
    code: int
    stdout: str
    stderr: str

    @property
    def output(self):
        return self.stdout + self.stderr

    def json(self):
        return json.loads(self.stdout)


def run(*words, code=0, timeout=300, **options):
    """Runs a program, which must exit with `code`: a number, a tuple of them, or None for any. Options are subprocess.run's."""
    __tracebackhide__ = True
    words = [str(word) for word in words]
    defaults = {"text": True, "errors": "replace"} | (
        {} if "input" in options else {"stdin": subprocess.DEVNULL}
    )
    done = subprocess.run(
        words, capture_output=True, timeout=timeout, check=False, **defaults | options
    )
    result = Result(done.returncode, done.stdout, done.stderr)
    if code is not None and result.code not in (
        code if isinstance(code, tuple) else (code,)
    ):
        raise AssertionError(
            f"{shlex.join(words)} exited with {result.code}, not {code}:\n{result.output}"
        )
    return result


def kvctl(*words, programs=BIN, **options):
    __tracebackhide__ = True
    return run(built("kvctl", programs), *words, **options)
