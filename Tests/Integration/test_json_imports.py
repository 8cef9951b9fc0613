"""Imports of JSON documents, from a Redis whose module follows other rules than Coracle (harness/json_module.c)."""

import contextlib
import random
import signal
import threading

import pytest
from harness import ReplyError, kvctl, until
from harness.faults import preloadable
from test_migration import Migration
from test_rollback import export_once
from transfers import assert_equal, call, contents

pytestmark = pytest.mark.full

BALANCE = "123456789012345678901234"
WRITES = """JSON.NUMINCRBY A $ 1; JSON.NUMINCRBY A $ 1; JSON.NUMINCRBY A $ 1; JSON.DEL A; RPUSH A x; LMOVE A B LEFT RIGHT; DEL A B
    RENAME A B; MOVE A 1; SET A text XX; PEXPIREAT A 4102444800123; PERSIST A; SWAPDB 0 1; INCR counter"""


@pytest.fixture
def start(new_cluster, new_redis, tmp_path, cleanup):
    def start(shards=1, arguments=()):
        cluster = new_cluster(nodes=1, shards=shards).start()
        module = preloadable("json_module", tmp_path)
        return Migration(cluster, lambda *options: new_redis(*options, "--loadmodule", module, *arguments), tmp_path, cleanup)

    return start


class Writer(threading.Thread):
    """Mixes JSON writes with other commands on the same few names, until Redis is fenced."""

    def __init__(self, source, tags):
        super().__init__(daemon=True)
        self.source, self.tags, self.count, self.is_stopped = source, tags, 0, threading.Event()
        self.start()

    def run(self):
        draw, writes = random.Random(1), WRITES.replace("\n", ";").split(";")
        with contextlib.suppress(OSError), self.source.connect() as connection:
            while not self.is_stopped.wait(0.001):
                tag = draw.choice(self.tags)
                names = dict(zip("AB", (f"{tag}{number}" for number in draw.sample(range(12), 2)), strict=True))
                try:
                    connection.ask(*[names.get(word, word) for word in draw.choice(writes).split()])
                except ReplyError as error:
                    if "NOREPLICAS" in str(error):
                        return
                self.count += 1

    def proceed(self):
        goal = self.count + 300
        until("the writer progresses", lambda: self.count >= goal)


@pytest.mark.parametrize("layout", ["one shard", "three shards", "Redis Cluster"])
def test_changed_documents_are_copied_although_the_importer_crashes(start, layout):
    migration = start(shards=3 if layout == "three shards" else 1)
    source = migration.redis_cluster((0, 16383))[0] if layout == "Redis Cluster" else migration.redis()
    call(source, "JSON.SET first $ [0]")
    assert kvctl("check-redis", "--json", source.port).json()["server"]["importMethod"] == "psync"
    writer = Writer(source, ["{a}", "{b}"] if layout == "Redis Cluster" else ["key"])
    migration.cleanup.callback(writer.is_stopped.set)
    importer = migration.follow(source).wait_for("caught up")
    for _ in range(4):
        writer.proceed()
        importer.close()
        importer = migration.follow(source).wait_for("caught up")
        call(source, "CLIENT KILL TYPE replica")
        importer.wait_for("resumed at offset", 2)
    migration.cut_over(source)
    writer.join(60)
    assert_equal(contents(source), contents(migration.coracle))
    assert source.info()["sync_full"] == "1"


def test_a_document_that_was_not_copied_before_a_crash_is_copied_afterwards(start):
    migration = start()
    source = migration.redis()
    importer = migration.follow(source).wait_for("caught up")
    # The importer's reads wait for the pause, but its stream doesn't.
    with source.connect() as connection:
        lines = ["MULTI", "JSON.SET a $ [1]", "RENAME a b", "INCR counter", "CLIENT PAUSE 3000", "EXEC"]
        connection.ask_all([line.split() for line in lines])
        until("the transaction has arrived", lambda: migration.coracle.ask("GET", "counter") == "1")
    importer.close()
    migration.cut_over(source)
    assert migration.coracle.ask("JSON.GET", "b") == "[1]" and migration.coracle.ask("GET", "counter") == "1"


def test_a_document_that_the_old_master_did_not_deliver_is_copied_from_the_new_one(start):
    migration = start()
    master = migration.redis()
    replica = migration.redis("--replicaof", *master.address)
    until("the replica is connected", lambda: replica.info()["master_link_status"] == "up")
    importer = migration.follow(f"{master.endpoint},{replica.endpoint}").wait_for("caught up")
    with master.connect() as connection:
        connection.ask_all([line.split() for line in ["MULTI", "JSON.SET a $ [1]", "INCR counter", "CLIENT PAUSE 60000", "EXEC"]])
        for server in (replica, migration.coracle):
            until("the transaction has arrived", lambda server=server: server.ask("GET", "counter") == "1")
    master.kill()
    call(replica, "REPLICAOF NO ONE")
    until("the document has arrived", lambda: migration.coracle.ask("JSON.GET", "a") == "[1]")
    assert f"{replica.endpoint}: resumed at offset" in importer.output()


def test_an_import_that_stops_names_the_documents_that_it_has_not_copied(start):
    migration = start()
    source = migration.redis()
    importer = migration.follow(source).wait_for("caught up")
    with source.connect() as connection:
        connection.ask_all([line.split() for line in ["MULTI", "JSON.SET a $ [1]", "INCR counter", "CLIENT PAUSE 60000", "EXEC"]])
        until("the transaction has arrived", lambda: migration.coracle.ask("GET", "counter") == "1")
    source.kill()
    importer.send_signal(signal.SIGINT)
    importer.exits(0, 'lacks the last changes of 1 key until the import resumes: key "a"')


@pytest.mark.parametrize("limit", ["12mb", "3mb"])
def test_large_documents_after_small_ones_are_read_in_small_pages(start, limit):
    migration = start()
    source = migration.redis("--client-output-buffer-limit", f"normal {limit} 0 0")
    names, text = [f"large{number}" for number in range(60)], f'"{random.randbytes(150_000).hex()}"'
    for name in names:
        source.ask("JSON.SET", f"old-{name}", "$", text)
    importer = migration.follow(source).wait_for("caught up")
    for number in range(4):
        call(source, f"JSON.SET small $ {number}")
        until("the document has arrived", lambda number=number: migration.coracle.ask("JSON.GET", "small") == str(number))
    # These commands are short, so they arrive together. A RENAME onto a changed document is copied, not replayed.
    lines = [line for name in names for line in (f"JSON.SET {name} $ 0", f"RENAME old-{name} {name}")]
    source.connect().ask_all([line.split() for line in ["MULTI", *lines, "EXEC"]])
    until("the documents have arrived", lambda: migration.coracle.ask("EXISTS", *names) == len(names))
    assert ("retrying" in importer.output()) == (limit == "3mb")


def test_the_copy_waits_while_the_source_is_out_of_memory(start):
    migration = start()
    source = migration.redis()
    importer = migration.follow(source).wait_for("caught up")
    source.connect().ask_all([line.split() for line in ["MULTI", "JSON.SET a $ [1]", "CONFIG SET maxmemory 1", "EXEC"]])
    # Not every version of Redis refuses a transaction that only reads.
    until("the importer has tried", lambda: "OOM" in importer.output() or migration.coracle.ask("EXISTS", "a"))
    call(source, "CONFIG SET maxmemory 0")
    until("the document has arrived", lambda: migration.coracle.ask("JSON.GET", "a") == "[1]")


def test_dictionaries_that_check_redis_cannot_see_are_named_and_left_out(start):
    migration = start(arguments=["dictionary"])
    source = migration.redis(keys=3)
    assert kvctl("check-redis", "--json", source.port).json()["server"]["importFlags"] == []
    migration.follow(source, "--cut-over").exits(0, "spell-check dictionaries of the search module (1); it is left out")


def test_the_comparison_reports_a_last_digit_and_fails_for_more(start):
    migration = start()
    source = migration.redis()
    call(source, "JSON.SET van $ [114.13428061603929]")
    migration.follow(source).wait_for("caught up")
    migration.tamper("JSON.SET van $ [114.1342806160391]")
    migration.follow(source, "--cut-over").exits(1, 'key "van": the values differ')
    migration.tamper("JSON.SET van $ [114.13428061603928]")
    migration.follow(source, "--cut-over").exits(
        0, "except for the last digit of floats in 1 JSON document", '"van": 114.13428061603929 -> 114.13428061603928'
    )


def test_the_way_back_needs_consent_to_overwrite_a_long_number(start):
    migration = start()
    node, redis = migration.coracle, migration.redis()
    for server in (node, redis):
        call(server, f"JSON.SET wallet $ [{BALANCE}]")
    refusal = export_once(node, redis, "--replace", code=1)
    assert f'"wallet": {BALANCE} -> 1.2345678901234569e23' in refusal and "--allow-shortened-numbers" in refusal
    assert call(redis, "JSON.GET wallet") == f"[{BALANCE}]"
    assert "numbers lost digits in 1 JSON document" in export_once(node, redis, "--replace", "--allow-shortened-numbers")
    assert call(redis, "JSON.GET wallet") == "[1.2345678901234569e23]"


@pytest.mark.parametrize("method", ["file", "full sync", "stream", "scan"])
def test_a_number_that_changes_needs_consent(start, method):
    migration = start()
    source = migration.redis()
    words = {"file": [source.directory / "dump.rdb"], "scan": ["--follow", source.endpoint, "--scan", "--replace", "--cut-over"]}
    words = words.get(method, ["--follow", source.endpoint, "--cut-over"])
    follower = migration.follow(source).wait_for("caught up") if method == "stream" else None
    lines = ["MULTI", f"JSON.SET wallet:1 $ [{BALANCE}]", f"JSON.SET wallet:2 $ [{BALANCE}]", "JSON.SET small $ [1.50]", "EXEC"]
    source.connect().ask_all([line.split() for line in lines])
    if method == "file":
        call(source, "SAVE")
    assert kvctl("check-redis", "--json", source.port, code=1).json()["server"]["importFlags"] == ["--allow-shortened-numbers"]
    assert "loss of data with --allow-shortened-numbers" in kvctl("check-redis", source.port, code=1).stdout

    named = ["in 2 JSON documents", f'"wallet:2": {BALANCE} -> 1.2345678901234569e23']
    (follower or migration.start_import(*words)).exits(1, *named, "--allow-shortened-numbers")
    assert method == "scan" or migration.coracle.ask("DBSIZE") == 0
    migration.start_import(*words, "--allow-shortened-numbers").exits(0, *named)
    assert migration.coracle.ask("JSON.GET", "wallet:1") == "[1.2345678901234569e23]"
