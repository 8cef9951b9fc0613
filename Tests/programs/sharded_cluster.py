"""A local cluster of three shards, for `shards` and `sharded-snapshots`."""
import contextlib
import itertools
import os
import signal
import subprocess

from servers import Servers, until
from wire import ReplyError

# A hash tag of each shard. Their slots are 3,300, 7,365 and 15,495.
TAGS: list[str] = ["b", "c", "a"]
SHARDS: range = range(len(TAGS))
# The node of the plain clients, which is never killed.
HOME: int = 10_001
SECONDS_MAX: int = 60


class Shards(Servers):
    """A local cluster of three shards of three nodes."""

    def __init__(self, work: str, binaries: str, port: int) -> None:
        super().__init__(None, work, [node for shard in SHARDS for node in self.members(shard)])
        self.binaries, self.port = binaries, port

    @staticmethod
    def members(shard: int) -> list[int]:
        return [10_000 * shard + number for number in (1, 2, 3)]

    def kvctl(self, *words: object, codes: tuple[int, ...] = (0,)) -> str:
        done = subprocess.run([os.path.join(self.binaries, "kvctl"), "--data", self.work, *map(str, words)],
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
