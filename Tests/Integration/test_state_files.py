"""The log is compacted, and a node that was down too long gets a state file. No write is lost or applied twice."""

import contextlib

import pytest
from harness import until
from workloads.journal import audited_load
from workloads.node_clients import wait_for_progress


def persistence(node, field):
    return int(node.info("persistence")[field])


def bytes_on_disk(node):
    total = 0
    for path in node.data.iterdir():
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def write_50_megabytes(node):
    with node.connect() as client:
        for number in range(1000):
            assert client.ask("SET", f"large:{number % 10}", f"{number}{'v' * 50_000}") == "OK"


@pytest.mark.full
def test_a_follower_that_was_down_during_compaction_catches_up(new_cluster):
    cluster = new_cluster(options=["--state-file-log-bytes", 1 << 20]).start()
    with audited_load(cluster) as journals:
        leader, away = cluster.leader(), cluster.followers()[0]
        applied = int(away.status()["raft_applied_index"])
        away.kill()
        write_50_megabytes(leader)
        until(
            "the log is compacted beyond the stopped node's index",
            lambda: all(persistence(node, "log_first_index") > applied + 100 for node in cluster.running()),
        )
        cluster.start([away])
        assert persistence(away, "state_files_installed") >= 1
        wait_for_progress(journals)
        write_50_megabytes(away)
        for node in cluster:
            assert bytes_on_disk(node) < 64 << 20
            assert persistence(node, "rdb_saves") > 5
        cluster.kill()
        cluster.start()
        wait_for_progress(journals)
        for node in cluster:
            assert persistence(node, "state_file_index") > 0
            assert node.ask("DEBUG", "RELOAD") == "OK"


def test_save_writes_a_file_that_the_next_start_uses(new_cluster):
    cluster = new_cluster(nodes=1).start()
    node = cluster[1]
    client = node.connect()
    client.ask_all([("SET", f"key:{number}", number) for number in range(100)])
    assert client.ask("SAVE") == "OK"
    assert client.ask("LASTSAVE") > 1_700_000_000
    client.ask("SET", "key:100", 100)
    (file,) = node.data.glob("state-*")
    assert not file.name.endswith("unfinished")
    node.kill()
    cluster.start()
    assert node.ask("MGET", *(f"key:{number}" for number in range(101))) == [str(number) for number in range(101)]
    assert "state file through entry" in node.process.output()
    assert persistence(node, "rdb_changes_since_last_save") == 1
