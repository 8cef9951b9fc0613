"""Measures how the cost of an idle cluster, and of commands for all shards, grows with the number of shards.

Each shard has three nodes with HTTP ports, all on this machine. Frames are counted over all nodes, less those of the idle cluster.
"""

import argparse
import json
import statistics
import time

from harness import Cluster
from support import cpu_seconds, directory_on_disk, memory_bytes, pages

# The longest period of the keepalives between shards. Every measurement takes a multiple of it.
PERIOD_SECONDS: int = 6
# Keepalives come in bursts, and a measurement may have one more or less. The repetitions make that error small.
REPETITIONS: int = 25


def measure(cluster: Cluster) -> dict[str, float]:
    clients: list = [node.connect() for node in cluster]
    pids: list[int] = [node.pid for node in cluster]

    def frames() -> int:
        return sum(int(client.info("coracle")["peer_frames_out"]) for client in clients)

    def cost(action=lambda: None) -> tuple[float, int, int]:
        """The cores, the frames and the periods from before the action until a period's end."""
        start: float = time.monotonic()
        before, cpu_start, cpu = frames(), time.monotonic(), sum(cpu_seconds(pids))
        action()
        periods: int = int(time.monotonic() - start + 3) // PERIOD_SECONDS + 1
        time.sleep(start + periods * PERIOD_SECONDS - time.monotonic())
        cores: float = (sum(cpu_seconds(pids)) - cpu) / (time.monotonic() - cpu_start)
        return cores, frames() - before, periods

    time.sleep(PERIOD_SECONDS)
    idle: list[tuple[float, int, int]] = [cost() for _ in range(3)]
    idle_frames: float = statistics.median(row[1] for row in idle)

    def frames_of(action, count: int) -> int:
        _, total, periods = cost(lambda: [action(number) for number in range(count)])
        return max(0, round((total - periods * idle_frames) / count))

    return {
        "idleCores": round(statistics.median(row[0] for row in idle), 2),
        "idleFrames": round(idle_frames / PERIOD_SECONDS / len(pids)),
        "privateMB": round(statistics.median(memory_bytes(pid, "RssAnon") for pid in pids) / 1e6, 1),
        "healthFrames": frames_of(lambda _: cluster.kvctl("health"), REPETITIONS),
        "scriptLoadFrames": frames_of(lambda number: clients[-1].ask("SCRIPT", "LOAD", f"return {number}"), REPETITIONS),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--shards", type=int, nargs="+", default=[4, 16, 32])
    parser.add_argument("--election-timeout-ms", default="3000..6000")
    parser.add_argument("--json", action="store_true", help="print one JSON object for each number of shards")
    arguments: argparse.Namespace = parser.parse_args()
    options: list[str] = ["--election-timeout-ms", arguments.election_timeout_ms, "--memory-limit", "256mb"]
    columns: list[dict[str, float]] = []
    for shards in arguments.shards:
        with directory_on_disk() as work, Cluster(work, shards=shards, options=options, listeners=["http"]) as cluster:
            columns.append({"shards": shards} | measure(cluster.start()))
        print(json.dumps(columns[-1]) if arguments.json else f"measured {shards} shards", flush=True)
    if not arguments.json:
        print(pages.shards(columns))
