"""Leader changes cause no stale reads and no errors."""

import statistics
import time

from harness import until
from workloads.journal import audited_load
from workloads.node_clients import wait_for_progress


def wait_for_another_leader(node, old_leader):
    """Returns the status of `node` once it knows another leader."""

    def status_with_new_leader():
        status = node.info("coracle")
        return status["raft_leader"] not in ("0", str(old_leader.id)) and status

    return until(f"{node} knows another leader than {old_leader}", status_with_new_leader, every=0.002)


def test_a_paused_leader_is_replaced_and_serves_no_stale_read_when_resumed(cluster):
    pauses = []
    for round in range(1, 6):
        cluster.wait_until_ready()
        paused, other = cluster.leader(), cluster.followers()[0]
        old_term = int(paused.status()["raft_term"])
        # Connect first, so that commands can queue up in the leader's sockets while it is paused.
        writer, *readers = (paused.connect() for _ in range(5))
        for reader in readers:
            assert reader.ask("GET", "register") == (None if round == 1 else str(round - 1))
        assert writer.ask("INCR", "woken") == 2 * round - 1
        paused.pause()

        begin = time.monotonic()
        assert other.ask("SET", "register", round) == "OK"
        pauses.append((time.monotonic() - begin) * 1000)
        status = other.status()
        assert int(status["raft_term"]) > old_term and int(status["raft_leader"]) != paused.id
        # These reads begin after the write was acknowledged, on a node that still believes that it leads.
        for reader in readers:
            reader.send(["GET", "register"], ["GET", "register"])
        writer.send(["INCR", "woken"])
        paused.resume()
        assert [reader.read() for reader in readers * 2] == [str(round)] * 8
        assert writer.read() == 2 * round
        status = wait_for_another_leader(paused, paused)
        assert status["raft_role"] == "follower" and int(status["raft_term"]) > old_term
    print(f"first write after a pause: median {statistics.median(pauses):.0f} ms, maximum {max(pauses):.0f} ms")


def test_a_paused_follower_catches_up_and_serves_no_stale_read(cluster):
    client, paused = cluster.leader().connect(), cluster.followers()[0]
    reader = paused.connect()
    assert reader.ask("GET", "register") is None
    paused.pause()
    for number in range(201):
        assert client.ask("SET", "register", number) == "OK"
    reader.send(["GET", "register"])
    paused.resume()
    assert reader.read() == "200"
    cluster.wait_until_ready()


def test_a_planned_transfer_disturbs_no_client(cluster):
    with audited_load(cluster) as journals:
        for round in range(12):
            wait_for_progress(journals, 50)
            leader, target = cluster.leader(), cluster.followers()[round // 2 % 2]
            is_named = round % 2 == 0
            assert leader.ask("KV.TRANSFER-LEADER", *([target.id] if is_named else [])) == "OK"
            wait_for_another_leader(target, leader)
            cluster.wait_until_ready()
            assert cluster.leader() is target or not is_named
    assert [journal.unknown_count for journal in journals] == [0] * 6


def test_a_failed_transfer_reports_the_reason(cluster):
    leader, followers = cluster.leader(), cluster.followers()
    client = leader.connect()
    for target in (9, "x"):
        assert client.refusal("KV.TRANSFER-LEADER", target) == "ERR no such node in this cluster"
    assert followers[0].connect().refusal("KV.TRANSFER-LEADER") == f"NOTLEADER node {leader.id} leads: ask it"
    cluster.kill(followers)
    until("the leader notices that its peers are down", lambda: client.refusal("KV.TRANSFER-LEADER"))
