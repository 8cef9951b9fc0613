"""Clients for test_resharding.py. Each knows what every reply must be, so a lost or repeated write fails at once."""

import contextlib
import random
import secrets
import threading
import time
from collections.abc import Callable, Iterator

from harness import Connection, ReplyError

PREFIX: str = "load:"
SECONDS_MAX: int = 60
# These keys never change, so every SCAN must return them.
STABLE: list[str] = [f"{PREFIX}stable:{number}" for number in range(1000)]
Address = tuple[str, int]


def fill(home: Address) -> None:
    with Connection(home, SECONDS_MAX) as wire:
        wire.ask_all([("SET", key, "." * 1000) for key in STABLE])


def expect(reply: object, due: object) -> None:
    if reply != due:
        raise RuntimeError(f"the reply should be {due}, but was {reply}")


def pipeline(home: Address, _nodes: Callable[[], list[Address]], name: str) -> Iterator[None]:
    """Pipelined increments without retries, on a node that is never killed."""
    with Connection(home, SECONDS_MAX) as wire:
        keys, count = [f"{name}:{number}" for number in range(20)], 0
        while True:
            expect(wire.ask_all([("INCR", key) for key in keys for _ in range(2)]), [count + 1, count + 2] * len(keys))
            count += 2
            yield


def queue(home: Address, _nodes: Callable[[], list[Address]], name: str) -> Iterator[None]:
    """Consumers stay blocked for a whole round, so that moves meet them."""
    with contextlib.ExitStack() as stack:
        producer, *consumers = [stack.enter_context(Connection(home, SECONDS_MAX)) for _ in range(9)]
        queues, count = {f"{name}:{number}": wire for number, wire in enumerate(consumers)}, 0
        for key, wire in queues.items():
            wire.socket.sendall(f"BLPOP {key} 0\r\n".encode())
        while True:
            count += 1
            for key, wire in queues.items():
                expect(producer.ask("RPUSH", key, count), 1)
                expect(wire.read(), [key, str(count)])
                wire.socket.sendall(f"BLPOP {key} 0\r\n".encode())
            yield


def channels(home: Address, _nodes: Callable[[], list[Address]], name: str) -> Iterator[None]:
    """One connection stays subscribed to shard channels all over the slots."""
    with Connection(home, SECONDS_MAX) as publisher, Connection(home, SECONDS_MAX) as subscriber:
        names, count = sorted(f"{name}:{number}" for number in range(12)), 0
        subscriber.socket.sendall(f"SSUBSCRIBE {' '.join(names)}\r\n".encode())
        expect([subscriber.read() for _ in names], [["ssubscribe", channel, number] for number, channel in enumerate(names, 1)])
        while True:
            count += 1
            publisher.ask_all([("SPUBLISH", channel, count) for channel in names])
            expect(sorted(subscriber.read() for _ in names), [["smessage", channel, str(count)] for channel in names])
            yield


def scan(home: Address, _nodes: Callable[[], list[Address]], _name: str) -> Iterator[None]:
    with Connection(home, SECONDS_MAX) as wire:
        while True:
            cursor, found = None, []
            while cursor != "0":
                cursor, keys = wire.ask("SCAN", cursor or 0, "MATCH", f"{PREFIX}stable:*", "COUNT", 200)
                found += keys
                time.sleep(0.005)
            if sorted(found) != sorted(STABLE):
                raise RuntimeError(
                    f"SCAN returned {len(found)} keys of {len(STABLE)}, and missed {sorted(set(STABLE) - set(found))[:5]}"
                )
            yield


def retries(_home: Address, nodes: Callable[[], list[Address]], name: str) -> Iterator[None]:
    """Increments with KV.ONCE on any node. It also repeats the last round's commands, whose replies may have moved since."""

    def once(wire: Connection, key: int, count: int) -> None:
        expect(wire.ask("KV.ONCE", f"{name}:{key}:{count}", "INCR", f"{name}:{key}"), count)

    count, deadline = 1, time.monotonic() + SECONDS_MAX
    while True:
        try:
            with Connection(random.choice(nodes()), 10) as wire:
                for key in range(10):
                    once(wire, key, max(1, count - 1))
                    once(wire, key, count)
        except (OSError, ReplyError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.02)
            continue
        count, deadline = count + 1, time.monotonic() + SECONDS_MAX
        yield


class Load:
    """A context manager. On exit, every client must complete two more rounds."""

    def __init__(self, home: Address, nodes: Callable[[], list[Address]]) -> None:
        self.rounds: dict[str, int] = {}
        self.failures: list[str] = []
        self.is_done = threading.Event()
        self.threads = [
            threading.Thread(target=self.run, args=(client, home, nodes), daemon=True)
            for client in (pipeline, queue, channels, scan, retries)
        ]

    def run(self, client, home: Address, nodes: Callable[[], list[Address]]) -> None:
        name, last = client.__name__, None
        try:
            with contextlib.closing(client(home, nodes, f"{PREFIX}{name}:{secrets.token_hex(4)}")) as steps:
                for count, _ in enumerate(steps, 1):
                    self.rounds[name] = count
                    if last is None and self.is_done.wait(0.01):
                        last = count + 2
                    if count == last:
                        return
        except (OSError, ReplyError, RuntimeError) as error:
            self.failures.append(f"the client '{name}', after {self.rounds.get(name, 0)} rounds: {error!r}")

    def __enter__(self) -> "Load":  # noqa: PYI034
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.is_done.set()
        for thread in self.threads if kind is None else []:
            thread.join()
        if self.failures:
            raise RuntimeError("; ".join(self.failures))
