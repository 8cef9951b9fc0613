"""The CPU time per request of the leader's main thread and of all its threads, with and without I/O threads, beside Valkey's.

With a core for each thread, the main thread's time limits a shard's throughput. The load is 200 clients without pipelines.
The servers take turns, and the figures are medians.
"""

import argparse
import contextlib
import json
import os
import signal
from pathlib import Path
from statistics import median

from harness import require, run
from support import cpu_seconds, directory_on_disk, pages, running_cluster, running_redis

COMMANDS: tuple[str, ...] = ("SET", "GET")


def main_thread_seconds(pid: int) -> float:
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e9


def microseconds(port: int, pid: int, command: str, requests: int) -> tuple[float, float]:
    """Per request: of the main thread, and of all threads."""
    before = main_thread_seconds(pid), cpu_seconds([pid])[0]
    run(require("redis-benchmark"), "-p", port, "-t", command, "-c", 200, "-n", requests, "-r", 100_000, "-d", 64, "-q")
    return (main_thread_seconds(pid) - before[0]) * 1e6 / requests, (cpu_seconds([pid])[0] - before[1]) * 1e6 / requests


def take_turn(name: str, port: int, pid: int, command: str, requests: int) -> tuple[float, float]:
    """Valkey is paused outside its turns, because its threads keep spinning and would disturb the next server."""
    os.kill(pid, signal.SIGCONT)
    figures = microseconds(port, pid, command, requests)
    if name == "Valkey":
        os.kill(pid, signal.SIGSTOP)
    return figures


def measure(options: argparse.Namespace) -> list[dict]:
    with contextlib.ExitStack() as stack:
        servers = {}
        for threads in (1, options.threads):
            work = stack.enter_context(directory_on_disk())
            leader = stack.enter_context(running_cluster(work, options=["--io-threads", threads])).leader()
            # Linux shares the CPU between sessions (autogroup), and each kvd has its own.
            valkey = stack.enter_context(
                running_redis(work, "--io-threads", threads, aof=True, program=options.valkey, start_new_session=True)
            )
            stack.callback(os.kill, valkey.process.pid, signal.SIGCONT)
            servers |= {("Coracle", threads): (leader.port, leader.pid), ("Valkey", threads): (valkey.port, valkey.process.pid)}
        lines = {(name, threads): {"server": name, "threads": threads} for name, threads in sorted(servers)}
        for command in COMMANDS:
            # The first round is the warm-up.
            rounds = [
                {side: take_turn(side[0], *server, command, options.requests) for side, server in servers.items()}
                for _ in range(options.rounds + 1)
            ][1:]
            for side, line in lines.items():
                main, total = map(median, zip(*(figures[side] for figures in rounds), strict=True))
                line[command] = {"mainMicroseconds": main, "allMicroseconds": total}
        return list(lines.values())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--threads", type=int, default=2, help="--io-threads of both servers (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--requests", type=int, default=100_000, help="in each round (default: %(default)s)")
    parser.add_argument("--valkey", default="valkey-server", metavar="PROGRAM")
    parser.add_argument("--json", action="store_true", help="print one JSON object for each server")
    options = parser.parse_args()
    if options.threads < 2 or options.rounds < 1 or options.requests < 1:
        parser.error("it needs at least two threads, one round and one request")
    lines = measure(options)
    print("\n".join(map(json.dumps, lines)) if options.json else pages.threads(lines))
