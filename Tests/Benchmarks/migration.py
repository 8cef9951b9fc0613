"""The load rate and the cut-over pause of a live import.

Redis has a million small keys and takes 10,000 writes a second.

Targets: the initial load does 200,000 keys a second or more, the cut-over pauses writes for less than 100 ms, and the contents
are equal. The pause is reported twice: by kvctl, and as the time from a client's last write on Redis to its first write on
Coracle.
"""

import argparse
import contextlib
import json
import subprocess
import sys
import tempfile
import threading
import time

from harness import Process
from support import running_cluster, running_redis


class Writer(threading.Thread):
    """Sends a pipeline of writes every 5 ms, until Redis refuses them."""

    def __init__(self, server, rate, keys):
        super().__init__(daemon=True)
        self.connection, self.depth, self.keys = server.connect(), max(2, rate // 200), keys
        self.writes = self.increments = 0
        self.started = self.last_write = time.monotonic()
        self.start()

    def run(self):
        while True:
            sets = (b"SET key:%d v%d\r\n" % (n * 7919 % self.keys, n) for n in range(self.writes, self.writes + self.depth - 1))
            self.connection.socket.sendall(b"INCR counter\r\n" + b"".join(sets))
            replies = [self.connection.read() for _ in range(self.depth)]
            if isinstance(replies[0], int):
                self.increments, self.last_write = replies[0], time.monotonic()
            if replies[-1] != "OK":
                return
            self.writes += self.depth
            time.sleep(max(0, self.started + self.writes / self.depth / 200 - time.monotonic()))


def measure(options, source, cluster, stack):
    importers = []

    def follow(*flags):
        command = cluster.kvctl_command("--json", "import", "--follow", source.endpoint, *flags)
        importers.append(stack.enter_context(Process(*command, stdout=subprocess.PIPE, text=True)))

    def event(name):
        for line in importers[-1].stdout:
            if (fields := json.loads(line))["event"] == name:
                return fields
        sys.exit(f"kvctl exited before the event '{name}'")

    redis, coracle = source.connect(), cluster.leader().connect()
    redis.ask("CONFIG", "SET", "repl-backlog-size", "256mb", "repl-diskless-sync-delay", 0)
    script = "for i = ARGV[1], ARGV[2] do redis.call('SET', 'key:' .. i, 'a small value ' .. i) end"
    for first in range(0, options.keys, 100_000):
        redis.ask("EVAL", script, 0, first, min(options.keys, first + 100_000) - 1)
    writer = Writer(source, options.rate, options.keys)
    follow()
    loaded = event("loaded")
    event("caughtUp")
    caught_up = time.monotonic()
    follow("--cut-over")
    event("compared")
    compared = time.monotonic()
    cut = event("cutOver")
    counter = coracle.ask("INCR", "counter")
    switched = time.monotonic()
    writer.join()
    results = {
        "loadedKeysPerSecond": round(loaded["keys"] / loaded["seconds"]),
        "secondsUntilCaughtUp": round(caught_up - writer.started, 1),
        "comparisonSeconds": round(compared - caught_up, 1),
        "writesPerSecond": round(writer.writes / (writer.last_write - writer.started)),
        "pauseMilliseconds": cut["pauseMilliseconds"],
        "clientPauseMilliseconds": round((switched - writer.last_write) * 1000, 1),
        "isEqual": counter == writer.increments + 1 and cut["keys"] == options.keys + 1,
    }
    print(json.dumps(results) if options.json else "\n".join(f"{name:26}{value}" for name, value in results.items()))
    return results["isEqual"] and results["loadedKeysPerSecond"] >= 200_000 and results["clientPauseMilliseconds"] < 100


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--rate", type=int, default=10_000, help="writes per second")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory(prefix="coracle-migration-") as work,
        running_redis(work, aof=False) as source,
        running_cluster(work) as cluster,
        contextlib.ExitStack() as stack,
    ):
        if not measure(options, source, cluster, stack):
            sys.exit("a target was missed")
