"""Acknowledged writes survive, whichever nodes are killed."""

import statistics
import time

import pytest
from harness import until
from workloads.journal import Journal, audited_load, faults
from workloads.node_clients import wait_for_progress


@pytest.mark.full
def test_leader_kills_under_load_lose_nothing_and_spare_other_clients(cluster, rounds):
    pauses = []
    with audited_load(cluster) as journals:
        for round in range(rounds(20)):
            wait_for_progress(journals, 30)
            leader = cluster.leader()
            probes = [node.connect() for node in cluster if node is not leader]
            for probe in probes:
                probe.ask("PING")
            leader.kill()
            begin = time.monotonic()
            for probe in probes:
                probe.send(["SET", "probe", round])
            until("a survivor replies", lambda probes=probes: any(probe.has_input() for probe in probes), every=0.001)
            pauses.append((time.monotonic() - begin) * 1000)
            assert [probe.read() for probe in probes] == ["OK", "OK"]
            cluster.start([leader])
        wait_for_progress(journals)
    # A kill leaves at most one command of unknown outcome for each of the node's two clients.
    assert sum(journal.unknown_count for journal in journals) <= 2 * len(pauses)
    print(f"first write after a kill: median {statistics.median(pauses):.0f} ms, maximum {max(pauses):.0f} ms")


def test_all_nodes_killed_at_once_under_load_lose_nothing(cluster):
    with audited_load(cluster) as journals:
        for _ in range(3):
            wait_for_progress(journals, 200)
            cluster.kill()
            cluster.start()
        wait_for_progress(journals)


def test_a_follower_killed_under_load_does_not_affect_clients_of_other_nodes(cluster):
    with audited_load(cluster) as journals:
        for follower in cluster.followers():
            wait_for_progress(journals)
            follower.kill()
            wait_for_progress(journals)
            cluster.start([follower])


def test_a_write_is_acknowledged_only_once_a_quorum_is_back(cluster):
    leader, followers = cluster.leader(), cluster.followers()
    client = leader.connect()
    assert client.ask("INCR", "counter") == 1
    cluster.kill(followers)
    client.send(["INCR", "counter"])
    until("the leader steps down", lambda: leader.info("coracle")["raft_role"] != "leader")
    assert not client.has_input()
    followers[0].start()
    assert client.read() == 2
    cluster.start([followers[1]])
    assert [node.ask("GET", "counter") for node in cluster] == ["2"] * 3


def test_a_graceful_shutdown_of_the_leader_loses_nothing_and_exits_with_zero(cluster):
    with audited_load(cluster) as journals:
        for _ in range(3):
            leader = cluster.leader()
            assert leader.stop() == 0
            wait_for_progress(journals, 30)
            cluster.start([leader])


def test_the_audit_detects_lost_duplicate_and_unexpected_writes():
    journal = Journal(None, "a")
    for writes in (journal.counter, journal.list, journal.unique):
        writes.sent, writes.unknown = 10, {9}
    correct = {"counter:a": "9", "list:a": range(9)} | {f"unique:a:{number}": journal.value(number) for number in range(9)}

    def count(change):
        return len(faults([journal], {key: value for key, value in (correct | change).items() if value is not None}))

    unknown_writes = [{}, {"counter:a": "10"}, {"list:a": range(10)}, {"unique:a:9": journal.value(9)}]
    assert [count(change) for change in unknown_writes] == [0] * 4
    lost = [{"counter:a": "8"}, {"counter:a": None}, {"unique:a:4": None}, {"list:a": range(1, 9)}]
    repeated = [{"counter:a": "11"}, {"list:a": [0, 1, *range(1, 9)]}]
    wrong = [{"list:a": [1, 0, *range(2, 9)]}, {"unique:a:10": journal.value(10)}, {"unique:a:4": "else"}]
    for change in lost + repeated + wrong:
        assert count(change) == 1, change
    journal.failed(ConnectionResetError(), is_stopped=False)
    assert count({}) == 1


def test_an_unsharded_cluster_may_have_ids_that_look_like_other_shards(new_cluster):
    cluster = new_cluster()
    first, second, third = cluster.nodes
    third.id = 10001
    for node in cluster:
        node.start()
    for node in (first, second, third):
        assert until("it serves", lambda node=node: node.ask("INCR", "count"))
        node.kill()
        node.start()
    assert until("it serves", lambda: third.ask("INCR", "count"))
