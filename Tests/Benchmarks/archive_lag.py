"""How far the log archive of `kvctl snapshot schedule` is behind the cluster.

Three nodes, the schedule and `kvctl bench` run on this machine. A second client sets marker keys. The lag of a marker is the time
from its reply until it is in an archive file. Snapshots are taken during the measurement.
The target is less than 1 s.
"""

import argparse
import contextlib
import glob
import json
import os
import re
import subprocess
import sys
import tempfile
import time

from harness import Process, kvctl
from support import running_cluster


class Tail:
    """Finds the markers that were appended to the archive."""

    def __init__(self, backups):
        self.pattern, self.sizes = os.path.join(backups, "0-log-*", "*.tail"), {}

    def markers(self):
        found = []
        for path in glob.glob(self.pattern) - self.sizes.keys():
            with open(path, "rb") as file:
                found += re.findall(rb"lag-marker:(\d+):", file.read())
                self.sizes[path] = file.tell()
        return [int(number) for number in found]


def lags(leader, tail, seconds):
    connection, pending, found = leader.connect(), {}, []
    end, due, number = time.monotonic() + seconds, 0, 0
    while time.monotonic() < end or pending:
        if due <= time.monotonic() < end:
            number += 1
            connection.ask("SET", f"lag-marker:{number}:", 1)
            pending[number], due = time.monotonic(), time.monotonic() + 0.037
        found += [time.monotonic() - pending.pop(marker) for marker in tail.markers() if marker in pending]
        if time.monotonic() > end + 30:
            sys.exit(f"{len(pending)} markers were never archived")
        time.sleep(0.005)
    return sorted(found)


def measure(load, options):
    with contextlib.ExitStack() as stack:
        work = stack.enter_context(tempfile.TemporaryDirectory(prefix="coracle-archive-lag-"))
        cluster, backups = stack.enter_context(running_cluster(work)), os.path.join(work, "backups")
        leader, tool = cluster.leader(), cluster.kvctl_command("--json")
        words = ["snapshot", "schedule", "--every", options.every, "--keep", 1000, backups]
        stack.enter_context(Process(*tool, *words, stdout=subprocess.PIPE)).stdout.readline()
        if load is not None:
            bench = stack.enter_context(Process(*tool, "bench", "--seconds", options.seconds, *load, stdout=subprocess.DEVNULL))
        began, tail = time.monotonic(), Tail(backups)
        found = lags(leader, tail, options.seconds)
        if load is not None and bench.wait() != 0:
            sys.exit("kvctl bench failed")
        written = sum(tail.sizes.values()) / (time.monotonic() - began)
        kvctl("snapshot", "verify", backups, timeout=None)
    return {"markers": len(found), "archiveBytesPerSecond": round(written)} | {
        name: round(1000 * found[int(share * (len(found) - 1))])
        for name, share in (("p50Ms", 0.5), ("p99Ms", 0.99), ("maxMs", 1))
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=15, help="the duration of each load")
    parser.add_argument("--every", default="5s", help="the time between snapshots")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    loads = {"idle": None, "10,000 SETs/s": ["--rate", "10000"], "50 clients": [], "pipeline 16": ["--pipeline", "16"]}
    if not options.json:
        print(f"{'load':16}{'MiB/s':>8}{'p50 ms':>8}{'p99 ms':>8}{'max ms':>8}")
    for name, load in loads.items():
        result = measure(load, options)
        row = f"{name:16}{result['archiveBytesPerSecond'] / 2**20:8.1f}{result['p50Ms']:8}{result['p99Ms']:8}{result['maxMs']:8}"
        print(json.dumps({"load": name} | result) if options.json else row, flush=True)
