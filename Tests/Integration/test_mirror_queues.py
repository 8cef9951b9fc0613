"""`kvctl export --follow` with large lists, streams and other keys that change all the time."""

import contextlib
import random
import time

import pytest
import test_mirror
from harness import ReplyError, until
from transfers import assert_equal, call, contents, pairs

pytestmark = pytest.mark.full

mirror = test_mirror.mirror

LISTS, STREAMS = ("a", "b", "twins"), ("events", "jobs")


def fill(node, draw, count):
    commands = []
    for key in LISTS:
        commands += [["RPUSH", key, *(element(draw, key) for _ in range(500))] for _ in range(count // 500)]
    for key in STREAMS:
        commands += [["XADD", key, f"{n + 1}-0", "job", draw.randbytes(100)] for n in range(count)]
        commands.append(["XGROUP", "CREATE", key, "g0", 0])
    commands.append(["HSET", "hash", *(draw.randbytes(50) for _ in range(4000))])
    with node.connect() as connection:
        connection.ask_all(commands)


def element(draw, key):
    """The list `twins` has only two different elements."""
    return random.Random(draw.randrange(30) == 0).randbytes(100) if key == "twins" else draw.randbytes(100)


def at_the_ends(draw):
    key, stream, count = draw.choice(LISTS[:2]), draw.choice(STREAMS), draw.randrange(1, 6)
    return draw.choice(
        [
            [draw.choice(["LPUSH", "RPUSH"]), key, *(element(draw, key) for _ in range(count))],
            [draw.choice(["LPOP", "RPOP"]), key, count],
            ["LMOVE", "a", "b", "LEFT", "RIGHT"],
            ["XADD", stream, "MAXLEN", "~", 3000, "*", "job", draw.randbytes(100)],
            ["XREADGROUP", "GROUP", "g0", f"c{count}", "COUNT", count, "STREAMS", stream, ">"],
            ["XACK", stream, "g0", *(f"{draw.randrange(1, 300)}-0" for _ in range(count))],
            ["PEXPIRE", draw.choice([key, stream]), 5_000_000],
            ["PERSIST", draw.choice([key, stream])],
        ]
    )


def anywhere(draw):
    key, stream, group = draw.choice(LISTS), draw.choice(STREAMS), f"g{draw.randrange(2)}"
    ids = [f"{draw.randrange(1, draw.choice([300, 3000]))}-0" for _ in range(3)]
    if draw.randrange(100) == 0:
        names = draw.choice([LISTS[:2], STREAMS])
        swap = [["RENAME", names[0], "spare"], ["RENAME", names[1], names[0]], ["RENAME", "spare", names[1]]]
        return draw.choice([swap, [["COPY", *names, "REPLACE"]]])
    return [
        draw.choice(
            [
                *(at_the_ends(draw) for _ in range(8)),
                ["RPUSH", "twins", element(draw, "twins")],
                ["LPOP", "twins"],
                ["LSET", key, draw.randrange(1000), element(draw, key)],
                ["LREM", "twins", draw.choice([1, -1]), element(draw, "twins")],
                ["LINSERT", "twins", "AFTER", random.Random(True).randbytes(100), element(draw, "twins")],
                ["LTRIM", key, 1, -2],
                ["XDEL", stream, *ids],
                ["XTRIM", stream, "MINID", draw.randrange(100)],
                ["XCLAIM", stream, group, "thief", 0, *ids],
                ["XAUTOCLAIM", stream, group, "heir", 0, 0, "COUNT", 2],
                ["XREADGROUP", "GROUP", "g1", "c", "COUNT", 3, "STREAMS", stream, draw.choice([">", 0])],
                ["XGROUP", "CREATE", stream, "g1", "$"],
                ["XGROUP", *draw.choice([["DESTROY", stream, "g1"], ["DELCONSUMER", stream, group, "thief"]])],
                ["HSET", "hash", draw.randrange(50), draw.random()],
            ]
        )
    ]


def write(node, batches):
    """Spreads the writes over many rounds of the export."""
    with node.connect() as connection:
        for commands in batches:
            for command in commands:
                with contextlib.suppress(ReplyError):
                    connection.ask(*command)
            time.sleep(0.005)


def counters(server):
    found = []
    for key in STREAMS:
        info = pairs(call(server, f"XINFO STREAM {key} FULL COUNT 1"))
        found += [info["entries-added"], info["max-deleted-entry-id"], [pairs(group)["entries-read"] for group in info["groups"]]]
    return found


def assert_exact_without_lag(export, source, target):
    """The status that says so must be later than the last write."""
    marker = str(random.random())
    source.ask("SET", "marker", marker)
    until("the marker is copied", lambda: target.ask("GET", "marker") == marker)
    lines = export.output().count("\n")
    until(
        "no key waits",
        lambda: export.output().count("\n") > lines + 1 and export.wait_for_resync(1).status()["waitingKeys"] == 0,
        seconds=120,
    )
    assert_equal(contents(source), contents(target))
    assert counters(source) == counters(target)


def test_changes_at_the_ends_cost_what_they_write(new_cluster, new_redis, mirror, seed):
    node, redis, draw = new_cluster(nodes=1).start()[1], new_redis(), random.Random(seed)
    fill(node, draw, 3000)
    mirror(node, "export", redis).finish()
    call(redis, "CONFIG RESETSTAT")
    # It finds all keys equal, as after a migration.
    export = mirror(node, "export", redis, "--replace")
    write(node, ([at_the_ends(draw)] for _ in range(300)))
    assert_exact_without_lag(export, node, redis)
    write(node, [[at_the_ends(draw) for _ in range(20)]])
    assert export.finish()["patched"] > 0
    # Only the marker was copied whole.
    assert redis.info("commandstats")["cmdstat_restore"].startswith("calls=1,")
    assert_equal(contents(node), contents(redis))


@pytest.mark.parametrize("shards, kind", [(1, "redis"), (2, "redis"), (1, "coracle")])
def test_queues_stay_exact(new_cluster, new_redis, mirror, seed, shards, kind):
    cluster, draw = new_cluster(shards=shards).start(), random.Random(seed)
    target = new_redis() if kind == "redis" else new_cluster(nodes=1, shards=2).start()[1]
    fill(cluster[1], draw, 3000)
    export = mirror(cluster[1], "export", target, "--skip-comparison")
    for event in (None, "failover", "move" if shards > 1 else None):
        write(cluster[1], (anywhere(draw) for _ in range(200)))
        if event == "failover":
            cluster.leader(shards - 1).kill()
            cluster.start()
            until("the cluster takes writes", lambda: cluster[1].ask("MSET", "{a}", 1, "{b}", 2))
        if event == "move":
            cluster.kvctl("shard", "move", cluster[1].ask("CLUSTER", "KEYSLOT", "b"), 1)
        write(cluster[1], (anywhere(draw) for _ in range(200)))
        assert_exact_without_lag(export, cluster[1], target)
    write(cluster[1], (anywhere(draw) for _ in range(100)))
    export.finish()
    assert_equal(contents(cluster[1]), contents(target))


def test_a_scan_import_patches_too(new_cluster, new_redis, mirror, seed):
    node, redis, draw = new_cluster(nodes=1).start()[1], new_redis(), random.Random(seed)
    fill(redis, draw, 3000)
    importer = mirror(node, "import", redis, "--scan")
    write(redis, (anywhere(draw) for _ in range(300)))
    assert importer.finish()["patched"] > 0
    assert_equal(contents(redis), contents(node))


def test_a_user_without_transactions_gets_patches(new_cluster, new_redis, mirror):
    node, redis, draw = new_cluster(nodes=1).start()[1], new_redis(), random.Random(1)
    fill(node, draw, 3000)
    call(node, "ACL SETUSER default -multi -exec")
    export = mirror(node, "export", redis)
    write(node, ([at_the_ends(draw)] for _ in range(50)))
    assert_exact_without_lag(export, node, redis)
    assert export.finish()["patched"] > 0


def test_keys_that_the_comparison_evicts_fail_the_export(new_cluster, new_redis, mirror):
    node, redis = new_cluster(nodes=1).start()[1], new_redis("--maxmemory-policy", "volatile-lru")
    with node.connect() as connection:
        connection.ask_all([["SET", number, random.randbytes(2000), "EX", 5000] for number in range(100)])
        # This database is compared last, and the reply to its DUMP exceeds Redis's free memory.
        connection.ask_all([["SELECT", 1], ["RPUSH", "jobs", *(random.randbytes(1000) for _ in range(3500))]])
    export = mirror(node, "export", redis)
    until("Redis has freed the buffer of RESTORE", lambda: int(redis.info("memory")["mem_clients_normal"]) < 500_000)
    redis.ask("CONFIG", "SET", "maxmemory", int(redis.info("memory")["used_memory"]) + 1_000_000)
    status = export.finish(code=1)
    assert f"Redis has evicted {100 - call(redis, 'DBSIZE')} keys" in status["message"]
    redis.ask("CONFIG", "SET", "maxmemory", 0)
    mirror(node, "export", redis, "--replace").finish()
    assert_equal(contents(node), contents(redis))


def test_an_export_without_a_comparison_reports_evictions(new_cluster, new_redis, mirror):
    node, redis = new_cluster(nodes=1).start()[1], new_redis("--maxmemory-policy", "volatile-lru")
    node.ask("SET", "session", 1, "EX", 5000)
    export = mirror(node, "export", redis, "--skip-comparison")
    redis.ask("CONFIG", "SET", "maxmemory", 1)
    until("the key is evicted", lambda: not redis.ask("EXISTS", "session"))
    redis.ask("CONFIG", "SET", "maxmemory", 0)
    export.wait_for("its copy is incomplete")
    assert "Redis has evicted 1 key" in export.finish(code=1)["message"]


def test_the_lag_names_the_key_that_waits(new_cluster, new_redis, mirror):
    node, redis = new_cluster(nodes=1).start()[1], new_redis()
    node.ask("SET", "report", random.randbytes(16 << 20))
    export = mirror(node, "export", redis)

    def waits():
        node.ask("APPEND", "report", "x")
        return export.status()["slowestKey"] == "report"

    until("the status names the key", waits)
    export.finish()
    assert call(redis, "STRLEN report") == call(node, "STRLEN report")
