"""`kvctl cluster` and related commands, as an operator uses them."""

import os
import shutil
import signal
import threading

import pytest
from harness import Process, kvctl, until

SMALL_SEGMENTS = ["--", "--segment-bytes", 1 << 20]


def states(cluster):
    return [node["state"] for _, node in sorted(cluster.status().items())]


def test_cluster_up_reports_options_that_it_does_not_store(new_cluster):
    cluster = new_cluster(nodes=1)
    for more in ([], [], ["--commit-delay-us", 0], []):
        up = cluster.kvctl("cluster", "up", *cluster.port_options, "--nodes", 1, "--detach", *SMALL_SEGMENTS, *more)
        assert ("apply only to this start" in up.stderr) == bool(more)
        cluster.down()


def test_a_cluster_is_created_survives_faults_and_restarts(new_cluster):
    cluster = new_cluster()
    assert "redis-cli -p" in cluster.kvctl("cluster", "up", "--detach", *cluster.port_options, *SMALL_SEGMENTS).stdout
    _, client_port, _, peer_port = cluster.port_options
    assert sorted(cluster.status()) == [1, 2, 3]
    for id, node in cluster.status().items():
        assert (node["client"], node["peer"]) == (f"127.0.0.1:{client_port + id - 1}", f"127.0.0.1:{peer_port + id - 1}")
        assert node["state"] == "running" and node["pid"] == cluster[id].pid
        assert all(isinstance(node[field], int) for field in ("term", "leader", "commitIndex", "appliedIndex"))
    table = cluster.kvctl("cluster", "status").stdout
    assert "leader" in table and "follower" in table
    assert cluster.kvctl("set", "greeting", "hello").stdout == "OK\n"
    assert cluster.kvctl("get", "greeting").stdout == "hello\n"

    killed = cluster.leader().id
    cluster.kvctl("cluster", "kill", killed)
    assert cluster.status()[killed]["state"] == "stopped"
    assert cluster.leader().id != killed
    assert cluster.kvctl("get", "greeting").stdout == "hello\n"
    assert cluster.kvctl("incr", "counter").stdout == "1\n"
    assert f"cluster start {killed}" in cluster.kvctl("cluster", "kill", killed, code=1).stderr
    cluster.kvctl("cluster", "start", killed)
    assert cluster.status()[killed]["state"] == "running"

    cluster.wait_until_ready()
    paused = cluster.leader()
    cluster.kvctl("cluster", "pause", paused.id)
    assert cluster.status()[paused.id]["state"] == "paused"
    assert cluster.leader(other_than=paused).ask("INCR", "counter") == 2
    cluster.kvctl("cluster", "resume", paused.id)
    assert cluster.status()[paused.id]["state"] == "running"
    cluster.wait_until_ready()
    target = cluster.followers()[0]
    cluster.kvctl("transfer-leader", "--to", target.id)
    cluster.wait_until_ready()
    assert {node["leader"] for node in cluster.status().values()} == {target.id}
    assert cluster.status()[target.id]["role"] == "leader"

    assert "already running" in cluster.kvctl("cluster", "up", "--detach", code=1).stderr
    cluster.down()
    assert states(cluster) == ["stopped"] * 3
    assert cluster.kvctl("get", "greeting", code=1).stderr
    assert cluster.up().kvctl("mget", "greeting", "counter").stdout == "hello\n2\n"


def up_in_foreground(cluster, log):
    command = cluster.kvctl_command("cluster", "up", *cluster.port_options, *SMALL_SEGMENTS)
    return Process(*command, log=log).wait_for("Ctrl-C")


def test_a_cluster_in_the_foreground_stops_at_ctrl_c(new_cluster, tmp_path):
    cluster = new_cluster()
    tool = up_in_foreground(cluster, tmp_path / "kvctl.log")
    assert cluster.kvctl("set", "a", "b").stdout == "OK\n"
    assert states(cluster) == ["running"] * 3
    tool.send_signal(signal.SIGINT)
    assert tool.wait(60) == 0
    assert states(cluster) == ["stopped"] * 3


def test_a_cluster_that_ignores_hang_ups_outlives_its_terminal(new_cluster, tmp_path):
    cluster = new_cluster()
    cluster.wrapper = ["nohup"]
    tool = up_in_foreground(cluster, tmp_path / "kvctl.log")
    for pid in [tool.pid, *(node["pid"] for node in cluster.status().values())]:
        os.kill(pid, signal.SIGHUP)
    assert cluster.kvctl("set", "a", "b").stdout == "OK\n"
    assert states(cluster) == ["running"] * 3 and tool.poll() is None
    until("the node logs the SIGHUP", lambda: f"SIGHUP: reopened the log file {cluster[1].log_path}" in cluster[1].log())
    tool.terminate()
    assert tool.wait(60) == 0


def test_a_node_can_be_started_right_after_it_is_killed(new_cluster):
    """The old process may not have released its ports and its directory yet."""
    cluster = new_cluster().up()
    for _ in range(3):
        cluster[3].signal(signal.SIGKILL)
        cluster.kvctl("cluster", "start", 3)
        assert cluster.status()[3]["state"] == "running"
    cluster.kvctl("cluster", "kill", 2)
    assert states(cluster.up()) == ["running"] * 3
    # SHUTDOWN goes to the first node that answers.
    assert cluster.kvctl("shutdown").output == ""
    assert cluster.status()[1]["state"] == "stopped"
    cluster.kvctl("cluster", "start", 1)
    assert "node 1 is already running" in cluster.kvctl("cluster", "start", 1, code=1).stderr


def test_a_stopped_node_is_reported_through_any_server(new_cluster, tmp_path):
    cluster = new_cluster().up()
    server = ["-s", cluster[1].port]
    id = cluster.kvctl("snapshot", "take", tmp_path / "backup").stdout.split()[1]
    assert "and 2 more" in cluster.kvctl(*server, "bench", "--all-nodes", "-c", 3, "-n", 9).stdout
    assert "stopped" in cluster.kvctl("cluster", "stop", 3).stdout
    assert cluster[3].log().endswith("stopped\n")
    cluster.wait_until_ready()
    assert "unreachable" in cluster.kvctl(*server, "status").stdout
    assert "2 of 3 nodes up, 0 commands/s" in cluster.kvctl(*server, "top", "--count", 1, "--interval", 0.1).stdout
    assert "node 3 may still have it" in cluster.kvctl(*server, "snapshot", "remove", id, code=1).stderr
    cluster.start()
    assert cluster.kvctl("snapshot", "remove", id).stdout == f"node 3: removed snapshot {id}\n"
    assert "no node has" in cluster.kvctl("snapshot", "remove", id, code=1).stderr
    cluster.kvctl("snapshot", "verify", tmp_path / "backup")


def test_bench_loads_a_cluster(cluster):
    server = ["--server", cluster.leader().endpoint]
    for workload in ("set", "get", "incr", "mixed"):
        report = kvctl(*server, "bench", "--workload", workload, "--clients", 10, "--requests", 500, "--keys", 500).stdout
        assert "p50" in report and "p99" in report


def test_a_cluster_with_a_password_is_started_without_it(new_cluster):
    cluster = new_cluster().up()
    cluster.kvctl("config", "set", "requirepass", "secret")
    cluster.down()
    assert "--password-file" in cluster.kvctl("cluster", "up", "--detach").stderr
    assert cluster.kvctl("--password", "secret", "set", "key", 1).stdout == "OK\n"
    cluster.down()


def test_one_option_sets_the_time_for_a_login(new_cluster):
    cluster = new_cluster(nodes=1).start()
    node = cluster[1]
    node.ask("CONFIG", "SET", "requirepass", "secret")
    cluster.password = "secret"
    words = ["--server", node.endpoint, "--password", "secret"]
    assert "--connect-timeout takes" in kvctl(*words, "--connect-timeout", 0, "status", code=64).stderr
    node.pause()
    assert "raise --connect-timeout" in kvctl(*words, "--connect-timeout", 0.5, "status", code=1).stderr
    # The node is busy for longer than the status request that follows the login may take.
    threading.Timer(2.5, node.resume).start()
    assert "leader" in kvctl(*words, "--connect-timeout", 60, "status").stdout


def test_another_cluster_on_the_same_ports_is_left_alone(new_cluster, tmp_path):
    first, copy = new_cluster().up(), new_cluster(tmp_path / "a copy")
    first.kvctl("set", "invoice", 17)
    first.kvctl("snapshot", "take", tmp_path / "backup")
    restored = copy.kvctl("snapshot", "restore", *first.port_options, tmp_path / "backup")
    assert f"kvctl --data '{copy.directory}' cluster up" in restored.stdout
    for words in (["flushall"], ["snapshot", "take", "--node", 2, tmp_path / "no"], ["export", tmp_path / "no.rdb"]):
        assert "belongs to another cluster" in copy.kvctl(*words, code=1).stderr
    assert first.kvctl("get", "invoice").stdout == kvctl("--server", first[1].endpoint, "get", "invoice").stdout == "17\n"

    assert "other ports with --client-port and --peer-port" in copy.kvctl("cluster", "up", "--detach", code=1).stderr
    assert "cluster up --client-port PORT" in copy.kvctl("cluster", "start", 2, code=1).stderr
    copy.up().kvctl("flushall")
    assert first.kvctl("get", "invoice").stdout == "17\n"
    # The new ports are remembered.
    copy.down()
    copy.kvctl("cluster", "up", "--detach")
    assert copy.status()[1]["client"] == f"127.0.0.1:{copy.ports.first}"


def test_commands_do_not_act_on_unintended_targets(new_cluster, tmp_path):
    cluster = new_cluster().up()
    cluster.kvctl("set", "invoice", 17)
    # A copied directory has the pids of the original nodes.
    copy = shutil.copytree(cluster.directory, tmp_path / "copy")
    for words in (["kill", 1], ["down"]):
        kvctl("--data", copy, "cluster", *words, code=None)
        assert states(cluster) == ["running"] * 3
    # An option after a Redis command could be taken for an argument.
    for option in (["--data", copy], ["--server", cluster[1].endpoint], ["-s", cluster[1].port]):
        assert "put options first" in cluster.kvctl("del", "invoice", *option, code=64).stderr
    assert cluster.kvctl("get", "invoice").stdout == "17\n"
    cluster.kvctl("set", "--data", "text")
    assert "is a directory" in cluster.kvctl("export", "--replace", copy, code=1).stderr


def test_typos_and_waits_are_explained(new_cluster, tmp_path):
    cluster = new_cluster().up()
    for words, meant in [("snapshoot take", "snapshot"), ("HGETAL a", "hgetall"), ("down", "cluster down")]:
        assert f"Did you mean '{meant}'?" in cluster.kvctl(*words.split(), code=1).stderr
    followers = cluster.followers()
    cluster.kill(followers)
    tool = Process(*cluster.kvctl_command("set", "a", "b"), log=tmp_path / "kvctl.log")
    tool.wait_for("a quorum of nodes must be running")
    followers[0].start()
    # The node refuses the command if it is 5 s without a leader, which a slow start can exceed.
    outcome = tool.wait(60), tool.output().splitlines()[-1].split()[0]
    cluster.wait_until_ready()
    assert (*outcome, followers[0].ask("GET", "a")) in [(0, "OK", "b"), (1, "CLUSTERDOWN", None)]


@pytest.mark.parametrize(
    ("words", "code", "error"),
    [
        ("cluster status", 1, "no-cluster"),
        ("cluster no-such", 64, "no-such"),
        ("cluster kill", 64, "node"),
        ("clutser up", 64, "Did you mean 'cluster'?"),
        ("--no-such get a", 64, "--no-such"),
        ("--server 127.0.0.1:1 ping", 1, "127.0.0.1:1"),
    ],
)
def test_mistakes_are_explained_on_standard_error(new_network, tmp_path, words, code, error):
    new_network(hosts=0)
    result = kvctl("--data", tmp_path / "no-cluster", *words.split(), code=code)
    assert error in result.stderr and result.stdout == ""
