"""Three Redis servers, each with a Sentinel on its host: the three-box setup of Sentinel's documentation.

Redis syncs each write, and refuses writes unless a replica has answered within ten seconds, as that page recommends. A master
counts as down after five seconds, as in its tutorial. When a host is cut off, both other Sentinels are needed to elect the one
that fails over. If each votes for itself, they try again after twice `failover-timeout`.
"""

import contextlib
import signal

from harness import Process, ReplyError, require, until
from harness.connection import Endpoint

REDIS_PORT, SENTINEL_PORT, MASTER = 6379, 26379, "mymaster"
FAILOVER_SECONDS = 60


class Server(Endpoint):
    """Unlike `RedisServer`, it has a configuration file, in which Sentinel stores its role."""

    def __init__(self, setup, host, port, lines, *options):
        self.host, self.ip, self.port = host, setup.network.ip(host), port
        directory = setup.directory / f"redis-{host}-{port}"
        directory.mkdir()
        common = [f"bind {self.ip}", f"port {port}", f"dir {directory}", "protected-mode no", "set-proc-title no"]
        (directory / "redis.conf").write_text("\n".join(common + lines) + "\n")
        self.command = [*setup.network.prefix(host), require("redis-server"), directory / "redis.conf", *options]
        self.log = directory / "redis.log"
        self.start()

    def start(self):
        self.process = Process(*self.command, log=self.log)

    def kill(self):
        self.process.close()

    def stop(self):
        self.process.terminate()
        self.process.wait(60)

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)


class RedisWithSentinel:
    """It has the methods of `Cluster` that the faults use. Its processes end with the network."""

    def __init__(self, directory, network):
        self.directory, self.network = directory, network
        first = f"{network.ip(1)} {REDIS_PORT}"
        lines = ['save ""', "appendonly yes", "appendfsync always", "min-replicas-to-write 1", "min-replicas-max-lag 10"]
        self.nodes = [Server(self, host, REDIS_PORT, lines + [f"replicaof {first}"] * (host > 1)) for host in network.hosts]
        until("the replicas are connected", lambda: self.nodes[0].info("replication")["connected_slaves"] == "2")
        lines = [
            f"sentinel monitor {MASTER} {first} 2",
            f"sentinel down-after-milliseconds {MASTER} 5000",
            f"sentinel failover-timeout {MASTER} {FAILOVER_SECONDS * 1000}",
            f"sentinel parallel-syncs {MASTER} 1",
        ]
        self.sentinels = [Server(self, host, SENTINEL_PORT, lines, "--sentinel") for host in network.hosts]
        self.wait_until_ready()

    def masters(self):
        """The master that each reachable Sentinel names."""
        addresses = []
        for sentinel in self.sentinels:
            with contextlib.suppress(OSError):
                addresses.append(sentinel.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER, timeout=1)[0])
        return [node for address in addresses for node in self.nodes if node.ip == address]

    def leader(self, other_than=None):
        """Waits for a master that two Sentinels name, and that says so itself."""

        def find():
            named = self.masters()
            candidates = [node for node in named if named.count(node) >= 2 and node is not other_than]
            return candidates and candidates[0].info("replication", timeout=1)["role"] == "master" and candidates[0]

        return until("there is a master", find, seconds=6 * FAILOVER_SECONDS)

    def wait_until_ready(self):
        def is_ready():
            master = self.leader()
            info = master.info("replication")
            return (
                self.masters() == [master] * 3
                and all("state=online" in info.get(f"slave{number}", "") for number in range(2))
                and all(sentinel.ask("SENTINEL", "CKQUORUM", MASTER).startswith("OK 3") for sentinel in self.sentinels)
                and all(len(sentinel.ask("SENTINEL", "REPLICAS", MASTER)) == 2 for sentinel in self.sentinels)
            )

        until("the Sentinels know each other and both replicas follow", is_ready, seconds=7 * FAILOVER_SECONDS, every=0.2)

    def transfer_leader(self):
        """A Sentinel may agree and then find no suitable replica, so it is asked again."""
        before = self.leader()

        def has_transferred():
            self.sentinels[before.host - 1].ask("SENTINEL", "FAILOVER", MASTER)
            return until("another server is the master", lambda: self.leader() is not before, seconds=20)

        until("a Sentinel fails over", has_transferred, seconds=200, every=1, ignoring=(ReplyError, TimeoutError))
