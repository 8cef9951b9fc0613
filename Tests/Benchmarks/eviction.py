"""Eviction: the hit rate under a Zipf load against Redis, and the rate of SET while evicting.

Both servers get a maxmemory that holds the same number of keys. The load reads a key and sets it on a miss, at a fixed request
rate, because LRU counts in seconds. Coracle's reads go to all three nodes. Needs redis-server, redis-benchmark and redis-py.
"""

import argparse
import bisect
import contextlib
import itertools
import json
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator

import redis
from harness import BIN, RedisServer, run
from support import running_cluster

VALUE: bytes = b"v" * 200
BATCH: int = 100


@contextlib.contextmanager
def coracle(programs: str) -> Iterator[list[redis.Redis]]:
    """A client of each node, the leader's first."""
    with tempfile.TemporaryDirectory() as work, running_cluster(work, programs=programs) as cluster:
        yield [node.client() for node in (cluster.leader(), *cluster.followers())]


@contextlib.contextmanager
def redis_server(_programs: str) -> Iterator[list[redis.Redis]]:
    with tempfile.TemporaryDirectory() as work, RedisServer(work) as server:
        yield [server.client()]


def hit_rate(nodes: list[redis.Redis], policy: str, given: argparse.Namespace) -> dict[str, float]:
    """The hit rate of the second half of the run, and the number of resident keys at its end."""
    for first in range(0, given.resident, BATCH):
        nodes[0].mset({f"old:{number:07}": VALUE for number in range(first, first + BATCH)})
    limit = nodes[0].info("memory")["used_memory"]
    nodes[0].flushall()
    nodes[0].config_set("maxmemory", limit, "maxmemory-policy", policy)
    weights = list(itertools.accumulate(1 / rank**0.99 for rank in range(1, 10 * given.resident + 1)))
    generator, hits, start = random.Random(1), [], time.monotonic()
    for batch in range(given.seconds * given.rate // BATCH):
        time.sleep(max(0.0, start + batch * BATCH / given.rate - time.monotonic()))
        node = nodes[batch % len(nodes)]
        keys = [f"key:{bisect.bisect(weights, generator.random() * weights[-1]):07}" for _ in range(BATCH)]
        missed = [key for key, value in zip(keys, node.mget(keys)) if value is None]
        if missed:
            node.mset(dict.fromkeys(missed, VALUE))
        hits.append(100 * (1 - len(missed) / BATCH))
    return {"hit_percent": round(statistics.mean(hits[len(hits) // 2 :]), 2), "keys": nodes[0].dbsize()}


def set_rate(leader: redis.Redis, evicts: bool) -> float:
    """SETs of new keys a second, from 50 clients."""
    port = str(leader.get_connection_kwargs()["port"])
    command = ["redis-benchmark", "-p", port, "-t", "set", "-r", "100000000", "-d", "200", "-n", "100000", "--csv"]
    leader.config_set("maxmemory", "5mb" if evicts else "0", "maxmemory-policy", "allkeys-lru")
    if not evicts:
        leader.flushall()
    return float(run(*command).stdout.splitlines()[-1].split(",")[1].strip('"'))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", default=BIN, help="directory of kvd and kvctl (default: BIN, or .build/release)")
    parser.add_argument("--resident", type=int, default=10_000, help="keys that fit, a tenth of all (default: %(default)s)")
    parser.add_argument("--rate", type=int, default=5_000, help="reads a second (default: %(default)s)")
    parser.add_argument("--seconds", type=int, default=30, help="length of each hit rate run (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=5, help="pairs of SET runs (default: %(default)s)")
    parser.add_argument("--only", choices=["hits", "set"], help="run one of the two measurements")
    parser.add_argument("--json", action="store_true")
    given = parser.parse_args()
    results: dict[str, dict[str, float]] = {}
    if given.only != "set":
        for policy, server in itertools.product(["allkeys-lru", "allkeys-lfu"], [coracle, redis_server]):
            print(f"{policy}: {server.__name__}", file=sys.stderr)
            with server(given.programs) as nodes:
                results[f"{policy} {server.__name__}"] = hit_rate(nodes, policy, given)
    if given.only != "hits":
        with coracle(given.programs) as nodes:
            pairs = []
            for number in range(given.rounds):
                print(f"SET: round {number + 1} of {given.rounds}", file=sys.stderr)
                pairs.append((set_rate(nodes[0], evicts=False), set_rate(nodes[0], evicts=True)))
        plain, evicting = (statistics.median(rates) for rates in zip(*pairs))
        results["SET"] = {"plain": plain, "evicting": evicting, "ratio": round(evicting / plain, 2)}
    if given.json:
        print(json.dumps(results))
        return
    for name, row in results.items():
        print(f"{name:26}" + "  ".join(f"{column} {value}" for column, value in row.items()))
