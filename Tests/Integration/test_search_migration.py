"""Imports and exports carry search indexes, or name them. harness/search_module.c stands in for Redis's module."""

import signal

import pytest
from harness import ReplyError, kvctl, until
from harness.faults import preloadable
from harness.programs import built
from test_migration import Migration
from transfers import call

pytestmark = pytest.mark.full

# Definitions as an RDB file has them. FT.CREATE numbers PREFIX 1 h: SCHEMA n NUMERIC, with the alias `current`:
NUMBERS = "numbers 83 1 n 0 2 0 0 HASH 1 h: 0 0 0 0 1.0 0 0 1 current"
# FT.CREATE sounds PREFIX 1 h: SCHEMA t TEXT PHONETIC dm:en
SOUNDS = "sounds 1107 1 t 0 1 8 0 0 1.0 HASH 1 h: 0 0 0 0 1.0 0 0 0"
FOUND = [3, "h:3", "h:4", "h:5"]


def send(server, text):
    with server.connect() as connection:
        connection.ask_all([line.split() for line in text.split(";")])


def fill(server):
    send(server, ";".join(f"HSET h:{number} n {number} g t{number % 2}" for number in range(20)))


def search(node, index, query="@n:[3 5]"):
    """None if there is no such index."""
    try:
        return node.ask("FT.SEARCH", index, query, "NOCONTENT", "SORTBY", "n", "DIALECT", 2)
    except ReplyError as error:
        if "no such index" not in str(error):
            raise
        return None


def expect_indexes(cluster, *names):
    until(f"the indexes are {names}", lambda: all(node.ask("FT._LIST") == list(names) for node in cluster))


@pytest.fixture
def searching(new_cluster):
    def start(shards=1):
        cluster = new_cluster(nodes=1, shards=shards).start()
        expect_indexes(cluster)
        return cluster

    return start


@pytest.fixture
def start(searching, new_redis, tmp_path, cleanup):
    def start(*definitions, shards=1):
        migration = Migration(searching(shards), new_redis, tmp_path, cleanup)
        parts = " ".join(definitions).split()
        source = migration.redis("--loadmodule", preloadable("search_module", tmp_path), len(definitions), *parts)
        fill(source)
        return migration, source, migration.coracle

    return start


@pytest.mark.parametrize("shards", [1, 3])
def test_a_live_import_follows_the_indexes_across_restarts(start, shards):
    migration, source, node = start(NUMBERS, shards=shards)
    call(node, "FT.CREATE early SCHEMA t TEXT")
    importer = migration.follow(source).wait_for("caught up")
    assert 'drops Coracle\'s search index "early"' in importer.output()
    assert (node.ask("FT._LIST"), search(node, "current")) == (["numbers"], FOUND)

    send(source, "FT._ALTERIFNX numbers SCHEMA ADD g TAG; FT._CREATEIFNX second SCHEMA n NUMERIC; FT._ALIASADDIFNX other second")
    until("the alias has arrived", lambda: search(node, "other") == FOUND)
    assert search(node, "numbers", "@g:{t1} @n:[3 5]") == [2, "h:3", "h:5"]

    importer.close()
    send(source, "FT.ALIASUPDATE current second; FT._ALIASDELIFX other; FT._DROPINDEXIFX numbers _FORCEKEEPDOCS")
    importer = migration.follow(source).wait_for("caught up")
    assert "resumed" in importer.output()
    expect_indexes(migration.cluster, "second")
    assert [search(node, name) for name in ("current", "other", "numbers")] == [FOUND, None, None]

    send(source, "MULTI; FLUSHALL; FT._CREATEIFNX third SCHEMA n NUMERIC; EXEC")
    fill(source)
    assert "full sync" not in migration.cut_over(source).output()
    expect_indexes(migration.cluster, "third")
    assert [search(member, "third") for member in migration.cluster] == [FOUND] * shards


def test_an_unsupported_index_is_named_before_any_effect(start):
    migration, source, node = start(NUMBERS, SOUNDS)
    migration.follow(source).exits(1, '"sounds"', 'PHONETIC in the field "t"', "Nothing was changed")
    assert (node.ask("DBSIZE"), node.ask("FT._LIST")) == (0, [])
    importer = migration.follow(source, "--skip-unsupported").wait_for("caught up")
    assert '"sounds"' in importer.output()
    expect_indexes(migration.cluster, "numbers")

    importer.close()
    send(source, "FT._ALTERIFNX sounds SCHEMA ADD n NUMERIC; FT._ALTERIFNX numbers SCHEMA ADD s GEOSHAPE")
    migration.follow(source).exits(1, '"numbers"', "GEOSHAPE", "--skip-unsupported")
    assert search(node, "current") == FOUND
    migration.cut_over(source, "--skip-unsupported").exits(0, "resumed", 'index "numbers" is left out')
    assert (node.ask("DBSIZE"), node.ask("FT._LIST")) == (20, [])


def test_a_file_without_indexes_gets_no_remark(start):
    migration, source, _ = start()
    source.ask("SAVE")
    assert len(migration.start_import(source.directory / "dump.rdb").exits(0).output().splitlines()) == 2


@pytest.mark.parametrize("shards", [1, 3])
def test_a_file_brings_its_indexes(start, shards, tmp_path):
    migration, source, node = start(NUMBERS, SOUNDS, shards=shards)
    source.ask("SAVE")
    file = source.directory / "dump.rdb"
    call(node, "FT.CREATE numbers SCHEMA t TEXT")
    migration.start_import(file, "--skip-unsupported").exits(1, '"numbers" already existed with another definition')
    migration.start_import(file, "--replace").exits(1, "1 search index was created", '"sounds"', "PHONETIC")
    migration.start_import(file, "--replace", "--skip-unsupported").exits(0, "1 search index already existed")
    assert search(node, "current") == FOUND
    exported = kvctl("--server", node.endpoint, "--json", "export", tmp_path / "out.rdb").json()
    assert exported["omittedSearchIndexes"] == ["numbers"]


def test_a_scan_needs_consent_to_miss_aliases(searching, new_redis, tmp_path, cleanup):
    migration = Migration(searching(), new_redis, tmp_path, cleanup)
    source, node = migration.redis("--loadmodule", preloadable("search_module", tmp_path)), migration.coracle
    fill(source)
    assert kvctl("check-redis", "--json", source.port, code=None).json()["server"]["importFlags"] == []
    call(source, "ACL SETUSER default -psync -sync")
    advice = kvctl("check-redis", source.port, code=1).stdout
    assert "use: kvctl import --follow --scan --allow-missing-aliases\n" in advice

    words = ["--follow", source.endpoint, "--scan", "--cut-over"]
    migration.start_import(*words).exits(1, "add --allow-missing-aliases")
    assert (node.ask("DBSIZE"), node.ask("FT._LIST")) == (0, [])
    migration.start_import(*words, "--allow-missing-aliases").exits(0, "Add any aliases with FT.ALIASADD")
    assert search(node, "numbers") == FOUND


@pytest.mark.parametrize("shards", [(1, 3), (3, 1)], ids=str)
def test_a_copy_between_clusters_follows_the_indexes(searching, shards, tmp_path, cleanup):
    source, target = (searching(count)[1] for count in shards)
    fill(source)
    send(source, "FT.CREATE numbers SCHEMA n NUMERIC; FT.CREATE old SCHEMA n NUMERIC; FT.ALIASADD a old; FT.ALIASADD b numbers")
    send(target, "FT.CREATE numbers SCHEMA t TEXT; FT.CREATE own SCHEMA t TEXT")
    migration = Migration({1: source}, None, tmp_path, cleanup)
    words = [built("kvctl"), "--server", source.endpoint, "export", "--follow", target.endpoint]
    migration.spawn(*words).exits(1, 'another search index named "numbers"')
    assert target.ask("DBSIZE") == 0

    copy = migration.spawn(*words, "--replace").wait_for("in sync")
    assert [search(target, name) for name in ("numbers", "a", "b")] == [FOUND] * 3
    send(source, "FT.ALTER numbers SCHEMA ADD g TAG; FT.ALIASUPDATE a numbers; FT.ALIASDEL b; FT.DROPINDEX old")
    copy.send_signal(signal.SIGUSR1)
    copy.exits(0, "the clusters are equal", 'keeps its search index "own"')
    assert (target.ask("FT._LIST"), search(target, "b")) == (["numbers", "own"], None)
    assert search(target, "a", "@g:{t1} @n:[3 5]") == [2, "h:3", "h:5"]


def test_the_way_back_to_a_redis_without_search_names_the_indexes(searching, new_redis):
    node, redis = searching()[1], new_redis()
    fill(node)
    call(node, "FT.CREATE numbers SCHEMA n NUMERIC")
    result = kvctl("--server", node.endpoint, "export", "--follow", redis.endpoint, "--finish")
    assert result.stdout.endswith('but these search indexes were not copied: "numbers"\n')
    assert redis.ask("DBSIZE") == 20
