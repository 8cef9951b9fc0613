"""Gigabytes of data, and steady traffic whose every reply is known in advance. That finds a lost write, and needs no parsing."""

import itertools
import random
import struct
import threading
import time

from harness import ReplyError, packed

SMALL_KEYS, LARGE_KEYS = 5000, 500
TICKS_PER_SECOND = 100
SESSIONS_PER_TICK = 10
# A session is read, and a job is taken, so many ticks after it was written.
BACKLOG = 100
PAGE_BYTES = 40_000
COUNT_SCRIPT = "redis.call('ZINCRBY', KEYS[1], 1, ARGV[1]) return redis.call('INCR', KEYS[2])"
# A block takes about 1 MB of RAM, half of it in small values. Its number replaces ######.
KEYS = [b"user:######%04d" % i for i in range(SMALL_KEYS)] + [b"item:######%04d" % i for i in range(LARGE_KEYS)]
SIZES = [48] * SMALL_KEYS + [1000] * LARGE_KEYS
VALUES = struct.Struct("".join(f"{size}s" for size in SIZES))
PAIRS = b"".join(b"$15\r\n%s\r\n$%d\r\n%%s\r\n" % pair for pair in zip(KEYS, SIZES, strict=True))


def block_values(number):
    return VALUES.unpack(random.Random(number).randbytes(VALUES.size // 2).hex().encode())


def block(number):
    return zip((key.replace(b"######", b"%06d" % number) for key in KEYS), block_values(number), strict=True)


def block_command(number):
    return b"*%d\r\n$4\r\nMSET\r\n" % (1 + 2 * len(KEYS)) + PAIRS.replace(b"######", b"%06d" % number) % block_values(number)


def fill(server, is_enough):
    """Writes blocks until `is_enough(blocks, used_memory)`. Returns their number."""
    with server.connect(timeout=600) as client:
        blocks, command = 0, block_command(0)
        while not is_enough(blocks, int(client.info("memory")["used_memory_dataset"])):
            client.socket.sendall(command)
            command = block_command(blocks + 1)
            assert (reply := client.read()) == "OK", f"block {blocks} was refused: {reply}"
            blocks += 1
        return blocks


def has_sample(server, blocks):
    with server.connect(binary=True) as client:
        samples = (dict(block(number)) for number in range(0, blocks, max(1, blocks // 20)))
        return all(client.ask("MGET", *pairs) == list(pairs.values()) for pairs in samples)


class Traffic:
    """One pipeline every 10 ms: it writes and reads sessions, adds and takes a job, runs a script and overwrites a cached page.

    After a broken connection it repeats the pipeline on the next server. `has_once` makes that safe, with KV.ONCE.
    It does the same after a wrong or missing reply, which it adds to `problems`, so that the rest of a run is still measured.
    """

    def __init__(self, servers, has_once, problems):
        self.servers, self.has_once = itertools.cycle(servers), has_once
        self.problems = problems
        self.text = random.Random(0).randbytes(1 << 20).hex().encode()
        # For each pipeline, the seconds from when it was due to its last reply.
        self.latencies = []
        self.problem = self.client = None
        self.ending = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.ending.set()
        self.thread.join()

    def check(self):
        assert self.thread.is_alive() or (self.ending.is_set() and not self.problem), f"the traffic failed: {self.problem}"

    def percentile(self, share, since):
        """In milliseconds, of the pipelines from number `since` on."""
        latencies = sorted(self.latencies[since:])
        return 1000 * latencies[int(share * len(latencies))]

    def _value(self, number, count):
        start = number * 100_003 % (len(self.text) - count)
        return self.text[start : start + count]

    def _pipeline(self, tick):
        """Pairs of a command and its reply."""

        def once(*words):
            return packed(("KV.ONCE", f"{words[0]}-{tick}", *words) if self.has_once else words)

        for number in range(tick * SESSIONS_PER_TICK, (tick + 1) * SESSIONS_PER_TICK):
            yield b"SET session:%d %s EX 120\r\n" % (number, self._value(number, 200)), b"+OK\r\n"
        yield packed(("SET", f"page:{tick % 100}", self._value(tick, PAGE_BYTES))), b"+OK\r\n"
        yield once("EVAL", COUNT_SCRIPT, 2, "scores", "ticks", tick % 10_000), b":%d\r\n" % (tick + 1)
        yield once("RPUSH", "jobs", self._value(tick, 100)), b":%d\r\n" % (min(tick, BACKLOG) + 1)
        if (earlier := tick - BACKLOG) >= 0:
            yield once("LPOP", "jobs"), b"$100\r\n%s\r\n" % self._value(earlier, 100)
            for number in range(earlier * SESSIONS_PER_TICK, (earlier + 1) * SESSIONS_PER_TICK):
                yield b"GET session:%d\r\n" % number, b"$200\r\n%s\r\n" % self._value(number, 200)

    def _exchange(self, commands, expected):
        self.client = self.client or next(self.servers).connect(timeout=30)
        self.client.socket.sendall(commands)
        while expected:
            if not (data := self.client.socket.recv(1 << 16)):
                raise ConnectionResetError
            if not expected.startswith(data):
                at = next((i for i, pair in enumerate(zip(data, expected, strict=False)) if pair[0] != pair[1]), 0)
                raise ReplyError(f"expected {expected[at : at + 40]}, got {data[at : at + 300]}")
            expected = expected[len(data) :]

    def _send(self, commands, expected):
        deadline, problem = time.monotonic() + 90, None
        for attempt in itertools.count(1):
            try:
                self._exchange(commands, expected)
                return
            except (OSError, ReplyError) as error:
                if not problem and (attempt >= 3 or not isinstance(error, ConnectionError)):
                    problem = f"pipeline {len(self.latencies)} at {time.strftime('%T')}: {error}"
                    self.problems.append(problem)
            if self.client:
                self.client.close()
            self.client = None
            if problem and (self.ending.wait(1) or time.monotonic() > deadline):
                self.problem = problem
                return

    def _run(self):
        began = time.monotonic()
        while not self.problem:
            # Overdue pipelines go out together, as those of independent clients would.
            first, due = len(self.latencies), int((time.monotonic() - began) * TICKS_PER_SECOND)
            ticks = range(first, min(max(first, due) + 1, first + 20))
            commands, replies = map(b"".join, zip(*(pair for tick in ticks for pair in self._pipeline(tick)), strict=True))
            if self.ending.wait(max(0, began + first / TICKS_PER_SECOND - time.monotonic())):
                break
            self._send(commands, replies)
            self.latencies += [time.monotonic() - began - tick / TICKS_PER_SECOND for tick in ticks]
