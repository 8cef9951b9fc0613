"""Search: the CPU time of selective queries, KNN, indexed writes and building an index, each beside a reference.

A document is a hash with two tags, two numbers and five words, which are drawn from 50,000 by Zipf's law. A write changes all five
fields, and its time includes the update of the index. Writes are measured on the leader of three nodes, and the rest on one node.
The figures are medians. Needs redis-benchmark and a C compiler.
"""

import argparse
import contextlib
import itertools
import json
import random
import struct
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from statistics import median

from harness import Connection, require, run, until
from support import BENCHMARKS, cpu_seconds, directory_on_disk, pages, running_cluster

SCHEMA: list[str] = ["SCHEMA", "user", "TAG", "state", "TAG", "price", "NUMERIC", "time", "NUMERIC", "title", "TEXT"]
DIMENSIONS: int = 768
ROUNDS: int = 5
DRAW: random.Random = random.Random(1)
WORDS: list[str] = [
    "".join(DRAW.choices("abcdefghiklmnoprstu", k=DRAW.randint(3, 8))) + DRAW.choice(["", "", "s", "ing", "ed", "ation"])
    for _ in range(50_000)
]
WEIGHTS: list[float] = list(itertools.accumulate(1 / rank for rank in range(1, len(WORDS) + 1)))


def line(name: str, unit: str, value: float, reference_name: str, reference: float) -> dict:
    return {"name": name, "unit": unit, "value": value, "referenceName": reference_name, "reference": reference}


def send(connection: Connection, commands: Iterable[list]) -> None:
    commands = iter(commands)
    while batch := list(itertools.islice(commands, 500)):
        connection.ask_all(batch)


def seconds(pid: int, work: Callable[[], object]) -> float:
    before = cpu_seconds([pid])[0]
    work()
    return cpu_seconds([pid])[0] - before


def documents(prefix: str, count: int) -> Iterator[list]:
    """Each user has ten."""
    for number in range(count):
        title = " ".join(DRAW.choices(WORDS, cum_weights=WEIGHTS, k=5))
        values = f"user u{number // 10} state s{number % 5} price {DRAW.random() * 1000:.2f} time {number}"
        yield ["HSET", f"{prefix}:{number}", *values.split(), "title", title]


def create(connection: Connection, name: str, schema: list[str]) -> None:
    def is_built() -> bool:
        info = connection.ask("FT.INFO", name)
        return float(info[info.index("indexing") + 1]) == 0

    send(connection, [["FT.CREATE", name, "PREFIX", 1, f"{name}:", *schema]])
    until(f"the index {name} is built", is_built, seconds=600, every=0.2)


@contextlib.contextmanager
def serving(nodes: int) -> Iterator[tuple]:
    with directory_on_disk() as work, running_cluster(work, nodes=nodes) as cluster:
        leader = cluster.leader()
        with leader.connect(timeout=600) as connection:
            yield leader, connection, work


def queries(options: argparse.Namespace) -> Iterator[dict]:
    with serving(1) as (node, connection, _):
        sizes = {"large": options.documents, "small": options.documents // 100}
        loading = seconds(node.pid, lambda: send(connection, documents("large", sizes["large"])))
        building = seconds(node.pid, lambda: create(connection, "large", SCHEMA))
        yield line(f"Indexing {sizes['large']:,} documents", "s", building, "writing them", loading)
        memory = int(node.info()["search_index_bytes"]), int(node.info("memory")["used_memory"])
        yield line("Their index, for each", "bytes", memory[0] / sizes["large"], "the key", memory[1] / sizes["large"])
        send(connection, documents("small", sizes["small"]))
        create(connection, "small", SCHEMA)

        def microseconds(name: str) -> float:
            users = [DRAW.randrange(sizes[name] // 10) for _ in range(2000)]
            batch = [["FT.SEARCH", name, f"@user:{{u{user}}} @price:[0 +inf]", "SORTBY", "time"] for user in users]
            return seconds(node.pid, lambda: send(connection, batch)) * 1e6 / len(batch)

        large, small = map(median, zip(*([microseconds(name) for name in sizes] for _ in range(ROUNDS)), strict=True))
        yield line("A query that finds ten of them", "µs", large, f"of {sizes['small']:,}", small)


def vectors(options: argparse.Namespace) -> Iterator[dict]:
    numbers = struct.pack(f"<{options.vectors + DIMENSIONS}f", *(DRAW.random() for _ in range(options.vectors + DIMENSIONS)))

    def vector(number: int) -> bytes:
        return numbers[4 * number : 4 * (number + DIMENSIONS)]

    with serving(1) as (node, connection, work):
        send(connection, (["HSET", f"v:{number}", "v", vector(number)] for number in range(options.vectors)))
        create(connection, "v", f"SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE".split())
        query = ["FT.SEARCH", "v", "*=>[KNN 10 @v $q]", "NOCONTENT", "DIALECT", 2, "PARAMS", 2, "q"]
        until("no state file is being written", lambda: node.info("persistence")["rdb_bgsave_in_progress"] == "0")
        own = median(seconds(node.pid, lambda n=n: send(connection, [[*query, vector(n)]])) for n in range(2 * ROUNDS - 1))
        program = Path(work, "distances")
        run(require("cc"), "-O3", "-march=native", BENCHMARKS / "support/distances.c", "-o", program)
        plain = float(run(program, options.vectors, DIMENSIONS).stdout.split()[0])
        yield line(f"KNN in {options.vectors:,} vectors of {DIMENSIONS} floats", "ms", own * 1000, "a loop in C", plain)


def writes(options: argparse.Namespace) -> Iterator[dict]:
    with serving(3) as (indexed, connection, _), serving(3) as (plain, _, _):
        create(connection, "doc", SCHEMA)

        def microseconds(node, prefix: str, pipeline: int) -> float:
            fields = ["user", "u#", "state", "s#", "price", "#", "time", "#", "title", "order # shipped to customers"]
            words = [word.replace("#", "__rand_int__") for word in [f"{prefix}:#", *fields]]
            count = options.requests * (4 if pipeline > 1 else 1)

            def load() -> None:
                run(require("redis-benchmark"), "-p", node.port, "-n", count, "-P", pipeline, "-r", 100_000, "HSET", *words)
                if node is indexed:
                    send(connection, [["FT.SEARCH", "doc", "@user:{none}"]])

            return seconds(node.pid, load) * 1e6 / count

        # The documents come last, because their indexing on the followers would disturb the next load.
        for (name, prefix), pipeline in itertools.product([("another key", "out"), ("a document", "doc")], (16, 1)):
            # The first round creates the keys.
            rounds = [[microseconds(node, prefix, pipeline) for node in (indexed, plain)] for _ in range(ROUNDS + 1)][1:]
            own, reference = map(median, zip(*rounds, strict=True))
            yield line(f"HSET of {name}" + f", pipeline {pipeline}" * (pipeline > 1), "µs", own, "without an index", reference)


def main() -> None:
    parts = {part.__name__: part for part in (queries, vectors, writes)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--documents", type=int, default=1_000_000, help="default: %(default)s")
    parser.add_argument("--vectors", type=int, default=100_000, help="default: %(default)s")
    parser.add_argument("--requests", type=int, default=40_000, help="writes in a round, or a quarter of the pipelined ones")
    parser.add_argument("--json", action="store_true", help="print one JSON object for each figure")
    options = parser.parse_args()
    if options.documents < 1000 or options.vectors < 10 or options.requests < 1:
        parser.error("it needs at least 1,000 documents, ten vectors and one request")
    lines = []
    for name in [options.only] if options.only else parts:
        print(f"measuring {name}", file=sys.stderr)
        lines += parts[name](options)
    print("\n".join(map(json.dumps, lines)) if options.json else pages.search(lines))
