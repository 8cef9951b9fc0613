"""The memory of collections and the execution time of each command, against Redis.

    Tests/Benchmarks/run commands memory [--count 1000000]
    Tests/Benchmarks/run commands time [--sizes 100,10000,1000000] [--rounds 5] [--only WORD,...] [--limit 1.5]

Coracle's side is `kvapply`, a state machine without a log or a network, which reads the clock before and after each command.
Redis runs without persistence, gets the same bytes and times itself in the same way (`usec_per_call` in `INFO commandstats`). The
rounds alternate. The table has each side's best round, because other work on the machine only adds time.

Needs redis-server and a release build of kvapply; KVAPPLY names another one.
"""

import argparse
import os
import re
import subprocess
import sys

from harness import Process, RedisServer, built, packed, run
from support import directory_on_disk
from support.command_rows import ROUNDS_MAX, Row, rows


class CoracleSide:
    name = "Coracle"

    def __init__(self, process):
        self.process = process

    def order(self, text):
        self.process.stdin.write(text + "\n")
        self.process.stdin.flush()
        return self.process.stdout.readline().split() or sys.exit(f"kvapply exited at: {text}")

    def flush(self):
        self.order("flush")

    def apply(self, path):
        return int(self.order("apply " + path)[1])

    def time(self, path):
        commands, errors, inside, _ = map(int, self.order("time " + path))
        return inside / commands, errors

    def memory(self):
        return int(self.order("memory")[0])


class RedisSide:
    name = "redis-server"

    def __init__(self, server):
        self.server, self.connection = server, server.connect(timeout=None)

    def flush(self):
        self.connection.ask("FLUSHALL")

    def apply(self, path):
        with open(path, "rb") as file:
            done = run("redis-cli", "-p", self.server.port, "--pipe", "--pipe-timeout", 0, stdin=file, code=None, timeout=None)
        return int(re.search(r"errors: (\d+)", done.stdout)[1])

    def time(self, path):
        self.connection.ask("CONFIG", "RESETSTAT")
        errors = self.apply(path)
        calls = spent = 0
        for line in self.connection.ask("INFO", "commandstats").splitlines():
            found = re.match(r"cmdstat_(\w+)\S*:calls=(\d+),usec=(\d+)", line)
            # redis-cli ends a pipe with ECHO, and this script sends the other two.
            if found and found[1] not in ("echo", "config", "info"):
                calls += int(found[2])
                spent += int(found[3])
        return spent * 1000 / max(calls, 1), errors

    def memory(self):
        return int(self.connection.info("memory")["used_memory"])

    def dump(self, key):
        with self.server.connect(binary=True) as connection:
            return connection.ask("DUMP", key)


def write(path, commands):
    with open(path, "wb") as file:
        file.writelines(map(packed, commands))


# MARK: memory


def small(kind, count):
    """`count` collections of ten elements under keys of sixteen bytes."""
    for index in range(count):
        key = f"k:{index:014}"
        base = index * 10
        if kind == "hashes":
            yield ["HSET", key] + [word for e in range(10) for word in (f"field{e}", f"value{base + e}")]
        elif kind == "sets of integers":
            yield ["SADD", key] + [(index + e * 97) % 30000 for e in range(10)]
        elif kind == "sets of strings":
            yield ["SADD", key] + [f"member{base + e}" for e in range(10)]
        elif kind == "lists":
            yield ["RPUSH", key] + [f"item{base + e}" for e in range(10)]
        elif kind == "sorted sets":
            yield ["ZADD", key] + [word for e in range(10) for word in (base + e, f"member{e}")]


def large(count):
    for start in range(0, count, 100):
        yield ["ZADD", "z"] + [word for e in range(start, start + 100) for word in (e * 7919 % count, f"member{e}")]


def memory(arguments, coracle, redis, work):
    print(f"| {arguments.count} of 10 elements each, and one of {arguments.count} | Coracle bytes | Redis bytes | ratio |")
    print("|---|---|---|---|")
    kinds = ["hashes", "sets of integers", "sets of strings", "lists", "sorted sets"]
    path = os.path.join(work, "load")
    for kind in kinds + ["one sorted set"]:
        write(path, large(arguments.count) if kind == "one sorted set" else small(kind, arguments.count))
        taken = []
        for side in (coracle, redis):
            side.flush()
            before = side.memory()
            if side.apply(path):
                sys.exit(f"{kind}: a command was refused")
            taken.append(side.memory() - before)
        print(f"| {kind} | {taken[0]} | {taken[1]} | {taken[0] / taken[1]:.2f} |", flush=True)
    coracle.order("check")


# MARK: time


def measure(arguments, coracle, redis, work):
    if arguments.rounds > ROUNDS_MAX:
        sys.exit(f"some rows have elements for {ROUNDS_MAX} rounds only")
    sizes = [int(size) for size in arguments.sizes.split(",")]
    wanted = [word.lower() for word in arguments.only.split(",")] if arguments.only else None
    print("| Family | Command | Elements | Coracle ns | Redis ns | ratio |")
    print("|---|---|---|---|---|---|")
    path = os.path.join(work, "load")
    setups = {}
    slow, left = [], []
    for row in rows(arguments.newer_commands):
        if wanted and row.family not in wanted and not any(word in row.name.lower() for word in wanted):
            continue
        for size in sizes:
            if row.sizes and size not in row.sizes:
                left.append(f"{row.name} at {size}")
                continue
            made = setups.setdefault((row.setup, size), os.path.join(work, f"setup{len(setups)}"))
            if not os.path.exists(made):
                write(made, row.setup(size))
            for side in (coracle, redis):
                side.flush()
                if side.apply(made):
                    sys.exit(f"{row.name}: a command of the setup was refused")
            if row.name == "RESTORE":
                Row.dumped = redis.dump("h")
            times = ([], [])
            for turn in range(arguments.rounds):
                write(path, row.calls(size, turn))
                for index, side in enumerate((coracle, redis)):
                    spent, errors = side.time(path)
                    if errors:
                        sys.exit(f"{row.name}: {errors} commands were refused by {side.name}")
                    times[index].append(spent)
            ours, theirs = (min(each) for each in times)
            ratio = ours / max(theirs, 1)
            mark = " **above**" if ratio > arguments.limit else ""
            if mark:
                slow.append(f"{row.name} at {size}")
            print(f"| {row.family} | {row.name} | {size} | {ours:.0f} | {theirs:.0f} | {ratio:.2f}{mark} |", flush=True)
    print("\nabove {:.2f}: {}".format(arguments.limit, ", ".join(slow) or "none"))
    if left:
        print("not measured: {}".format(", ".join(left)))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["memory", "time"])
    parser.add_argument("--count", type=int, default=1000000)
    parser.add_argument("--sizes", default="100,10000,1000000")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", default="")
    parser.add_argument("--limit", type=float, default=1.5)
    parser.add_argument(
        "--newer-commands", action="store_true", help="also time the commands of Redis 8.4, which redis-server must have"
    )
    arguments = parser.parse_args()
    with (
        directory_on_disk() as work,
        Process(
            os.environ.get("KVAPPLY") or built("kvapply"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as kvapply,
        RedisServer(work) as redis,
    ):
        (memory if arguments.what == "memory" else measure)(arguments, CoracleSide(kvapply), RedisSide(redis), work)
