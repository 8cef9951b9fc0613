"""Clients that write as fast as possible, and an audit of every node's data against what they were told."""

import contextlib
import dataclasses
import itertools

from workloads.node_clients import NodeClient, in_background, wait_for_progress

SHARED_COUNTER = "counter:shared"


@dataclasses.dataclass
class Writes:
    """The writes of one kind, numbered from 0."""

    sent: int = 0
    # The numbers of those that got no reply.
    unknown: set = dataclasses.field(default_factory=set)
    # The latest value of a counter.
    seen: int = 0

    @property
    def acknowledged(self):
        return self.sent - len(self.unknown)

    @property
    def possible_counts(self):
        return range(self.acknowledged, self.sent + 1)

    def send(self, connection, *words):
        number, self.sent = self.sent, self.sent + 1
        self.unknown.add(number)
        reply = connection.ask(*words)
        self.unknown.remove(number)
        return reply

    def faults(self, key, numbers):
        """Each acknowledged number must be present once and in order, and an unknown one at most once."""
        return [
            *(f"{key} has {later} after {earlier}" for earlier, later in itertools.pairwise(numbers) if earlier >= later),
            *(f"{key} lacks {number}" for number in set(range(self.sent)) - self.unknown - set(numbers)),
            *(f"{key} has {number}, which was not written" for number in numbers if not 0 <= number < self.sent),
        ]


class Journal(NodeClient):
    """One client. An error reply, or one that contradicts an acknowledged write, fails the test."""

    def __init__(self, node, name):
        super().__init__(node)
        self.name = name
        self.kinds = self.counter, self.shared, self.list, self.text, self.unique = [Writes() for _ in range(5)]
        self.commands = itertools.cycle([self.count, self.set, self.push, self.count_shared, self.append, self.read])

    @property
    def unknown_count(self):
        return sum(len(writes.unknown) for writes in self.kinds)

    def value(self, number):
        return f"{self.name}-{number}-" + "x" * 40

    def step(self, connection):
        next(self.commands)(connection)

    def count(self, connection):
        value = self.counter.send(connection, "INCR", f"counter:{self.name}")
        assert value in self.counter.possible_counts and value > self.counter.seen, (value, self.counter)
        self.counter.seen = value

    def count_shared(self, connection):
        value = self.shared.send(connection, "INCR", SHARED_COUNTER)
        assert value >= self.shared.acknowledged and value > self.shared.seen, (value, self.shared)
        self.shared.seen = value

    def set(self, connection):
        number = self.unique.sent
        assert self.unique.send(connection, "SET", f"unique:{self.name}:{number}", self.value(number)) == "OK"

    def push(self, connection):
        length = self.list.send(connection, "RPUSH", f"list:{self.name}", self.list.sent)
        assert length in self.list.possible_counts, (length, self.list)

    def append(self, connection):
        assert self.text.send(connection, "APPEND", f"text:{self.name}", f"{self.text.sent},") > 0

    def read(self, connection):
        value = int(connection.ask("GET", f"counter:{self.name}") or 0)
        assert value in self.counter.possible_counts and value >= self.counter.seen, (value, self.counter)

    def faults(self, content):
        counter, elements, text, unique = (f"{kind}:{self.name}" for kind in ("counter", "list", "text", "unique"))
        values = {number: content[key] for number in range(self.unique.sent + 1) if (key := f"{unique}:{number}") in content}
        return [
            *self.violations,
            *counter_faults(content, counter, [self.counter]),
            *self.list.faults(elements, [int(element) for element in content.get(elements, [])]),
            *self.text.faults(text, [int(part) for part in content.get(text, "").split(",") if part]),
            *self.unique.faults(unique, list(values)),
            *(f"{unique}:{number} is {value}" for number, value in values.items() if value != self.value(number)),
        ]


def counter_faults(content, key, increments):
    value = int(content.get(key, 0))
    least, most = sum(writes.acknowledged for writes in increments), sum(writes.sent for writes in increments)
    return [] if least <= value <= most else [f"{key} is {value}, not {least} to {most}"]


def faults(journals, content):
    shared = counter_faults(content, SHARED_COUNTER, [journal.shared for journal in journals])
    return shared + [fault for journal in journals for fault in journal.faults(content)]


def content_of(node):
    """Every key and its value, from the node's own replica."""
    content, cursor = {}, 0
    with node.connect() as connection:
        while cursor != "0":
            cursor, keys = connection.ask("SCAN", cursor, "COUNT", 500)
            types = connection.ask_all([("TYPE", key) for key in keys])
            reads = [("LRANGE", key, 0, -1) if kind == "list" else ("GET", key) for key, kind in zip(keys, types, strict=True)]
            content.update(zip(keys, connection.ask_all(reads), strict=True))
    return content


@contextlib.contextmanager
def audited_load(cluster, nodes=None):
    """Two clients write to each node during the block. Afterwards, all running nodes must have exactly their writes."""
    journals = [Journal(node, f"client-{node.id}-{number}") for node in nodes or cluster for number in range(2)]
    with in_background(*(journal.run for journal in journals)):
        wait_for_progress(journals)
        yield journals
    first, *others = cluster.running()
    content = content_of(first)
    found = faults(journals, content)
    assert not found, f"{len(found)} faults, beginning with {found[:12]}"
    for other in others:
        theirs = content_of(other)
        differing = [key for key in content.keys() | theirs.keys() if content.get(key) != theirs.get(key)]
        assert not differing, f"{first} and {other} differ in {differing[:5]}"
        assert other.ask("DEBUG", "DIGEST") == first.ask("DEBUG", "DIGEST"), f"{first} and {other} have different digests"
