"""Importing RDB files of a real redis-server, and exporting files for another one."""

import bz2
import gzip
import lzma
import os
import random
import signal
import threading
from pathlib import Path

import pytest
from harness import Process, kvctl, until

# All types in all encodings, in two databases, some with TTLs.
COMMANDS = [
    ["MSET", "integer", -123, "text", "hello", "long", "abc" * 5000],
    ["SET", "expires", "x", "PXAT", 4102444800123],
    ["SETRANGE", "zeros", 100000, "end"],
    ["RPUSH", "list", "a", 1, -5, 100000, 5000000000, ""],
    ["RPUSH", "longlist", *(f"element {number}" for number in range(5000))],
    ["RPUSH", "wide", "w" * 30_000],
    ["SADD", "integers", *range(100)],
    ["SADD", "manyintegers", *range(-300, 1000)],
    ["SADD", "words", "x", "y", 17],
    ["SADD", "manywords", *(f"w{number}" for number in range(1000))],
    ["ZADD", "ranking", 1, "a", 2.5, "b", "-inf", "c", "inf", "d", "1e-10", "e"],
    ["ZADD", "manyranks", *(word for number in range(1000) for word in (number / 7, f"m{number}"))],
    ["HSET", "hash", "f", "v", 1, 2],
    ["HSET", "manyfields", *(word for number in range(1000) for word in (f"f{number}", f"v{number}"))],
    ["SELECT", 3],
    ["SET", "elsewhere", "y", "PXAT", 4102444800456],
]
KEYS = 17


def content(server):
    """The type, expiry time and value of every key."""
    found = {}
    for database in (0, 3):
        with server.client(db=database) as client:
            readers = {
                b"string": client.get,
                b"list": lambda key: client.lrange(key, 0, -1),
                b"set": client.smembers,
                b"zset": lambda key: client.zrange(key, 0, -1, withscores=True),
                b"hash": client.hgetall,
            }
            found[database] = client.dbsize()
            for key in client.scan_iter():
                found[database, key] = (client.type(key), client.pexpiretime(key), readers[client.type(key)](key))
    return found


def saved(redis):
    redis.ask("SAVE")
    return redis.directory / "dump.rdb"


@pytest.fixture
def load_into_redis(new_redis):
    return lambda file: new_redis("--dir", file.parent, "--dbfilename", file.name)


def test_every_type_is_imported_and_exported(cluster, new_redis, load_into_redis, tmp_path):
    source, server, other = new_redis(), ["--server", cluster[2].endpoint], cluster[3]
    source.connect().ask_all(COMMANDS)
    file, expected = saved(source), content(source)
    report = kvctl(*server, "import", "--json", file).json()
    assert (report["imported"], report["kept"]) == (KEYS, 0)
    assert content(other) == expected
    assert f"{KEYS} already existed" in kvctl(*server, "import", file, code=1).stdout
    kvctl(*server, "import", "--replace", file)
    assert content(other) == expected

    # RDB version 10 can't store the TTLs of fields.
    assert other.ask("HEXPIRE", "hash", 100000, "FIELDS", 1, "f") == [1]
    assert "--drop-field-ttls" in kvctl(*server, "export", "--rdb-version", 10, tmp_path / "default.rdb", code=1).stderr
    assert "1 hash lost the TTLs" in kvctl(*server, "export", "--drop-field-ttls", tmp_path / "default.rdb").stdout
    assert "already exists" in kvctl(*server, "export", tmp_path / "default.rdb", code=1).stderr
    assert content(load_into_redis(tmp_path / "default.rdb")) == expected

    expiry = other.ask("HPEXPIRETIME", "hash", "FIELDS", 1, "f")
    kvctl(*server, "export", tmp_path / "12.rdb")
    other.ask("FLUSHALL")
    kvctl(*server, "import", tmp_path / "12.rdb")
    assert other.ask("HPEXPIRETIME", "hash", "FIELDS", 1, "f") == expiry
    assert content(other) == expected


def test_strings_of_every_length_encoding_are_imported_or_kept(cluster, new_redis):
    source, node = new_redis("--rdbcompression", "no"), cluster[1]
    values = {str(length): "x" * length for length in (0, 63, 64, 16383, 16384)}
    for name, value in values.items():
        source.ask("SET", name, value)
    words = ["--server", node.endpoint, "import", saved(source)]
    node.ask("RPUSH", "63", "old")
    node.ask("SET", "64", "old", "EX", 100_000)
    report = kvctl(*words, "--json", code=1).json()
    assert (report["imported"], report["kept"], node.ask("TYPE", "63"), node.ask("GET", "64")) == (3, 2, "list", "old")
    kvctl(*words, "--replace")
    assert (node.ask("MGET", *values), node.ask("TTL", "64")) == (list(values.values()), -1)


def test_functions_are_imported_and_exported(cluster, new_redis, load_into_redis, tmp_path):
    def load(server, library, function):
        code = f"#!lua name={library}\nredis.register_function('{function}', function() return '{library}' end)"
        assert server.ask("FUNCTION", "LOAD", code) == library

    source, server, other = new_redis(), ["--server", cluster[1].endpoint], cluster[2]
    load(source, "one", "one")
    load(source, "two", "two")
    source.ask("SET", "k", "v")
    file = saved(source)
    assert "libraries" not in kvctl(*server, "import", "--database", 0, file).stdout
    assert other.ask("FUNCTION", "LIST") == []
    assert "2 of 2 function libraries were loaded" in kvctl(*server, "import", "--replace", file).stdout
    assert other.ask("FCALL", "two", 0) == "two"
    other.ask("DEL", "k")
    assert "  2 libraries already existed with the same code" in kvctl(*server, "import", file).stdout
    other.ask("DEL", "k")
    other.ask("FUNCTION", "DELETE", "two")
    load(other, "two", "changed")
    assert "  1 library already existed with other code" in kvctl(*server, "import", file, code=1).stdout

    # A function of the same name in another library is not replaced.
    other.ask("FUNCTION", "FLUSH")
    load(other, "own", "one")
    assert "first error: ERR Function one already exists" in kvctl(*server, "import", "--replace", file, code=1).stdout

    assert "2 function libraries" in kvctl(*server, "export", tmp_path / "exported.rdb").stdout
    copy = load_into_redis(tmp_path / "exported.rdb")
    assert [copy.ask("FCALL", "one", 0), copy.ask("FCALL", "two", 0), copy.ask("GET", "k")] == ["own", "two", "v"]


def test_importing_a_damaged_file_changes_nothing(new_redis):
    source, target = new_redis(), new_redis()
    source.connect().ask_all([("SET", f"k{number}", f"value {number}") for number in range(100)])
    file = saved(source)
    damaged = bytearray(file.read_bytes())
    damaged[len(damaged) // 2] ^= 1
    cases = [(damaged, "can't import"), (b"something else", "it is not an RDB file"), (b"REDIS0099", "version 99")]
    for tool, module in [("gzip", gzip), ("bzip2", bz2), ("xz", lzma)]:
        cases.append((module.compress(file.read_bytes()), f"'{tool} -dc FILE | kvctl import -'"))
    for data, error in cases:
        file.write_bytes(data)
        assert error in kvctl("--server", target.endpoint, "import", file, code=1).stderr
        assert target.ask("DBSIZE") == 0


def test_supported_keys_are_imported_and_the_rest_is_reported_without_escape_sequences(cluster, tmp_path):
    file = tmp_path / "dump.rdb"

    def write(*records):
        """A record has bytes, given as numbers, and short strings."""
        items = [item for record in records for item in record]
        body = b"".join(bytes([item]) if isinstance(item, int) else bytes([len(item)]) + item.encode() for item in items)
        file.write_bytes(b"REDIS0014" + body + b"\xff" + bytes(8))

    old_library = [246, "lib", "LUA", 0, "code"]
    write(
        [250, "redis-ver", "8.2.\x1b[31m3"],
        old_library,
        [254, 0, 251, 6, 0, 244, 1, 6, 0],  # database 0, its size and a slot's size
        [0, "a", "1"],
        [1, "empty", 0],
        [10, "bad\x1b[2J", "no list"],
        [28, "array", 1, 0, 0, 0, "a"],
        [22, "hash", 1, 0x81, *(4_102_444_800_000).to_bytes(8, "big"), "f", "v"],
        [254, 17, 0, "far", "away"],
        [254, 3, 0, "b", "2"],
    )
    words = ["--server", cluster[1].endpoint, "import", file]
    summary, *details = kvctl(*words, code=1).stdout.splitlines()
    assert summary.startswith(f"imported 3 of 7 keys from '{file}' (RDB version 14, redis 8.2.31m3) in ")
    assert details == [
        "  1 were empty collections and were skipped",
        r'  1 were refused; the first, "bad\x1b[2J": ERR Bad data format: a packed collection is damaged',
        "  skipped 1 as unsupported: function libraries in the Redis 7.0 release candidate format",
        "  skipped 1 as unsupported: arrays",
        "  skipped 1 as unsupported: keys of database 17 (a cluster has 0 to 15)",
        "keys: 7 read, 3 written, left out: 1 empty, 2 unsupported, 1 refused by the target",
    ]
    write(old_library, [0, "c", "3"])
    kvctl(*words, code=1)
    kvctl(*words, "--replace", "--skip-unsupported")
    reads = ["DEL c", "GET a", "HPEXPIRETIME hash FIELDS 1 f", "DBSIZE", "SELECT 3", "GET b"]
    assert cluster[2].connect().ask_all([read.split() for read in reads]) == [1, "1", [4_102_444_800_000], 2, "OK", "2"]


def test_export_does_not_use_the_local_reads_of_the_cluster(cluster, tmp_path):
    node = cluster[1]
    node.ask("SET", "invoice", 17)
    node.ask("CONFIG", "SET", "read-consistency", "local")
    kvctl("--server", node.endpoint, "export", tmp_path / "dump.rdb")
    info = node.info("coracle")
    assert info["local_read_batches"] == info["local_read_fallbacks"] == "0"
    node.ask("ACL", "SETUSER", "default", "-sync")
    assert "NOPERM" in kvctl("--server", node.endpoint, "export", tmp_path / "refused.rdb", code=1).stderr


def test_export_through_the_cluster_port_does_not_omit_other_databases(new_cluster, tmp_path):
    node = new_cluster(nodes=1, listeners=["cluster"]).start()[1]
    node.ask("SET", "a", 1)
    node.ask("COPY", "a", "b", "DB", 3)
    report = kvctl("--server", f"{node.ip}:{node.cluster_port}", "--json", "export", tmp_path / "whole.rdb").json()
    assert report["databases"] == [0, 3]


@pytest.mark.parametrize("shards", [1, 3])
def test_export_has_each_moving_job_once(new_cluster, load_into_redis, tmp_path, shards):
    cluster = new_cluster(shards=shards).start()
    node, lists, done = cluster[1], [f"queue:{number}" for number in range(20)], threading.Event()
    node.ask("MSET", *(word for number in range(20_000) for word in (f"page:{number}", "x" * 50)))
    for number, name in enumerate(lists):
        node.ask("RPUSH", name, *range(100 * number, 100 * number + 100))
    cluster.followers(shards - 1)[-1].stop()

    def work():
        with cluster.leader().connect() as connection:
            while not done.is_set():
                connection.ask_all([("LMOVE", *random.sample(lists, 2), "LEFT", "RIGHT") for _ in range(10)])

    worker = threading.Thread(target=work)
    worker.start()
    try:
        kvctl("--server", cluster.leader().endpoint, "export", tmp_path / "all.rdb", env=os.environ | {"TMPDIR": str(tmp_path)})
    finally:
        done.set()
        worker.join()
    redis = load_into_redis(tmp_path / "all.rdb")
    assert sorted(int(job) for name in lists for job in redis.ask("LRANGE", name, 0, -1)) == list(range(2000))
    assert not list(tmp_path.glob("kvctl-*"))


def test_an_interrupted_export_leaves_nothing(new_cluster, tmp_path):
    cluster, place = new_cluster().up(), tmp_path / "exported"
    for number in range(4):
        cluster[1].ask("SETRANGE", f"large:{number}", 60_000_000, "x")
    place.mkdir()
    tool = Process(*cluster.kvctl_command("export", place / "dump.rdb"), log=tmp_path / "kvctl.log")
    descriptors = Path(f"/proc/{tool.pid}/fd")
    until("the export has started", lambda: any(link.readlink().parent == place for link in descriptors.iterdir()), every=0.005)
    tool.send_signal(signal.SIGINT)
    assert tool.wait(60) == 1
    assert list(place.iterdir()) == []
