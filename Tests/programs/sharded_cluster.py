"""A local cluster of three shards, for `shards`, `rebalancing` and `sharded-snapshots`."""
import binascii
import contextlib
import itertools
import json
import os
import secrets
import signal
import subprocess
import threading

from servers import Servers, until
from wire import ReplyError

# A hash tag of each shard. Their slots are 3,300, 7,365 and 15,495.
TAGS: list[str] = ["b", "c", "a"]
SHARDS: range = range(len(TAGS))
# The node of the plain clients, which is never killed.
HOME: int = 10_001
SECONDS_MAX: int = 60


def shard_of(key: str) -> int:
    """The shard of a key without a hash tag."""
    return binascii.crc_hqx(key.encode(), 0) % 16384 * len(SHARDS) // 16384


class Shards(Servers):
    """A local cluster of three shards of three nodes."""

    def __init__(self, work: str, binaries: str, port: int) -> None:
        super().__init__(None, work, [node for shard in SHARDS for node in self.members(shard)])
        self.binaries, self.port = binaries, port
        # A command that runs kvctl, and so the nodes that it starts.
        self.wrapper: list[str] = []

    @staticmethod
    def members(shard: int) -> list[int]:
        return [10_000 * shard + number for number in (1, 2, 3)]

    def kvctl(self, *words: object, codes: tuple[int, ...] = (0,)) -> str:
        done = subprocess.run([*self.wrapper, os.path.join(self.binaries, "kvctl"), "--data", self.work, *map(str, words)],
                              capture_output=True, text=True, timeout=2 * SECONDS_MAX, check=False)
        if done.returncode not in codes:
            raise RuntimeError(f"kvctl {' '.join(map(str, words))}: {done.stderr or done.stdout}")
        return done.stdout

    def up(self) -> None:
        self.kvctl("cluster", "up", "--detach", "--shards", len(SHARDS), "--client-port", self.port, "--peer-port", self.port + 10,
                   "--cluster-port", self.port + 20, "--", "--segment-bytes", "4mb")

    def address(self, node: int) -> tuple[str, int]:
        return "127.0.0.1", self.port + self.nodes.index(node)

    def cluster_ports(self, nodes: list[int]) -> list[int]:
        return [self.address(node)[1] + 20 for node in nodes]

    def leader(self, shard: int) -> int:
        """Waits until a node other than HOME leads the shard."""
        def leads(node: int) -> bool:
            with contextlib.suppress(OSError, ReplyError):
                return self.info(node, "coracle")["raft_role"] == "leader"
            return False

        def look() -> int | None:
            leader = next(filter(leads, self.members(shard)), None)
            if leader != HOME:
                return leader
            self.ask(HOME, "KV.TRANSFER-LEADER")
            return None
        return until(f"shard {shard} has a leader", look, SECONDS_MAX, every=0.1)

    def kill(self, nodes: list[int]) -> None:
        """Kills them at the same moment, which `kvctl cluster kill` can't."""
        for pid in [int(self.info(node, "server", SECONDS_MAX)["process_id"]) for node in nodes]:
            os.kill(pid, signal.SIGKILL)

    def start(self, nodes: list[int]) -> None:
        for node in nodes:
            self.kvctl("cluster", "start", node)
        self.whole()

    def whole(self) -> None:
        """Waits until every node serves the keys of every shard."""
        for node, tag in itertools.product(self.nodes, TAGS):
            until(f"node {node} serves the hash tag {tag}", lambda node=node, tag=tag: self.ask(node, "EXISTS", tag) == 0, SECONDS_MAX)

    def close(self) -> None:
        with contextlib.suppress(RuntimeError):
            self.kvctl("cluster", "down")


class Rebalancer(threading.Thread):
    """Gathers all slots in each shard in turn, and divides them again. It ends with the division that the cluster began with."""

    def __init__(self, cluster: Shards) -> None:
        super().__init__(name="rebalancer", daemon=True)
        self.cluster, self.is_wanted, self.cycles = cluster, True, 0
        self.failure: str | None = None

    def run(self) -> None:
        try:
            shards = json.loads(self.cluster.kvctl("shard", "list", "--json"))["shards"]
            while self.is_wanted or self.cycles < len(SHARDS):
                self.cluster.kvctl("shard", "move", "0-16383", self.cycles % len(SHARDS))
                self.cluster.kvctl("shard", "rebalance")
                self.cycles += 1
            for shard in shards:
                self.cluster.kvctl("shard", "move", shard["slots"], shard["shard"])
        except (RuntimeError, subprocess.TimeoutExpired) as error:
            self.failure = str(error)

    def finish(self) -> None:
        self.is_wanted = False
        self.join()
        if self.failure:
            raise RuntimeError(self.failure)


class HostedShards(Shards):
    """The same cluster with a host for each node, so that it can be partitioned."""

    def __init__(self, hosts, work: str, binaries: str, port: int) -> None:
        super().__init__(work, binaries, port)
        self.hosts, self.cluster_id = hosts, secrets.token_hex(16)

    def host(self, node: int) -> int:
        return self.nodes.index(node) + 1

    def address(self, node: int, offset: int = 0) -> tuple[str, int]:
        return self.hosts.address(self.host(node), self.port + offset)

    def endpoint(self, node: int, offset: int = 0) -> str:
        return "{}:{}".format(*self.address(node, offset))

    def up(self) -> None:
        os.makedirs(self.work)
        self.start(self.nodes)

    def start(self, nodes: list[int]) -> None:
        peers = ",".join(f"{node}={self.endpoint(node, 1)}" for node in self.nodes)
        for node in nodes:
            self.spawn(node, self.host(node), [
                os.path.join(self.binaries, "kvd"), "--id", str(node), "--cluster-id", self.cluster_id, "--shards", str(len(SHARDS)),
                "--data", os.path.join(self.work, f"node-{node}"), "--listen", self.endpoint(node), "--peers", peers,
                "--peer-listen", self.endpoint(node, 1), "--segment-bytes", "4mb", "--protected-mode", "no"])
        self.whole()

    def kill(self, nodes: list[int]) -> None:
        for node in nodes:
            self.signal(node, signal.SIGKILL)
        for node in nodes:
            self.ended(node)

    def cut(self, nodes: list[int]) -> None:
        """Separates these nodes from the others, but not from clients. Without network namespaces, it pauses them instead."""
        self.partition(nodes, "add", signal.SIGSTOP)

    def join(self, nodes: list[int]) -> None:
        self.partition(nodes, "delete", signal.SIGCONT)

    def partition(self, nodes: list[int], action: str, substitute: int) -> None:
        for node in self.nodes:
            if self.hosts.cuts_all:
                routes = [f"route {action} blackhole {self.address(other)[0]}\n"
                          for other in self.nodes if (other in nodes) != (node in nodes)]
                subprocess.run(["ip", "-n", f"host{self.host(node)}", "-batch", "-"], input="".join(routes), text=True, check=True)
            elif node in nodes:
                self.signal(node, substitute)

    def close(self) -> None:
        Servers.close(self)
