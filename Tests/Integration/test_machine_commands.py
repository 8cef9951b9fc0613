"""`kvctl machine list`, `drain`, `undrain` and `replace`."""

import contextlib
import re
import shutil

import pytest
from compatibility.releases import FLOOR
from harness import Process, ReplyError, SmallDisk, built, run, until

OPTIONS = ["--election-timeout-ms", "1000..2000"]


def on(cluster, number):
    """Node N of each shard runs on machine N."""
    return [node for node in cluster if node.id % 10000 == number]


def three_machines(new_cluster):
    cluster = new_cluster(shards=2, options=OPTIONS, segment_bytes=1 << 20)
    for node in cluster:
        number = node.id % 10000
        node.ip = f"127.0.0.{number}"
        node.options += ["--machine", f"db{number}", "--zone", f"zone{number}"]
    return cluster


def machines(cluster):
    return {machine["name"]: machine for machine in cluster.kvctl("--json", "machine", "list").json()["machines"]}


def column(cluster, field):
    return [machine[field] for machine in machines(cluster).values()]


def lead_from(cluster, number):
    for node in on(cluster, number):
        cluster.kvctl("transfer-leader", "--to", node.id)


def test_drain_moves_the_leaders_and_keeps_a_quorum(new_cluster):
    cluster = three_machines(new_cluster).start()
    lead_from(cluster, 2)
    assert machines(cluster)["db2"] == {
        "name": "db2",
        "hosts": ["127.0.0.2"],
        "zone": "zone2",
        "nodes": [2, 10002],
        "running": 2,
        "ready": 2,
        "leaders": 2,
        "drained": 0,
        "canStop": True,
    }
    assert "it has db1, db2, db3" in cluster.kvctl("machine", "drain", "db4", code=64).stderr

    report = cluster.kvctl("--json", "machine", "drain", "db2").json()
    assert report == {"machine": "db2", "led": 2, "drained": [2, 10002], "down": []}
    assert machines(cluster)["db2"]["leaders"] == 0
    assert "it led 0" in cluster.kvctl("machine", "drain", "127.0.0.2").stdout

    refusal = cluster.kvctl("machine", "drain", "db1", code=1).stderr
    assert "shards 0, 1 would have no quorum" in refusal and "node 2 on db2 is drained" in refusal
    assert column(cluster, "drained") == [0, 2, 0] and column(cluster, "canStop") == [False, True, False]

    assert cluster.kvctl("--json", "machine", "undrain", "db2").json()["nodes"] == [2, 10002]
    assert column(cluster, "drained") == [0, 0, 0]

    cluster[10003].stop()
    refusal = cluster.kvctl("machine", "drain", "db1", code=1).stderr
    assert "shard 1 would have no quorum" in refusal and "node 10003 on db3 does not respond" in refusal
    assert column(cluster, "drained") == [0, 0, 0]
    assert cluster.kvctl("--json", "machine", "drain", "db3").json()["down"] == [10003]
    assert "1 of 2 nodes ready" in cluster.kvctl("machine", "undrain", "--wait", 2, "db3", code=1).stderr


def test_a_node_with_a_full_disk_is_not_part_of_a_quorum(new_cluster, cleanup, tmp_path):
    cluster = three_machines(new_cluster)
    disk = cleanup.enter_context(SmallDisk(tmp_path / "disk", 64))
    cluster[2].data = disk.path / "2"
    cluster.start()
    lead_from(cluster, 1)
    with contextlib.suppress(OSError), open(disk.path / "filler", "wb", buffering=0) as filler:
        while True:
            filler.write(bytes(1 << 16))

    def is_full():
        with contextlib.suppress(ReplyError):
            cluster[1].ask("SET", "b", "x" * 100_000)
        return "no space for the log" in cluster.kvctl("health", code=None).stdout

    until("node 2 can't write its log", is_full)
    assert "node 2 on db2 is not serving" in cluster.kvctl("machine", "drain", "db1", code=1).stderr
    cluster.kill()


def test_undrain_waits_for_a_server_that_is_restarting(new_cluster, cleanup, tmp_path):
    cluster = three_machines(new_cluster).start()
    cluster[1].stop()
    command = [built("kvctl"), "--server", cluster[1].endpoint, "machine", "undrain", "db1"]
    assert "refused" in run(*command, "--wait", 1, code=1).stderr
    waiting = cleanup.enter_context(Process(*command, log=tmp_path / "undrain.log"))
    cluster[1].start()
    assert waiting.wait(60) == 0


def test_drain_needs_its_permission(new_cluster):
    cluster = three_machines(new_cluster).start()
    cluster[1].ask("ACL", "SETUSER", "viewer", "on", "nopass", "+info", "+kv.status", "+kv.shards", "+kv.member|list")
    until("all shards have the user", lambda: all(node.ask("ACL", "GETUSER", "viewer") for node in cluster))
    login = {"env": {"KVCTL_USER": "viewer", "KVCTL_PASSWORD": "any"}}
    assert "db3" in cluster.kvctl("machine", "list", **login).stdout
    assert "NOPERM" in cluster.kvctl("machine", "drain", "db1", code=1, **login).stderr


def test_drain_moves_the_leaders_during_a_held_upgrade(new_cluster):
    cluster = three_machines(new_cluster)
    for node in cluster:
        node.options += ["--hold-version", FLOOR]
    cluster.start()
    lead_from(cluster, 1)
    report = cluster.kvctl("--json", "machine", "drain", "db1").json()
    assert report["drained"] == [1, 10001]
    assert machines(cluster)["db1"]["leaders"] == 0
    cluster.kvctl("machine", "undrain", "db1")


def test_empty_nodes_on_a_new_host_replace_a_machine(new_cluster, cleanup, tmp_path):
    cluster = three_machines(new_cluster).start()
    keys = [f"key:{number}" for number in range(20)]
    for key in keys:
        cluster[1].ask("SET", key, key)

    def refusal(host, *options, code=1):
        return cluster.kvctl("machine", "replace", *options, "db3", host, code=code).stderr

    assert "without a port" in refusal("127.0.0.4:7101", code=64)
    assert "still run on another host than 127.0.0.4: 3, 10003" in refusal("127.0.0.4")
    assert "127.0.0.2 already has node 2" in refusal("127.0.0.2")
    cluster.kill([*on(cluster, 3), cluster[10002]])
    assert "shard 1 would have no quorum" in refusal("127.0.0.4")
    # After its restart, this node doesn't know the machine of node 10003.
    cluster[10002].start()
    until("the others are ready", lambda: column(cluster, "ready") == [2, 2, 0], every=0.2)
    assert "0 of 2 nodes ready; node 3 has not connected from 127.0.0.4" in refusal("127.0.0.4", "--wait", 1)

    log = tmp_path / "replace.log"
    replacing = cleanup.enter_context(Process(*cluster.kvctl_command("machine", "replace", "db3", "127.0.0.4"), log=log))
    replacing.wait_for("Start its nodes on 127.0.0.4")
    for node in on(cluster, 3):
        shutil.rmtree(node.data)
        node.ip = "127.0.0.4"
    for node in on(cluster, 3):
        node.start("--peer-announce", node.peer_endpoint)
    assert replacing.wait(120) == 0, log.read_text()
    cluster.kvctl("health", "--all")
    assert column(cluster, "hosts") == [["127.0.0.1"], ["127.0.0.2"], ["127.0.0.4"]]
    assert cluster.kvctl("--json", "machine", "replace", "db3", "127.0.0.4").json()["nodes"] == [3, 10003]

    cluster.kill(on(cluster, 1))
    assert until("the new nodes are part of a quorum", lambda: cluster[3].ask("MGET", *keys)) == keys


def test_a_replaced_machine_that_boots_does_not_take_the_links_of_its_successor(new_cluster, cleanup, tmp_path):
    cluster = three_machines(new_cluster).start()
    moved = on(cluster, 3)
    old_commands = [node.command("--peer-announce", node.peer_endpoint) for node in moved]
    cluster.kill(moved)
    for node in moved:
        node.data, node.ip = tmp_path / f"new-{node.id}", "127.0.0.4"
    for node in moved:
        node.start("--peer-announce", node.peer_endpoint)
    cluster.kvctl("machine", "replace", "db3", "127.0.0.4")

    cluster.kill(moved)
    old = [cleanup.enter_context(Process(*words, log=tmp_path / f"old-{n}.log")) for n, words in enumerate(old_commands)]
    for one in old:
        until("the old node joins or gives up", lambda one=one: re.search("has its state back|was replaced", one.output()))
        assert "has its state back" not in one.output()
    for node in moved:
        node.start("--peer-announce", node.peer_endpoint)
    cluster.kvctl("machine", "replace", "db3", "127.0.0.4")
    cluster.kill(on(cluster, 1))
    keys = [f"key:{number}" for number in range(20)]
    assert until("the new nodes are part of a quorum", lambda: cluster[2].ask("MGET", *keys)) == [None] * 20


@pytest.mark.parametrize("switch", ["on", "off"])
def test_rebalance_leaves_the_leaders_to_the_nodes(new_cluster, switch):
    cluster = three_machines(new_cluster)
    for node in cluster:
        node.options += ["--leader-zone", "zone1", "--move-leaders", switch]
    cluster.start()
    lead_from(cluster, 1)
    until("db1 leads both shards", lambda: column(cluster, "leaders") == [2, 0, 0])
    assert cluster.kvctl("--json", "shard", "rebalance").json()["moves"] == []
    assert column(cluster, "leaders") == [2, 0, 0]
