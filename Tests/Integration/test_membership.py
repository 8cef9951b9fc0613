"""Adding and removing nodes with kvctl."""

import pytest
from harness import kvctl, until
from workloads.journal import audited_load
from workloads.node_clients import wait_for_progress


@pytest.mark.full
def test_nothing_is_lost_during_membership_changes(new_cluster):
    cluster = new_cluster(spare=3).start()

    def member(*words):
        return kvctl("--server", cluster[2].endpoint, "member", *words)

    def states():
        return {entry["id"]: entry["state"] for entry in member("list", "--json").json()["members"]}

    def check_exits_by_itself(node):
        assert node.wait() == 0
        assert "this node was removed from its cluster" in node.process.output()

    with audited_load(cluster, [cluster[2], cluster[3]]) as journals:
        for id in (4, 5):
            node = cluster.new_node()
            advice = member("add", node.peer_endpoint).stdout
            assert f"kvd --id {id} " in advice and f"--peer-listen {node.peer_endpoint}" in advice
            node.start()
            until(f"{node} votes", lambda id=id: states()[id] == "voting")
            wait_for_progress(journals, 200)
        assert states() == dict.fromkeys([1, 2, 3, 4, 5], "voting")

        # A replacement may be started before it is a member.
        cluster[1].kill()
        replacement = cluster.new_node().start()
        assert member("replace", 1, replacement.peer_endpoint, "--wait", 50).stdout.endswith("node 6 has replaced node 1\n")
        wait_for_progress(journals, 200)

        for id in (4, 6):
            member("remove", id)
            check_exits_by_itself(cluster[id])
            wait_for_progress(journals, 200)
        assert states() == dict.fromkeys([2, 3, 5], "voting")
        check_exits_by_itself(cluster[1].start())
        cluster.wait_until_ready()
    cluster.check_serving()


def test_a_local_cluster_grows_to_seven_and_shrinks_to_one(new_cluster):
    cluster = new_cluster(nodes=1, spare=6).up()
    cluster.kvctl("set", "greeting", "hello")
    for id in range(2, 8):
        assert f"node {id} is now a voter" in cluster.kvctl("cluster", "add").stdout
    assert len(cluster.status()) == 7
    for id in (1, 7, 3, 2, 6, 4):
        cluster.kvctl("cluster", "remove", id)
    assert list(cluster.status()) == [5]
    assert cluster.kvctl("get", "greeting").stdout == "hello\n"
    cluster.down()
    cluster.kvctl("cluster", "up", "--detach")
    assert cluster.kvctl("get", "greeting").stdout == "hello\n"


def test_member_add_rejects_used_addresses_and_remove_updates_the_local_cluster(new_cluster, tmp_path):
    cluster = new_cluster().up()
    for node in cluster:
        assert "is the client address" in cluster.kvctl("member", "add", f"localhost:{node.port}", code=(1, 64)).stderr
        assert "serves clients" in cluster.kvctl("-s", cluster.leader().port, "kv.member", "add", node.endpoint, code=1).stderr
    assert "already" in cluster.kvctl("member", "add", f"localhost:{cluster[1].peer_port}", code=(1, 64)).stderr
    cluster.kvctl("member", "remove", 3)
    cluster.down()
    assert sorted(cluster.status()) == [1, 2]
    cluster.up()
    # This kvctl has no access to the local cluster's file.
    kvctl("--data", tmp_path, "-s", cluster[1].port, "member", "remove", 2)
    until("node 2 is not listed", lambda: list(cluster.status()) == [1])
