"""Measures everything in docs/performance.md and in the README's table, and writes both pages.

    Tests/Benchmarks/run publish                   # all parts that this build lacks; about 40 minutes on two cores
    Tests/Benchmarks/run publish --only zones      # measure these parts again
    Tests/Benchmarks/run publish --only zones --keep   # and keep the other figures, although they are from an older commit
    Tests/Benchmarks/run publish --smoke --root COPY   # tiny durations, to test the scripts on a copy of the pages

The pages are written after each part. If a part fails, the others still run, and the next call measures only what is missing. Stored
results are dropped when the commit, the programs or the machine change. Run it on an idle machine.

With --keep, the README's first table is rewritten only when both `throughput` and `memory` have results.

Needs a release build of the current commit (BIN names another directory), valkey-server and valkey-benchmark 9, openssl,
redis-server, redis-benchmark and redis-py. The part `zones` also needs etcd, and `gigabytes` 20 GB of RAM and
60 GB of disk.
"""

import argparse
import dataclasses
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

from harness import ROOT, built, require, run
from support import BENCHMARKS, pages

COMMAND: str = "Tests/Benchmarks/run publish"
STORE: str = ".build/published-benchmarks.json"


@dataclasses.dataclass(frozen=True)
class Part:
    """docs/performance.md states these sizes."""

    benchmark: str
    options: str
    smoke_options: str
    # The option that names a peer's program.
    peer: str | None = None
    runs: int = 1


PARTS: dict[str, Part] = {
    "throughput": Part("compare", "9 0.4 --loads table", "1 0.02 --loads table", "valkey"),
    "workloads": Part("workloads", "--rounds 5 --seconds 0.3", "--rounds 1 --seconds 0.02 --only publish-1,fcall", "valkey"),
    "threads": Part("threads", "--rounds 5", "--rounds 1 --requests 2000", "valkey"),
    "search": Part("search", "", "--documents 1000 --vectors 100 --requests 200"),
    "memory": Part("server-memory", "--keys 1000000", "--keys 16000", "valkey"),
    "sharding": Part("shard-ratios", "--rounds 5", "--rounds 1"),
    "zones": Part("zones", "2 10 40 --requests 50", "10 --requests 3", "etcd"),
    "failover": Part("failover", "--rounds 7", "--rounds 1"),
    "migration": Part("migration", "--keys 300000", "--keys 2000", runs=3),
    "moves": Part("resharding", "--keys 300000 --baseline 3", "--keys 2000 --baseline 1", runs=3),
    "shards": Part("many-shards", "", "--shards 2"),
    "backups": Part("backup-size", "", "--kinds html", "valkey"),
    "gigabytes": Part("long-run", "--minutes 15 --snapshot-gigabytes 6", "--gigabytes 0.05 --minutes 0.2 --snapshot-gigabytes 0.05", "valkey"),
}


def describe_run(options: argparse.Namespace) -> dict:
    """What the stored results depend on. Exits if a program is missing."""
    require("redis-server")
    programs = {
        "Valkey": require(options.valkey, "install Valkey, or name it with --valkey"),
        "redis-benchmark": require("redis-benchmark"),
    }
    if any(PARTS[name].peer == "etcd" for name in options.only or PARTS) or shutil.which(options.etcd):
        programs["etcd"] = require(options.etcd, "install etcd, or name it with --etcd")
    git, sources = ("git", "-C", ROOT), ("--", "Sources", "Package.swift")
    # The last commit that changed the programs, so that committing the pages does not drop the results.
    commit = run(*git, "log", "-1", "--format=%h", *sources).stdout.strip()
    processor = re.search(r"model name\s*: (.*)|$", Path("/proc/cpuinfo").read_text())[1]
    return {
        "command": COMMAND + " --smoke" * options.smoke,
        "commit": commit + (" with local changes" if run(*git, "status", "--porcelain", *sources).stdout else ""),
        "release": re.search(r'let coracle: String = "(.*)"', (ROOT / "Sources/Node/Version.swift").read_text())[1],
        "programs": [hashlib.sha256(Path(built(name)).read_bytes()).hexdigest() for name in ("kvd", "kvctl")],
        "versions": {name: re.search(r"\d+\.\d+\.\d+|$", run(path, "--version").stdout)[0] for name, path in programs.items()},
        "processor": processor or os.uname().machine,
        "cores": len(os.sched_getaffinity(0)),
    }


def run_once(part: Part, options: argparse.Namespace, deadline: float) -> list[dict]:
    words = (part.smoke_options if options.smoke else part.options).split()
    words += [f"--{part.peer}", getattr(options, part.peer)] if part.peer else []
    command = [sys.executable, BENCHMARKS / "run", part.benchmark, *words, "--json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            output = process.communicate(timeout=max(0, deadline - time.monotonic()))[0]
        except subprocess.TimeoutExpired:
            raise RuntimeError(f"the limit of {options.minutes:g} minutes was reached") from None
        finally:
            # SIGTERM lets it stop its servers.
            process.terminate()
    values = [json.loads(line) for line in output.splitlines()]
    lines = [line for value in values for line in (value if isinstance(value, list) else [value])]
    # A migration that only missed its own targets of speed is a valid result.
    if process.returncode and not (lines and lines[0].get("isEqual")):
        print(output, end="", file=sys.stderr)
        raise RuntimeError(f"`{part.benchmark}` exited with {process.returncode}")
    return lines


def part_names(text: str) -> list[str]:
    if unknown := [name for name in text.split(",") if name not in PARTS]:
        raise argparse.ArgumentTypeError(f"unknown part '{unknown[0]}'; the parts are {', '.join(PARTS)}")
    return text.split(",")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", type=part_names, metavar="PART,...", help=f"of {', '.join(PARTS)}")
    parser.add_argument("--keep", action="store_true", help="keep the sections without results, marked with their commit")
    parser.add_argument("--valkey", default="valkey-server", metavar="PROGRAM")
    parser.add_argument("--etcd", default="etcd", metavar="PROGRAM")
    parser.add_argument("--minutes", type=float, default=90, help="the time limit (default: %(default)s)")
    parser.add_argument("--smoke", action="store_true", help="use tiny durations, whose figures mean nothing")
    parser.add_argument("--root", type=Path, default=ROOT, help=f"the tree that has the pages and {STORE}")
    options = parser.parse_args()
    description, store, began = describe_run(options), options.root / STORE, time.monotonic()
    stored = json.loads(store.read_text()) if store.exists() else {}
    parts: dict[str, list[dict]] = stored["parts"] if stored.get("run") == description else {}
    # Finds a missing marker before anything is measured.
    pages.render(options.root, description, parts)

    def save() -> None:
        store.parent.mkdir(exist_ok=True)
        store.write_text(json.dumps({"run": description, "parts": parts}))
        for path, text in pages.render(options.root, description, parts, options.keep).items():
            path.write_text(text)

    names, failures = options.only or [name for name in PARTS if name not in parts], []
    for number, name in enumerate(names, 1):
        part, lines = PARTS[name], []
        try:
            for _ in range(1 if options.smoke else part.runs):
                print(f"== {name} (part {number} of {len(names)}, after {time.monotonic() - began:.0f} s)", flush=True)
                lines += run_once(part, options, began + 60 * options.minutes)
        except RuntimeError as error:
            failures.append(f"{name}: {error}")
            continue
        parts[name] = lines
        save()
    if parts:
        save()
        print(f"== the pages have {len(parts)} of {len(PARTS)} parts, after {time.monotonic() - began:.0f} s")
    if failures:
        sys.exit("\n".join([*failures, "The finished parts are stored. Run the command again to measure the others."]))
