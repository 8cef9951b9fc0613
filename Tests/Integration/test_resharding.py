"""A cluster grows to several shards and shrinks back to one, under load, and afterwards its contents must be as before.

Nodes and kvctl are killed at random moments, and the command is run again. The clients check every reply meanwhile.
"""

import random
import signal
import time

import pytest
from compatibility import dataset
from compatibility.releases import ARCHIVES, extract
from harness import Cluster, Process, until
from harness.node import IDS_PER_SHARD
from workloads import resharding_load

# The node of the clients that must see no error. It is never killed.
HOME = 1


def contents(node):
    """Without the keys of the load."""
    return {name: text for name, text in dataset.summarize(node).items() if f"/{resharding_load.PREFIX}" not in name}


class Scenario:
    """`kills` is the number of kills of nodes, and of kvctl, during each command."""

    def __init__(self, cluster, seed, kills):
        self.cluster, self.work, self.draw = cluster, cluster.directory.parent, random.Random(seed)
        self.victims = (["node", "kvctl"] if len(cluster.nodes) > 1 else ["kvctl"]) * kills
        self.original_file, self.expected = cluster.file, contents(cluster[HOME])
        resharding_load.fill(cluster[HOME].address)

    def json(self, *words):
        return self.cluster.kvctl("--json", *words).json()

    def has_shards(self, count):
        file = self.cluster.file
        return file.get("shards", 1) == count and not file.get("lastShardPending")

    def check_contents(self, cluster):
        assert not dataset.differences(self.expected, contents(cluster.nodes[-1]))

    def restart_a_node(self):
        """Prefers leaders, because they drive the moves."""
        file = self.cluster.file
        settled = file.get("shards", 1) - file.get("lastShardPending", False)
        nodes = [node for node in self.json("status")["nodes"] if node["id"] != HOME and node["id"] // IDS_PER_SHARD < settled]
        victim = self.draw.choices(nodes, [5 if node["role"] == "leader" else 1 for node in nodes])[0]["id"]
        self.cluster.kvctl("cluster", "kill", victim, code=None)
        time.sleep(self.draw.uniform(0, 0.6))

        def is_back():
            print(self.cluster.kvctl("cluster", "start", victim, "--wait", 5, code=None).stderr, end="")
            return all(node["pid"] for node in self.json("status")["nodes"] if node["id"] == victim)

        until(f"node {victim} runs again, or its shard is removed", is_back, seconds=120)

    def disturb(self, *words, is_done=lambda: False):
        """Runs kvctl until it has succeeded. Unless it is killed, it must succeed."""
        victims = self.draw.sample(self.victims, len(self.victims))
        while not is_done():
            # It is not closed, because that would kill the nodes that it has started.
            process = Process(*self.cluster.kvctl_command(*words), log=self.work / "kvctl.log")
            while victims and process.poll() is None:
                time.sleep(self.draw.uniform(0.02, 0.6))
                if victims.pop() == "node":
                    self.restart_a_node()
                else:
                    process.kill()
                    process.wait()
            assert process.wait(300) in (0, -signal.SIGKILL), f"kvctl {words}: {process.output()}"
            if process.returncode == 0:
                return

    def load(self):
        return resharding_load.Load(self.cluster[HOME].address, lambda: [node.address for node in self.cluster])

    def grow(self, shards):
        with self.load():
            for count in range(2, shards + 1):
                self.disturb("cluster", "add-shard", "--observe", 0, is_done=lambda count=count: self.has_shards(count))
            self.disturb("shard", "rebalance", "--rate", "1mb")
        assert [shard["keys"] > 0 for shard in self.json("shard", "list")["shards"]] == [True] * shards
        self.check_contents(self.cluster)

    def shrink(self):
        with self.load():
            for count in range(self.cluster.file["shards"] - 1, 0, -1):
                self.disturb("cluster", "remove-shard", "--rate", "2mb", is_done=lambda count=count: self.has_shards(count))
        self.check_contents(self.cluster)
        assert self.cluster.file == self.original_file

    def check_copy(self, name, command, source):
        """Checks the cluster that a kvctl command creates from `source`."""
        with Cluster(self.work / name, shards=3, options=["--segment-bytes", "1mb"]) as copy:
            copy.kvctl(*command.split(), *copy.port_options, source)
            # It waits for a restored move.
            copy.up().kvctl("shard", "rebalance")
            self.check_contents(copy)

    def check_recovery(self, name):
        self.cluster.down()
        self.check_copy(name, "recover", self.cluster.directory)
        self.cluster.up()

    def snapshot(self, name):
        for command in ("take", "verify"):
            self.cluster.kvctl("snapshot", command, self.work / name)
        return self.work / name

    def check_equal(self, before, after, keys):
        result = self.json("snapshot", "diff", before, after)
        parts = [shard["data"] for shard in result.get("shards", [result])]
        assert [sum(part[kind]["count"] for part in parts) for kind in ("added", "removed", "changed")] == [0, 0, 0], parts
        assert sum(part["equal"] for part in parts) == keys

    def move_all_slots(self, shard, rate):
        return Process(*self.cluster.kvctl_command("shard", "move", "--rate", rate, "0-16383", shard), log=self.work / "move.log")

    def use_tools_during_a_move(self):
        file, before = self.work / "moving.rdb", self.snapshot("before")
        keys = sum(shard["keys"] for shard in self.json("shard", "list")["shards"])
        with self.move_all_slots(1, "100kb") as move:
            until("keys are moving", lambda: "copying" in self.cluster.kvctl("shard", "list").stdout)
            during = self.snapshot("during")
            assert self.json("shard", "abort")["aborted"], "the move ended before it was aborted"
            move.wait(60)
            assert "KV.SHARD ABORT" in move.output()
        with self.move_all_slots(2, "2mb") as move:
            while move.poll() is None:
                assert self.json("export", "--replace", file)["keys"] == keys
            assert move.returncode == 0
        self.cluster.kvctl("shard", "rebalance")
        imported = self.json("import", "--replace", "--database", 15, file)["imported"]
        assert imported == sum(name.startswith("key 15/") for name in self.expected) > 0
        self.check_equal(before, during, keys)
        self.check_equal(during, self.snapshot("after"), keys)
        assert (
            sum(self.json("snapshot", "export", "--replace", "--shard", shard, during, file)["keys"] for shard in range(3))
            == keys
        )
        self.check_copy("restored", "snapshot restore", during)


@pytest.fixture
def released_cluster(new_cluster, tmp_path):
    def start(archive):
        extract(archive, tmp_path)
        return new_cluster(tmp_path / "data", spare=6).up()

    return start


def test_released_cluster_grows_and_shrinks_under_kills(released_cluster, rounds, seed):
    scenario = Scenario(released_cluster(ARCHIVES[-1]), seed, kills=rounds(1))
    scenario.grow(3)
    scenario.shrink()


@pytest.mark.full
@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.name)
def test_tools_work_during_and_after_resharding(released_cluster, rounds, seed, archive):
    scenario = Scenario(released_cluster(archive), seed, kills=rounds(3))
    scenario.grow(3)
    scenario.use_tools_during_a_move()
    scenario.check_recovery("recovered-grown")
    scenario.shrink()
    scenario.check_recovery("recovered-shrunk")
    scenario.check_contents(scenario.cluster)


@pytest.mark.full
def test_single_node_grows_to_sixteen_shards_and_shrinks(new_cluster, rounds, seed):
    cluster = new_cluster(nodes=1, spare=15, segment_bytes="1mb").up()
    dataset.fill(cluster)
    dataset.fill_log_tail(cluster)
    scenario = Scenario(cluster, seed, kills=rounds(1))
    scenario.grow(16)
    scenario.shrink()
