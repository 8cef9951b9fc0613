"""The latency of commands across three shards, and their fairness under contention, for `shards --across-shards`."""

import random
import selectors
import sys
import time
from statistics import median

from harness import Node, packed

# A hash tag of each shard.
TAGS: list[str] = ["{b}", "{c}", "{a}"]
VALUE: str = "x" * 64
# The client is connected to the leader of shard 0.
COMMANDS: dict[str, list[str]] = {
    "SET, own shard": ["SET", TAGS[0], VALUE],
    "SET, forwarded": ["SET", TAGS[1], VALUE],
    "MSET, own and other": ["MSET", TAGS[0], VALUE, TAGS[1], VALUE],
    "MSET, two others": ["MSET", TAGS[1], VALUE, TAGS[2], VALUE],
    "GET, own shard": ["GET", TAGS[0]],
    "GET, forwarded": ["GET", TAGS[1]],
    "MGET, three shards": ["MGET", *TAGS],
}
REQUESTS_PER_ROUND: int = 100
# Two keys of each shard.
HOT_KEYS: list[list[str]] = [["hot1", "hot5"], ["hot0", "hot3"], ["hot2", "hot6"]]
CONTENTION_SECONDS: int = 15


def measure_latency(node: Node, rounds: int) -> dict[str, dict[str, float]]:
    """The median of each command with one client, and its ratios to SET or GET."""
    samples: dict[str, list[float]] = {name: [] for name in COMMANDS}
    with node.connect(30).socket as connection:
        for _ in range(rounds):
            for name, words in COMMANDS.items():
                request = packed(words)
                for _ in range(REQUESTS_PER_ROUND):
                    begun = time.perf_counter()
                    connection.sendall(request)
                    # These replies are small enough to arrive in one piece.
                    reply = connection.recv(4096)
                    samples[name].append(time.perf_counter() - begun)
                    if reply[:1] not in (b"+", b"$", b"*"):
                        sys.exit(f"{name}: {reply}")
    results = {name: {"microseconds": median(times) * 1e6} for name, times in samples.items()}
    for name, fields in results.items():
        if name.startswith("M"):
            for field, base in (("timesOwn", "own shard"), ("timesForwarded", "forwarded")):
                fields[field] = fields["microseconds"] / results[f"{name[1:4]}, {base}"]["microseconds"]
    return results


class Contender:
    """Writes a hot key in each of some shards, again and again."""

    def __init__(self, node: Node, shards: int) -> None:
        self.connection, self.shards = node.connect(30).socket, shards
        self.replies, self.errors, self.slowest = 0, 0, 0.0
        self.send()

    def send(self) -> None:
        keys = [random.choice(keys) for keys in random.sample(HOT_KEYS, self.shards)]
        self.sent: float = time.perf_counter()
        self.connection.sendall(packed(["MSET", *(word for key in keys for word in (key, VALUE))]))

    def receive(self) -> None:
        reply = self.connection.recv(4096)
        if not reply:
            sys.exit("a node closed a connection")
        self.replies += reply == b"+OK\r\n"
        self.errors += reply != b"+OK\r\n"
        self.slowest = max(self.slowest, time.perf_counter() - self.sent)


def measure_contention(nodes: list[Node]) -> dict[str, dict[str, float]]:
    groups = {
        f"{count} on {shards} of 3 shards": [Contender(nodes[number % len(nodes)], shards) for number in range(count)]
        for count, shards in ((50, 3), (9, 1))
    }
    begun = time.perf_counter()
    with selectors.DefaultSelector() as selector:
        for client in (client for clients in groups.values() for client in clients):
            selector.register(client.connection, selectors.EVENT_READ, client)
        # Wait for the last replies too, or a starved client's latency would be missing.
        while selector.get_map():
            for key, _ in selector.select(30) or sys.exit("a client got no reply within 30 s"):
                key.data.receive()
                if time.perf_counter() - begun < CONTENTION_SECONDS:
                    key.data.send()
                else:
                    selector.unregister(key.fileobj).fileobj.close()
    seconds = time.perf_counter() - begun
    return {
        name: {
            "perSecond": sum(client.replies for client in clients) / seconds,
            "slowestMilliseconds": max(client.slowest for client in clients) * 1e3,
            "fewestReplies": min(client.replies for client in clients),
            "mostReplies": max(client.replies for client in clients),
            "errors": sum(client.errors for client in clients),
        }
        for name, clients in groups.items()
    }
