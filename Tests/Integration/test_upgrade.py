"""Upgrades from the kvd of earlier releases. `programs_of` says where that comes from."""

import random
import shutil

import pytest
from compatibility.releases import programs_of
from failover import faults, workloads
from failover.rounds import Clients
from harness import BIN, until
from workloads.random_writes import sequence


@pytest.mark.full
@pytest.mark.parametrize(("release", "shards"), [("1b3f98f", 1), ("fcf4dfe2", 1), ("fcf4dfe2", 3), ("303c14ab", 1), ("303c14ab", 3)])
def test_rolling_upgrade_with_a_rollback_loses_nothing(new_cluster, new_network, release, shards):
    old = programs_of(release)
    cluster = new_cluster(shards=shards, network=new_network(3 * shards))
    for node in cluster:
        node.programs = old
    with Clients(cluster.start(), [workloads.Counter, workloads.Worker]) as clients:
        for node, programs in [(cluster[1], BIN), (cluster[1], old), *((node, BIN) for node in cluster)]:
            clients.survive(faults.restart_with(node, programs))
    until("all nodes have the same cluster version", lambda: len({node.info()["cluster_version"] for node in cluster}) == 1)


def contents(node):
    questions = (["DEBUG", "DIGEST-VALUE"], ["PEXPIRETIME"], ["OBJECT", "ENCODING"])
    with node.connect() as connection:
        return {key: connection.ask_all([[*question, key] for question in questions]) for key in connection.ask("KEYS", "*")}


@pytest.mark.manual
@pytest.mark.parametrize("release", ["85dbb67", "1b3f98f", "fcf4dfe2", "303c14ab"])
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
