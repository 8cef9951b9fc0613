"""Malformed, oversized and slow client input must not affect other clients."""

import re
import socket

import pytest
from harness import packed, until


def test_malformed_requests_get_an_error_and_close_only_their_own_connection(cluster):
    node = cluster.leader()
    witness = node.connect()
    witness.ask("SET", "witness", 1)
    for request, error in [
        (b"*x\r\n", "invalid multibulk length"),
        (b"*1048577\r\n", "invalid multibulk length"),
        (b"*99999999999999999999\r\n", "invalid multibulk length"),
        (b"*1\r\nPING\r\n", "expected '$', got 'P'"),
        (b"*2\r\n$4\r\nPING\r\n:1\r\n", "expected '$', got ':'"),
        (b"*1\r\n$-5\r\n", "invalid bulk length"),
        (b"*1\r\n$abc\r\n", "invalid bulk length"),
        (b"*2\r\n$3\r\nGET\r\n$536870913\r\n", "invalid bulk length"),
        (b'SET a "b\r\n', "unbalanced quotes in request"),
        (b"a" * (65 << 10), "too big inline request"),
        (b"*" + b"1" * (65 << 10), "too big mbulk count string"),
        (b"*1\r\n$" + b"1" * (65 << 10), "too big bulk count string"),
    ]:
        client = node.connect()
        client.socket.sendall(request)
        assert client.read_to_end().decode() == f"-ERR Protocol error: {error}\r\n", request[:40]
    # Commands before the malformed one are served.
    client = node.connect()
    client.socket.sendall(packed(["PING"]) + packed(["SET", "k", "v"]) + b"*y\r\n" + packed(["PING"]))
    assert client.read_to_end() == b"+PONG\r\n+OK\r\n-ERR Protocol error: invalid multibulk length\r\n"
    assert witness.ask("MGET", "witness", "k") == ["1", "v"]
    cluster.check_serving()


def test_blocking_pops_are_requeued_for_closed_clients_and_delivered_to_half_closed_ones(cluster):
    """A closed connection looks like a half-closed one until the server sends to it."""
    for node in cluster:
        node.ask("RPUSH", "queue", *range(20))
        # A reply that is sent before the client closes counts as delivered, so the node must not run until then.
        node.pause()
        for _ in range(20):
            with node.connect() as client:
                client.send(["BLPOP", "queue", 1])
        node.resume()
        until("all have executed", lambda node=node: "cmdstat_blpop:calls=20," in node.ask("INFO", "commandstats"))
        # The pops are applied before this write.
        assert node.ask("SET", "key", "value") == "OK"
        until("all elements are requeued", lambda node=node: node.ask("LLEN", "queue") == 20)
        elements = []
        for _ in range(20):
            client = node.connect()
            client.send(["BLPOP", "queue", 1])
            client.socket.shutdown(socket.SHUT_WR)
            elements.append(int(client.read()[1]))
            assert client.read_to_end() == b""
        # Each element was pushed back onto the end that it was popped from, so the order may have changed.
        assert sorted(elements) == list(range(20))
        assert node.ask("EXISTS", "queue") == 0


def test_invalid_commands_are_rejected_and_the_connection_stays_open(new_cluster):
    client = new_cluster(nodes=1).start()[1].connect()
    assert client.ask("SET", "a", "text") == "OK"
    for command, error in [
        ("NO-SUCH a b", "ERR unknown command 'NO-SUCH', with args beginning with: 'a' 'b' "),
        ("GET", "ERR wrong number of arguments for 'get' command"),
        ("SET a b EX 0", "ERR invalid expire time in 'set' command"),
        ("SET a b NX XX", "ERR syntax error"),
        ("SELECT 16", "ERR DB index is out of range"),
        ("INCR a", "ERR value is not an integer or out of range"),
    ]:
        assert client.refusal(*command.split()) == error
    # Empty commands and empty lines get no reply.
    client.socket.sendall(b"*0\r\n\r\n*-1\r\nPING\r\n")
    assert client.read() == "PONG"
    nearly_too_long = b"x" * ((64 << 10) - 40)
    client.socket.sendall(b"SET long %s\r\nSTRLEN long\r\n" % nearly_too_long)
    assert [client.read(), client.read()] == ["OK", len(nearly_too_long)]
    assert len(client.ask("MGET", *(f"missing:{number}" for number in range(100_000)))) == 100_000


@pytest.mark.full
def test_a_large_command_is_executed_once_and_others_are_served_meanwhile(cluster):
    value = b"v" * (80 << 20)
    for node in cluster:
        large, other = node.connect(120), cluster[node.id % 3 + 1].connect(120)
        large.send(["APPEND", "large", value], ["INCR", "sent"])
        for count in range(1, 21):
            assert other.ask("INCR", f"others:{node.id}") == count
        length = node.id * len(value)
        assert [large.read(), large.read()] == [length, node.id]
        assert other.ask("STRLEN", "large") == length
    cluster.check_serving()


def test_a_slow_reader_delays_only_itself_and_loses_nothing(new_cluster):
    node = new_cluster(nodes=1).start()[1]
    writer, slow = node.connect(), node.connect(binary=True)
    writer.ask("SET", "big", b"b" * (4 << 20))
    slow.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    slow.send(*[["GET", "big"]] * 70, ["INCR", "after"])
    until("the node has begun the reads", lambda: "cmd=get" in writer.ask("CLIENT", "LIST"))
    for count in range(1, 201):
        assert writer.ask("INCR", "others") == count
    buffered = [int(size) for size in re.findall(r" omem=(\d+)", writer.ask("CLIENT", "LIST"))]
    assert len(buffered) == 2 and max(buffered) < 6 << 20
    assert writer.ask("EXISTS", "after") == 0
    assert [len(slow.read()) for _ in range(70)] == [4 << 20] * 70
    assert slow.read() == 1


@pytest.mark.full
def test_a_pipeline_that_pops_more_than_the_node_buffers_gets_every_job(cluster):
    worker = cluster[2].connect(120)
    for number in range(70):
        assert worker.ask("RPUSH", "jobs", f"{number} " + "j" * (4 << 20)) == number + 1
    worker.send(*[["LPOP", "jobs"]] * 70)
    assert [int(worker.read().partition(" j")[0]) for _ in range(70)] == list(range(70))
    assert worker.ask("LLEN", "jobs") == 0
    cluster.check_serving()


def test_a_large_command_after_a_waiting_one_is_read_completely(cluster):
    visits = 0
    for node in cluster:
        for waiting in (["PING"], ["SELECT", 0], ["NO-SUCH"]):
            client = node.connect()
            client.send(["INCR", "visits"], waiting, ["SET", "page", "p" * 1_500_000], ["STRLEN", "page"])
            count, _, *rest = (client.read() for _ in range(4))
            visits += 1
            assert [count, *rest] == [visits, "OK", 1_500_000]


def test_slow_and_half_open_connections_are_served_without_delaying_others(cluster):
    for node in cluster:
        interrupted, slow, other, *idle = (node.connect() for _ in range(53))
        interrupted.socket.sendall(b"*3\r\n$3\r\nSET\r\n$4\r\nhalf\r\n$10\r\nabc")
        for byte in packed(["SET", "slow", "abc"]):
            slow.socket.sendall(bytes([byte]))
            assert other.ask("SET", "other", byte) == "OK"
        assert slow.read() == "OK"
        for byte in b"GET slow\r\n":
            slow.socket.sendall(bytes([byte]))
        assert slow.read() == "abc"
        other.send(["INCR", f"last:{node.id}"], ["GET", "slow"])
        for client, replies in [(other, b":1\r\n$3\r\nabc\r\n"), (interrupted, b"")]:
            client.socket.shutdown(socket.SHUT_WR)
            assert client.read_to_end() == replies
        assert slow.ask("EXISTS", "half") == 0
        assert [client.ask("PING") for client in idle] == ["PONG"] * 50
    cluster.check_serving()


def test_connections_above_the_limit_get_an_error(new_cluster):
    node = new_cluster(nodes=1, options=["--max-clients", 5]).start()[1]
    first = node.connect()
    until("earlier connections are closed", lambda: first.info("clients")["connected_clients"] == "1")
    clients = [first, *(node.connect() for _ in range(4))]
    assert [client.ask("PING") for client in clients] == ["PONG"] * 5
    assert node.connect().read_to_end() == b"-ERR max number of clients reached\r\n"
    assert [client.ask("INCR", "counter") for client in clients] == [1, 2, 3, 4, 5]
    assert first.info("stats")["rejected_connections"] == "1"

    # The operator can lower the limit, and raise it again up to its start-up value.
    assert first.ask("CONFIG", "GET", "maxclients") == ["maxclients", "5"]
    assert first.refusal("CONFIG", "SET", "maxclients", 6)
    assert first.ask("CONFIG", "SET", "maxclients", 2) == "OK"
    for client in clients[3:]:
        client.close()
    until("two clients have disconnected", lambda: len(first.ask("CLIENT", "LIST").splitlines()) == 3)
    assert str(node.connect().read()) == "ERR max number of clients reached"
    assert first.ask("CONFIG", "SET", "maxclients", 5) == "OK"
    assert node.ask("PING") == "PONG"
