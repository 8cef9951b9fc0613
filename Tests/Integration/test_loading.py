"""A node that takes long to load its data says so, and those who start it wait for as long as it advances."""

import http.client
import os
import re
import signal
import socket
import ssl

import pytest
from harness import Connection, SlowReads, require, run, until

FOREVER = 3_600_000


def fill(node):
    for number in range(8):
        node.ask("SET", number, os.urandom(1_000_000))


@pytest.fixture
def stuck(new_cluster):
    """A stopped node whose next start does not advance, and its disk."""
    cluster = new_cluster(nodes=1, listeners=["http", "sentinel"]).start()
    fill(node := cluster[1])
    node.stop()
    disk = SlowReads(cluster.directory, FOREVER)
    node.environment |= disk.environment
    return node, disk


def http_status(node, path):
    with Connection((node.ip, node.http_port), tls=node.tls) as connection:
        connection.socket.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        response = http.client.HTTPResponse(connection.socket)
        response.begin()
        return response.status


@pytest.mark.parametrize("has_tls", [False, True])
def test_clients_probes_and_systemd_see_the_progress(stuck, has_tls, tmp_path, cleanup):
    node, disk = stuck
    if has_tls:
        certificate, key = tmp_path / "node.crt", tmp_path / "node.key"
        request = "req -x509 -newkey ed25519 -nodes -subj /CN=node -addext subjectAltName=IP:127.0.0.1"
        run(require("openssl"), *request.split(), "-out", certificate, "-keyout", key)
        node.options += ["--tls-cert-file", certificate, "--tls-key-file", key, "--peer-tls", "off", "--http-tls", "required"]
        node.cluster.tls = ssl.create_default_context(cafile=certificate)
    manager = cleanup.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
    manager.bind(f"\0{node.cluster.id}")
    manager.settimeout(60)
    node.environment["NOTIFY_SOCKET"] = f"@{node.cluster.id}"
    node.start()

    with until("the port is open", node.connect) as client:
        for command in (["AUTH", "secret"], ["SELECT", 1], ["CLIENT", "SETNAME", "a"], ["CLIENT", "SETINFO", "LIB-VER", 1]):
            assert client.ask(*command) == "OK"
        assert client.ask("HELLO")[4:6] == ["proto", 2]
        assert client.refusal("HELLO", 4).startswith("NOPROTO")
        hello = client.ask("HELLO", 3, "AUTH", "default", "secret")
        for command in (["PING"], ["AUTH"], ["CLIENT"], ["GET", 0], ["SET", "early", 1]):
            assert re.match(r"LOADING .* \d+ of \d+ MiB .*not executed", client.refusal(*command))
        assert client.info()["loading"] == "1"
        assert until("HTTP is served", lambda: [http_status(node, path) for path in ("/health", "/ready")]) == [200, 503]
        with pytest.raises(ConnectionRefusedError):
            Connection((node.ip, node.sentinel_port))
        with node.connect() as other:
            assert other.refusal("SET", "large", "x" * 1_000_000).startswith("LOADING")
        node.signal(signal.SIGHUP)
        disk.set_delay(200)
        assert re.fullmatch(r"STATUS=Loading: .* MiB .*\nEXTEND_TIMEOUT_USEC=\d+", manager.recv(1000).decode())
        disk.set_delay(0)
        until("systemd learns that it is ready", lambda: manager.recv(1000).startswith(b"READY=1\n"))
        assert client.read_to_end() == b"", "a connection whose password was not checked must not go on"
    assert node.ask("HELLO", 3) | {"id": 0} == hello
    assert (node.ask("DBSIZE"), node.info()["loading"]) == (8, "0")
    node.process.wait_for("SIGHUP")


@pytest.mark.full
def test_the_progress_names_its_phase(new_cluster):
    cluster = new_cluster(nodes=1).start()
    fill(node := cluster[1])
    node.ask("SAVE")
    fill(node)
    node.stop()
    # Each read takes longer than the second between two lines of progress.
    disk = SlowReads(cluster.directory, 1100)
    node.environment |= disk.environment
    node.start()
    node.process.wait_for("MiB read from the state file")
    disk.set_delay(0)
    node.process.wait_for("MiB replayed from the log")


@pytest.mark.full
def test_kvctl_advises_to_wait_for_a_loading_node(new_cluster):
    cluster = new_cluster().start()
    fill(node := cluster[3])
    node.stop()
    node.environment |= SlowReads(cluster.directory, FOREVER).environment
    node.start()
    until("it is loading", lambda: node.info()["loading"] == "1")

    def finding(name, nodes):
        def find():
            findings = cluster.kvctl("health", "--json", code=None).json()["findings"]
            return next((found for found in findings if (found["name"], found["nodes"]) == (name, nodes)), None)

        return until(f"{name} is reported", find)

    down = finding("node-down", [3])
    assert re.match(r"node 3 is loading its data, \d+ of \d+ MiB", down["detail"])
    assert down["advice"].startswith("Wait")
    text = cluster.kvctl("status").stdout
    assert re.search(r"^3 .* loading ", text, re.MULTILINE)
    assert "replace" not in text
    assert cluster.kvctl("status", "--json").json()["nodes"][2]["state"] == "unreachable"
    cluster[2].stop()
    assert finding("no-quorum", [])["advice"].startswith("Wait")
    assert "restart it" in finding("node-down", [2])["advice"]


def test_a_loading_node_stops_without_finishing(stuck):
    node, disk = stuck
    node.start()
    until("it is loading", lambda: node.info()["loading"] == "1")
    assert node.stop() == 0
    disk.set_delay(0)
    assert node.cluster.start()[1].ask("DBSIZE") == 8


@pytest.mark.full
@pytest.mark.parametrize("words", [["start", 1], ["up", "--detach"]])
def test_kvctl_waits_only_while_the_node_advances(new_cluster, words):
    cluster = new_cluster(nodes=1).up()
    fill(cluster[1])
    cluster.down()
    disk = SlowReads(cluster.directory, 700)
    cluster.wrapper = ["env", *(f"{name}={value}" for name, value in disk.environment.items())]
    cluster.kvctl("cluster", *words, "--wait", 4)
    assert cluster[1].ask("DBSIZE") == 8
    cluster.down()
    disk.set_delay(FOREVER)
    cluster.kvctl("cluster", *words, "--wait", 2, code=1)
