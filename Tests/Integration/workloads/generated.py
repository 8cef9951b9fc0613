"""A client that sends kvdiff's generated commands of every family to databases 2 and 3. The replicas must agree on the result."""

import io
import itertools
import random

from harness import ReplyError, built, run

DATABASES = {b"0": b"2", b"1": b"3"}
SEQUENCES = 60
# They abort a slot move.
FLUSHES = (b"flushdb", b"swapdb")


def sequences(seed, *options):
    stream = io.BytesIO(run(built("kvdiff"), "--print-sequences", "--seed", seed, *options, text=False, errors=None).stdout)
    while line := stream.readline():
        yield [stream.read(int(stream.readline()[1:]) + 2)[:-2] for _ in range(int(line[1:]))]


def confined(words):
    """The command without an effect on databases 0 and 1, apart from MOVE."""
    name = words[0].lower()
    if name in (b"select", b"swapdb"):
        return [name, *(DATABASES.get(word, word) for word in words[1:])]
    return [b"flushdb" if name == b"flushall" else name, *words[1:]]


class GeneratedClient:
    """`run` suits `in_background`. It sends short pipelines, and changes its node after a few hundred commands."""

    def __init__(self, cluster, seed):
        self.cluster, self.random = cluster, random.Random(seed)
        # The generator leaves out scripts when it includes the commands of Redis 8.
        kinds = [
            sequences(seed, "--sequences", SEQUENCES, "--length", 100, "--field-ttls", *options)
            for options in ([], ["--newer-commands", "redis"])
        ]
        self.sources = [itertools.cycle([confined(words) for words in kind if words[0].lower() != b"debug"]) for kind in kinds]
        self.may_flush = True
        self.steps = 0
        # The names of the commands that have got a reply other than an error.
        self.executed = set()

    def run(self, stopping):
        while not stopping.is_set():
            try:
                with self.random.choice(self.cluster.nodes).connect(15, binary=True) as connection:
                    connection.ask("SELECT", DATABASES[b"0"])
                    source = self.random.choice(self.sources)
                    for _ in range(20):
                        self.step(connection, source)
            except (OSError, ReplyError):
                stopping.wait(0.05)

    def step(self, connection, source):
        commands = [words for words in itertools.islice(source, 10) if self.may_flush or words[0] not in FLUSHES]
        connection.send(*commands)
        for words in commands:
            if not isinstance(connection.read(), ReplyError):
                self.executed.add(words[0].decode(errors="replace"))
            self.steps += 1
