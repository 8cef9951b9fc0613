"""Upgrades from the kvd of earlier releases. `programs_of` says where that comes from. See also test_version_floor.py."""

import contextlib
import functools
import json
import random
import shutil

import pytest
from compatibility.releases import HOLDABLE, NEWEST, programs_of
from failover import faults, workloads
from failover.rounds import Clients
from harness import BIN, Process, until
from workloads import bank
from workloads.generated import GeneratedClient
from workloads.node_clients import in_background
from workloads.random_writes import sequence

PREVIOUS = max(HOLDABLE)
# A command of each family.
FAMILIES = {"set", "hset", "hexpire", "rpush", "sadd", "zadd", "xadd", "setbit", "pfadd", "geoadd", "expire", "eval", "exec"}


@pytest.mark.full
@pytest.mark.parametrize("shards", [1, 3])
@pytest.mark.parametrize("release", HOLDABLE.values())
def test_rolling_upgrade_with_a_rollback_loses_nothing(new_cluster, new_network, release, shards):
    old = programs_of(release)
    cluster = new_cluster(shards=shards, network=new_network(3 * shards))
    for node in cluster:
        node.programs = old
    with Clients(cluster.start(), [workloads.Counter, workloads.Worker]) as clients:
        for node, programs in [(cluster[1], BIN), (cluster[1], old), *((node, BIN) for node in cluster)]:
            clients.survive(faults.restart_with(node, programs))
    until("all nodes have the new version", lambda: figures(cluster, "cluster_version") == {NEWEST})


def figures(cluster, name):
    return {int(node.info("coracle")[name]) for node in cluster}


def findings(cluster):
    return {finding["name"]: finding for finding in cluster.kvctl("status", "--json").json()["findings"]}


class HeldUpgrade:
    """A cluster of an earlier release under load, whose nodes change their release."""

    def __init__(self, cluster, held, seed):
        self.cluster, self.held, self.moves = cluster, held, 0
        self.generated = GeneratedClient(cluster, seed)
        self.tellers, self.clients = [], []

    @contextlib.contextmanager
    def load(self):
        with self.cluster[1].connect() as connection:
            bank.open_accounts(connection)
            # Values of this size move in fragments.
            connection.ask_all([("RPUSH", f"large:{{{tag}}}", *["x" * 1000] * 400) for tag in "bc"])
        self.tellers = [bank.Client(self.cluster, "teller", functools.partial(bank.transfer_once, shard)) for shard in bank.SHARDS]
        self.clients = [*self.tellers, *(bank.Client(self.cluster, step.__name__, step) for step in bank.STEPS)]
        try:
            with in_background(self.generated.run):
                yield
        finally:
            for client in self.clients:
                client.stop.set()
            for client in self.clients:
                client.join()
        self.check_clients()

    def check_clients(self):
        assert not [client.failure for client in self.clients if client.failure]

    def work(self):
        """Waits until every client has made progress, and every replica has then compared its digest with the others."""
        goals = {client: client.acknowledged + 2 for client in self.clients}
        steps = self.generated.steps + 400

        def has_progressed():
            self.check_clients()
            return self.generated.steps >= steps and all(client.acknowledged >= goal for client, goal in goals.items())

        until("all clients have made progress", has_progressed, seconds=180)
        for node, index in [(node, int(node.info("coracle")["raft_commit_index"])) for node in self.cluster]:

            def has_compared(node=node, index=index):
                info = node.info("coracle")
                assert (info["digest_mismatches"], info["digest_conflict"]) == ("0", "0"), f"{node} has seen another digest"
                return int(info["digest_checked_index"]) >= index

            until(f"{node} has compared its digest", has_compared, seconds=180, every=0.2)

    def move_slots(self):
        """Moves the first large list, and some accounts and generated keys, to shard 1 or back."""
        self.moves += 1
        self.generated.may_flush = False
        self.work()
        self.cluster.kvctl("shard", "move", "2000-4000", self.moves % 2)
        self.generated.may_flush = True

    def restart(self, nodes, programs):
        for node in nodes:
            assert node.stop() == 0
            node.programs = programs
        self.cluster.start()

    def roll(self, programs):
        """Restarts one node of each shard at a time. In between, both releases lead, and slots move."""
        shards = range(self.cluster.shards)
        for place in range(3):
            self.restart([self.cluster.members(shard)[place] for shard in shards], programs)
            for shard in shards if place < 2 else []:
                successor = self.cluster.members(shard)[0 if (shard + place) % 2 else 2]
                until(f"{successor} leads", lambda node=successor: self.cluster.kvctl("transfer-leader", "--to", node.id, code=None).code == 0)
            if place < 2 and len(shards) > 1:
                self.move_slots()
            self.work()
            assert figures(self.cluster, "cluster_version") == {self.held}
        # The other release must read a state file, and the log after it.
        for shard in shards:
            assert self.cluster.members(shard)[0].ask("SAVE") == "OK"

    def check_data(self):
        with self.cluster[1].connect() as connection:
            bank.check_total(connection.ask("MGET", *bank.ACCOUNTS))
            for number, teller in enumerate(self.tellers):
                assert int(connection.ask("GET", bank.receipts(number))) - teller.acknowledged in (0, 1)
            assert [connection.ask("LRANGE", f"large:{{{tag}}}", 0, -1) for tag in "bc"] == [["x" * 1000] * 400] * 2
        assert not FAMILIES - self.generated.executed


@pytest.mark.full
@pytest.mark.parametrize("shards", [1, 3])
@pytest.mark.parametrize("held", HOLDABLE)
def test_held_upgrade_goes_back_and_forward_and_loses_nothing(new_cluster, seed, held, shards):
    old = programs_of(HOLDABLE[held])
    cluster = new_cluster(shards=shards, options=["--digest-check-seconds", 1])
    for node in cluster:
        # The earlier release is at its newest version, so the variable has no effect on it.
        node.programs, node.environment = old, {"KVD_HOLD_VERSION": str(held)}
    upgrade = HeldUpgrade(cluster.start(), held, seed)
    until("all shards have their version", lambda: figures(cluster, "cluster_version") == {held})
    with upgrade.load():
        upgrade.work()
        assert "upgrade it first" in cluster.kvctl("upgrade", "finalize", code=1).stderr
        upgrade.roll(BIN)
        assert figures(cluster, "held_cluster_version") == {held}
        assert "upgrade-held" in findings(cluster) and "hold-missing" not in findings(cluster)
        upgrade.roll(old)
        cluster[2].environment = {}
        upgrade.roll(BIN)
        assert findings(cluster)["hold-missing"]["nodes"] == [2]

        version = cluster.kvctl("upgrade", "finalize", "--json").json()["clusterVersion"]
        assert version > held
        until("all nodes have the new version", lambda: figures(cluster, "cluster_version") == {version})
        assert not {"upgrade-held", "hold-missing"} & findings(cluster).keys()
        upgrade.restart([cluster[1]], BIN)
        upgrade.work()
    upgrade.check_data()


@pytest.mark.full
@pytest.mark.parametrize("held", HOLDABLE)
def test_local_cluster_keeps_its_hold_and_its_backups_serve_the_earlier_release(new_cluster, tmp_path, held):
    old = programs_of(HOLDABLE[held], ("kvd", "kvctl"))
    cluster = new_cluster(programs=old, spare=1).up()

    def restart(programs, *options):
        count = cluster[1].ask("INCR", "count")
        cluster.down()
        cluster.programs = programs
        cluster.up(*options).wait_until_ready()
        assert cluster[1].ask("GET", "count") == str(count)

    until("the cluster has its version", lambda: figures(cluster, "cluster_version") == {held})
    restart(BIN, "--hold-version", held)
    restart(BIN)
    cluster.kvctl("cluster", "add")
    assert f"the cluster is held at version {held} [upgrade-held]" in cluster.kvctl("status").stdout
    assert "hold-missing" not in findings(cluster)
    assert {node["heldClusterVersion"] for node in cluster.status().values()} == {held}

    for name, programs in [("old", old), ("new", BIN)]:
        cluster.programs = programs
        cluster.kvctl("snapshot", "take", tmp_path / name)
    for name, programs in [("old", old), ("new", old), ("new", BIN)]:
        copy = new_cluster(nodes=1, programs=programs)
        report = copy.kvctl("snapshot", "restore", "--nodes", 1, *copy.port_options, tmp_path / name)
        assert (f"--hold-version {held}" in report.stdout) == (programs == BIN)
        copy.programs = old
        assert copy.up()[1].ask("GET", "count") == "2"
        copy.down()

    restart(old)
    restart(BIN, "--hold-version", held)
    cluster.kvctl("cluster", "stop", 3)
    assert "node 3 is not connected" in cluster.kvctl("upgrade", "finalize", code=1).stderr
    cluster.start()
    version = cluster.kvctl("upgrade", "finalize", "--json").json()["clusterVersion"]
    until("all nodes have the new version", lambda: figures(cluster, "cluster_version") == {version})
    assert version > held and "holdVersion" not in cluster.file


@pytest.mark.full
@pytest.mark.parametrize("shards", [1, 2])
@pytest.mark.parametrize("held", HOLDABLE)
def test_earlier_release_restores_and_continues_the_schedule_of_a_held_cluster(new_cluster, tmp_path, held, shards):
    old, backups = programs_of(HOLDABLE[held], ("kvd", "kvctl")), tmp_path / "backups"
    cluster = new_cluster(nodes=1, shards=shards).up("--hold-version", held)
    until("the cluster has its version", lambda: figures(cluster, "cluster_version") == {held})
    written = []

    def write():
        for _ in range(20):
            written.append(f"key:{len(written)}")
            assert cluster[1].ask("SET", written[-1], "value") == "OK"

    @contextlib.contextmanager
    def schedule(programs, every="1h"):
        cluster.programs = programs
        command = cluster.kvctl_command("snapshot", "schedule", "--every", every, "--keep", 2, backups)
        cluster.programs = BIN
        with Process(*command, log=tmp_path / f"schedule-{len(written)}.log") as process:
            process.wait_for("verified")
            yield
            write()
            process.terminate()
            assert process.wait(60) == 0

    def check_restore(programs):
        copy = new_cluster(nodes=1, shards=shards, programs=programs)
        report = copy.kvctl("snapshot", "restore", "--nodes", 1, *copy.port_options, "--until", "latest", backups)
        assert "damaged" not in report.output
        assert sorted(copy.up()[1].ask("KEYS", "*")) == sorted(written)
        copy.down()

    for programs in [BIN, old, BIN]:
        with schedule(programs):
            write()
        check_restore(old)
    assert len(list(backups.glob("2*"))) == 2
    assert list(backups.rglob("*.zst"))

    with schedule(BIN, every="1s"):
        write()
        cluster.kvctl("upgrade", "finalize")
        until("all backups are compressed", lambda: write() or len(list(backups.glob("0-log-*/*.zst"))) >= shards)
        until("a snapshot is compressed", lambda: list(backups.glob("2*/state-1.zst")))
    check_restore(BIN)


def test_local_cluster_takes_its_hold_from_the_variable_and_says_when_it_is_too_late(new_cluster):
    cluster = new_cluster(nodes=1)
    start = ["cluster", "up", "--detach", "--nodes", 1, *cluster.port_options]
    cluster.kvctl(*start, env={"KVD_HOLD_VERSION": str(PREVIOUS)})
    until("the cluster has its version", lambda: figures(cluster, "cluster_version") == {PREVIOUS})
    cluster.down()
    assert "Remove a leftover one" in cluster.kvctl(*start, env={"KVD_HOLD_VERSION": str(PREVIOUS - 1)}, code=64).stderr
    assert cluster.file["holdVersion"] == PREVIOUS, "a leftover of the last upgrade does not end the hold"
    assert "not held" not in cluster.kvctl(*start, "--hold-version", PREVIOUS).output
    cluster.kvctl("upgrade", "finalize")
    cluster.down()
    assert "the cluster is not held" in cluster.kvctl(*start, "--hold-version", PREVIOUS).stderr


@pytest.mark.parametrize(
    "command", ["cluster start 1", "cluster add", "cluster add-shard", "shard replace --empty 1"], ids=lambda text: text.replace(" ", "-")
)
def test_every_command_that_starts_a_node_takes_the_hold_from_the_variable(new_cluster, command):
    cluster = new_cluster(nodes=1, shards=2 if "replace" in command else 1, spare=1).up("--hold-version", PREVIOUS)
    until("the cluster has its version", lambda: figures(cluster, "cluster_version") == {PREVIOUS})
    # The file of a cluster that an earlier release has started.
    (cluster.directory / "cluster.json").write_text(json.dumps({key: value for key, value in cluster.file.items() if key != "holdVersion"}))
    if command.endswith("1"):
        cluster.kvctl("cluster", "stop", 1 if "start" in command else 10001)
    assert "KVD_HOLD_VERSION" in cluster.kvctl(*command.split(), env={"KVD_HOLD_VERSION": "x"}, code=64).stderr
    cluster.kvctl(*command.split(), env={"KVD_HOLD_VERSION": str(PREVIOUS)})
    assert cluster.file["holdVersion"] == PREVIOUS
    until("every node is held", lambda: {node.get("heldClusterVersion") for node in cluster.status().values()} == {PREVIOUS})
    assert "hold-missing" not in findings(cluster)


def contents(node):
    questions = (["DEBUG", "DIGEST-VALUE"], ["PEXPIRETIME"], ["OBJECT", "ENCODING"])
    with node.connect() as connection:
        return {key: connection.ask_all([[*question, key] for question in questions]) for key in connection.ask("KEYS", "*")}


@pytest.mark.full
@pytest.mark.parametrize("release", ["85dbb67", "1b3f98f", "fcf4dfe2", "303c14ab", "541c7637", *HOLDABLE.values()])
def test_old_log_replays_to_the_same_data(new_cluster, tmp_path, rounds, seed, release):
    """Today's kvd opens an old node's data twice: before SAVE it must replay the log, and after SAVE it loads the old result."""
    draw = random.Random(seed)
    sequences = [sequence(number, draw) for number in range(rounds(2000))]
    cluster = new_cluster(nodes=1, programs=programs_of(release), segment_bytes=None).start()
    node = cluster[1]
    with node.connect(binary=True) as connection:
        for number, commands in enumerate(sequences):
            # Many of the commands fail, and a failure must replay in the same way.
            connection.send(*commands, ["DUMP", f"{number}:k"])
            *_, payload = [connection.read() for _ in range(len(commands) + 1)]
            if payload:
                connection.send(["RESTORE", f"{number}:copy", 0, payload])
                connection.read()
    node.stop()
    before_save = shutil.copytree(node.data, tmp_path / "before-save")
    cluster.start()
    assert node.ask("SAVE") == "OK"
    node.stop()

    node.programs = BIN
    saved = contents(cluster.start()[1])
    node.stop()
    node.data = before_save
    replayed = contents(cluster.start()[1])
    assert saved
    different = sorted(key for key in saved.keys() | replayed.keys() if saved.get(key) != replayed.get(key))
    stories = {
        key: [" ".join(word[:20] for word in words) for words in sequences[int(key.split(":")[0])]] for key in different[:5]
    }
    assert not different, stories
