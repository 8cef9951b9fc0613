"""The ways back to Redis (docs/guides/rolling-back.md): `kvctl export --follow`, `redis-cli --rdb` and snapshots."""

import contextlib
import itertools
import json
import random
import re
import shutil
import signal
import threading

import pytest
from harness import Ports, Process, ReplyError, block, kvctl, run, shell, until
from harness.programs import built
from transfers import assert_equal, call, contents, library, pairs, redis_tls, stream

pytestmark = pytest.mark.full

DATABASES = (0, 3, 15)


def random_write(source):
    n, word = source.randrange(40), source.choice([source.randrange(300), source.randbytes(source.choice([1, 8, 100]))])
    return source.choice(
        [
            ["SET", f"s{n}", word],
            ["SET", b"\xff\r\n%d" % n, word, "EX", 5000],
            ["INCRBYFLOAT", f"f{n}", 0.1],
            ["DEL", f"s{n}", f"l{n}"],
            ["RPUSH", f"l{n}", word, word],
            ["LPOP", f"l{n}"],
            ["SADD", f"set{n}", word, n],
            ["SPOP", f"set{n}"],
            ["HSET", f"h{n}", word, n],
            ["EXPIRE", f"h{n}", 5000],
            ["PERSIST", f"h{n}"],
            ["ZINCRBY", f"z{n}", source.random(), word],
            ["PFADD", f"p{n}", word],
            ["COPY", f"z{n}", f"z{n}", "DB", 7, "REPLACE"],
            ["SET", f"brief{n}", word, "PX", 30],
            ["XADD", "events", "MAXLEN", "~", 150, "*", "field", word],
            ["XAUTOCLAIM", "events", "g", f"c{n % 3}", 0, 0, "COUNT", 1],
            ["XREADGROUP", "GROUP", "g", f"c{n % 3}", "COUNT", 1, "STREAMS", "events", ">"],
            ["EVAL", "return redis.call('SET', KEYS[1], redis.call('TIME')[2] .. math.random())", 1, f"t{n}"],
        ]
    )


@pytest.fixture
def coracle(cluster):
    """Node 1 of a cluster that has keys of all types in three databases, and a function library."""
    source = random.Random(1)
    with cluster[1].connect() as connection:
        connection.ask("FUNCTION", "LOAD", library("first"))
        for database in DATABASES:
            commands = [["SELECT", database], ["XGROUP", "CREATE", "events", "g", "$", "MKSTREAM"]]
            commands += [command for command in (random_write(source) for _ in range(500)) if "PX" not in command]
            many = [word for number in range(3000) for word in (number, f"member{number}")]
            commands += [[name, f"large {name}", *many] for name in ("RPUSH", "SADD", "HSET", "ZADD")]
            connection.ask_all([*commands, ["SET", "large string", source.randbytes(200_000)], ["DEBUG", "POPULATE", 1000]])
    return cluster[1]


class Load(threading.Thread):
    """Writes through all nodes until the `with` block ends. It also keeps the sum of the keys account:0 to account:99 at 0."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.nodes, self.batches, self.is_stopped = list(nodes), 0, threading.Event()

    def run(self):
        source = random.Random(2)
        while not self.is_stopped.wait(0.01):
            commands = [["INCRBY", f"account:{source.randrange(100)}", amount] for amount in (5, -5)]
            commands += [random_write(source) for _ in range(20)]
            with contextlib.suppress(OSError, ReplyError), source.choice(self.nodes).connect() as connection:
                connection.ask_all([["SELECT", source.choice(DATABASES)], ["MULTI"], *commands, ["EXEC"]])
                self.batches += 1

    def advance(self):
        goal = self.batches + 10
        until("the load advances", lambda: self.batches >= goal)

    def __enter__(self):
        self.start()
        self.advance()
        return self

    def __exit__(self, *_):
        self.is_stopped.set()
        self.join()


class Export(Process):
    """A running `kvctl --json export --follow`."""

    def status(self):
        lines = [line for line in self.output().split("\n")[:-1] if line.startswith("{")]
        return json.loads(lines[-1]) if lines else {}

    def wait_for_resync(self, count):
        def is_done():
            assert self.poll() is None, self.output()
            status = self.status()
            return status.get("state") == "following" and status["resyncs"] >= count

        until(f"resync {count} is complete", is_done)
        return self

    def finish(self, code=0):
        self.send_signal(signal.SIGUSR1)
        assert self.wait(60) == code, self.output()
        return self.status()


@pytest.fixture
def follow(tmp_path, cleanup):
    """Starts an export, and waits until it has copied everything once."""
    logs = (tmp_path / f"export-{number}.log" for number in itertools.count(1))

    def start(source, target, *options):
        words = [built("kvctl"), "--server", source.endpoint, "--json", "export", "--follow", target.endpoint, *options]
        return cleanup.enter_context(Export(*words, log=next(logs))).wait_for_resync(1)

    return start


@pytest.mark.parametrize("shards", [1, 2])
def test_export_stops_when_the_cluster_starts_again_empty(new_cluster, new_redis, follow, shards):
    redis = new_redis()
    cluster = new_cluster(nodes=1, shards=shards).start()
    cluster[1].ask("MSET", "a", 1, "b", 2, "c", 3)
    export = follow(cluster[1], redis)
    cluster.kill()
    cluster.start()
    export.wait_for_resync(2)
    cluster.kill()
    for node in cluster:
        shutil.rmtree(node.data)
    cluster.start()
    assert export.wait(120) == 1 and "started again empty" in export.output()
    cluster[1].ask("SET", "heartbeat", 1)
    assert "would delete most" in export_once(cluster[1], redis, "--replace", code=1)
    assert redis.ask("DBSIZE") == 3


def export_once(source, target, *options, code=0):
    """`target` is a server or a port."""
    address = f"127.0.0.1:{target}" if isinstance(target, int) else target.endpoint
    return kvctl("--server", source.endpoint, "export", "--follow", address, "--finish", *options, code=code).output


def assert_copied(coracle, redis, **options):
    until("the short-lived keys have expired", lambda: not any(call(coracle, "KEYS brief*", number) for number in range(16)))
    expected = contents(coracle, **options)
    assert len(expected) > 1000
    assert_equal(expected, contents(redis, **options))


def test_rollback_guide_works(coracle, new_redis, tmp_path):
    redis = new_redis()
    export_once(coracle, redis)
    call(redis, "SET stale 1")
    call(redis, "CONFIG SET min-replicas-to-write 1000000")
    assert "min-replicas-to-write 0" in export_once(coracle, redis, "--replace", code=1)
    steps = [
        block("rolling-back.md", "Start the export"),
        "trap 'kill $export_pid 2>/dev/null || true' EXIT",
        block("rolling-back.md", "Watch the lag"),
        "kvctl --server 10.0.0.1:7001 set written later",
        block("rolling-back.md", "Switch back"),
        "kvctl --server 10.0.0.9:6379 get written",
        block("rolling-back.md", "Switch back", 1),
    ]
    script = "\n".join(steps).replace("10.0.0.9", redis.ip).replace("6379", str(redis.port))
    output = shell(script.replace("10.0.0.1:7001", coracle.endpoint), cwd=tmp_path)
    assert "in sync (0 copied, 1 deleted," in output
    assert re.search(r"(?s)finished: Redis and Coracle are equal.*\nlater\n.*finished: Redis and Coracle are equal", output)
    assert_copied(coracle, redis)


def test_export_survives_crashes_of_the_leader_of_kvctl_and_of_redis(cluster, coracle, new_redis, follow):
    redis, leader = new_redis(), cluster.leader()
    with Load(cluster) as load:
        export = follow(leader, redis)
        load.advance()
        call(redis, "SAVE")
        leader.kill()
        export.wait_for_resync(2)
        cluster.start()
        export.close()
        load.advance()
        export = follow(coracle, redis, "--replace")
        redis.kill()
        load.advance()
        redis.start()
        resyncs = export.wait_for_resync(2).status()["resyncs"]
        for line in ("SWAPDB 0 9", "FLUSHDB", "FUNCTION DELETE first"):
            call(coracle, line, database=3)
        coracle.ask("FUNCTION", "LOAD", library("second"))
        export.wait_for_resync(resyncs + 1)
        load.advance()
    assert export.finish()["differences"] == 0
    assert_copied(coracle, redis)


def test_export_copies_changes_without_a_resync(cluster, coracle, new_redis, follow):
    redis = new_redis()
    export = follow(coracle, redis, "--drop-field-ttls", "--skip-comparison")
    with Load(cluster) as load:
        load.advance()
    call(coracle, "XADD quiet 1-1 field value", 5)
    until("a new database is copied", lambda: call(redis, "EXISTS quiet", 5))
    read = "XINFO STREAM quiet FULL COUNT 0"
    for line in (
        "XGROUP CREATE quiet g 0",
        "XREADGROUP GROUP g first STREAMS quiet >",
        "XCLAIM quiet g second 0 1-1",
        "XACK quiet g 1-1",
    ):
        call(coracle, line, 5)
        until(f"{line} is copied", lambda: stream(call(redis, read, 5)) == stream(call(coracle, read, 5)))
    # kvctl waits before it copies a large key again, but not when it finishes.
    coracle.ask("SET", "huge", random.randbytes(8 << 20))
    until("the large key is copied", lambda: call(redis, "EXISTS huge"))
    for line in ("APPEND huge more", "HSETEX fields EX 5000 FIELDS 1 field value", "HSET fields other value"):
        call(coracle, line)
    status = export.finish()
    has_field_ttls = call(redis, "COMMAND INFO HPEXPIREAT") != [None]
    assert (status["compared"], status["droppedFieldTTLs"]) == (False, not has_field_ttls)
    assert_copied(coracle, redis, field_ttls=has_field_ttls)
    assert "in sync (0 copied, 0 deleted," in export_once(coracle, redis, "--replace", "--drop-field-ttls")


def test_finishing_an_export_finds_differences_and_writers(cluster, coracle, new_redis, follow):
    redis = new_redis()
    export = follow(coracle, redis)
    for line in ("SET extra 1", "DEL key:1", "EXPIRE key:2 5000", "SET key:3 other", "FUNCTION FLUSH"):
        call(redis, line)
    assert export.finish(code=1)["differences"] == 5
    assert_copied(coracle, redis)
    with Load(cluster):
        until("kvctl notices the writers", lambda: "clients still write" in export_once(coracle, redis, "--replace", code=None))


def test_export_refuses_wrong_targets(cluster, coracle, new_redis, follow):
    redis = new_redis("--databases", 20)
    call(redis, "SET precious 1", 19)
    assert "is not empty: it has 1 key" in export_once(coracle, redis, code=1)
    assert "keys in database 19" in export_once(coracle, redis, "--replace", code=1)
    assert call(redis, "DEL precious", 19) == 1
    assert "is a Coracle node" in export_once(coracle, cluster[2], "--replace", code=1)
    with Ports() as unused:
        assert "can't connect" in export_once(coracle, unused.first, code=1)
    assert (
        "is not a Coracle node" in kvctl("--server", redis.port, "export", "--follow", coracle.port, "--replace", code=1).output
    )
    export = follow(coracle, redis)
    assert "another kvctl export" in export_once(coracle, redis, "--replace", code=1)
    export.finish()


def test_export_of_an_empty_cluster_does_not_empty_redis(coracle, new_redis):
    redis = new_redis()
    call(redis, "SET precious 1")
    call(coracle, "FLUSHALL")
    assert "would delete 1 key" in export_once(coracle, redis, "--replace", code=1)
    assert call(redis, "EXISTS precious") == 1


def test_export_needs_only_the_guides_permissions(coracle, new_redis, follow, tmp_path):
    redis, logins = new_redis(), []
    rules = block("rolling-back.md", "Permissions").splitlines()
    for server, line, prefix in zip((coracle, redis), rules, ("--", "--redis-"), strict=True):
        file = tmp_path / f"password-{server.port}"
        file.write_text(f"secret{server.port}\n")
        call(server, line.replace("PASSWORD", f"secret{server.port}"))
        logins += [f"{prefix}user", "export", f"{prefix}password-file", file]
    call(coracle, "HSETEX fields EX 5000 FIELDS 1 field value")
    coracle.ask("RPUSH", "large RPUSH", *(random.randbytes(100) for _ in range(500)))
    export = follow(coracle, redis, "--drop-field-ttls", *logins)
    coracle.ask("RPUSH", "large RPUSH", "patched")
    assert export.finish()["patched"] == 1
    assert_copied(coracle, redis)
    for server in (coracle, redis):
        assert not [entry for entry in map(pairs, call(server, "ACL LOG")) if entry["username"] == "export"]
    call(coracle, "ACL SETUSER export resetkeys ~key:*")
    assert "able to read all keys" in export_once(coracle, redis, "--replace", *logins, code=1)
    call(redis, "ACL SETUSER export resetpass >other")
    assert "WRONGPASS" in export_once(coracle, redis, "--replace", *logins, code=1)


def test_export_reaches_redis_over_tls(coracle, new_redis, tmp_path, cleanup):
    port = cleanup.enter_context(Ports()).first
    redis_options, options = redis_tls(tmp_path, port)
    redis = new_redis(*redis_options)
    export_once(coracle, port, *options)
    assert_copied(coracle, redis)


def test_redis_cli_downloads_a_point_in_time(cluster, coracle, new_redis, tmp_path):
    def download(node, option, file):
        run("redis-cli", "-p", node.port, option, tmp_path / file)
        return new_redis("--dir", tmp_path, "--dbfilename", file)

    assert_copied(coracle, download(cluster[2], "--rdb", "quiet.rdb"))
    assert contents(download(cluster[3], "--functions-rdb", "functions.rdb")) == {"libraries": [library("first")]}
    call(coracle, "DEBUG POPULATE 50000 filler")
    with Load(cluster):
        redis = download(cluster[2], "--rdb", "busy.rdb")
    read = "MGET " + " ".join(f"account:{number}" for number in range(100))
    accounts = [[int(value or 0) for value in call(redis, read, database)] for database in DATABASES]
    assert any(map(any, accounts))
    assert [sum(balances) for balances in accounts] == [0, 0, 0]


def test_redis_replica_is_told_to_use_export(cluster, new_redis):
    new_redis("--replicaof", *cluster[1].address).process.wait_for("kvctl export --follow")


def test_snapshot_converts_to_an_rdb_file(cluster, coracle, new_redis, tmp_path):
    backup, file = tmp_path / "backup", tmp_path / "snapshot.rdb"
    call(coracle, "HSETEX fields EX 5000 FIELDS 1 field value")
    cluster.kvctl("snapshot", "take", backup)
    expected = contents(coracle)
    call(coracle, "FLUSHALL")
    assert kvctl("--json", "snapshot", "export", backup, file).json()["version"] == 12
    assert "already exists" in kvctl("snapshot", "export", backup, file, code=1).output
    cluster.kvctl("import", "--replace", file)
    assert call(coracle, "HTTL fields FIELDS 1 field")[0] > 0
    kvctl("snapshot", "export", "--replace", "--drop-field-ttls", backup, file)
    assert len(expected) > 1000
    assert_equal(expected, contents(new_redis("--dir", tmp_path, "--dbfilename", file.name)))
