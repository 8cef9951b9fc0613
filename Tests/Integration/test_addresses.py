"""Announced addresses, additional listeners, and how kvctl reaches and judges the nodes."""

import socket
import stat

import pytest
from harness import Connection, kvctl, run, until


def through(nodes, *words, **options):
    return kvctl("--server", ",".join(node.endpoint for node in nodes), *words, **options)


def test_kvctl_prefers_the_given_addresses_to_the_announced_ones(new_network, new_cluster, tmp_path):
    """Nothing listens on the announced addresses, as on a container's inner address seen from outside."""
    new_network(hosts=0)
    cluster = new_cluster(options=["--announce", "127.0.0.2"]).start()
    members = through([cluster[1]], "member", "list").stdout
    for node in cluster:
        assert f"127.0.0.2:{node.port}" in members
    assert "add that to --server" in through([cluster[1]], "status", code=None).stdout
    through(cluster, "health", "--all")
    through(cluster, "snapshot", "take", tmp_path / "backup")
    through(cluster, "transfer-leader")


def test_a_node_is_not_counted_for_another_one_that_announces_its_address(cluster):
    cluster[3].kill()
    cluster[3].start("--announce", cluster[1].endpoint)
    cluster.wait_until_ready()
    assert "2 of 3 nodes" in through([cluster[1]], "health", "--all", code=1).stdout


def test_health_fails_without_a_quorum_and_status_does_not(cluster):
    assert through([cluster[1]], "health").stdout.startswith("healthy: 3 of 3 nodes")
    cluster[3].kill()
    cluster.wait_until_ready()
    assert through([cluster[1]], "health").stdout.startswith("degraded: 2 of 3 nodes")
    through([cluster[1]], "health", "--all", code=1)
    cluster[2].kill()
    assert through(cluster, "health", "--json", code=1).json()["health"] == "unavailable"
    through(cluster, "status")
    cluster[1].kill()
    through(cluster, "health", code=1)


def test_only_usable_addresses_can_be_announced(new_network, new_cluster):
    new_network(hosts=0)
    check = new_cluster(nodes=1)[1].command("--check")
    for address in ["not-yet.invalid", "a.test:1", "10.0.0.1", "[fd00::1]", "[fd00::1]:7001"]:
        run(*check, "--announce", address)
    for address in ["", "0.0.0.0", "*:1", "[::]", "a:0", "a:65536", "fd00::1", "a b", "a,b", "a/b", "7001", ":7001"]:
        run(*check, "--announce", address, code=64)
    assert "--http-announce needs --http" in run(*check, "--http-announce", "a.test", code=64).stderr


def test_every_address_in_role_and_info_is_that_of_another_node(cluster):
    """Client libraries that discover nodes connect to these addresses."""
    for node in cluster:
        until(f"{node} is connected to its peers", lambda node=node: len(node.ask("ROLE")[2]) == 2)
        role, _, replicas = node.ask("ROLE")
        others = {other.port for other in cluster if other is not node}
        assert role == "master" and {int(replica[1]) for replica in replicas} == others
        for port in others:
            assert f"ip=127.0.0.1,port={port},state=online" in node.ask("INFO", "replication")


def test_cluster_up_opens_and_remembers_the_cluster_and_sentinel_ports(new_cluster):
    cluster = new_cluster(listeners=["cluster", "sentinel"], options=["--listen-mode", "standalone"])
    overlap = cluster.kvctl("cluster", "up", *cluster.port_options, "--cluster-port", cluster[2].port, code=64)
    assert "--cluster-port" in overlap.stderr
    node = cluster.up().leader()
    cluster.kvctl("cluster", "kill", node.id)
    leader = cluster.leader()
    node.start()

    replica, sentinel, plain = (Connection((node.ip, port)) for port in (node.cluster_port, node.sentinel_port, node.port))
    until("the node is a replica of the leader", lambda: f"master_port:{leader.cluster_port}\r\n" in replica.ask("INFO"))
    assert replica.ask("SET", "a", 1) == "OK"
    assert f"address={leader.endpoint}," in sentinel.ask("INFO")
    assert sentinel.refusal("GET", "a")
    assert plain.refusal("CLUSTER", "SLOTS")

    # All listeners share one limit.
    assert plain.ask("CONFIG", "SET", "maxclients", 3) == "OK"
    for port in (node.cluster_port, node.sentinel_port):
        assert str(Connection((node.ip, port)).read()) == "ERR max number of clients reached"


def test_the_unix_socket_is_replaced_after_a_crash_and_removed_at_shutdown(new_cluster, tmp_path_factory):
    # The path of a Unix socket must be short.
    path = tmp_path_factory.mktemp("socket") / "kvd.sock"
    options = ["--unix-socket", path, "--unix-socket-permissions", 660]
    cluster = new_cluster(nodes=1, options=options)

    def ask(command):
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(60)
            client.connect(str(path))
            client.sendall(f"{command}\r\nQUIT\r\n".encode())
            return client.makefile().read().removesuffix("+OK\n")

    path.write_text("data")
    with pytest.raises(AssertionError, match=rf"can't listen on the Unix socket {path} \(the file there is not a socket;"):
        cluster.up()
    assert path.read_text() == "data"
    path.unlink()

    cluster.up()
    assert stat.S_IMODE(path.stat().st_mode) == 0o660
    assert ask("SET a 1") == "+OK\n"
    assert f" addr={path}:0 " in ask("CLIENT INFO")
    second = run(*new_cluster(nodes=1)[1].command(*options), code=1, timeout=60)
    assert f"can't listen on the Unix socket {path}" in second.stderr

    cluster.kvctl("cluster", "kill", 1)
    cluster.start()
    assert ask("GET a") == "$1\n1\n"
    cluster.down()
    assert not path.exists()
