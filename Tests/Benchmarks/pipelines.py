"""What local commands and read-only transactions add to a pipeline, against Redis.

Each row is a pipeline of 500 SETs or GETs with other commands between them. Its ratio is its median time divided by that of the
same pipeline without them; the target is at most 1.5. The rows alternate, so that they see the same conditions. The time ends
with the last byte of the replies, which are not parsed. Redis runs with `appendfsync always`. Needs redis-server; BIN names the
directory of kvd and kvctl.
"""

import argparse
import dataclasses
import json
import statistics
import sys
import tempfile
import time

from harness import Connection, packed
from support import running_cluster, running_redis

RATIO_MAX: float = 1.5
OK: bytes = b"+OK\r\n"
VALUE: bytes = b"$5\r\nvalue\r\n"
QUEUED: bytes = b"+QUEUED\r\n"
SET: tuple[str, bytes] = ("SET key:{} value", OK)
GET: tuple[str, bytes] = ("GET key:{}", VALUE)
PTTL: tuple[str, bytes] = ("PTTL key:{}", b":-1\r\n")
CACHING: tuple[str, bytes] = ("CLIENT CACHING yes", OK)


@dataclasses.dataclass(frozen=True)
class Row:
    name: str
    # The commands for one key, each with its reply.
    commands: list[tuple[str, bytes]]
    # The row that this one is compared with.
    baseline: str | None = None


def transaction(*commands: tuple[str, bytes]) -> list[tuple[str, bytes]]:
    replies = b"*%d\r\n" % len(commands) + b"".join(reply for _, reply in commands)
    return [("MULTI", OK), *((command, QUEUED) for command, _ in commands), ("EXEC", replies)]


ROWS: list[Row] = [
    Row("SET", [SET]),
    Row("SELECT, SET", [("SELECT 0", OK), SET], "SET"),
    Row("PING, SET", [("PING", b"+PONG\r\n"), SET], "SET"),
    Row("ECHO, SET", [("ECHO value", VALUE), SET], "SET"),
    Row("CLIENT CACHING, SET", [CACHING, SET], "SET"),
    Row("CLIENT SETNAME, SET", [("CLIENT SETNAME benchmark", OK), SET], "SET"),
    Row("SET, GET", [SET, GET]),
    Row("SET, MULTI GET EXEC", [SET, *transaction(GET)], "SET, GET"),
    Row("GET", [GET]),
    Row("PING, GET", [("PING", b"+PONG\r\n"), GET], "GET"),
    Row("MULTI GET EXEC", transaction(GET), "GET"),
    Row("PTTL, GET", [PTTL, GET]),
    # This is how rueidis sends a cached read.
    Row("CLIENT CACHING, MULTI PTTL GET EXEC", [CACHING, *transaction(PTTL, GET)], "PTTL, GET"),
]


class Pipeline:
    """A row on a connection of its own."""

    def __init__(self, row: Row, address: tuple[str, int], keys: int) -> None:
        self.row, self.connection = row, Connection(address)
        self.input = self.connection.socket.makefile("rb")
        # Each row reads its own keys, so that no other row's writes send it invalidations.
        names = [f"{ROWS.index(row)}:{key}" for key in range(keys)]
        self.connection.ask("MSET", *(word for name in names for word in (f"key:{name}", "value")))
        if CACHING in row.commands:
            self.connection.ask("CLIENT", "TRACKING", "ON", "OPTIN")
        self.request = b"".join(packed(command.format(name).split()) for name in names for command, _ in row.commands)
        self.expected = b"".join(reply for _, reply in row.commands) * keys

    def milliseconds(self) -> float:
        start = time.perf_counter()
        self.connection.socket.sendall(self.request)
        replies = self.input.read(len(self.expected))
        elapsed = time.perf_counter() - start
        if replies != self.expected:
            sys.exit(f"{self.row.name}: unexpected replies: {replies[:200]!r}")
        return 1000 * elapsed


def measure(address: tuple[str, int], given: argparse.Namespace) -> dict[str, dict[str, float]]:
    pipelines = [Pipeline(row, address, given.keys) for row in ROWS]
    rounds = [[pipeline.milliseconds() for pipeline in pipelines] for _ in range(given.rounds)]
    medians = {row.name: statistics.median(times) for row, times in zip(ROWS, zip(*rounds))}
    results = {name: {"milliseconds": round(median, 3)} for name, median in medians.items()}
    for row in ROWS:
        if row.baseline:
            results[row.name]["ratio"] = round(medians[row.name] / medians[row.baseline], 2)
    return results


def print_table(results: dict[str, dict[str, dict[str, float]]]) -> None:
    print(f"{'Commands for each key':40}" + "".join(f"{server:>20}" for server in results))
    for row in ROWS:
        cells = [rows[row.name] for rows in results.values()]
        name = ("  " if row.baseline else "") + row.name
        texts = [f"{cell['milliseconds']:10.2f} ms" + (f"{cell['ratio']:6.2f}x" if row.baseline else " " * 7) for cell in cells]
        missed = any(results[server][row.name].get("ratio", 0) > RATIO_MAX for server in ("leader", "follower"))
        print(f"{name:40}" + "".join(texts) + (f"  above {RATIO_MAX}" if missed else ""))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=500, help="keys in a pipeline (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=101, help="runs of each pipeline (default: %(default)s)")
    parser.add_argument("--json", action="store_true", help="print the results as JSON")
    given = parser.parse_args()
    if given.keys < 1 or given.rounds < 1:
        parser.error("--keys and --rounds must be at least 1")
    results = {}
    with (
        tempfile.TemporaryDirectory(prefix="pipelines-") as work,
        running_cluster(work) as cluster,
        running_redis(work, aof=True) as redis,
    ):
        for name, server in {"leader": cluster.leader(), "follower": cluster.followers()[0], "Redis": redis}.items():
            print(f"measuring: {name}", file=sys.stderr)
            results[name] = measure(server.address, given)
    if given.json:
        print(json.dumps(results))
    else:
        print_table(results)
