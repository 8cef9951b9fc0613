"""Nodes under a real memory limit."""

import re
from pathlib import Path

import pytest
from harness import until


@pytest.fixture
def start_limited(new_cluster):
    """Starts nodes that have to discover their limit themselves."""

    def start(nodes):
        cluster = new_cluster(nodes=nodes)
        for node in cluster:
            node.wrapper = ["prlimit", "--core=0", f"--data={250_000 << 10}"]
        return cluster.start()

    return start


@pytest.mark.full
@pytest.mark.parametrize("followers_down", [0, 1])
def test_a_busy_cache_stays_within_the_limit(new_cluster, followers_down):
    """The writes replace the cache faster than a state file is written. The leader also keeps entries for a stopped follower."""
    cluster = new_cluster(options=["--memory-limit", "160mb", "--state-rate", 65536]).start()
    client = cluster.leader().connect()
    cluster.kill(cluster.followers()[:followers_down])
    client.ask("CONFIG", "SET", "maxmemory", "64mb", "maxmemory-policy", "allkeys-lru")
    for batch in range(640):
        client.ask_all([("SET", f"{batch}:{number}", "x" * 8000) for number in range(32)])
        if batch >= 320:
            assert client.ask("DBSIZE") * 8000 > 56 << 20
    for node in cluster.running():
        peak_kilobytes = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.pid}/status").read_text())[1])
        assert peak_kilobytes < 160 << 10, node


@pytest.mark.parametrize(
    "script",
    [
        "local s = string.rep('x', 1000) for i = 1, 300000 do redis.log(0, s) end",
        "local s, t = string.rep('x', 1e6), {} for i = 1, 500 do t[i] = s end redis.log(0, unpack(t))",
    ],
    ids=["many lines", "one long line"],
)
def test_script_logging_does_not_exhaust_memory(start_limited, script):
    assert start_limited(nodes=1)[1].ask("EVAL", f"{script} return 1", 0) == 1


@pytest.mark.full
def test_a_claim_reply_that_does_not_fit_fails_for_its_client(start_limited):
    client = start_limited(nodes=1)[1].connect()
    ids = [f"{number}-0" for number in range(1, 201)]
    for id in ids:
        until(f"entry {id} is added", lambda id=id: client.ask("XADD", "s", id, "field", "x" * 500_000) == id)
    assert client.ask("XGROUP", "CREATE", "s", "g", 0) == "OK"
    assert client.refusal("XCLAIM", "s", "g", "a", 0, *ids, "FORCE").startswith("OOM the reply is larger")
    assert client.refusal("XAUTOCLAIM", "s", "g", "b", 0, 0, "COUNT", 200).startswith("OOM the reply is larger")


def test_nodes_refuse_writes_beyond_their_memory_and_can_restart(start_limited):
    cluster = start_limited(nodes=3)
    client = cluster[1].connect()
    assert client.refusal("SETBIT", "bits", 4294967295, 1).startswith("OOM node ")

    push = "redis.call('RPUSH', KEYS[1], string.rep('x', 100000))"
    assert "was rolled back" in client.refusal("EVAL", f"while true do {push} end", 1, "jobs")
    assert client.ask("LLEN", "jobs") == 0

    def fill():
        # A script that doesn't fit is rolled back, so only a small one can fill the last megabytes.
        if client.refusal("EVAL", f"for i = 1, 50 do {push} end", 1, "jobs"):
            client.refusal("EVAL", push, 1, "jobs")
        return client.refusal("SET", "more", 1).startswith("OOM node ")

    until("memory is full", fill, every=0.005, ignoring=())
    length = client.ask("LLEN", "jobs")
    cluster.kill()
    client = cluster.start()[1].connect()
    assert client.ask("LLEN", "jobs") == length
    assert client.ask("DEL", "jobs") == 1
    until("writes resume", lambda: client.ask("SET", "more", 1))
    cluster.check_serving()


@pytest.mark.full
def test_a_follower_that_saves_a_busy_queue_stays_within_the_limit(new_cluster):
    """Its state file holds the consumed elements, while the other nodes reuse that memory for new ones."""
    cluster = new_cluster(options=["--memory-limit", "160mb", "--state-rate", 65536, "--state-file-log-bytes", "4gb"]).start()
    client, follower = cluster.leader().connect(), cluster.followers()[0]

    def push():
        script = "for i = 1, 20 do redis.call('RPUSH', KEYS[1], string.rep('x', 50000)) end return 1"
        until("jobs are added", lambda: client.ask("EVAL", script, 1, "jobs"))

    for _ in range(90):
        push()
    assert follower.ask("LLEN", "jobs") >= 1800
    follower.ask("BGSAVE")
    for _ in range(90):
        client.ask("LTRIM", "jobs", 20, -1)
        push()
        follower.ask("LLEN", "jobs")
    peak_kilobytes = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{follower.pid}/status").read_text())[1])
    assert peak_kilobytes < 160 << 10
