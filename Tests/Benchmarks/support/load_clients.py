"""The clients that put a `Load` on one server."""

import contextlib
import os
import random
import re
import select
import threading
import time
from collections.abc import Iterator

from harness import Connection, ReplyError, packed, run
from harness.connection import Endpoint

from .loads import Command, Conversation, Load, number


def encoded(command: Command) -> bytes:
    return b"".join(packed(one.encode().split()) for one in command.split(" ; ")) if isinstance(command, str) else packed(command)


def encoded_fill(load: Load) -> list[bytes]:
    return [encoded(command.replace("$", "x" * load.size) if isinstance(command, str) else command) for command in load.fill()]


def read_replies(connection: Connection, count: int) -> list:
    replies: list = [connection.read() for _ in range(count)]
    for reply in replies:
        if isinstance(reply, ReplyError):
            raise reply
    return replies


def reply_to(command: str, connection: Connection) -> object:
    """For several commands, the list of their replies."""
    replies: list = read_replies(connection, command.count(" ; ") + 1)
    return replies if len(replies) > 1 else replies[0]


def repetitions(load: Load) -> Conversation:
    """The commands that valkey-benchmark would send."""

    def operation() -> str:
        work: str = load.work.replace("%", number(random.randrange(load.keys)))
        return re.sub("#", lambda _: number(random.randrange(load.keys)), work).replace("$", "x" * load.size)

    while True:
        yield " ; ".join(operation() for _ in range(load.pipeline))


class LoadClients(contextlib.ExitStack):
    """`benchmark` is the command line of valkey-benchmark, up to the server's address.

    Without it, Python sends all commands. That is too slow to measure them, and ignores `Load.flags`.
    """

    def __init__(self, load: Load, server: Endpoint, benchmark: list | None = None) -> None:
        super().__init__()
        self.load, self.server, self.benchmark = load, server, benchmark
        self.control: Connection = self._connect()
        self.subscribers: list[Connection] = [self._connect() for _ in load.subscribers]
        self.conversations: list[tuple[Connection, Conversation]] = []
        self.replies: list = [None] * load.clients

    def _connect(self) -> Connection:
        return self.enter_context(self.server.connect(timeout=120, binary=True))

    def prepare(self, fill: list[bytes]) -> None:
        step: int = 1 + 100_000 // max(map(len, fill), default=1)
        for start in range(0, len(fill), step):
            self.control.socket.sendall(b"".join(fill[start : start + step]))
            read_replies(self.control, len(fill[start : start + step]))
        for subscriber, command in zip(self.subscribers, self.load.subscribers, strict=True):
            subscriber.socket.sendall(encoded(command))
        for subscriber in self.subscribers:
            read_replies(subscriber, 1)
        if callable(self.load.work):
            self.conversations = [(self._connect(), self.load.work(client)) for client in range(self.load.clients)]
        elif not self.benchmark:
            self.conversations = [(self._connect(), repetitions(self.load)) for _ in range(self.load.clients)]

    def sample(self) -> object:
        """The reply to one operation; None for a conversation."""
        if callable(self.load.work):
            return None
        command: str = re.sub("[#%]", number(1), self.load.work).replace("$", "x" * self.load.size)
        with self._receiving(1):
            self.control.socket.sendall(encoded(command))
            return reply_to(command, self.control)

    def run(self, count: int) -> float:
        """Runs `count` operations, a multiple of the clients times the pipeline. Returns the seconds that they took."""
        assert count % (self.load.clients * self.load.pipeline) == 0, f"{count} operations can't be divided among the clients"
        with self._receiving(count):
            return self._converse(count) if self.conversations else self._run_benchmark(count)

    def _converse(self, count: int) -> float:
        began: float = time.perf_counter()
        for _ in range(count // (self.load.clients * self.load.pipeline) * self.load.steps):
            sent: list[tuple[str, Connection]] = []
            for (connection, conversation), reply in zip(self.conversations, self.replies, strict=True):
                sent.append((command := conversation.send(reply), connection))
                connection.socket.sendall(encoded(command))
            self.replies = [reply_to(*pair) for pair in sent]
        return time.perf_counter() - began

    def _run_benchmark(self, count: int) -> float:
        load: Load = self.load
        words: list[str] = load.work.replace("#", "__rand_int__").replace("%", "__rand_1st__").replace("$", "__data__").split()
        requests: int = count * (words.count(";") + 1)
        sizes: list = ["-n", requests, "-c", load.clients, "-P", load.pipeline, "-r", load.keys, "-d", load.size]
        report: str = run(*self.benchmark, "--csv", *load.flags.split(), *sizes, "--", *words, timeout=120).stdout
        return requests / float(report.splitlines()[-1].rsplit('","', 7)[1])

    @contextlib.contextmanager
    def _receiving(self, count: int) -> Iterator[None]:
        """Drains the subscribers, and waits until they have the values of `count` operations."""
        if not self.subscribers:
            yield
            return
        poll, done, header = select.epoll(), threading.Event(), b"$%d\r\n" % self.load.size
        missing: int = count * self.load.receivers
        # A header may be split between two reads.
        tails: dict[int, bytes] = {subscriber.socket.fileno(): b"" for subscriber in self.subscribers}

        def drain() -> None:
            nonlocal missing
            while (ready := poll.poll(0.005)) or not done.is_set() or (missing > 0 and poll.poll(10)):
                for descriptor, _ in ready:
                    if not (data := os.read(descriptor, 1 << 16)):
                        return
                    data = tails[descriptor] + data
                    missing -= data.count(header)
                    tails[descriptor] = data[1 - len(header) :]
                time.sleep(0.002)

        for descriptor in tails:
            poll.register(descriptor, select.EPOLLIN)
        thread = threading.Thread(target=drain)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
            poll.close()
        assert missing <= 0, f"{missing} messages were not delivered"
