"""Checks that ten times as many clients, keys or patterns cost about ten times as many instructions.

    Tests/Benchmarks/run growth [--check] [--json] [--count N] [LOAD ...]

One kvd runs under callgrind, and each load runs with N and with 10 N items. Linear work gives a ratio of about 10, quadratic work
up to 100. --check fails when a ratio is above 20. Needs valgrind and a release build (BIN: another directory).
"""

import argparse
import glob
import json
import os
import re
import resource
import sys
import tempfile
from pathlib import Path

from harness import Cluster, ReplyError, until
from support import stripped

RATIO_MAX = 20
CHANNELS = ["news1", "news2", "news3"]


def read(client, count):
    for _ in range(count):
        if isinstance(reply := client.read(), ReplyError):
            sys.exit(f"a command of the load failed: {reply}")


class CountedNode:
    """Runs a node under callgrind, and keeps the clients of a load."""

    def __init__(self, node, work):
        self.node, self.work, self.clients = node, work, []
        # kvd calls getrusage for INFO cpu, which makes callgrind write out and reset its counters.
        node.wrapper = ["valgrind", "-q", "--tool=callgrind", "--dump-before=getrusage", f"--callgrind-out-file={work}/counts"]
        node.cluster.start()
        self.admin = self.connect()
        until("the node accepts writes", lambda: self.admin.ask("SET", "ready", 1), every=0.1)

    def connect(self):
        return self.node.connect(timeout=600)

    def open(self, count, commands, replies):
        """Connects clients. Each sends `commands(its number)` and reads so many replies."""
        clients = [self.connect() for _ in range(count)]
        for number, client in enumerate(clients):
            client.send(*commands(number))
        for client in clients:
            read(client, replies)
        self.clients += clients
        return clients

    def wait_for(self, field, value):
        until(f"{field} is {value}", lambda: int(self.admin.info("clients")[field]) == value, seconds=600, every=0.3)

    def close_clients(self):
        while self.clients:
            self.clients.pop(0).close()
        self.wait_for("connected_clients", 1)
        # When this write is applied, so are the disconnections.
        self.admin.ask("DEL", "queue")

    def instructions(self):
        """The instructions since the last call."""
        # The node answers only when it has finished writing the files.
        self.admin.info("cpu")
        paths = glob.glob(f"{self.work}/counts.*")
        if not paths:
            sys.exit("nothing was counted: kvd did not call getrusage")
        total = 0
        for path in paths:
            total += int(re.search(r"^totals: (\d+)", Path(path).read_text(), re.MULTILINE)[1])
            os.remove(path)
        return total


def named_subscribers(node, count):
    node.open(count, lambda _: [("CLIENT", "SETNAME", f"web{count}"), ("SUBSCRIBE", *CHANNELS)], 1 + len(CHANNELS))
    node.admin.ask("PUBLISH", CHANNELS[0], "hello")


def patterns(node, count):
    node.open(1, lambda _: [("PSUBSCRIBE", *(f"{n}:*" for n in range(3 * count, 0, -1)))], 3 * count)


def watchers(node, count):
    node.open(count, lambda _: [("WATCH", *"abcd")], 1)
    node.admin.ask("EVAL", "for i = 1, ARGV[1] do redis.call('SET', 'a', i) end", 0, count)


def watched_keys(node, count):
    keys = [f"key{n}" for n in range(3 * count)]
    node.open(1, lambda _: [("WATCH", *keys)], 1)
    node.admin.ask("MSET", *(word for key in reversed(keys) for word in (key, 1)))


def blocked_clients(node, count):
    clients = node.open(count, lambda _: [("BLPOP", "queue", 0)], 0)
    node.wait_for("blocked_clients", count)
    node.admin.ask("RPUSH", "queue", *range(count))
    for client in clients:
        read(client, 1)


def blocked_keys(node, count):
    node.open(5, lambda _: [("BLPOP", *(f"list{n}" for n in range(min(2 * count, 4096))), 0)], 0)
    node.wait_for("blocked_clients", 5)


def once_retries(node, count):
    node.open(count, lambda _: [("KV.ONCE", f"job{count}", "BLPOP", "queue", 0)], 0)
    node.wait_for("blocked_clients", count)


def once_replies(node, count):
    node.open(1, lambda _: [("KV.ONCE", f"{count}:{n}", "INCR", "counter") for n in range(count)], count)


def tracking_clients(node, count):
    node.open(count, lambda n: [("CLIENT", "TRACKING", "ON", *(["BCAST"] if n % 2 else [])), ("GET", "ready")], 2)
    node.admin.ask("SET", "ready", 1)


def tracking_prefixes(node, count):
    node.open(
        1, lambda _: [("CLIENT", "TRACKING", "ON", "BCAST", *(word for n in range(count) for word in ("PREFIX", f"{n}:")))], 1
    )


def monitors(node, count):
    node.open(count, lambda _: [("MONITOR",)], 1)


def reads_before_writes(node, count):
    node.open(count, lambda _: [("GET", "ready"), ("SET", "ready", 1)], 2)


LOADS = {
    load.__name__.replace("_", "-"): load
    for load in (
        named_subscribers,
        patterns,
        watchers,
        watched_keys,
        blocked_clients,
        blocked_keys,
        once_retries,
        once_replies,
        tracking_clients,
        tracking_prefixes,
        monitors,
        reads_before_writes,
    )
}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--count", type=int, default=200, help="N (default: 200)")
    parser.add_argument("loads", nargs="*", metavar="LOAD", help=", ".join(LOADS))
    options = parser.parse_args()
    if unknown := [name for name in options.loads if name not in LOADS]:
        parser.error(f"no such load: {', '.join(unknown)}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 65536),) * 2)
    failed = []
    # Every node applies the whole log, so one shows the work of each.
    with (
        tempfile.TemporaryDirectory() as work,
        Cluster(
            work, nodes=1, options=["--disk-mode", "inline"], programs=stripped("kvd", work).parent, segment_bytes=None
        ) as cluster,
    ):
        node = CountedNode(cluster[1], work)
        if not options.json:
            print(f"| Load | N = {options.count:,} | N = {10 * options.count:,} | ratio |\n|---|--:|--:|--:|")
        # A short run of each load pays for whatever the process does only once.
        for name in options.loads or LOADS:
            LOADS[name](node, 2)
            node.close_clients()
        node.instructions()
        for name in options.loads or LOADS:
            counts = []
            for count in (options.count, 10 * options.count):
                LOADS[name](node, count)
                node.close_clients()
                counts.append(node.instructions())
            small, large = counts
            print(
                json.dumps({"load": name, "count": options.count, "instructions": small, "instructions_10n": large})
                if options.json
                else f"| {name} | {small / 1e6:,.1f} M | {large / 1e6:,.1f} M | {large / small:.1f} |",
                flush=True,
            )
            if large > RATIO_MAX * small:
                failed.append(name)
    if options.check and failed:
        sys.exit(f"ten times the items cost more than {RATIO_MAX} times the instructions: {', '.join(failed)}")
