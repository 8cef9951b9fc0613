"""Rewrites Sources/kvd/requests.profdata, the profile that guides the optimizer in release builds.

It builds an instrumented kvd in .build/profile, runs common commands and most `workloads` on one shard, and strings on three. It keeps
the counters of the functions that they call often. Needs a release build of kvctl (BIN names another directory) and
redis-benchmark. SwiftPM doesn't know that the profile is an input, so run `swift package clean` before the next build.
"""

import argparse
import dataclasses
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
from pathlib import Path

from harness import BIN, ROOT, Cluster, Node
from support import COMPARE_AND_SET, directory_on_disk, loads, running_cluster
from support.load_clients import LoadClients, encoded_fill

PROFILE: Path = ROOT / "Sources/kvd/requests.profdata"
KEY: str = "key:__rand_int__"
SCRIPT: str = hashlib.sha1(COMPARE_AND_SET.encode()).hexdigest()

# The arguments of redis-benchmark. Most loads have no pipeline, so that the code for an entry runs about as often as the code for a
# command. The compiler treats a branch that no load takes as rare, which is why there are some commands besides SET and GET.
LOADS: list[str] = [
    "-n 30000 -c 1 -d 64 -t set",
    "-n 20000 -c 1 -t get",
    "-n 150000 -c 50 -d 20 -t set,get",
    "-n 300000 -c 50 -P 16 -d 100 -t set,get",
    "-n 1000 -c 10 -d 16384 -r 500 -t set,get",
    "-n 10000 -c 10 -t mset",
    "-n 20000 -c 10 INCR counter:__rand_int__",
    f"-n 20000 -c 10 SET {KEY} value PX 500",
    f"-n 20000 -c 10 DEL {KEY}",
    # Many collections that are stored inline, and one large one of each type.
    "-n 20000 -c 10 -r 3000 HSET hash:__rand_int__ name value",
    "-n 20000 -c 10 -r 3000 HINCRBY hash:__rand_int__ count 1",
    "-n 20000 -c 10 -r 3000 HGETALL hash:__rand_int__",
    "-n 20000 -c 10 -r 3000 SADD set:__rand_int__ member",
    "-n 20000 -c 10 -r 3000 ZINCRBY zset:__rand_int__ 1 member",
    "-n 20000 -c 10 -r 3000 -t lpush,rpop,sadd,hset,zadd",
    f"-n 10000 -c 10 EVALSHA {SCRIPT} 1 {KEY} value value",
    # On keys of its own, the script always writes.
    f"-n 20000 -c 10 -P 16 EVALSHA {SCRIPT} 1 lock:__rand_int__ value value",
    # A queue and a rate limiter, whose changes a savepoint records.
    "-n 4000 -c 10 RPUSH jobs job:__rand_int__:__rand_int__",
    "-n 8000 -c 10 EVAL redis.call('rpush','jobs',redis.call('lpop','jobs')) 0",
    "-n 8000 -c 10 -r 500 EVAL redis.call('incr',KEYS[1])redis.call('expire',KEYS[1],60) 1 limit:__rand_int__",
    # New connections, and a restricted user.
    f"-n 10000 -c 10 -k 0 {loads.LOGIN} GET {KEY}",
    f"-n 32000 -c 10 -P 16 {loads.LOGIN} GET {KEY}",
    f"-n 8000 -c 10 -P 16 {loads.LOGIN} SET {KEY} value",
]
# Loads of the benchmark `workloads`: the number of operations, and the settings that make the load smaller. Together they have a
# fraction of the commands above, so the code that they share with SET and GET stays tuned for those. A write counts on three nodes.
WORKLOADS: dict[str, tuple[int, dict]] = {
    "set-1m": (60, {}),
    "get-100k": (2000, {}),
    "mget-100": (300, {"keys": 10_000, "fill": lambda: loads.strings(10_000)}),
    "scan-match": (200, {"fill": lambda: loads.strings(10_000)}),
    "hgetall-1k": (30, {}),
    "lrem-1k": (4000, {}),
    "sinter-1k": (200, {}),
    "leaderboard-1m": (4000, {"keys": 20_000, "fill": lambda: loads.zset_of(20_000)}),
    "zrange-times": (300, {}),
    "zunionstore-1k": (40, {}),
    "pfcount-week": (100, {}),
    "bitcount-1m": (20, {}),
    "geosearch": (500, {"fill": lambda: loads.places(20_000)}),
    "brpop-hand-off": (10_000, {}),
    "stream-group": (4000, {}),
    "watch-multi": (5000, {}),
    "poll-empty": (10_000, {"clients": 50}),
    "lua-limiter": (4000, {}),
    "lua-cjson": (1000, {}),
    "fcall": (4000, {}),
    "publish-1": (10_000, {}),
    "publish-unheard-p16": (24_000, {}),
    "publish-1000": (500, {"subscribers": ["SUBSCRIBE news"] * 100, "receivers": 100}),
    "publish-patterns": (4000, {"subscribers": list(loads.each(100, "PSUBSCRIBE room:#:*")), "keys": 100}),
    "subscribe-once": (4000, {"clients": 50}),
}
# For three shards. They are lighter, so that the functions that both kinds of cluster use stay tuned for one shard.
SHARDED_LOADS: list[str] = [
    "-n 30000 -c 10 -d 64 -t set,get",
    "-n 30000 -c 50 -P 16 -d 64 -t set,get",
    "-n 12000 -c 50 -t mset",
    "-n 20000 -c 50 MGET" + f" {KEY}" * 10,
]
THREADED_LOAD: str = "-n 60000 -c 200 -d 64 -t set,get"
# A function is left out if none of its branches ran this often. It is then compiled as without a profile, not as rare code.
# Package.swift has the same threshold for hot code.
COUNT_MIN: int = 10_000
# One short script says little about the interpreter.
EXCLUDED_PREFIXES: tuple[str, ...] = ("$s3Lua", "$s9Scripting")
# About four fifths of the hot code that a fresh profile yields on x86-64.
HOT_BYTES_MIN: int = 540_000


def run(*words: object) -> str:
    return subprocess.run(list(map(str, words)), check=True, stdout=subprocess.PIPE, text=True).stdout


def check() -> None:
    """A function that has changed no longer matches its counters, so the compiler leaves it out of the section of hot code."""
    found: re.Match | None = re.search(r"^\.text\.hot +(\d+)", run("size", "-A", BIN / "kvd"), re.MULTILINE)
    size: int = int(found[1]) if found else 0
    print(f"the profile marks {size:,} bytes of kvd as hot code")
    if size < HOT_BYTES_MIN:
        sys.exit(f"the minimum is {HOT_BYTES_MIN:,} bytes; run `swift package clean` and rebuild, or record a new profile")


def toolchain_program(name: str) -> Path:
    """The system's LLVM may use another profile format than the Swift toolchain's."""
    resources: str = re.search(r'"runtimeResourcePath": "(.*)"', run("swiftc", "-print-target-info"))[1]
    return Path(resources).parents[1] / "bin" / name


def build_instrumented() -> Path:
    scratch: Path = ROOT / ".build/profile"
    runtime: str = run(
        toolchain_program("clang"), f"-print-file-name=lib/linux/libclang_rt.profile-{platform.machine()}.a"
    ).strip()
    subprocess.run(
        [
            "swift",
            "build",
            "-c",
            "release",
            "--product",
            "kvd",
            "--package-path",
            ROOT,
            "--scratch-path",
            scratch,
            "-Xlinker",
            "-u__llvm_profile_runtime",
            "-Xlinker",
            runtime,
        ],
        env=os.environ | {"CORACLE_PROFILE": "generate"},
        check=True,
    )
    return scratch / "release/kvd"


def run_workloads(leader: Node) -> None:
    for name, (count, settings) in WORKLOADS.items():
        print(name, file=sys.stderr)
        load: loads.Load = dataclasses.replace(loads.LOADS[name], **settings)
        with LoadClients(load, leader) as clients:
            clients.prepare(encoded_fill(load))
            clients.run(count)
        # The loads use the same key names.
        leader.ask("FLUSHALL")


def run_loads(cluster: Cluster) -> None:
    leader = cluster.leader()
    leader.ask("SCRIPT", "LOAD", COMPARE_AND_SET)
    leader.ask(*loads.USER.split())
    for load in LOADS:
        print(load, file=sys.stderr)
        run("redis-benchmark", "-p", leader.port, "-r", 100_000, "--csv", *load.split())
    print("transactions, clients on all nodes, and lease reads", file=sys.stderr)
    cluster.kvctl("bench", "--workload", "transaction", "-c", 10, "-n", 10_000)
    cluster.kvctl("bench", "--workload", "mixed", "--all-nodes", "-c", 10, "-n", 50_000)
    leader.ask("CONFIG", "SET", "read-consistency", "lease")
    run("redis-benchmark", "-p", leader.port, "-r", 100_000, "--csv", "-n", 20_000, "-c", 1, "-t", "get")
    leader.ask("CONFIG", "SET", "read-consistency", "linearizable")
    leader.ask("FLUSHALL")
    run_workloads(leader)


def run_sharded_loads(cluster: Cluster) -> None:
    leader = cluster.leader()
    for load in SHARDED_LOADS:
        print(f"three shards: {load}", file=sys.stderr)
        run("redis-benchmark", "-p", leader.port, "-r", 100_000, "--csv", *load.split())
    leader.ask("CONFIG", "SET", "pipeline-order", "per-slot")
    run("redis-benchmark", "-p", leader.port, "-r", 100_000, "--csv", *SHARDED_LOADS[1].split())


def run_threaded_loads(cluster: Cluster) -> None:
    print("I/O threads", file=sys.stderr)
    run("redis-benchmark", "-p", cluster.leader().port, "-r", 100_000, "--csv", *THREADED_LOAD.split())


def record(kvd: Path, work: Path) -> list[Path]:
    """Returns the raw profiles, which the nodes write when they exit."""
    # kvctl starts the kvd in its own directory.
    for program in (kvd, BIN / "kvctl"):
        shutil.copy(program, work)
    os.environ["LLVM_PROFILE_FILE"] = f"{work}/%p.profraw"
    nodes: int = 0
    for shards, threads, run_all in ((1, 1, run_loads), (3, 1, run_sharded_loads), (1, 2, run_threaded_loads)):
        options: list[str] = ["--io-threads", str(threads)]
        with running_cluster(work / run_all.__name__, programs=work, shards=shards, options=options) as cluster:
            run_all(cluster)
            cluster.down()
        nodes += len(cluster.nodes)
    files: list[Path] = [file for file in work.glob("*.profraw") if file.stat().st_size > 0]
    if len(files) < nodes:
        sys.exit(f"only {len(files)} of {nodes} nodes wrote a profile")
    return files


def frequent_functions(text: str) -> list[str]:
    """Selects records of LLVM's text format: a name, a hash, the number of counters, and the counters."""
    kept: list[str] = []
    for function in text.strip().split("\n\n"):
        lines: list[str] = [line for line in function.splitlines() if not line.startswith(("#", ":"))]
        counters: list[str] = lines[3 : 3 + int(lines[2])]
        if max(map(int, counters)) >= COUNT_MIN and not lines[0].startswith(EXCLUDED_PREFIXES):
            # An empty list of values. Without it, the parser takes the next name's `$` for a field.
            kept.append("\n".join([*lines[:3], *counters, "1", "0", "0"]))
    return kept


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="on x86-64, fail if the profile is out of date or was not used")
    given = parser.parse_args()
    if given.check:
        if platform.machine() == "x86_64":
            check()
        else:
            print("optional: the profile is checked only on x86-64")
        return
    for program in (f"{BIN}/kvctl", "redis-benchmark"):
        if not shutil.which(program):
            sys.exit(f"{program} was not found; --help lists what is needed")
    kvd: Path = build_instrumented()
    profdata: Path = toolchain_program("llvm-profdata")
    with directory_on_disk() as directory:
        work: Path = Path(directory)
        kept: list[str] = frequent_functions(run(profdata, "merge", "--text", "-o", "-", *record(kvd, work)))
        (work / "kept.txt").write_text(":ir\n" + "\n\n".join(kept) + "\n")
        run(profdata, "merge", "-o", PROFILE, work / "kept.txt")
    print(f"{PROFILE.relative_to(ROOT)} has the counters of {len(kept):,} functions")
