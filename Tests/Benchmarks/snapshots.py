"""Snapshots and state files, against BGSAVE and SAVE of Redis.

    Tests/Benchmarks/run snapshots latency [--keys 1000000] [--rounds 5] [--seconds 6] [--share 0.5] [--clients 50] [--causal]
    Tests/Benchmarks/run snapshots memory  [--keys 1000000]
    Tests/Benchmarks/run snapshots files   [--keys 1000000] [--rounds 5]
    Tests/Benchmarks/run snapshots growth  [--writes 3600000] [--keys 100000]

latency  Three nodes and a Redis that fsyncs every write hold the same 16-byte keys with 64-byte values. `kvctl bench` sends SETs
         at a share of each server's maximum rate, in alternating rounds without and with continuous snapshots (BGSAVEs). It uses
         four times the connections, so that no request waits for one. Latency counts from when a request was due.
memory   The peak memory during a snapshot under a full load of SETs, relative to the memory before it.
files    The time of SAVE on an idle server, and of a restart after a kill, with the files out of the page cache.
growth   An hour's writes at 1,000 a second, sent at full speed. The data directory and a restart are measured after each tenth.

Needs redis-server.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import os
import statistics
import sys
import threading
import time

import support
from harness import ReplyError, until


class CoracleSide:
    name = "Coracle, 3 nodes"
    load_seconds = 30

    def __init__(self, cluster, causal):
        self.nodes, self.server = cluster.nodes, cluster.leader()
        self.kind, self.outcomes = "CAUSAL" if causal else "STRICT", collections.Counter()
        # The server that saves and restarts.
        self.saver = cluster[1]

    def save(self):
        with self.server.connect() as connection:
            number = connection.ask("KV.SNAPSHOT", "TAKE", self.kind, "TIMEOUT", 60000)
            while True:
                reply = connection.ask("KV.SNAPSHOT", "STATUS", number)
                state = dict(zip(reply[::2], reply[1::2]))["state"]
                if state != "open":
                    break
                time.sleep(0.02)
        self.outcomes[state] += 1
        for node in self.nodes:
            # A node may have no part of a snapshot that failed.
            with contextlib.suppress(ReplyError):
                node.ask("KV.SNAPSHOT", "REMOVE", number)

    def kill(self):
        """Returns the data directory and the size of the saved file."""
        self.saver.kill()
        return self.saver.data, max(path.stat().st_size for path in self.saver.data.glob("state*"))

    def start(self):
        self.saver.cluster.kvctl("cluster", "start", self.saver.id, code=None)

    def holds(self):
        infos = [node.info("coracle") for node in self.nodes]
        return [
            "{} of {}/{}".format(*(info.get(f"reply_hold_{name}_usec", "-") for name in ("p50", "p99", "max"))) for info in infos
        ]


class RedisSide:
    name = "Redis, 1 node"
    load_seconds = 10

    def __init__(self, server):
        self.nodes, self.server, self.saver, self.outcomes = [server], server, server, collections.Counter()

    def save(self):
        with self.server.connect() as connection:
            connection.ask("BGSAVE")
            while connection.info("persistence")["rdb_bgsave_in_progress"] != "0":
                time.sleep(0.02)
            self.outcomes[connection.info("persistence")["rdb_last_bgsave_status"]] += 1

    def kill(self):
        self.server.kill()
        return self.server.directory, (self.server.directory / "dump.rdb").stat().st_size

    def start(self):
        self.server.start(wait=False)


def memory_of(side):
    """The resident and the used bytes of the largest node."""
    infos = [node.info("memory") for node in side.nodes]
    return [max(int(info[field]) for info in infos) for field in ("used_memory_rss", "used_memory")]


def bench(side, arguments, rate=None, seconds=None):
    words = ["--server", side.server.endpoint, "--workload", "set", "--clients", arguments.clients * (4 if rate else 1)]
    words += ["--keys", arguments.keys, "--seconds", seconds or arguments.seconds, *(["--rate", rate] if rate else [])]
    report = support.bench(*words)
    if report["errors"]:
        sys.exit(f"{side.name}: {report['firstError']}")
    return support.first_round(report)


@contextlib.contextmanager
def repeating(action, *arguments):
    """Calls `action` again and again in a thread, until the block ends."""
    done = threading.Event()

    def repeat():
        while not done.is_set():
            action(*arguments)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        repeated = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
        repeated.result()


def uncached(directory):
    """Puts the files of a directory out of the page cache."""
    for place, _, names in os.walk(directory):
        for name in names:
            file = os.open(os.path.join(place, name), os.O_RDONLY)
            os.fsync(file)
            os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
            os.close(file)


def seconds_to_start(side):
    begun = time.monotonic()
    side.start()
    until("the server answers", lambda: side.saver.ask("PING") == "PONG", seconds=120, every=0.002)
    return time.monotonic() - begun


def fill(side, keys):
    support.bench("--server", side.server.endpoint, "--workload", "get", "--keys", keys, "--requests", 1)


def memory(arguments, sides):
    def sample(side, samples):
        samples.append(memory_of(side))
        time.sleep(0.02)

    print("| | used before | most used while saving | ratio | resident before | most resident | ratio |")
    print("|---|---|---|---|---|---|---|")
    for side in sides:
        fill(side, arguments.keys)
        side.save()
        time.sleep(1)
        samples = [memory_of(side)]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            load = pool.submit(bench, side, arguments, seconds=side.load_seconds)
            time.sleep(1)
            with repeating(sample, side, samples):
                for _ in range(2):
                    side.save()
            load.result()
        resident, used = (f"{values[0]} | {max(values)} | {max(values) / values[0]:.2f}" for values in zip(*samples))
        print(f"| {side.name} | {used} | {resident} |")


def files(arguments, sides):
    saves, starts, sizes = collections.defaultdict(list), collections.defaultdict(list), {}
    for side in sides:
        fill(side, arguments.keys)
    time.sleep(10)
    for number in range(arguments.rounds):
        for side in sides:
            side.server.ask("SET", "key:000000000000", f"round {number}")
            time.sleep(0.2)
            begun = time.monotonic()
            side.saver.ask("SAVE")
            saves[side].append(time.monotonic() - begun)
        for side in sides:
            directory, sizes[side] = side.kill()
            uncached(directory)
            starts[side].append(seconds_to_start(side))
    print(f"| {arguments.keys} keys | bytes | SAVE s | start s |\n|---|---|---|---|")
    for side in sides:
        print(f"| {side.name} | {sizes[side]} | {statistics.median(saves[side]):.3f} | {statistics.median(starts[side]):.3f} |")


def growth(arguments, sides):
    side, node = sides[0], sides[0].saver
    print("| writes | directory MiB | log MiB | state files | restart of a node s |\n|---|---|---|---|---|")
    for step in range(1, 11):
        shape = ["--keys", arguments.keys, "--requests", arguments.writes // 10, "--clients", 50, "--pipeline", 4]
        support.bench("--server", node.cluster.leader().endpoint, "--workload", "set", *shape)
        sizes = collections.defaultdict(list)
        for path in node.data.iterdir():
            sizes[path.name.split("-")[0]].append(path.stat().st_size)
        node.kill()
        taken = seconds_to_start(side)
        until("the node knows a leader", lambda: node.status().get("raft_leader", "0") != "0")
        total, log = sum(map(sum, sizes.values())) / 2**20, sum(sizes["log"]) / 2**20
        print(f"| {step * arguments.writes // 10} | {total:.0f} | {log:.0f} | {len(sizes['state'])} | {taken:.2f} |", flush=True)


def latency(arguments, sides):
    def save(side, durations):
        began = time.monotonic()
        side.save()
        durations.append(time.monotonic() - began)

    rates = []
    for side in sides:
        fill(side, arguments.keys)
        most = statistics.median(bench(side, arguments, seconds=3)["requestsPerSecond"] for _ in range(3))
        rates.append(most * arguments.share)
        print(f"{side.name}: {most:.0f} SETs a second at most, {rates[-1]:.0f} are sent")
    rounds = [([], []) for _ in sides]
    times = [[] for _ in sides]
    for _ in range(arguments.rounds):
        for index, side in enumerate(sides):
            rounds[index][0].append(bench(side, arguments, rates[index]))
            with repeating(save, side, times[index]):
                rounds[index][1].append(bench(side, arguments, rates[index]))
    print("\n| | requests/s | p50 ms | p99 ms | p99.9 ms | longest ms (of all rounds) |\n|---|---|---|---|---|---|")
    for index, side in enumerate(sides):
        for kind, figures in zip(("without", "while saving"), rounds[index]):
            cells = [f"{statistics.median(figure['requestsPerSecond'] for figure in figures):.0f}"]
            cells += [
                f"{statistics.median(figure[name] for figure in figures) / 1000:.2f}"
                for name in ("p50Microseconds", "p99Microseconds", "p999Microseconds")
            ]
            cells.append(" ".join(f"{figure['maxMicroseconds'] / 1000:.1f}" for figure in figures))
            print(f"| {side.name}, {kind} | {' | '.join(cells)} |")
    for index, side in enumerate(sides):
        before, during = (statistics.median(figure["p99Microseconds"] for figure in figures) for figures in rounds[index])
        print(
            f"{side.name}: p99 {during / before:.2f} of that without; "
            f"{len(times[index])} saved in {statistics.median(times[index]):.2f} s each (median): {dict(side.outcomes)}"
        )
    print("replies held, us at the median/p99/longest, by node: " + ", ".join(sides[0].holds()))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["latency", "memory", "files", "growth"])
    parser.add_argument("--keys", type=int)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=6)
    parser.add_argument("--share", type=float, default=0.5)
    parser.add_argument("--clients", type=int, default=50)
    parser.add_argument("--writes", type=int, default=3600000)
    parser.add_argument("--causal", action="store_true")
    arguments = parser.parse_args()
    arguments.keys = arguments.keys or (100000 if arguments.what == "growth" else 1000000)
    with contextlib.ExitStack() as stack:
        work = stack.enter_context(support.directory_on_disk())
        sides = [CoracleSide(stack.enter_context(support.running_cluster(work)), arguments.causal)]
        if arguments.what != "growth":
            # An append-only file would be loaded instead of what SAVE writes.
            sides.append(RedisSide(stack.enter_context(support.running_redis(work, aof=arguments.what != "files"))))
        {"latency": latency, "memory": memory, "files": files, "growth": growth}[arguments.what](arguments, sides)
