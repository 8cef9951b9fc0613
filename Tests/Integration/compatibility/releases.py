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
# The releases that a hold can return to, by cluster version.
HOLDABLE = {6: "303c14ab", 7: "541c7637"}


def extract(archive, directory):
    """It has a stopped cluster in data/, a snapshot, export.rdb and summary.json."""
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
