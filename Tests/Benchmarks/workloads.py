"""CPU time and throughput of 30 application loads, against one Valkey that fsyncs every write.

    Tests/Benchmarks/run workloads                              # all loads; about five minutes on two cores
    Tests/Benchmarks/run workloads --only publish-1,lua-limiter

The loads are caches, collections, queues, locks, rate limits and pub/sub (support/loads.py). Each gets three new nodes and a new
Valkey, which take turns. A row has the medians for one operation. The CPU ratio is the leader's CPU time over Valkey's: below 1,
Coracle is cheaper. The throughput ratio is above 1 if Coracle is faster. A table at the end has the geometric means and the worst loads.

An error reply, a lost message or a reply of another shape than Valkey's fails a load, and the exit code is then 1.

Needs a release build (BIN names another directory), openssl, and Valkey 9 with TLS, whose valkey-benchmark is beside valkey-server.
Writes below TMPDIR or /var/tmp.
"""

import argparse
import contextlib
import dataclasses
import json
import math
import resource
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from harness import Connection, Ports, ReplyError, require, run
from support import cpu_seconds, directory_on_disk, own_cpu_seconds, running_cluster, running_redis
from support.load_clients import LoadClients, encoded_fill
from support.loads import LOADS, Load
from support.pages import workloads as workload_summary

# The heading, the field and the format of each column.
COLUMNS: list[tuple[str, str, str]] = [
    ("ops/s", "perSecond", "8.0f"),
    ("throughput", "throughputRatio", "10.2f"),
    ("leader µs", "leaderMicroseconds", "9.1f"),
    ("Valkey µs", "valkeyMicroseconds", "9.1f"),
    ("CPU ratio", "cpuRatio", "9.2f"),
    ("follower µs", "followerMicroseconds", "11.1f"),
    ("entries", "entries", "7.3f"),
    ("log B", "logBytes", "8.0f"),
    ("AOF B", "aofBytes", "8.0f"),
    ("sent B", "sentBytes", "8.0f"),
]


@dataclasses.dataclass
class Side:
    """A server under a load. The first of `pids` serves the clients, and `status` is a connection to it."""

    clients: LoadClients
    pids: list[int]
    status: Connection
    followers: list[Connection]

    def round(self, count: float) -> dict[str, float]:
        """Runs about `count` operations, and returns the costs of one."""
        unit: int = self.clients.load.clients * self.clients.load.pipeline
        count = math.ceil(count / unit) * unit
        before, times, own = self.status.info(), cpu_seconds(self.pids), own_cpu_seconds()
        seconds: float = self.clients.run(count)
        leader: float = cpu_seconds(self.pids[:1])[0] - times[0]
        after: dict[str, str] = self.status.info()
        # A read waits until the follower has applied the round.
        for follower in self.followers:
            follower.ask("EXISTS", "caught-up")
        followers: list[float] = [now - then for now, then in zip(cpu_seconds(self.pids[1:]), times[1:], strict=True)]

        def growth(field: str) -> int:
            return int(after.get(field, 0)) - int(before.get(field, 0))

        assert not growth("total_error_replies"), "error replies: " + " ".join(name for name in after if "errorstat" in name)
        assert after.get("raft_role", "leader") == "leader", "the leader changed"
        costs: dict[str, float] = {
            "seconds": seconds,
            "cpu": leader,
            "follower": max(followers, default=0),
            "total": leader + sum(followers) + own_cpu_seconds() - own,
            "entries": growth("entries_proposed"),
            "log": growth("entry_bytes_proposed" if self.followers else "aof_current_size"),
            "sent": growth("total_net_output_bytes"),
        }
        return {name: cost / count for name, cost in costs.items()}

    def warm_up(self, seconds: float) -> float:
        """Returns how many operations take `seconds` of CPU time in all processes, apart from starting the clients."""
        unit: int = self.clients.load.clients * self.clients.load.pipeline
        connecting: float = min(self.round(unit)["total"] for _ in range(2)) * unit
        count: int = 4 * unit
        while (cost := self.round(count)["total"] * count - connecting) < seconds / 5:
            count *= 4
        return seconds / cost * (count - unit)


def shape(reply: object) -> object:
    return [shape(element) for element in reply] if isinstance(reply, list) else type(reply)


def certificate_options(work: str) -> list[str]:
    key, certificate = f"{work}/key", f"{work}/certificate"
    request: str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test"
    run(*request.split(), "-keyout", key, "-out", certificate)
    return ["--tls-cert-file", certificate, "--tls-key-file", key]


@contextlib.contextmanager
def prepared_sides(load: Load, options: argparse.Namespace) -> Iterator[list[Side]]:
    """Coracle's leader, and Valkey."""
    with contextlib.ExitStack() as stack:
        own = stack.enter_context
        work: str = own(directory_on_disk())
        kvd_options, valkey_options, tls_port = [], [], None
        if "--tls" in load.flags:
            files, tls_port = certificate_options(work), own(Ports()).first
            kvd_options = [*files, "--client-tls", "optional", "--peer-tls", "off"]
            valkey_options = [*files, "--tls-port", tls_port, "--tls-auth-clients", "no"]
        cluster = own(running_cluster(work, options=kvd_options))
        # Linux shares the CPU between sessions (autogroup), and each kvd has its own.
        valkey = own(running_redis(work, *valkey_options, aof=True, program=options.valkey, start_new_session=True))
        leader, followers = cluster.leader(), cluster.followers()
        fill: list[bytes] = encoded_fill(load)
        sides: list[Side] = []
        for server, port, pid, others in (
            (leader, leader.port, leader.pid, followers),
            (valkey, tls_port or valkey.port, valkey.process.pid, []),
        ):
            clients: LoadClients = own(LoadClients(load, server, [options.benchmark, "-h", server.ip, "-p", port]))
            clients.prepare(fill)
            pids: list[int] = [pid, *(node.pid for node in others)]
            sides.append(Side(clients, pids, own(server.connect()), [own(node.connect()) for node in others]))
        shapes: list = [shape(side.clients.sample()) for side in sides]
        assert shapes[0] == shapes[1] or "SCAN" in load.work, "the reply has another shape than Valkey's"
        yield sides


def measure(sides: list[Side], options: argparse.Namespace) -> dict[str, float]:
    counts: list[float] = [side.warm_up(options.seconds) for side in sides]
    rounds: tuple[list[dict], list[dict]] = ([], [])
    for number in range(options.rounds):
        for place in (1, 0) if number % 2 else (0, 1):
            rounds[place].append(sides[place].round(counts[place]))
    own, valkey = ({name: median(costs[name] for costs in side) for name in side[0]} for side in rounds)
    pairs: list[tuple[dict, dict]] = list(zip(*rounds, strict=True))
    return {
        "perSecond": 1 / own["seconds"],
        "throughputRatio": median(other["seconds"] / costs["seconds"] for costs, other in pairs),
        "leaderMicroseconds": own["cpu"] * 1e6,
        "valkeyMicroseconds": valkey["cpu"] * 1e6,
        "cpuRatio": median(costs["cpu"] / other["cpu"] for costs, other in pairs),
        "followerMicroseconds": own["follower"] * 1e6,
        "entries": own["entries"],
        "logBytes": own["log"],
        "aofBytes": valkey["log"],
        "sentBytes": own["sent"],
    }


def load_names(text: str) -> list[str]:
    if unknown := [name for name in text.split(",") if name not in LOADS]:
        raise argparse.ArgumentTypeError(f"unknown load '{unknown[0]}'; the loads are {', '.join(LOADS)}")
    return text.split(",")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", type=load_names, default=list(LOADS), metavar="LOAD,...", help=f"of {', '.join(LOADS)}")
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=0.3, help="CPU time of a round (default: %(default)s)")
    parser.add_argument("--valkey", default="valkey-server", metavar="PROGRAM")
    parser.add_argument("--json", action="store_true", help="print one JSON object for each load")
    options = parser.parse_args()
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("the number of rounds and their duration must be positive")
    options.valkey = require(options.valkey, "install Valkey, or name it with --valkey")
    options.benchmark = require(str(Path(options.valkey).resolve().with_name("valkey-benchmark")), "it comes with Valkey")
    return options


def main() -> None:
    options: argparse.Namespace = parse_options()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    began, lines, failures = time.monotonic(), [], []
    if not options.json:
        print(f"{'per operation':21}", *(head.rjust(len(format(0, form))) for head, _, form in COLUMNS), flush=True)
    for number, name in enumerate(options.only, 1):
        print(f"{name} (load {number} of {len(options.only)}, after {time.monotonic() - began:.0f} s)", file=sys.stderr)
        try:
            with prepared_sides(LOADS[name], options) as sides:
                line: dict = {"load": name} | measure(sides, options)
        except (AssertionError, OSError, ReplyError, subprocess.SubprocessError) as error:
            failures.append(f"{name} failed: {error}")
            continue
        lines.append(line)
        row: str = " ".join([f"{name:21}", *(format(line[field], form) for _, field, form in COLUMNS)])
        print(json.dumps(line) if options.json else row, flush=True)
    if lines and not options.json:
        print("", workload_summary(lines), sep="\n")
    if failures:
        sys.exit("\n".join(failures))
