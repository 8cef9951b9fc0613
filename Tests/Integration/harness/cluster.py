"""A cluster of real kvd processes."""

import binascii
import contextlib
import itertools
import json
import secrets
import signal
import sys
from pathlib import Path
from types import SimpleNamespace

from .network import DelayingProxy
from .node import IDS_PER_SHARD, Node
from .ports import STRIDE, Ports
from .processes import Owner, tail
from .programs import BIN, built, run
from .waiting import until

# A hash tag of each of three shards. Their slots are 3,300, 7,365 and 15,495.
TAGS = ("b", "c", "a")
SIGNS_OF_A_CRASH = ("Fatal error", "check failed", "Thread 0 crashed", "*** Signal")


def shard_of(key, shards=3):
    """The shard of a key without a hash tag, while the slots are divided evenly."""
    return binascii.crc_hqx(key.encode(), 0) % 16384 * shards // 16384


class Cluster:
    """`shards` shards of `nodes` nodes each, in `directory`. `start` runs each kvd directly; `up` has kvctl run them.

    options        for every kvd
    listeners      additional ports: any of "cluster", "sentinel" and "http"
    programs       the directory of kvd and kvctl
    network        a `Namespaces`, with a host for each node; only for `start`
    spare          how many nodes the test may add, so that their ports are reserved
    segment_bytes  small segments make the log roll over within a test; None is kvd's default

    The end of a `with` block kills every process, and fails if a node has crashed.
    """

    def __init__(
        self,
        directory,
        nodes=3,
        shards=1,
        options=(),
        listeners=(),
        programs=BIN,
        network=None,
        spare=0,
        segment_bytes=4 << 20,
    ):
        self.directory, self.programs, self.network = (
            Path(directory),
            Path(programs),
            network,
        )
        self.nodes_per_shard, self.shards, self.listeners = nodes, shards, listeners
        self.options, self.segment_bytes = options, segment_bytes
        self.id, self.owner = secrets.token_hex(16), Owner()
        self.ports = Ports(nodes * shards + spare, rows=5)
        # What `Node.connect` uses: the default user's password, and an ssl.SSLContext.
        self.password = self.tls = None
        # A command prefix for kvctl, and so for the nodes that it starts.
        self.wrapper = []
        self.relays = {}
        self.directory.mkdir(parents=True, exist_ok=True)
        ids = [
            shard * IDS_PER_SHARD + number
            for shard in range(shards)
            for number in range(1, nodes + 1)
        ]
        self._nodes = {id: Node(self, id, place) for place, id in enumerate(ids)}
        for node in self._nodes.values():
            node.peers = list(self._nodes.values())

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        try:
            if kind is None:
                self.check_no_crash()
            elif issubclass(kind, Exception):
                print(self.logs(), file=sys.stderr)
        finally:
            self.close()

    def close(self):
        """Kills every node. The data stays."""
        for node in self._nodes.values():
            node.expect_exit()
            if node.process:
                node.process.close()
        self.owner.kill_all()
        while self.relays:
            self.relays.popitem()[1].close()
        self.ports.close()

    # Nodes

    @property
    def is_run_by_kvctl(self):
        return (self.directory / "cluster.json").exists()

    @property
    def file(self):
        """The contents of cluster.json."""
        return json.loads((self.directory / "cluster.json").read_text())

    @property
    def nodes(self):
        """In the order of their ids. If kvctl runs the cluster, these are the nodes that cluster.json lists now."""
        if not self.is_run_by_kvctl:
            return list(self._nodes.values())
        nodes = []
        for entry in self.file["nodes"]:
            node = self._nodes.setdefault(
                entry["id"],
                Node(self, entry["id"], entry.get("portOffset", entry["id"] - 1)),
            )
            node.port, node.peer_port = (
                int(entry[kind].rpartition(":")[2]) for kind in ("client", "peer")
            )
            node.data, node.log_path = (
                self.directory / entry["directory"],
                self.directory / f"{entry['directory']}.log",
            )
            nodes.append(node)
        return nodes

    def __getitem__(self, id):
        return {node.id: node for node in self.nodes}[id]

    def __iter__(self):
        return iter(self.nodes)

    def members(self, shard=0):
        return [node for node in self.nodes if node.shard == shard]

    def running(self):
        """The nodes that are running and not paused."""
        return [node for node in self.nodes if node.is_running and not node.is_paused]

    def new_node(self, shard=0):
        """A node for one of the `spare` places. The test makes it a member and starts it."""
        node = Node(
            self, max(member.id for member in self.members(shard)) + 1, len(self._nodes)
        )
        assert node.port in self.ports.numbers, "the cluster has no spare ports"
        self._nodes[node.id] = node
        node.peers = self.nodes
        return node

    def relay_peer_links(self):
        """Puts a `DelayingProxy` before each peer port, and returns them by node id. Call it before `start`."""
        self.relays = {
            node.id: DelayingProxy((node.ip, node.peer_port)) for node in self.nodes
        }
        peers = [
            SimpleNamespace(id=id, peer_endpoint=f"127.0.0.1:{relay.address[1]}")
            for id, relay in self.relays.items()
        ]
        for node in self.nodes:
            node.peers = peers
        return self.relays

    # Starting and stopping

    def segment_options(self, *options):
        return (
            ["--segment-bytes", self.segment_bytes]
            if self.segment_bytes and "--segment-bytes" not in options
            else []
        )

    def start(self, nodes=None):
        """Starts these nodes, by default all that are not running, and waits until the cluster is ready."""
        for node in (
            [node for node in self.nodes if not node.is_running]
            if nodes is None
            else nodes
        ):
            node.start()
        self.wait_until_ready()
        return self

    def kill(self, nodes=None):
        """Kills these nodes at the same moment; by default all that are running."""
        nodes = (
            [node for node in self.nodes if node.is_running] if nodes is None else nodes
        )
        for node, pid in [(node, node.signal(signal.SIGKILL)) for node in nodes]:
            node.wait(pid=pid)

    @property
    def port_options(self):
        """The reserved ports, as options for `kvctl cluster up`, `snapshot restore` and `recover`."""
        return [
            "--client-port",
            self.ports.first,
            "--peer-port",
            self.ports.first + STRIDE,
        ]

    def up(self, *options):
        """Runs `kvctl cluster up`, which creates the cluster, or moves an existing one to the reserved ports and starts it."""
        words = [*self.port_options, *options]
        for row, kind in enumerate(("cluster", "sentinel", "http"), 2):
            if kind in self.listeners:
                words += [f"--{kind}-port", self.ports.first + row * STRIDE]
        kvd_options = list(self.options)
        if not self.is_run_by_kvctl:
            words += [
                "--nodes",
                self.nodes_per_shard,
                *(["--shards", self.shards] if self.shards > 1 else []),
            ]
            kvd_options += self.segment_options(*self.options)
        self.kvctl(
            "cluster",
            "up",
            "--detach",
            *words,
            *(["--", *kvd_options] if kvd_options else []),
        )
        return self

    def down(self):
        self.kvctl("cluster", "down")

    # kvctl

    def kvctl_command(self, *words):
        """For a `Process`. kvctl finds the nodes in the data directory, or at the running nodes' addresses if `start` ran them."""
        servers = ",".join(
            node.endpoint
            for node in self._nodes.values()
            if node.process and node.is_running and not node.is_paused
        )
        target = ["--server", servers] if servers else ["--data", self.directory]
        return [*self.wrapper, built("kvctl", self.programs), *target, *words]

    def kvctl(self, *words, env=None, **options):
        """Takes the options of `run`, and returns its `Result`."""
        __tracebackhide__ = True
        verb = dict(itertools.pairwise(words)).get("cluster")
        if verb in ("up", "down", "start", "stop", "kill"):
            for node in self._known_nodes():
                node.check_no_crash()
        result = None
        try:
            result = run(
                *self.kvctl_command(*words), env=self.owner.environment(env), **options
            )
            return result
        finally:
            # kvctl has ended the nodes that are down now, or has reported that they don't start.
            if verb in ("down", "kill") or (verb and (not result or result.code)):
                for node in self._known_nodes():
                    if not node.is_running:
                        node.expect_exit()

    def status(self):
        """The nodes in `kvctl status --json`, by id."""
        return {
            node["id"]: node
            for node in self.kvctl("status", "--json", code=None).json()["nodes"]
        }

    # Waiting

    def leader(self, shard=0, other_than=None, seconds=60):
        """Waits until a running node leads the shard. `other_than` is not asked, so it may be unreachable."""

        def find():
            nodes = [
                node
                for node in self.running()
                if node.shard == shard and node is not other_than
            ]
            return next(
                (node for node in nodes if node.status().get("raft_role") == "leader"),
                None,
            )

        return until(f"shard {shard} has a leader", find, seconds)

    def followers(self, shard=0):
        leader = self.leader(shard)
        return [
            node
            for node in self.running()
            if node.shard == shard and node is not leader
        ]

    def wait_until_ready(self, seconds=60):
        """Waits until each shard's running nodes agree on a leader and have caught up, and every node reaches every shard."""
        shards = sorted({node.shard for node in self.running()})
        for node in self.nodes:
            node.check_no_crash()
        assert shards, "no node is running"
        for shard in shards:
            self._wait_for_shard(
                [node for node in self.running() if node.shard == shard], seconds
            )
        for node in (
            self.running()
            if len(shards) == len({node.shard for node in self.nodes}) > 1
            else []
        ):
            until(
                f"{node} reaches every shard",
                lambda node=node: node.ask("DBSIZE") >= 0,
                seconds,
            )

    def _wait_for_shard(self, nodes, seconds):
        goal = None

        def has_caught_up():
            nonlocal goal
            for node in nodes:
                node.check_no_crash()
            statuses = {str(node.id): node.status() for node in nodes}
            leaders = {status.get("raft_leader") for status in statuses.values()}
            leading = statuses.get(leaders.pop(), {})
            if leaders or leading.get("raft_role") != "leader":
                return False
            goal = goal or int(leading["raft_commit_index"])
            return goal and all(
                int(status["raft_applied_index"]) >= goal
                for status in statuses.values()
            )

        until(f"{nodes} agree on a leader and have caught up", has_caught_up, seconds)

    # Failures

    def logs(self):
        return "\n".join(
            f"--- {path}\n{tail(path)}"
            for path in sorted(self.directory.glob("node-*.log"))
        )

    def check_serving(self):
        """Every running node must accept a write and read it back."""
        for node in self.running():
            value = secrets.token_hex(8)
            assert (node.ask("SET", "serving", value), node.ask("GET", "serving")) == (
                "OK",
                value,
            ), node

    def _known_nodes(self):
        """With those that kvctl has created or removed. A test may have damaged cluster.json."""
        with contextlib.suppress(ValueError, KeyError, OSError):
            _ = self.nodes
        return list(self._nodes.values())

    def check_no_crash(self):
        """Fails if a node has exited on its own, or has logged a failed check."""
        for node in self._known_nodes():
            node.check_no_crash()
        for path in self.directory.glob("node-*.log"):
            with contextlib.suppress(FileNotFoundError):
                log = path.read_text(errors="replace")
                assert not any(sign in log for sign in SIGNS_OF_A_CRASH), (
                    f"{path.stem} crashed:\n{tail(path, 60)}"
                )
