"""Runs the recipes of docs/guides/change-streams.md on three shards. The variable HASHES sets the number of hashes."""

import os
import random
import runpy
import sqlite3
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import Process, block, until

GUIDE = "change-streams.md"
HASHES = int(os.environ.get("HASHES", "3000"))
CONSUMER = """
import redis, sqlite3, sys
r, db = redis.Redis(port=int(sys.argv[1]), decode_responses=True, protocol=2), sqlite3.connect(sys.argv[2])
copy = copy_all
def copy_all(*arguments):
    print("copying", flush=True)
    return copy(*arguments)
while True:
    try:
        follow(r, db, "changes", "h:")
    except redis.RedisError as error:
        print(error, flush=True)
"""


def connect(node):
    return node.client(decode_responses=True, protocol=2)


def recipe(heading, client, file):
    """Runs the commands of a recipe, and returns its functions."""
    for line in block(GUIDE, heading).splitlines():
        client.execute_command(*line.split())
    file.write_text(block(GUIDE, heading, 1))
    return runpy.run_path(str(file))


def change_hashes(client, draw, expected, numbers):
    for start in range(0, len(numbers), 500):
        pipe = client.pipeline(transaction=False)
        for number in numbers[start : start + 500]:
            key, field, value, choice = f"h:{number}", draw.choice("abc"), str(draw.random()), draw.randrange(100)
            if choice < 80 or not expected.get(key):
                pipe.hset(key, field, value)
                expected.setdefault(key, {})[field] = value
            elif choice < 90:
                pipe.hdel(key, field)
                expected[key].pop(field, None)
            elif choice < 98:
                pipe.delete(key)
                del expected[key]
            else:
                other = f"h:{draw.randrange(HASHES)}"
                pipe.rename(key, other)
                expected[other] = expected.pop(key)
        pipe.execute()


def test_sqlite_table_follows_a_failover_a_rebalance_and_a_crash(new_cluster, tmp_path, cleanup):
    cluster = new_cluster(shards=3).start()
    # The key `changes` is in shard 0.
    node = cluster.followers(2)[0]
    client, draw, expected, file = connect(node), random.Random(1), {}, tmp_path / "copy.db"
    change_hashes(client, draw, expected, range(HASHES))
    client.execute_command("KV.CHANGES", "CREATE", "changes", "PREFIX", "h:", "VALUES")
    until("all shards have begun", lambda: client.xlen("changes") == 3)

    def start_consumer(name):
        source = block(GUIDE, "Copy a prefix and follow it") + CONSUMER
        return cleanup.enter_context(Process(sys.executable, "-c", source, node.port, file, log=tmp_path / f"{name}.log"))

    def change():
        change_hashes(client, draw, expected, draw.sample(range(HASHES), min(HASHES // 3, 50_000)))

    def expect_equal_table():
        def has_caught_up():
            is_idle = all(cluster.leader(shard).status()["change_backlog_bytes"] == "0" for shard in range(3))
            newest = client.xinfo_stream("changes")["last-generated-id"]
            return is_idle and db.execute("SELECT id FROM position").fetchall() == [(newest,)]

        db = cleanup.enter_context(sqlite3.connect(file))
        until("the consumer has caught up", has_caught_up, seconds=60 + HASHES // 1000, ignoring=(sqlite3.OperationalError,))
        rows = {(key, field, value) for key, fields in expected.items() for field, value in fields.items()}
        assert set(db.execute("SELECT * FROM fields")) == rows

    consumer = start_consumer("first")
    change()
    expect_equal_table()
    with ThreadPoolExecutor() as pool:
        for shard in (0, 1):
            writes = pool.submit(change)
            leader = cluster.leader(shard)
            leader.kill()
            writes.result()
            cluster.start([leader])
        for command in (("move", "0-8000", 2), ("rebalance",)):
            move = pool.submit(cluster.kvctl, "shard", *command, timeout=60 + HASHES // 1000)
            while not move.done():
                change()
            move.result()
    change()
    consumer.kill()
    change()
    second = start_consumer("second")
    expect_equal_table()
    assert (consumer.output() + second.output()).count("copying") == 1


def test_follower_notices_gaps_that_no_entry_shows(new_cluster, tmp_path):
    client, db, file = connect(new_cluster(nodes=1).start()[1]), sqlite3.connect(":memory:"), tmp_path / "follow.py"
    file.write_text(block(GUIDE, "Copy a prefix and follow it"))
    follow = runpy.run_path(str(file))["follow"]
    client.execute_command("KV.CHANGES", "CREATE", "changes", "PREFIX", "h:", "VALUES")
    for commands, rows in [
        (["HSET h:1 f 1"], [("h:1", "f", "1")]),
        (["DEL h:1", "XTRIM changes MAXLEN 0"], []),
        ([f"HSET h:2 f {'x' * 300_000}", "SET h:2 text", "HSET h:3 f 3"], [("h:3", "f", "3")]),
        (["HSET h:3 f 4", "DEL changes"], [("h:3", "f", "4")]),
    ]:
        for command in commands:
            client.execute_command(*command.split())
        follow(client, db, "changes", "h:")
        assert db.execute("SELECT * FROM fields").fetchall() == rows


def test_timers_and_elections(new_cluster, tmp_path):
    client = connect(new_cluster(nodes=1, shards=3).start()[1])
    fire = recipe("Act once on each expired key", client, tmp_path / "timers.py")["fire_timers"]
    for number in range(60):
        client.set(f"timer:{number}", number, px=1 + number)
    until("a worker has taken timers and crashed", lambda: client.xreadgroup("workers", "gone", {"{jobs}timers": ">"}, count=9))
    until("all timers have fired", lambda: fire(client, "worker", idle_ms=0) or client.llen("{jobs}queue") >= 60)
    assert sorted(map(int, client.lrange("{jobs}queue", 0, -1))) == list(range(60))

    election = recipe("Elect a leader", client, tmp_path / "election.py")
    until("the stream exists", lambda: client.exists("elections"))
    election["campaign"](client, "leader:job", "first", 60_000)
    with ThreadPoolExecutor() as pool:
        rival = pool.submit(election["campaign"], client, "leader:job", "second", 60_000)
        assert election["renew"](client, "leader:job", "first", 60_000) and not rival.done()
        assert election["renew"](client, "leader:job", "first", 50)
        rival.result()
    assert client.get("leader:job") == "second" and not election["renew"](client, "leader:job", "first", 60_000)


@pytest.mark.parametrize("shards", [1, 3])
def test_rules_survive_a_restore(new_cluster, tmp_path, shards):
    cluster = new_cluster(nodes=1, shards=shards).start()
    cluster[1].ask("KV.CHANGES", "CREATE", "changes", "PREFIX", "k", "VALUES")
    keys = [f"k{number}" for number in range(30)]
    for key in keys:
        cluster[1].ask("INCR", key)
    cluster.kvctl("snapshot", "take", tmp_path / "snapshot")
    copy = new_cluster(nodes=1, shards=shards)
    copy.kvctl("snapshot", "restore", *copy.port_options, tmp_path / "snapshot")
    client = connect(copy.up()[1])
    for key in keys:
        client.incr(key)
    until("all entries have arrived", lambda: client.xlen("changes") >= shards + 60)
    entries = [entry for _, entry in client.xrange("changes")]
    assert all([entry["value"] for entry in entries if entry["key"] == key] == ["1", "2"] for key in keys)
