"""Latency in round trips when the nodes are in different zones or regions, beside etcd.

    Tests/Benchmarks/run zones                     # round trips of 2, 10 and 40 ms, and unequal links
    Tests/Benchmarks/run zones 10 2/40 --no-etcd   # NEAR/FAR: the leader has one near and one far follower

Every link between nodes passes a relay that delays it. One client sends single requests at scattered moments, while other clients
keep the same node busy with the same command. A cell has that client's median latency and p90, in round trips to the nearer follower.
The least possible is 1 at the leader and 2 at a follower. The relay's own time is included, which matters most for short round trips.

Needs a release build (BIN names another directory), redis-benchmark and etcd. Writes below TMPDIR or /var/tmp.
"""

import argparse
import contextlib
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

from harness import Cluster, DelayingProxy, Ports, Process, require, until
from support import directory_on_disk, etcd

# The nodes' first estimate of a round trip takes a second.
SETTLING_SECONDS = 1.5
LOADS = [(command, role) for role in ("leader", "follower") for command in ("SET", "GET")]
ETCD_CLIENTS = """import sys
from support.etcd import drive, field, key
port, method, clients = sys.argv[1:]
drive(int(port), method.encode(), int(clients), lambda: [key(1) + (field(2, b"xxx") if method == "Put" else b"")])
"""


class CoracleZones:
    """Node 1 is the far one. The node with the larger id dials, so both of its links pass its own relay."""

    def __init__(self, own: Callable, work: str, near: float, far: float, _: argparse.Namespace):
        cluster = own(Cluster(work, segment_bytes=None))
        for id, relay in cluster.relay_peer_links().items():
            relay.round_trip = far if id == 1 else near
        cluster.start()
        if cluster.leader().id == 1:
            cluster.kvctl("transfer-leader", "--to", 3)
        leader = cluster.leader(other_than=cluster[1])
        self.nodes = {"leader": leader, "follower": cluster[5 - leader.id]}

    def has_same_leader(self) -> bool:
        return self.nodes["leader"].status().get("raft_role") == "leader"

    def busy_clients(self, command: str, role: str, count: int) -> Process:
        words = ["-p", self.nodes[role].port, "-t", command, "-c", count, "-l", "-q"]
        return Process(require("redis-benchmark"), *words, stdout=subprocess.DEVNULL)

    @contextlib.contextmanager
    def probe(self, command: str, role: str) -> Iterator[Callable]:
        with self.nodes[role].connect() as connection:
            yield lambda: connection.ask(command, "probe", *["1"] * (command == "SET"))


class EtcdZones:
    METHODS = (("SET", "Put"), ("GET", "Range"))

    def __init__(self, own: Callable, work: str, near: float, far: float, options: argparse.Namespace):
        first = own(Ports(6)).first
        relays = {port: own(contextlib.closing(DelayingProxy(("127.0.0.1", port + 3)))) for port in range(first, first + 3)}
        peer_ports = {port: relay.address[1] for port, relay in relays.items()}
        self.cluster = own(contextlib.closing(etcd.Etcd(work, first, options.etcd, peer_ports)))
        near_port, far_port = (port for port in self.cluster.ports if port != self.cluster.port)
        self.ports = {"leader": self.cluster.port, "follower": near_port}
        # etcd has a connection for each direction, and only one of the two passes the far member's relay.
        for port, relay in relays.items():
            relay.round_trip = 2 * far - near if port == far_port else near

    def has_same_leader(self) -> bool:
        return self.cluster.leader() == self.ports["leader"]

    def busy_clients(self, command: str, role: str, count: int) -> Process:
        # In this process they would delay the relays.
        words = [
            sys.executable,
            "-c",
            ETCD_CLIENTS,
            self.ports[role],
            dict(self.METHODS)[command],
            count,
        ]
        return Process(*words, env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)})

    @contextlib.contextmanager
    def probe(self, command: str, role: str) -> Iterator[Callable]:
        channel = etcd.Channel(self.ports[role], dict(self.METHODS)[command].encode())

        def ask():
            channel.send([etcd.key(0) + (etcd.field(2, b"1") if command == "SET" else b"")])
            until("etcd answers", channel.receive, every=0)

        with channel.socket:
            channel.socket.settimeout(30)
            yield ask


def measure(
    side: CoracleZones | EtcdZones,
    command: str,
    role: str,
    round_trip: float,
    options: argparse.Namespace,
) -> dict:
    times: list[float] = []
    with (
        side.busy_clients(command, role, options.clients) as clients,
        side.probe(command, role) as ask,
    ):
        time.sleep(0.5)
        for number in range(options.requests):
            # Multiples of the golden ratio spread the requests evenly over the other clients' cycle.
            time.sleep(round_trip * (number * 0.618 % 1))
            start = time.perf_counter()
            ask()
            times.append((time.perf_counter() - start) / round_trip)
        assert clients.poll() is None, "the busy clients have exited"
    assert side.has_same_leader(), "the leader has changed during the measurement; run it on a quieter machine"
    times.sort()
    return {"median": times[len(times) // 2], "p90": times[len(times) * 9 // 10]}


def links(text: str) -> tuple[float, float]:
    near, _, far = text.partition("/")
    if not 0 < float(near) <= float(far or near):
        raise ValueError(text)
    return float(near), float(far or near)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    default = [links(text) for text in ("2", "10", "40", "2/10", "10/40")]
    parser.add_argument(
        "links",
        nargs="*",
        type=links,
        default=default,
        metavar="MS",
        help="a round trip, or NEAR/FAR",
    )
    parser.add_argument("--clients", type=int, default=50, help="number of busy clients (default: 50)")
    parser.add_argument(
        "--requests",
        type=int,
        default=100,
        help="measured requests for each cell (default: 100)",
    )
    parser.add_argument("--etcd", default="etcd", metavar="PROGRAM")
    parser.add_argument("--no-etcd", action="store_true", help="measure only Coracle")
    parser.add_argument("--json", action="store_true", help="print one JSON object for each row")
    options = parser.parse_args()
    if min(options.clients, options.requests) < 1:
        parser.error("the numbers of clients and requests must be positive")
    if not options.no_etcd and not shutil.which(options.etcd):
        sys.exit(f"{options.etcd} was not found; install it, or use --no-etcd")
    if not options.json:
        print("| Round trip, ms | Server | " + " | ".join(f"{command} at the {role}" for command, role in LOADS) + " |")
        print("|---|---|" + "--:|" * len(LOADS), flush=True)
    for near, far in options.links:
        for name, start in [("Coracle", CoracleZones), ("etcd", EtcdZones)][: 1 if options.no_etcd else 2]:
            if options.json:
                print(f"  {name}, round trips of {near:g} and {far:g} ms", file=sys.stderr, flush=True)
            with contextlib.ExitStack() as stack:
                side = start(
                    stack.enter_context,
                    stack.enter_context(directory_on_disk()),
                    near / 1000,
                    far / 1000,
                    options,
                )
                time.sleep(SETTLING_SECONDS)
                cells = {f"{command}-{role}": measure(side, command, role, near / 1000, options) for command, role in LOADS}
            if options.json:
                print(
                    json.dumps(
                        {
                            "server": name,
                            "nearMilliseconds": near,
                            "farMilliseconds": far,
                        }
                        | cells
                    ),
                    flush=True,
                )
            else:
                label = f"{near:g}" if near == far else f"{near:g} and {far:g}"
                texts = [f"{cell['median']:.2f} ({cell['p90']:.2f})" for cell in cells.values()]
                print(f"| {label} | {name} | {' | '.join(texts)} |", flush=True)
