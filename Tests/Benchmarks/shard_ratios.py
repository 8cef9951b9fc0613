"""What a plain client loses on three shards instead of one, with pipelines and multi-key commands.

Both clusters run side by side and take turns, and the client uses the ordinary port of a leader. A ratio is the median of the
rounds' ratios. With --before, the other side is three shards of an earlier build instead.

--hot-keys draws the keys from a Zipf distribution with exponent 0.99. Each load has 50 clients, and 10 more write to the same keys
while they read. In the loads with 5 % writes, the 50 clients send those themselves. With --before, the goal is a ratio of 0.8.

Needs a release build (BIN names another directory), redis-benchmark and redis-py. Writes below TMPDIR or /var/tmp.
"""

import argparse
import contextlib
import dataclasses
import itertools
import json
import random
import re
import selectors
import sys
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

import redis
from harness import BIN, Node, packed, run
from support import directory_on_disk, running_cluster

KEYS: int = 100_000
VALUE: str = "x" * 64
OK: bytes = b"+OK\r\n"
BULK: bytes = b"$64\r\n%s\r\n" % VALUE.encode()
TEN_BULKS: bytes = b"*10\r\n" + BULK * 10
HOT_SECONDS: float = 1
HOT_GOAL: float = 0.8
ZIPF_WEIGHTS: list[float] = list(
    itertools.accumulate(rank**-0.99 for rank in range(1, KEYS + 1))
)


@dataclasses.dataclass(frozen=True)
class Load:
    # Runs one round, and returns the commands per second.
    run: Callable[[Node], float]
    goal: float | None = None
    order: str = "strict"


def key(number: int) -> str:
    """The name that redis-benchmark gives it."""
    return f"key:{number:012}"


def benchmark(count: int, options: str) -> Callable[[Node], float]:
    def measure(node: Node) -> float:
        shape = [
            "-p",
            node.port,
            "-c",
            50,
            "-n",
            count,
            "-r",
            KEYS,
            "-d",
            len(VALUE),
            "--csv",
        ]
        row = re.findall(
            r'^".*?","([\d.]+)"',
            run("redis-benchmark", *shape, *options.split(), timeout=120).output,
            re.MULTILINE,
        )
        return float(row[-1])

    return measure


def pipeline(
    command: str, *values: str, transaction: bool = False
) -> Callable[[Node], float]:
    def measure(node: Node) -> float:
        with redis.Redis(*node.address, protocol=2) as client:
            batch = client.pipeline(transaction=transaction)
            for _ in range(1000):
                batch.execute_command(command, key(random.randrange(KEYS)), *values)
            begun = time.perf_counter()
            batch.execute()
            return 1000 / (time.perf_counter() - begun)

    return measure


class HotClient:
    """Sends prepared pipelines, one at a time. All keys exist, so the replies are known."""

    def __init__(self, node: Node, requests: list[tuple[bytes, bytes]]) -> None:
        """Each request comes with its replies."""
        self.socket, self.requests = node.connect(30).socket, requests
        self.expected, self.received, self.answered = b"", b"", 0

    def send(self) -> None:
        self.received = b""
        request, self.expected = random.choice(self.requests)
        self.socket.sendall(request)

    def receive(self) -> bool:
        """Returns whether the replies are complete."""
        data = self.socket.recv(1 << 16)
        self.received += data
        if not data or not self.expected.startswith(self.received):
            sys.exit(f"unexpected replies: {self.received[-200:]!r}")
        self.answered += self.received == self.expected
        return self.received == self.expected


def hot_requests(
    command: str, reply: bytes, keys: int, depth: int
) -> list[tuple[bytes, bytes]]:
    values = [VALUE] if command.endswith("SET") else []

    def one() -> bytes:
        numbers = random.choices(range(KEYS), cum_weights=ZIPF_WEIGHTS, k=keys)
        return packed(
            [command, *(word for number in numbers for word in (key(number), *values))]
        )

    return [
        (b"".join(one() for _ in range(depth)), reply * depth)
        for _ in range(max(100, 4000 // depth))
    ]


def hot(
    command: str,
    reply: bytes,
    keys: int = 1,
    depth: int = 1,
    mixed_with: tuple[str, int] | None = None,
) -> Callable[[Node], float]:
    """mixed_with is a write and its number of keys, for 5 % of the requests."""

    def measure(node: Node) -> float:
        requests = hot_requests(command, reply, keys, depth)
        write, written_keys = mixed_with or ("SET", 1)
        writes = hot_requests(write, OK, written_keys, 1)
        if mixed_with:
            requests += writes[: len(requests) // 19]
        measured = [HotClient(node, requests) for _ in range(50)]
        writers = [
            HotClient(node, writes)
            for _ in range(10 if command.endswith("GET") and not mixed_with else 0)
        ]
        begun = time.perf_counter()
        with selectors.DefaultSelector() as selector:
            for client in measured + writers:
                selector.register(client.socket, selectors.EVENT_READ, client)
                client.send()
            while selector.get_map():
                for ready, _ in selector.select(30) or sys.exit(
                    "a client got no reply within 30 s"
                ):
                    if not ready.data.receive():
                        continue
                    if time.perf_counter() - begun < HOT_SECONDS:
                        ready.data.send()
                    else:
                        selector.unregister(ready.fileobj).fileobj.close()
        return (
            depth
            * sum(client.answered for client in measured)
            / (time.perf_counter() - begun)
        )

    return measure


LOADS: dict[str, Load] = {
    "SET": Load(benchmark(20_000, "-t set")),
    "GET": Load(benchmark(30_000, "-t get")),
    "one pipeline of 1,000 SETs": Load(pipeline("SET", VALUE), 0.3),
    "one pipeline of 1,000 GETs": Load(pipeline("GET"), 0.5),
    "one MULTI block of 1,000 GETs": Load(pipeline("GET", transaction=True), 0.5),
    "GET, pipeline 16": Load(benchmark(100_000, "-t get -P 16"), 0.3),
    "SET, pipeline 16": Load(benchmark(60_000, "-t set -P 16")),
    "SET, pipeline 16, per-slot": Load(
        benchmark(60_000, "-t set -P 16"), 0.33, "per-slot"
    ),
    "MGET of 10 keys": Load(benchmark(10_000, "mget" + " key:__rand_int__" * 10), 0.5),
    "MSET of 10 keys": Load(benchmark(4_000, "-t mset"), 0.15),
}
HOT_LOADS: dict[str, Load] = {
    "GET, pipeline 16": Load(hot("GET", BULK, depth=16)),
    "SET, pipeline 16": Load(hot("SET", OK, depth=16)),
    "SET, pipeline 128": Load(hot("SET", OK, depth=128)),
    "MGET of 10 keys": Load(hot("MGET", TEN_BULKS, keys=10)),
    "MGET of 10 keys, 5 % SET": Load(
        hot("MGET", TEN_BULKS, keys=10, mixed_with=("SET", 1)), 0.35
    ),
    "MGET of 10 keys, 5 % MSET": Load(
        hot("MGET", TEN_BULKS, keys=10, mixed_with=("MSET", 10)), 0.2
    ),
    "MSET of 10 keys": Load(hot("MSET", OK, keys=10)),
}


def start(stack: contextlib.ExitStack, shards: int, programs: Path) -> Node:
    """Returns a leader of a new cluster that has all keys."""
    work = stack.enter_context(directory_on_disk())
    leader = stack.enter_context(
        running_cluster(work, shards=shards, programs=programs)
    ).leader()
    with redis.Redis(*leader.address, protocol=2) as client:
        for first in range(0, KEYS, 1000):
            client.mset({key(number): VALUE for number in range(first, first + 1000)})
    return leader


def set_order(nodes: list[Node], order: str) -> None:
    """A build without the parameter stays in strict order."""
    for node in nodes:
        with redis.Redis(*node.address, protocol=2) as client:
            if client.config_get("pipeline-order"):
                client.config_set("pipeline-order", order)


def measure(name: str, load: Load, nodes: list[Node], rounds: int) -> dict[str, float]:
    set_order(nodes, load.order)
    rates: list[list[float]] = [[], []]
    for number in range(rounds):
        print(f"{name}: round {number + 1} of {rounds}", file=sys.stderr, flush=True)
        for side in (0, 1)[:: -1 if number % 2 else 1]:
            rates[side].append(load.run(nodes[side]))
    ratio = median(rate / baseline for baseline, rate in zip(*rates, strict=True))
    return {
        "baselinePerSecond": median(rates[0]),
        "perSecond": median(rates[1]),
        "ratio": ratio,
    }


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--rounds",
        type=int,
        default=5,
        help="rounds of each load (default: %(default)s)",
    )
    parser.add_argument(
        "--only",
        default="",
        metavar="TEXT",
        help="run only the loads whose names contain this text",
    )
    parser.add_argument(
        "--hot-keys", action="store_true", help="use keys with a Zipf distribution"
    )
    parser.add_argument(
        "--before",
        type=Path,
        metavar="DIRECTORY",
        help="the kvd and kvctl of an earlier build",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    options = parser.parse_args()
    offered = HOT_LOADS if options.hot_keys else LOADS
    loads = {name: load for name, load in offered.items() if options.only in name}
    if not loads:
        parser.error(
            f"no load matches '{options.only}'; the loads are: {'; '.join(offered)}"
        )
    if options.rounds < 1:
        parser.error("the number of rounds must be positive")
    with contextlib.ExitStack() as stack:
        nodes = [
            start(stack, 3, options.before) if options.before else start(stack, 1, BIN),
            start(stack, 3, BIN),
        ]
        results = {
            name: measure(name, load, nodes, options.rounds)
            for name, load in loads.items()
        }
    for name, fields in results.items():
        fields["goal"] = (
            (HOT_GOAL if options.hot_keys else None)
            if options.before
            else loads[name].goal
        )
    if options.json:
        print(json.dumps(results))
        return
    print(
        f"{'Commands per second':32}{'before' if options.before else 'one shard':>12}{'three shards':>14}{'ratio':>8}{'goal':>7}"
    )
    for name, fields in results.items():
        rates = f"{fields['baselinePerSecond']:12.0f}{fields['perSecond']:14.0f}"
        print(f"{name:32}{rates}{fields['ratio']:8.2f}{fields['goal'] or '':>7}")


if __name__ == "__main__":
    main()
