"""`kvctl export --follow` from shards and to a Redis Cluster, and `kvctl import --follow --scan` from a managed Redis."""

import contextlib
import itertools
import random
import signal

import pytest
import test_rollback
from harness import Ports, ReplyError, block, kvctl, shell, until
from harness.programs import built
from test_rollback import Export
from transfers import assert_equal, call, contents, library

pytestmark = pytest.mark.full


def without(*commands):
    """The options of a Redis that lacks these commands."""
    return [word for command in commands for word in ("--rename-command", command, "")]


MANAGED = without("PSYNC", "SYNC", "REPLCONF", "CONFIG", "DEBUG")


def write(draw):
    n, word = draw.randrange(200), draw.randrange(1000)
    return draw.choice(
        [
            ["SET", f"s{n}", word],
            ["SET", f"t{n}", word, "EX", 5000],
            ["DEL", f"s{n}"],
            ["RPUSH", f"l{n}", word],
            ["LPOP", f"l{n}"],
            ["HSET", f"h{n}", word, n],
            ["SADD", f"set{n}", word],
            ["ZINCRBY", f"z{n}", 0.5, word],
            ["XADD", f"x{n}", "*", "field", word],
        ]
    )


class Load(test_rollback.Load):
    """Every server gets each batch, and executes the commands that it can."""

    def run(self):
        draw = random.Random(1)
        while not self.is_stopped.wait(0.01):
            commands = [write(draw) for _ in range(20)]
            for server in self.nodes:
                with contextlib.suppress(OSError), server.connect() as connection:
                    for command in commands:
                        with contextlib.suppress(ReplyError):
                            connection.ask(*command)
            self.batches += 1


@pytest.fixture
def mirror(tmp_path, cleanup):
    """Starts an import or export, and waits until it has copied everything once."""
    logs = (tmp_path / f"mirror-{number}.log" for number in itertools.count(1))

    def start(node, verb, redis, *options):
        words = [built("kvctl"), "--server", node.endpoint, "--json", verb, "--follow", redis.endpoint, *options]
        return cleanup.enter_context(Export(*words, log=next(logs))).wait_for_resync(1)

    return start


@pytest.fixture
def new_redis_cluster(new_redis, cleanup):
    """Three masters, and a replica of the last one."""

    def start(*options):
        ports = [cleanup.enter_context(Ports()).first for _ in range(4)]
        options = ["--cluster-enabled", "yes", "--repl-diskless-sync-delay", 0, *options]
        nodes = [new_redis(*options, "--cluster-port", port) for port in ports]
        for node, slots in zip(nodes, ("0 5000", "5001 11000", "11001 16383"), strict=False):
            call(node, f"CLUSTER ADDSLOTSRANGE {slots}")
        for node in nodes[1:]:
            node.ask("CLUSTER", "MEET", *nodes[0].address, ports[0])
        until("Redis Cluster is up", lambda: all("state:ok" in call(node, "CLUSTER INFO") for node in nodes))
        master = call(nodes[2], "CLUSTER MYID")
        call(nodes[3], f"CLUSTER REPLICATE {master}")
        until("the replica is connected", lambda: nodes[3].info().get("master_link_status") == "up")
        until("the replica is known", lambda: all(f"slave {master}" in call(node, "CLUSTER NODES") for node in nodes))
        return nodes

    return start


def fail_over(nodes):
    """Promotes the replica, and returns the masters."""
    call(nodes[3], "CLUSTER FAILOVER")
    until("the promotion is known", lambda: all(call(node, "CLUSTER SLOTS")[-1][2][1] == nodes[3].port for node in nodes))
    return [nodes[0], nodes[1], nodes[3]]


def move_slot(key, source, target, masters):
    """Moves the slot of `key` in a Redis Cluster."""
    slot, ids = (call(source, f"CLUSTER KEYSLOT {key}"), {node: call(node, "CLUSTER MYID") for node in masters})
    call(target, f"CLUSTER SETSLOT {slot} IMPORTING {ids[source]}")
    call(source, f"CLUSTER SETSLOT {slot} MIGRATING {ids[target]}")
    for name in call(source, f"CLUSTER GETKEYSINSLOT {slot} 100"):
        source.ask("MIGRATE", *target.address, name, 0, 5000)
    for node in (target, source):
        call(node, f"CLUSTER SETSLOT {slot} NODE {ids[target]}")
    until("the move is known", lambda: len({len(call(node, "CLUSTER SLOTS")) for node in masters}) == 1)


def assert_copied(coracle, *masters, **options):
    found = {}
    for master in masters:
        found |= contents(master, **options)
    assert len(found) > 50
    assert_equal(contents(coracle, **options), found)


def scan(coracle, redis, *options, code=0):
    return kvctl("--server", coracle.endpoint, "import", "--follow", redis.endpoint, "--scan", *options, code=code).output


def test_export_follows_shards_through_a_failover_and_a_move(new_cluster, new_redis, mirror):
    cluster, redis = new_cluster(shards=2).start(), new_redis()
    node = cluster[1]
    node.ask("FUNCTION", "LOAD", library("first"))
    export = mirror(node, "export", redis)
    # The key `a` is in the other shard, which alone has this database.
    call(node, "XADD a 1-1 field value", 5)
    until("the stream is copied", lambda: call(redis, "EXISTS a", 5))
    call(node, "XGROUP CREATE a readers 0", 5)
    until("the group is copied", lambda: call(redis, "XINFO GROUPS a", 5))
    with Load([node]) as load:
        cluster.leader(1).kill()
        load.advance()
        cluster.start()
        resyncs = export.wait_for_resync(1).status()["resyncs"]
        cluster.kvctl("shard", "move", "0-3000", 1)
        export.wait_for_resync(resyncs + 1)
        load.advance()
    call(node, "MSET a 1 b 2")
    assert export.finish()["differences"] == 0
    assert_copied(node, redis)


def test_export_continues_when_the_cluster_grows_and_shrinks(new_cluster, new_redis, mirror):
    cluster, redis = (new_cluster(nodes=1, spare=1, segment_bytes="1mb").up(), new_redis())
    node = cluster[1]
    export = mirror(node, "export", redis, "--skip-comparison")
    with Load([node]) as load:
        cluster.kvctl("cluster", "add-shard", "--observe", 0)
        cluster.kvctl("shard", "rebalance")
        load.advance()
        call(node, "SET a moved")
        until("a key of the new shard is copied", lambda: call(redis, "GET a") == "moved")
        cluster.kvctl("cluster", "remove-shard")
        load.advance()
    export.finish()
    assert_copied(node, redis)


def test_export_follows_a_redis_cluster(new_cluster, new_redis_cluster, mirror):
    node, nodes = new_cluster(nodes=1, shards=3).start()[1], new_redis_cluster()
    call(node, "SET other 1", 3)
    refused = kvctl("--server", node.endpoint, "export", "--follow", nodes[0].endpoint, code=1).output
    assert "database 3 has keys" in refused
    # After the flush, INFO still shows these counts for a moment.
    call(node, "MSET a 1 b 1 c 1", 3)
    until("the node has all shards' counts", lambda: "db3:keys=4," in node.ask("INFO", "keyspace"))
    call(node, "FLUSHALL")
    node.ask("FUNCTION", "LOAD", library("first"))
    call(node, "SET b 1")
    export = mirror(node, "export", nodes[0])
    move_slot("b", nodes[0], nodes[1], nodes[:3])
    with Load([node]) as load:
        call(node, "SET b 2")
        masters = fail_over(nodes)
        export.wait_for_resync(2)
        load.advance()
    assert export.finish()["differences"] == 0
    assert_copied(node, *masters)
    assert all(contents(master)["libraries"] == [library("first")] for master in masters)


@pytest.mark.parametrize("missing", [(), ("HELLO",), ("CLIENT",)], ids=["RESP3", "RESP2", "no tracking"])
def test_scan_imports_a_managed_redis(cluster, new_redis, mirror, missing):
    redis, leader = new_redis(*MANAGED, *without(*missing)), cluster.leader()
    redis.ask("FUNCTION", "LOAD", library("first"))
    for line in ("XADD jobs 1-1 field value", "XGROUP CREATE jobs readers 0"):
        call(redis, line, 5)
    with Load([redis]) as load:
        importer = mirror(leader, "import", redis, "--scan")
        assert ("doesn't report changed keys" in importer.output()) == ("CLIENT" in missing)
        call(redis, "SET marker 1")
        until("a change is copied", lambda: call(leader, "EXISTS marker"))
        leader.kill()
        importer.wait_for_resync(2)
        cluster.start()
        assert "another kvctl import" in scan(leader, redis, "--replace", code=1)
        load.advance()
    # Redis reports neither of these.
    call(redis, "XREADGROUP GROUP readers first STREAMS jobs >", 5)
    call(redis, "SWAPDB 5 6")
    assert importer.finish()["compared"]
    assert_copied(leader, redis)


def test_scan_cut_over_waits_for_a_node_that_an_earlier_import_may_have_used(cluster, new_redis, mirror):
    redis, follower = new_redis(*MANAGED), cluster.followers()[0]
    call(redis, "SET key value")
    importer = mirror(cluster.leader(), "import", redis, "--scan")
    follower.pause()
    importer.send_signal(signal.SIGUSR1)
    importer.wait_for(f"the cut-over waits for {follower.endpoint}")
    follower.resume()
    assert importer.wait(60) == 0, importer.output()
    assert call(follower, "GET key") == "value"


def test_scan_imports_a_redis_cluster_into_shards(new_cluster, new_redis_cluster, mirror):
    cluster, nodes = (new_cluster(nodes=1, shards=3).start(), new_redis_cluster(*without("CONFIG")))
    call(nodes[0], "SET b 1")
    importer = mirror(cluster[1], "import", nodes[1], "--scan")
    move_slot("b", nodes[0], nodes[1], nodes[:3])
    with Load(nodes) as load:
        call(nodes[1], "SET b 2")
        masters = fail_over(nodes)
        cluster.kvctl("shard", "move", "0-3000", 1)
        importer.wait_for_resync(2)
        load.advance()
    importer.finish()
    assert_copied(cluster[1], *masters)


def test_scan_refuses_writers_and_wrong_targets(new_cluster, new_redis, mirror):
    node, redis = new_cluster(nodes=1).start()[1], new_redis(*MANAGED)
    call(node, "SET precious 1")
    assert "is not empty: it has 1 key" in scan(node, redis, code=1)
    assert "would delete 1 key" in scan(node, redis, "--replace", code=1)
    assert "always compares" in scan(node, redis, "--cut-over", "--skip-comparison", code=64)
    with Load([redis]):
        until("kvctl notices the writers", lambda: "still write" in scan(node, redis, "--replace", "--cut-over", code=None))
    importer = mirror(node, "import", redis, "--scan", "--replace")
    export = kvctl("--server", node.endpoint, "export", "--follow", redis.endpoint, "--replace", code=1)
    assert "a kvctl import" in export.output
    importer.finish()
    assert_copied(node, redis)


def test_scan_imports_a_redis_without_expiry_times_and_functions(new_cluster, new_redis):
    """Like Redis 6."""
    node, redis = (new_cluster(nodes=1).start()[1], new_redis(*without("PEXPIRETIME", "FUNCTION")))
    call(redis, "SET lease 1 PXAT 4000000000000")
    assert "function libraries were not copied" in scan(node, redis, "--cut-over")
    assert abs(call(node, "PEXPIRETIME lease") - 4000000000000) <= 1000


def test_managed_redis_guide_works(new_cluster, new_redis, tmp_path):
    node, redis = new_cluster(nodes=1).start()[1], new_redis()
    with Load([redis]):
        call(redis, "SET key value", 3)
    assert kvctl("check-redis", "--json", redis.port).json()["server"]["importMethod"] == "psync"
    call(redis, "ACL SETUSER default -psync -sync -replconf -config -debug")
    report = kvctl("check-redis", redis.port, code=1).output
    assert "1 problem found" in report
    assert "--scan" in report
    assert "--scan" in kvctl("--server", node.endpoint, "import", "--follow", redis.endpoint, code=1).output
    assert redis.info()["sync_full"] == "0"
    steps = [block("migrating.md", "Moving from a managed Redis", number) for number in range(2)]
    script = "\ntrap 'kill $import_pid 2>/dev/null || true' EXIT\n".join(steps)
    script = script.replace("10.0.0.9:6379", redis.endpoint).replace("10.0.0.1:7001", node.endpoint)
    assert "point the applications at Coracle now" in shell(script, cwd=tmp_path)
    assert_copied(node, redis)
    call(redis, "ACL SETUSER default -dump")
    assert kvctl("check-redis", "--json", redis.port, code=1).json()["server"]["importMethod"] == "file"
