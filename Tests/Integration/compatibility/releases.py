"""Earlier releases: what they stored, and their kvd."""

import fcntl
import os
import shutil
from pathlib import Path

from harness import ROOT, require, run

RELEASED = Path(__file__).resolve().parents[1] / "released"
SHARDED_ARCHIVES: list[Path] = sorted(RELEASED.glob("*-sharded.tar.xz"))
ARCHIVES = sorted(set(RELEASED.glob("*.tar.xz")) - set(SHARDED_ARCHIVES))
NAME_LISTS = sorted(RELEASED.glob("*.names"))
# The releases that can run beside this one, and that a hold can return to, by cluster version.
HOLDABLE = {8: "7f0746df"}
# The oldest and the newest cluster version at which a node serves.
FLOOR: int = min(HOLDABLE)
NEWEST: int = max(HOLDABLE) + 1


def version_of(archive: Path) -> int:
    return int(archive.name.partition("-")[0])


def pack(archive: Path, directory: Path, *names: str) -> None:
    reproducible = ["--use-compress-program=xz -9e", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]
    excluded = [f"--exclude={pattern}" for pattern in ("data/node-*.log", "*.pid", "*.unfinished")]
    run("tar", "--create", *reproducible, *excluded, "--file", archive, *names, cwd=directory)


def extract(archive, directory):
    """A release's archive has a stopped cluster in data/, a snapshot, export.rdb and summary.json."""
    require("xz")
    run("tar", "--extract", "--no-same-owner", "--file", archive, "--directory", directory)


def programs_of(commit, products=("kvd",)):
    """The directory of a release's programs: the variable BIN_<commit>, or else a build from the git history, which is kept."""
    if given := os.environ.get(f"BIN_{commit}"):
        return Path(given).absolute()
    source = ROOT / ".build/released" / commit
    source.parent.mkdir(parents=True, exist_ok=True)
    # Tests that run in parallel wait for one build.
    with source.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (source / ".build/debug/kvd").exists():
            check_out(commit, source)
        for product in products:
            if not (source / ".build/debug" / product).exists():
                build(product, source)
    return source / ".build/debug"


def check_out(commit, source):
    found = run("git", "rev-parse", "--verify", f"{commit}^{{commit}}", cwd=ROOT, code=None)
    assert found.code == 0, f"this clone lacks {commit}: run 'git fetch --unshallow', or set BIN_{commit} to its kvd's directory"
    shutil.rmtree(source, ignore_errors=True)
    source.mkdir(parents=True)
    run("git", "archive", "--output", source / "source.tar", commit, cwd=ROOT)
    run("tar", "--extract", "--file", "source.tar", cwd=source)


def build(product, source):
    # A debug build speaks the same protocol, and compiles several times faster. One compiler process per module saves more.
    flags = ["-wmo", "-disable-batch-mode", "-no-emit-module-separately-wmo", "-num-threads", os.cpu_count()]
    options = [
        "-debug-info-format",
        "none",
        "--disable-index-store",
        *(word for flag in flags for word in ("-Xswiftc", flag)),
    ]
    run("swift", "build", *options, "--product", product, cwd=source, timeout=3600)
