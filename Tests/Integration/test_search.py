"""Search with real processes: its results stay exact through failovers, restarts, moves and new shards."""

import runpy
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from harness import block, until

COUNT = 600


def connect(node):
    return node.client(decode_responses=True, protocol=2)


def fill(client):
    pipe = client.pipeline(transaction=False)
    for number in range(COUNT):
        pipe.hset(f"h:{number}", mapping={"g": f"t{number % 3}", "n": number})
    pipe.execute()
    client.execute_command("FT.CREATE", "i", "PREFIX", 1, "h:", "SCHEMA", "g", "TAG", "n", "NUMERIC")


def search(client, *words):
    """The raw reply, which redis-py would turn into an object."""
    client.response_callbacks.pop("FT.SEARCH", None)
    return client.execute_command("FT.SEARCH", *words)


def expect_all(client):
    found = search(client, "i", "@g:{t1}", "NOCONTENT", "SORTBY", "n", "LIMIT", 0, COUNT)
    assert found == [COUNT // 3, *(f"h:{number}" for number in range(1, COUNT, 3))]


@pytest.mark.parametrize("shards", [1, 3])
def test_the_guide(new_cluster, tmp_path, shards):
    def run(heading, names):
        (tmp_path / "example.py").write_text(block("search.md", heading))
        return runpy.run_path(str(tmp_path / "example.py"), names)

    client = connect(new_cluster(nodes=1, shards=shards).start()[1])
    names = run("Create an index and search it", {"r": client, "struct": struct})
    assert [document.id for document in names["found"].docs] == ["book:1"]
    names = run("Find the nearest vectors", names)
    assert [(document.id, document.distance) for document in names["found"].docs] == [("note:1", "0")]


def test_a_failover_and_a_restart_lose_nothing(cluster):
    leader, client = cluster.leader(), connect(cluster.followers()[0])
    fill(client)
    expect_all(client)
    leader.kill()
    expect_all(client)
    cluster.start([leader])
    expect_all(connect(leader))


def test_no_key_is_missed_or_doubled_while_slots_move(new_cluster):
    cluster = new_cluster(nodes=1, shards=3).start()
    client = connect(cluster.leader(2))
    fill(client)
    with ThreadPoolExecutor() as pool:
        for command in (("move", "0-8000", 2), ("rebalance",)):
            move = pool.submit(cluster.kvctl, "shard", *command)
            while not move.done():
                expect_all(client)
            move.result()
            expect_all(client)
        move = pool.submit(cluster.kvctl, "shard", "move", "0-8000", 1)
        assert client.execute_command("FT.DROPINDEX", "i", "DD") == "OK"
        move.result()
    assert client.dbsize() == 0


def test_a_new_shard_gets_the_definitions(new_cluster):
    cluster = new_cluster(nodes=1, spare=1).up()
    client = connect(cluster[1])
    fill(client)
    client.execute_command("FT.ALIASADD", "alias", "i")
    cluster.kvctl("cluster", "add-shard", "--observe", 0)
    cluster.kvctl("shard", "rebalance")
    expect_all(client)
    assert search(client, "alias", "*", "LIMIT", 0, 0) == [COUNT]


@pytest.mark.parametrize("shards", [1, 3])
def test_definitions_survive_a_restore(new_cluster, tmp_path, shards):
    cluster = new_cluster(nodes=1, shards=shards).start()
    fill(connect(cluster[1]))
    cluster.kvctl("snapshot", "take", tmp_path / "snapshot")
    copy = new_cluster(nodes=1, shards=shards)
    copy.kvctl("snapshot", "restore", *copy.port_options, tmp_path / "snapshot")
    expect_all(connect(copy.up()[1]))


def test_a_missing_shard_is_an_error(new_cluster):
    cluster = new_cluster(nodes=1, shards=3).start()
    client = connect(cluster.leader(0))
    fill(client)
    until("the index is built", lambda: client.info("coracle")["search_index_bytes"] > 10_000)
    cluster.leader(1).kill()
    with pytest.raises(redis.ResponseError, match="shard 1"):
        expect_all(client)


def test_dropping_documents_keeps_to_its_index_if_the_alias_moves(new_cluster):
    cluster = new_cluster(nodes=1, shards=3).start()
    client = connect(cluster.leader(1))
    fill(client)
    with cluster[1].connect() as connection:
        connection.ask_all([["FT.CREATE", "old", "PREFIX", 1, "o:", "SCHEMA", "n", "NUMERIC"], ["FT.ALIASADD", "current", "old"]])
        connection.ask_all([["HSET", f"o:{number}", "n", number] for number in range(20_000)])
    with ThreadPoolExecutor() as pool:
        drop = pool.submit(cluster[1].ask, "FT.DROPINDEX", "current", "DD")
        until("the deletion has begun", lambda: client.dbsize() < COUNT + 20_000, every=0.001)
        client.execute_command("FT.ALIASUPDATE", "current", "i")
        assert drop.result() == "OK"
    assert client.dbsize() == COUNT
    assert search(client, "current", "*", "LIMIT", 0, 0) == [COUNT]


def test_an_index_that_outgrows_the_memory_costs_no_data(new_cluster):
    cluster = new_cluster(nodes=1, options=["--memory-limit", "64mb"]).start()
    client, written = connect(cluster[1]), 0
    client.config_set("maxmemory-policy", "allkeys-lru")
    client.execute_command("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
    # Words that occur once take much more memory in the index than in their keys.
    while not client.info("coracle")["search_indexes_oversized"]:
        assert written < 50_000, "the index has no limit"
        pipe = client.pipeline(transaction=False)
        for number in range(written, written + 500):
            pipe.hset(f"h:{number}", "t", " ".join(f"{number}x{word}" for word in range(100)))
        written += len(pipe.execute())
    assert client.dbsize() == written
    assert search(client, "i", "7x7", "NOCONTENT") == [1, "h:7"]
    until("health reports the index", lambda: "index-oversized" in cluster.kvctl("--json", "health", code=None).output)
    client.execute_command("FT.DROPINDEX", "i")
    assert client.info("coracle")["search_indexes_oversized"] == 0
