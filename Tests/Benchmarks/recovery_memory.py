"""Peak memory of a follower while it recovers, compared with its resident size while it runs.

    Tests/Benchmarks/run recovery-memory [--keys 1000000] [--value-bytes 80] [--json]

Fills three nodes, then reads VmHWM of one follower after each of: a restart that replays the whole log, writing and reading back
a state file, a restart from that file, and installing the leader's state file over a full state. Exits with 1 if a peak exceeds
1.15 times the running size plus 16 MiB.
"""

import argparse
import json
import sys
import tempfile

from harness import until
from support import memory_bytes, reset_peak_memory, running_cluster

FACTOR, CONSTANT = 1.15, 16 << 20
SECONDS_MAX = 300


def ask(node, *words):
    return node.ask(*words, timeout=SECONDS_MAX)


def fill(node, keys, value_bytes):
    step = max(1, 100_000 // (16 + value_bytes))
    for first in range(0, keys, step):
        pairs = [word for key in range(first, min(keys, first + step)) for word in (f"key:{key:012}", "v" * value_bytes)]
        ask(node, "MSET", *pairs)


def measure(cluster, keys, value_bytes):
    node, peaks = cluster.followers()[0], {}

    def catch_up():
        until("the follower has all keys", lambda: node.ask("DBSIZE") == keys, SECONDS_MAX, every=0.1)

    def restart():
        node.kill()
        # kvctl may stop waiting before a long recovery ends.
        cluster.kvctl("cluster", "start", node.id, code=None)

    def note(name):
        catch_up()
        peaks[name] = memory_bytes(node.pid, "VmHWM")
        print(f"measured: {name}", file=sys.stderr)

    fill(cluster.leader(), keys, value_bytes)
    catch_up()
    running = memory_bytes(node.pid, "VmRSS")
    restart()
    note("restart, replaying the whole log")
    reset_peak_memory(node.pid)
    ask(node, "SAVE")
    note("writing and reading back a state file")
    restart()
    note("restart from a state file")

    reset_peak_memory(node.pid)
    node.pause()
    others = cluster.running()
    # The log is trimmed through the older of two state files, except for its last 32 MiB.
    for _ in range(2):
        for _ in range(48):
            ask(others[0], "SET", "filler", "f" * 500_000)
        ask(others[0], "DEL", "filler")
        for other in others:
            ask(other, "SAVE")
    node.resume()
    until("a state file is installed", lambda: node.info("persistence")["state_files_installed"] == "1", SECONDS_MAX, every=0.1)
    note("installing a state file")
    return running, peaks


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--value-bytes", type=int, default=80)
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    options = ["--state-file-log-bytes", 1 << 40, "--segment-bytes", 8 << 20]
    with tempfile.TemporaryDirectory() as work, running_cluster(work, options=options) as cluster:
        running, peaks = measure(cluster, arguments.keys, arguments.value_bytes)
    limit = int(running * FACTOR) + CONSTANT
    if arguments.json:
        print(json.dumps({"running_bytes": running, "limit_bytes": limit, "peak_bytes": peaks}))
    else:
        for name, size in {"running": running, **peaks, "limit": limit}.items():
            print(f"{name:40} {size / 1e6:7.1f} MB  {size / running:.2f}")
    sys.exit(0 if max(peaks.values()) <= limit else 1)
