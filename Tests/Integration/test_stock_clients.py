"""Unmodified Redis clients."""

import sys
from pathlib import Path

import pytest
from harness import require, run, until
from workloads.node_clients import in_background

PEERS = Path(__file__).with_name("peers")


def test_redis_cli_works_on_any_node(cluster):
    def cli(node, *words, **options):
        return run(require("redis-cli"), "-p", node.port, *words, **options).stdout

    for node in cluster:
        assert cli(node, "SET", "greeting", f"hello {node.id}") == "OK\n"
        for command, output in [
            ("GET greeting", f"hello {node.id}"),
            ("INCR visits", node.id),
            ("-3 HGETALL none", ""),
            ("-3 PING", "PONG"),
            ("-n 3 SET elsewhere x", "OK"),
            ("EXISTS elsewhere", 0),
            ("--no-raw GET missing", "(nil)"),
            ("--scan --pattern greet*", "greeting"),
        ]:
            assert cli(node, *command.split()) == f"{output}\n"
        assert "redis_version:7.4.0" in cli(node, "INFO", "server")
        assert cli(node, "NO-SUCH").startswith("ERR unknown command 'NO-SUCH'")
    assert cli(cluster[2], input="SET piped 1\nINCR piped\nGET piped\n") == "OK\n2\n2\n"
    commands = "".join(f"SET mass:{number} {number}\n" for number in range(500))
    assert "errors: 0, replies: 500" in cli(cluster[2], "--pipe", input=commands)


@pytest.mark.full
def test_redis_benchmark_runs_its_default_tests_without_an_error(cluster):
    tests = ["PING_INLINE", "PING_MBULK", "SET", "GET", "INCR", "LPUSH", "RPUSH", "LPOP", "RPOP", "SADD", "HSET", "SPOP", "ZADD"]
    tests += ["ZPOPMIN", "LPUSH (needed to benchmark LRANGE)", "MSET (10 keys)"]
    tests += [f"LRANGE_{count} (first {count} elements)" for count in (100, 300, 500, 600)]
    for node, pipeline in [(cluster.leader(), 1), (cluster.followers()[0], 8)]:
        output = run(require("redis-benchmark"), "-p", node.port, "-n", 2000, "-q", "-P", pipeline).output
        assert [test for test in tests if f"{test}: " not in output] == [] and "requests per second" in output
        for sign in ("ERR", "Error", "WARNING", "WRONGTYPE", "rror from server"):
            assert sign not in output
    cluster.check_serving()


@pytest.mark.full
@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_works_unmodified(cluster, protocol):
    assert "tour complete" in run(sys.executable, PEERS / "redis_py_tour.py", protocol, *(node.port for node in cluster)).stdout


@pytest.mark.full
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("mode", ["sync", "asyncio"])
def test_every_group_of_commands_works_through_redis_py(cluster, mode, protocol):
    ports = [node.port for node in cluster]
    assert "groups complete" in run(sys.executable, PEERS / "redis_py_groups.py", mode, protocol, *ports).stdout
    cluster.check_serving()


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_on_the_survivors_notices_no_failover(cluster, protocol):
    leader, survivors, replies = cluster.leader(), cluster.followers(), []
    clients = [node.client(protocol=protocol) for node in survivors]

    def count(stopping):
        while not stopping.is_set():
            replies.extend(client.incr("python") for client in clients)

    with in_background(count):
        until("the clients count", lambda: len(replies) >= 20)
        leader.kill()
        cluster.wait_until_ready()
    assert replies == list(range(1, len(replies) + 1))
    assert survivors[0].ask("GET", "python") == str(len(replies))
