"""Faults of a machine's disk, links and clock, with redis-py as the client. With -s, each test prints how long recovery took."""

import contextlib
import shutil
import time

import pytest
import redis
from harness import SmallDisk, WrongClock, until


@contextlib.contextmanager
def timed(what):
    begun = time.monotonic()
    yield
    print(f"{time.monotonic() - begun:.2f} s until {what}")


def recovers(what, condition):
    with timed(what):
        until(what, condition, ignoring=redis.RedisError)


def damage_log(directory):
    with min(directory.glob("log-*")).open("r+b") as file:
        file.seek(5 * 4096 + 40)
        file.write(b"damage")


@pytest.mark.parametrize("spoil", [shutil.rmtree, damage_log], ids=["empty_directory", "damaged_log"])
def test_node_that_lost_data_resyncs_and_votes_again(cluster, spoil):
    node, other = cluster.leader(), cluster.followers()[0]
    for _ in range(50):
        node.ask("INCR", "count")
    node.kill()
    spoil(node.data)
    node.start()
    recovers("the node serves clients", lambda: node.client().dbsize() is not None)
    other.kill()
    assert node.client().incr("count") == 51


def test_write_without_a_quorum_closes_its_connection(cluster):
    # On a new connection the SET would wait for its login, and be refused as not executed.
    client = cluster.leader().client()
    client.set("key", 0)
    for node in cluster.followers():
        node.pause()
    with timed("the connection is closed"), pytest.raises(redis.ConnectionError):
        client.set("key", 1)


def test_follower_serves_clients_without_a_link_to_the_leader(new_cluster, new_network):
    cluster = new_cluster(network=new_network()).start()
    leader, follower = cluster.leader(), cluster.followers()[0]
    with cluster.network.partition([leader.host], [follower.host]):
        recovers("the follower serves clients", lambda: follower.client().set("key", 1))


def test_full_disk_allows_reads_and_deletions_and_then_writes_again(new_cluster, cleanup, tmp_path):
    disk, cluster = cleanup.enter_context(SmallDisk(tmp_path / "disk", 200)), new_cluster()
    for node in cluster:
        node.data = disk.path / node.data.name
    client = cluster.start().leader().client()
    client.rpush("jobs", "one")
    with pytest.raises(redis.ResponseError, match="DISKFULL node"):
        for number in range(2000):
            client.set(number, b"x" * 100_000)
    assert client.lmove("jobs", "taken") == b"one"
    assert client.strlen(0) == 100_000
    assert client.delete(*range(number)) == number
    recovers("writes are accepted", lambda: client.set("key", 1))


def test_jump_of_the_leaders_clock_neither_expires_nor_prolongs_keys(new_cluster):
    cluster = new_cluster()
    clocks = {node: WrongClock(node) for node in cluster}
    leader = cluster.start().leader()
    client = leader.client()
    client.set("session", 1, ex=300)
    clocks[leader].set_ahead(600)
    client.set("key", 1)
    assert client.exists("session")
    assert "clock is" in leader.info()["storage_warning"]
    clocks[leader].set_ahead(0)
    assert client.set("lock", "me", nx=True, px=1000)
    recovers("a lock of 1 s expires", lambda: not client.exists("lock"))
