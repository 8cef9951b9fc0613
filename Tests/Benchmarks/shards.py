"""What sharding costs: CPU time per command, and an idle node's CPU time and memory.

Clusters of 1, 3 and 8 shards run side by side and take turns. All keys have a hash tag of shard 0, so that the batches are alike.
`direct` sends them to that shard's leader, and `forwarded` to a node of shard 1 in the cluster of three shards.

--across-shards measures three shards instead: the latency of MSET and MGET across shards, their fairness under contention, and
the cost of commands on other keys with and without a held lock. --before adds an earlier build to that last comparison.

Needs a release build (BIN names another directory) and redis-benchmark. Writes below TMPDIR or /var/tmp.
"""

import argparse
import contextlib
import json
import sys
import time
from pathlib import Path
from statistics import median

from harness import BIN, Cluster, run, until
from support import cpu_seconds, cross_shard, directory_on_disk, memory_bytes, running_cluster

SHARD_COUNTS: tuple[int, ...] = (1, 3, 8)
# The slot of this tag is 449, which is in shard 0 of every cluster.
KEY: str = "{k2}:__rand_int__"
# The command, the depth of the pipeline, and the requests of a round.
LOADS: dict[str, tuple[list[str], int, int]] = {
    "SET, 50 clients": (["SET", KEY, "x" * 64], 1, 10_000),
    "SET, pipeline 16": (["SET", KEY, "x" * 64], 16, 80_000),
    "GET, 50 clients": (["GET", KEY], 1, 15_000),
    "GET, pipeline 16": (["GET", KEY], 16, 160_000),
}
IDLE_SECONDS: int = 4


def start(stack: contextlib.ExitStack, shards: int, programs: Path = BIN) -> Cluster:
    work = stack.enter_context(directory_on_disk())
    options = ["--segment-bytes", "16mb"]
    return stack.enter_context(running_cluster(work, shards=shards, listeners=["cluster"], programs=programs, options=options))


class Side:
    """Where the clients connect: by default to the cluster port of shard 0's leader."""

    def __init__(self, cluster: Cluster, port: int | None = None) -> None:
        leader = cluster.leader()
        self.port: int = port or leader.cluster_port
        self.pids: list[int] = [node.pid for node in sorted(cluster, key=lambda node: node is not leader)]

    def run(self, load: str) -> dict[str, float]:
        """One round. Returns the microseconds per command of the owning leader and of all nodes, and the throughput."""
        command, pipeline, count = LOADS[load]
        before = cpu_seconds(self.pids)
        shape = ["-p", self.port, "-c", 50, "-P", pipeline, "-r", 100_000, "-n", count, "-q"]
        begun = time.perf_counter()
        run("redis-benchmark", *shape, *command, timeout=120)
        seconds = time.perf_counter() - begun
        used = [(after - earlier) * 1e6 / count for after, earlier in zip(cpu_seconds(self.pids), before, strict=True)]
        return {"leader": used[0], "total": sum(used), "perSecond": count / seconds}


def measure_idle(clusters: dict[int, Cluster]) -> dict[str, dict[str, float]]:
    """The busiest and the largest node of each cluster."""
    pids = {shards: [node.pid for node in cluster] for shards, cluster in clusters.items()}
    time.sleep(2)
    before = {shards: cpu_seconds(pids[shards]) for shards in clusters}
    time.sleep(IDLE_SECONDS)
    results = {}
    for shards in clusters:
        used = max(after - earlier for after, earlier in zip(cpu_seconds(pids[shards]), before[shards], strict=True))
        megabytes = max(memory_bytes(pid, "VmRSS") for pid in pids[shards]) / 1e6
        results[f"{shards} shards"] = {"percentOfCore": used * 100 / IDLE_SECONDS, "megabytes": megabytes}
    return results


def measure(load: str, sides: dict[str, Side], rounds: int) -> dict[str, dict[str, float]]:
    measured = {name: [] for name in sides}
    # The first round warms up.
    for number in range(rounds + 1):
        print(f"{load}: round {number} of {rounds}", file=sys.stderr, flush=True)
        for name in list(sides)[:: -1 if number % 2 else 1]:
            measured[name].append(sides[name].run(load))
    return {name: {field: median(one[field] for one in runs[1:]) for field in runs[0]} for name, runs in measured.items()}


def measure_shard_counts(stack: contextlib.ExitStack, options: argparse.Namespace) -> dict:
    clusters = {shards: start(stack, shards) for shards in SHARD_COUNTS}
    sides = {f"direct, {shards} shards": Side(cluster) for shards, cluster in clusters.items()}
    sides["forwarded, 3 shards"] = Side(clusters[3], clusters[3].members(1)[0].port)
    return {"idle": measure_idle(clusters)} | {load: measure(load, sides, options.rounds) for load in LOADS}


def measure_transactions(options: argparse.Namespace) -> dict:
    with contextlib.ExitStack() as stack:
        cluster = start(stack, 3)
        return {
            "latency": cross_shard.measure_latency(cluster.leader(), options.rounds),
            "contention": cross_shard.measure_contention(cluster.nodes),
        }


def measure_other_keys(stack: contextlib.ExitStack, options: argparse.Namespace) -> dict:
    """A transaction holds its lock in shard 0 for as long as its home is paused. That shard is paused on all sides alike."""
    builds = ({"before": options.before} if options.before else {}) | {"no transaction": BIN, "a lock is held": BIN}
    clusters = {name: start(stack, 3, programs) for name, programs in builds.items()}
    sides = {name: Side(cluster) for name, cluster in clusters.items()}
    locked = clusters["a lock is held"]
    leader = locked.leader()

    def has_lock() -> bool:
        return leader.info("sharding")["shard_locks"] != "0"

    # Shard 2 is the home, and can't commit without the vote of shard 1.
    for node in locked.members(1):
        node.pause()
    holder = stack.enter_context(leader.connect())
    holder.send(["MSET", *(word for tag in reversed(cross_shard.TAGS) for word in (tag, "1"))])
    until("the transaction holds its lock", has_lock, seconds=3, every=0.01)
    for cluster in clusters.values():
        for node in cluster.members(2):
            node.pause()
    for node in locked.members(1):
        node.resume()
    results = {load: measure(load, sides, options.rounds) for load in LOADS}
    if not has_lock():
        sys.exit("the lock was not held until the end")
    for first, *others in (by_side.values() for by_side in results.values()):
        for fields in others:
            fields |= {f"{field}Percent": 100 * (fields[field] / first[field] - 1) for field in ("leader", "perSecond")}
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rounds", nargs="?", type=int, default=31, help="number of rounds (default: 31)")
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    parser.add_argument("--across-shards", action="store_true", help="measure commands across shards")
    parser.add_argument("--before", metavar="DIRECTORY", help="with --across-shards: the kvd and kvctl of an earlier build")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("the number of rounds must be positive")
    with contextlib.ExitStack() as stack:
        if options.across_shards:
            results = measure_transactions(options) | measure_other_keys(stack, options)
        else:
            results = measure_shard_counts(stack, options)
    if options.json:
        print(json.dumps(results))
        return
    for load, sides in results.items():
        for name, fields in sides.items():
            print(f"{load:18} {name:22}", *(f"{field} {value:6.2f}" for field, value in fields.items()), sep="  ")
