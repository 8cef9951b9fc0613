"""Runs client libraries through a failover, in each mode that they have (`run --libraries`).

Each library has a counter program in clients/. With the argument `version`, the program prints the library's version, and fails if the
library is not installed. With a mode and ports, it sends `INCR counter` in a loop, and prints each reply, or `error` and a message.
It leaves reconnecting to the library, if the library can do that.
"""

import collections
import dataclasses
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time

from coracle import CLIENTS, Coracle
from servers import until

PROGRAMS: str = os.path.join(os.path.dirname(os.path.abspath(__file__)), "clients")
PORTS: dict[str, int] = {"plain": CLIENTS, "sentinel": 7301, "cluster": 7401}
# How many increments a client must complete before the failover, and again after it.
INCREMENTS: int = 100
SECONDS_MAX: int = 45


@dataclasses.dataclass(frozen=True)
class Library:
    name: str
    install: str
    program: list[str]
    modes: tuple[str, ...] = tuple(PORTS)
    # Compiles the program to the file that is appended to this command.
    build: tuple[str, ...] = ()
    # For releases that lack a mode: the version's prefix, the mode, and the reason.
    lacks: tuple[tuple[str, str, str], ...] = ()


LIBRARIES: list[Library] = [
    Library("redis-py", "pip install redis", [sys.executable, "counter_redis_py.py", "redis"]),
    Library("valkey-py", "pip install valkey", [sys.executable, "counter_redis_py.py", "valkey"]),
    Library("valkey-glide", "pip install valkey-glide", [sys.executable, "counter_glide.py"], ("plain", "cluster")),
    Library("ioredis", "npm install ioredis, or set NODE_PATH", ["node", "counter_ioredis.js"]),
    Library("node-redis", "npm install redis, or apt install node-redis", ["node", "counter_node_redis.js"], lacks=(
        ("4.", "sentinel", "version 4 has no Sentinel client"), ("4.", "cluster", "version 4 waits for the dead node to return"))),
    Library("go-redis", "apt install golang-go golang-gopkg-redis.v5-dev", [],
            build=("sh", "-c", 'GOPATH=/usr/share/gocode GO111MODULE=off go build -o "$0" counter_go_redis.go')),
    Library("redis-rb", "apt install ruby-redis", ["ruby", "counter.rb", "redis"]),
    Library("redis-client", "gem install redis-client redis-cluster-client", ["ruby", "counter.rb", "redis-client"]),
    Library("phpredis", "apt install php-cli php-redis", ["php", "counter.php", "phpredis"]),
    Library("predis", "apt install php-cli php-predis", ["php", "counter.php", "predis"]),
    Library("hiredis", "apt install gcc libhiredis-dev", [], ("plain",), build=("cc", "counter_hiredis.c", "-lhiredis", "-o")),
    Library("redis-cli", "apt install redis-tools", ["sh", "counter_redis_cli.sh"], ("plain",)),
]
ENVIRONMENT: dict[str, str] = {**os.environ, "NODE_PATH": os.environ.get("NODE_PATH", "") + ":/usr/share/nodejs"}


class Counter:
    """A running counter program, and what it has printed."""

    def __init__(self, command: list[str]) -> None:
        self.replies: list[int] = []
        self.times: list[float] = []
        self.errors: list[str] = []
        self.messages: collections.deque[str] = collections.deque(maxlen=12)
        self.process = subprocess.Popen(command, cwd=PROGRAMS, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, text=True)
        self.reader = threading.Thread(target=self.read)
        self.reader.start()

    def read(self) -> None:
        for line in map(str.strip, self.process.stdout):
            if line.isdigit():
                self.times.append(time.monotonic())
                self.replies.append(int(line))
            elif line:
                self.messages.append(f"\n    {line}")
                if line.startswith("error"):
                    self.errors.append(line)

    def reach(self, value: int, when: str) -> None:
        def reached() -> bool:
            if not self.reader.is_alive():
                raise RuntimeError(f"the client exited {when}:" + "".join(self.messages))
            return bool(self.replies) and self.replies[-1] >= value
        try:
            until("the counter grows", reached, SECONDS_MAX)
        except TimeoutError:
            raise RuntimeError(f"the client was stuck for {SECONDS_MAX} s {when}:" + "".join(self.messages)) from None

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
        self.reader.join()


def listeners(node: int) -> list[str]:
    """The options of a node for its Sentinel and cluster ports."""
    return [f"--{mode}-listen=127.0.0.1:{PORTS[mode] + 10 * node}" for mode in ("sentinel", "cluster")]


def problem(mode: str, replies: list[int], errors: list[str], stored: int) -> str | None:
    """What is wrong with the replies that a client got, given the counter's final value."""
    for earlier, later in zip([0, *replies], replies):
        if later <= earlier:
            return f"an acknowledged write was lost: the reply after {earlier} was {later}"
        # Other clients lose their connection, so an increment can execute without a reply.
        if mode == "plain" and later != earlier + 1:
            return f"a write executed twice: the reply after {earlier} was {later}"
    if stored < replies[-1]:
        return f"an acknowledged write was lost: the last reply was {replies[-1]}, but the counter is {stored}"
    if mode == "plain" and errors:
        return f"the client of a surviving node got an {errors[0]}"
    return None


def failover(servers: Coracle, program: list[str], mode: str, ordinary_port: bool) -> str:
    """Kills the leader while the program counts. Returns a summary, or raises RuntimeError."""
    leader = servers.leader()
    followers = [node for node in servers.nodes if node != leader]
    # A plain client has one address. The others get the leader's first, so that the node that they prefer is the one that dies.
    nodes = followers[:1] if mode == "plain" else [leader, *followers]
    ports = [str(servers.hosts.address(node, CLIENTS if ordinary_port else PORTS[mode])[1]) for node in nodes]

    def stored() -> int:
        return int(servers.ask(followers[0], "GET", "counter", timeout=20))

    servers.ask(leader, "FLUSHALL", timeout=20)
    counter = Counter([*program, mode, *ports])
    try:
        counter.reach(INCREMENTS, "before the failover")
        servers.signal(leader, signal.SIGKILL)
        servers.ended(leader)
        servers.leader(other_than=leader)
        counter.reach(stored() + INCREMENTS, "after the failover")
    finally:
        counter.stop()
        if servers.processes[leader].poll() is not None:
            servers.start(leader)
            servers.whole()
    if found := problem(mode, counter.replies, counter.errors, stored()):
        raise RuntimeError(found)
    stall = max(later - earlier for earlier, later in zip(counter.times, counter.times[1:]))
    return f"{len(counter.replies)} increments, {len(counter.errors)} errors, longest stall {stall:.1f} s"


def prepare(library: Library, work: str) -> tuple[list[str], str] | None:
    """The command of the library's program and the library's version, or None if the library is not installed."""
    program = library.program or [os.path.join(work, library.name)]
    options = {"cwd": PROGRAMS, "env": ENVIRONMENT, "capture_output": True, "text": True}
    try:
        if library.build:
            subprocess.run([*library.build, *program], check=True, **options)
        return program, subprocess.run([*program, "version"], check=True, **options).stdout.strip()
    except (FileNotFoundError, subprocess.CalledProcessError):
        return None


def run(servers: Coracle, libraries: list[Library], ordinary_port: bool, required: bool) -> bool:
    """Whether all passed. If the libraries are `required`, one that is not installed fails."""
    counts = {"passed": 0, "failed": 0, "skipped": 0}

    def report(result: str, name: str, text: str) -> None:
        counts[result] += 1
        print(f"{result:9}{name:32}{text}", flush=True)

    with tempfile.TemporaryDirectory(prefix="libraries-") as work:
        for library in libraries:
            if not (prepared := prepare(library, work)):
                report("failed" if required else "skipped", library.name, f"not installed ({library.install})")
                continue
            program, version = prepared
            for mode in library.modes:
                name = f"{library.name} {version}, {mode}"
                if reasons := [reason for prefix, lacking, reason in library.lacks if lacking == mode and version.startswith(prefix)]:
                    report("skipped", name, reasons[0])
                    continue
                try:
                    report("passed", name, failover(servers, program, mode, ordinary_port))
                except RuntimeError as error:
                    report("failed", name, str(error))
    print(", ".join(f"{count} {result}" for result, count in counts.items()))
    return counts["failed"] == 0
