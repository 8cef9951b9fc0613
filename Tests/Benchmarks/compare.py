"""Throughput, latency and CPU time against Redis, Valkey or another build, in alternating rounds.

    Tests/Benchmarks/run compare [ROUNDS] [SECONDS] [--loads goals|others|growth]  # against Redis
    Tests/Benchmarks/run compare --loads table                                     # against Valkey, for `publish`
    Tests/Benchmarks/run compare --before OLD/.build/release                       # against another build
    Tests/Benchmarks/run compare --before-options='--network epoll'                # against other options of kvd

Peers:
    redis     one redis-server; it fsyncs every write, and has no persistence for loads of reads
    valkey    one valkey-server that fsyncs every write
    replicas  the same with two asynchronous replicas
    before    the cluster that --before and --before-options describe

Each load gets new servers. A row has Coracle's requests per second, the median ratio to the peer with the range of the rounds,
and both sides' p99 latency and CPU time per request.

Needs a release build (BIN names another directory), redis-benchmark and the peers' programs. Writes below TMPDIR or /var/tmp.
"""

import argparse
import contextlib
import dataclasses
import functools
import hashlib
import json
import re
import resource
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from harness import BIN, Node, ReplyError, require, run
from support import (
    COMPARE_AND_SET,
    bench,
    cpu_seconds,
    directory_on_disk,
    first_round,
    own_cpu_seconds,
    running_cluster,
    running_redis,
)

KEY, SET, GET = "key:__rand_int__", ("-t", "set"), ("-t", "get")
TABLE_HEAD: str = """\
| Load | Client | Peer | Coracle's requests/s | Ratio to the peer (range) | p99 ms | Peer's p99 ms | CPU µs per request | Peer's CPU µs |
|---|---|---|--:|--:|--:|--:|--:|--:|"""
EVALSHA = ("EVALSHA", hashlib.sha1(COMPARE_AND_SET.encode()).hexdigest(), 1, KEY, "x" * 64, "x" * 64)

# Linux shares the CPU between sessions (autogroup). Each kvd has its own session, so every other server process gets one too.
redis_in_own_session = functools.partial(running_redis, start_new_session=True)


@dataclasses.dataclass
class Load:
    """`workload` is for `kvctl bench`, and `arguments` are for redis-benchmark. None leaves that client out."""

    name: str
    workload: str | None = "set"
    arguments: tuple | None = SET
    clients: int = 50
    pipeline: int = 1
    size: int = 64
    keys: int = 100_000
    nodes: int = 3
    shards: int = 1
    # The clients connect to the leader, unless they are spread over all nodes or are on a follower.
    spread: bool = False
    on_follower: bool = False
    consistency: str = "linearizable"

    @property
    def is_read(self):
        return self.arguments == GET


LOADS = {
    "table": [
        *[
            Load(name + place, None, arguments, pipeline=pipeline, **settings)
            for name, arguments, pipeline in (
                ("SET", SET, 1),
                ("GET", GET, 1),
                ("SET, pipeline 16", SET, 16),
                ("GET, pipeline 16", GET, 16),
            )
            for place, settings in (("", {}), (", on a follower", {"on_follower": True}), (", on all nodes", {"spread": True}))
        ],
        Load("SET, three shards", None, shards=3),
        Load("SET of 16 KiB", None, size=16 << 10, keys=2048),
        Load("SET, 1 client", None, clients=1),
        Load("GET, 1 client", None, GET, clients=1),
        Load("GET, 1 client, lease reads", None, GET, clients=1, consistency="lease"),
    ],
    "goals": [
        Load("SET, 50 clients"),
        Load("SET, 200 clients", clients=200),
        Load("SET, pipeline 16", pipeline=16),
        Load("GET, 50 clients", "get", GET),
        Load("GET, pipeline 16", "get", GET, pipeline=16),
        Load("transactions of 5 SETs", "transaction", None),
        Load("transactions, pipeline 16", "transaction", None, pipeline=16),
        Load("EVALSHA, pipeline 16", None, EVALSHA, pipeline=16),
    ],
    "others": [
        *[Load(f"SET, clients: {count:,}", arguments=None, clients=count) for count in (1, 10, 1000, 5000)],
        *[
            Load(f"SET of {name}", arguments=None, size=size, keys=min(100_000, (32 << 20) // size))
            for name, size in {"16 B": 16, "1 KiB": 1 << 10, "16 KiB": 16 << 10, "1 MiB": 1 << 20}.items()
        ],
        Load("80 % GET, 20 % SET", "mixed", None),
        Load("SET, clients on a follower", arguments=None, on_follower=True),
        Load("SET, clients on all nodes", arguments=None, spread=True),
        *[Load(name.upper(), None, ("-t", name)) for name in ("incr", "lpush,rpop", "hset", "zadd")],
    ],
    "growth": [
        *[Load(f"SET, {count} nodes", arguments=None, nodes=count) for count in (5, 7)],
        Load("SET, 1 node", nodes=1),
        Load("SET, 1 node, pipeline 16", nodes=1, pipeline=16),
        *[Load(f"SET, {count:,} keys", arguments=None, keys=count) for count in (10_000, 1_000_000, 10_000_000)],
    ],
}


class Unsupported(Exception):
    """A server can't run a load. The message says why."""


@dataclasses.dataclass
class Side:
    """The server that the clients connect to, and the processes of its cluster. The first of `pids` is that server."""

    server: object
    pids: list


def progress(text):
    print(text, file=sys.stderr, flush=True)


def output_of(*arguments):
    return run(*arguments, timeout=120).stdout


def fill(server, load):
    server.ask("SCRIPT", "LOAD", COMPARE_AND_SET)
    # The script would find other values than it expects, and write nothing.
    if load.arguments != EVALSHA:
        bench("--server", server.endpoint, "--workload", "get", "-r", load.keys, "--value-size", load.size, "-n", 1)


def start_cluster(own, work, load, programs, kvd_options):
    cluster = own(running_cluster(work, nodes=load.nodes, shards=load.shards, programs=programs, options=kvd_options.split()))
    server = cluster.leader()
    fill(server, load)
    if load.on_follower:
        server = cluster.followers()[0]
    if load.consistency != "linearizable":
        try:
            server.ask("CONFIG", "SET", "read-consistency", load.consistency)
        except ReplyError as error:
            raise Unsupported(error) from None
    return Side(server, [node.pid for node in sorted(cluster, key=lambda node: node is not server)])


def start_coracle(own, work, load, options):
    return start_cluster(own, work, load, BIN, options.options)


def start_before(own, work, load, options):
    return start_cluster(own, work, load, options.before or BIN, options.before_options)


def start_redis(own, work, load, _):
    server = own(redis_in_own_session(work, aof=not load.is_read))
    fill(server, load)
    return Side(server, [server.process.pid])


def start_valkey(own, work, load, options):
    server = own(redis_in_own_session(work, aof=True, program=options.valkey))
    fill(server, load)
    return Side(server, [server.process.pid])


def start_replicas(own, work, load, options):
    valkey = functools.partial(redis_in_own_session, aof=True, program=options.valkey)
    primary = own(valkey(work, "--repl-diskless-sync-delay", 0))
    replicas = [own(valkey(f"{work}/{number}", "--replicaof", *primary.address)) for number in (1, 2)]
    with primary.connect() as connection:
        connection.ask("SET", "replicated", 1)
        if connection.ask("WAIT", 2, 20_000) != 2:
            sys.exit("Valkey's replicas have not synchronized within 20 s")
    fill(primary, load)
    return Side(primary, [server.process.pid for server in (primary, *replicas)])


PEERS = {"redis": start_redis, "valkey": start_valkey, "replicas": start_replicas, "before": start_before}


def run_kvctl(load, server, seconds, _):
    """One round. Returns the number of requests, their rate, and p99 in ms."""
    seconds = max(seconds, 0.1)
    is_spread = load.spread and isinstance(server, Node)
    where = ["--data", server.cluster.directory, "--all-nodes"] if is_spread else ["--server", server.endpoint]
    shape = ["-c", load.clients, "-P", load.pipeline, "--value-size", load.size, "-r", load.keys, "--read-ratio", 0.8]
    done = first_round(bench(*where, "--workload", load.workload, *shape, "--seconds", seconds, "--no-fill"))
    return done["requestsPerSecond"] * seconds, done["requestsPerSecond"], done["p99Microseconds"] / 1000


def run_redis_benchmark(load, server, seconds, rate):
    """The same with redis-benchmark, which needs a number of requests and gets it from the expected `rate`."""
    if not load.spread:
        return run_one_redis_benchmark(load, server.port, seconds, rate)
    # One process for each node; a single server gets as many. The round lasts as long as the slowest.
    ports = [node.port for node in server.cluster] if isinstance(server, Node) else [server.port] * load.nodes

    def run_part(place):
        clients = len(range(place, load.clients, len(ports)))
        part = dataclasses.replace(load, clients=clients)
        return run_one_redis_benchmark(part, ports[place], seconds, rate * clients / load.clients)

    with ThreadPoolExecutor(len(ports)) as pool:
        parts = list(pool.map(run_part, range(len(ports))))
    requests = sum(part[0] for part in parts)
    return requests, requests / max(part[0] / part[1] for part in parts), max(part[2] for part in parts)


def run_one_redis_benchmark(load, port, seconds, rate):
    # Its clock counts milliseconds, so even the shortest round needs some requests.
    count = max(int(rate * seconds / load.pipeline), 10 * load.clients, 200) * load.pipeline
    shape = ["-c", load.clients, "-P", load.pipeline, "-d", load.size, "-r", load.keys, "-n", count]
    report = output_of("redis-benchmark", "-p", port, *shape, "--csv", *load.arguments)
    rows = [line.split('","') for line in report.splitlines()[1:]]
    return count * len(rows), len(rows) / sum(1 / float(row[1]) for row in rows), max(float(row[6]) for row in rows)


def bytes_written(pids):
    return sum(int(re.search(r"^write_bytes: (\d+)", Path(f"/proc/{pid}/io").read_text(), re.MULTILINE)[1]) for pid in pids)


def settle(pids):
    """Waits at most 2 s until the processes are idle, so that their background work doesn't slow down the next server's round."""
    for _ in range(100):
        cpu, written = sum(cpu_seconds(pids)), bytes_written(pids)
        time.sleep(0.02)
        if sum(cpu_seconds(pids)) - cpu < 0.002 and bytes_written(pids) == written:
            return


def run_round(client, load, side, seconds, rate):
    before, client_before = cpu_seconds(side.pids), own_cpu_seconds()
    requests, rate, p99 = client(load, side.server, seconds, rate)
    client_used = own_cpu_seconds() - client_before
    settle(side.pids)
    used = [after - earlier for after, earlier in zip(cpu_seconds(side.pids), before, strict=True)]
    seconds_by_name = {"leaderMicroseconds": used[0], "totalMicroseconds": sum(used), "clientMicroseconds": client_used}
    return {"rate": rate, "p99": p99} | {name: value * 1e6 / requests for name, value in seconds_by_name.items()}


def measure(client, load, sides, options):
    """Returns the medians of each side, and Coracle's ratio to it. The top-level ratio is to the first peer."""
    expected, rounds = {}, {name: [] for name in sides}
    settle([pid for side in sides.values() for pid in side.pids])
    for name, side in sides.items():
        # A few requests find the size of the warm-up round.
        rate = client(load, side.server, 0.02, 0)[1]
        expected[name] = [run_round(client, load, side, options.seconds / 2, rate)["rate"]]
    for number in range(options.rounds):
        for name in list(sides)[:: -1 if number % 2 else 1]:
            rounds[name].append(run_round(client, load, sides[name], options.seconds, median(expected[name])))
            expected[name].append(rounds[name][-1]["rate"])
        progress(
            f"  round {number + 1} of {options.rounds}: " + ", ".join(f"{name} {expected[name][-1]:,.0f}/s" for name in sides)
        )
    results = {}
    for name, measured in rounds.items():
        ratios = [own["rate"] / other["rate"] for own, other in zip(rounds["coracle"], measured, strict=True)]
        results[name] = {field: median(one[field] for one in measured) for field in measured[0]}
        results[name] |= {"ratio": median(ratios), "least": min(ratios), "most": max(ratios), "rates": expected[name][1:]}
    own, first = list(results.values())[:2]
    summary = {"rate": own["rate"], **{field: first[field] for field in ("ratio", "least", "most")}}
    return summary | {"p99": own["p99"], "otherP99": first["p99"], "sides": results}


def compare(load, options):
    """Returns the results of each client, or None if Coracle or all peers can't run the load."""
    with contextlib.ExitStack() as stack:
        sides = {}
        for name, start in {"coracle": start_coracle, **{name: PEERS[name] for name in options.peers}}.items():
            work = stack.enter_context(directory_on_disk())
            try:
                sides[name] = start(stack.enter_context, work, load, options)
            except Unsupported as reason:
                progress(f"  without {name}: {reason}")
                if name == "coracle":
                    return None
        results = {}
        for name, client, is_wanted in (
            ("kvctl", run_kvctl, load.workload),
            ("redis-benchmark", run_redis_benchmark, load.arguments),
        ):
            results[name] = measure(client, load, sides, options) if is_wanted and len(sides) > 1 else None
        return results if any(results.values()) else None


def table_rows(load: Load, results: dict) -> Iterator[str]:
    for client, result in results.items():
        for peer, other in result["sides"].items() if result else ():
            if peer != "coracle":
                own: dict = result["sides"]["coracle"]
                yield (
                    f"| {load.name} | `{client}` | {peer} | {own['rate']:,.0f} "
                    f"| {other['ratio']:.2f} ({other['least']:.2f}–{other['most']:.2f}) | {own['p99']:.1f} | {other['p99']:.1f} "
                    f"| {own['leaderMicroseconds']:.2f} | {other['leaderMicroseconds']:.2f} |"
                )


def regular_expression(text: str) -> re.Pattern:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"'{text}' is not a regular expression: {error}") from None


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rounds", nargs="?", type=int, default=7, help="number of rounds (default: 7)")
    parser.add_argument("seconds", nargs="?", type=float, default=1, help="duration of a round (default: 1)")
    parser.add_argument("--loads", choices=LOADS, default="goals")
    parser.add_argument("--only", default="", type=regular_expression, metavar="REGEX", help="only the loads whose names match")
    parser.add_argument("--peers", metavar="NAME,...", help="replaces the default peers")
    parser.add_argument("--options", default="", help="options of kvd for the measured cluster")
    parser.add_argument("--before", metavar="DIRECTORY", help="the binaries of the peer `before`")
    parser.add_argument("--before-options", default="", metavar="OPTIONS", help="options of kvd for the peer `before`")
    parser.add_argument("--valkey", default="valkey-server", metavar="PROGRAM")
    parser.add_argument("--json", action="store_true", help="print one JSON object for each load")
    options = parser.parse_args()
    before = ["before"] if options.before or options.before_options else []
    default = ["valkey"] if options.loads == "table" else ["redis"]
    options.peers = list(dict.fromkeys(before + options.peers.split(",") if options.peers else before or default))
    if unknown := [name for name in options.peers if name not in PEERS]:
        parser.error(f"unknown peer '{unknown[0]}'; the peers are {', '.join(PEERS)}")
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("the number of rounds and their duration must be positive")
    return options


def main():
    options = parse_options()
    loads = [load for load in LOADS[options.loads] if options.only.search(load.name)]
    if not loads:
        names: str = "; ".join(load.name for load in LOADS[options.loads])
        sys.exit(
            f"no load of '{options.loads}' matches '{options.only.pattern}'. Its loads are: {names}. --loads selects another set"
        )
    require("redis-benchmark")
    began = time.monotonic()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    rows: list[str] = []
    for number, load in enumerate(loads, 1):
        progress(f"{load.name} (load {number} of {len(loads)}, after {time.monotonic() - began:.0f} s)")
        results = compare(load, options)
        if results and options.json:
            print(json.dumps({"load": load.name} | results), flush=True)
        rows += table_rows(load, results or {})
    if not rows:
        sys.exit("nothing was measured, because the servers can't run the selected loads")
    if not options.json:
        print(TABLE_HEAD, *rows, sep="\n")
