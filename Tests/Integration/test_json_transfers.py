"""JSON documents in files, in live copies and in moves of slots."""

import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import test_rollback
from harness import kvctl
from harness.faults import preloadable
from test_rollback import export_once

follow = test_rollback.follow

RECORDS = {"n": 0, "items": [{"id": number, "name": f"é{number}", "score": number / 4, "none": None} for number in range(6000)]}


def store(node, key, value):
    node.ask("JSON.SET", key, "$", json.dumps(value))


def read(node, key, path="."):
    return json.loads(node.ask("JSON.GET", key, path))


def test_documents_are_exported_imported_and_copied(new_cluster, tmp_path):
    source, target = new_cluster(nodes=1).start()[1], new_cluster(nodes=1).start()[1]
    documents = {"number": 12, "small": {"a": [1.5, "x"]}, "large": RECORDS}
    for key, value in documents.items():
        store(source, key, value)
    store(target, "small", None)
    source.ask("PEXPIREAT", "large", 4102444800123)

    def assert_copied():
        assert {key: read(target, key) for key in documents} == documents
        assert target.ask("PEXPIRETIME", "large") == 4102444800123

    kvctl("--server", source.endpoint, "export", tmp_path / "export.rdb")
    kvctl("--server", target.endpoint, "import", "--replace", tmp_path / "export.rdb")
    assert_copied()
    target.ask("FLUSHALL")
    export_once(source, target)
    assert_copied()


def test_a_document_that_redis_cant_load_fails_every_export(new_cluster, new_redis, tmp_path):
    cluster, other = new_cluster(nodes=1).start(), new_cluster(nodes=1).start()[1]
    node, file = cluster[1], tmp_path / "export.rdb"
    store(node, "brackets", ['"' + "[" * 300])
    node.ask("JSON.SET", "deep", "$", "[" * 127 + "]" * 127)
    assert cluster.kvctl("--json", "export", tmp_path / "127.rdb").json()["keys"] == 2
    node.ask("JSON.SET", "deep", "$", '{"a":' + "[" * 127 + "]" * 127 + "}")
    cluster.kvctl("snapshot", "take", tmp_path / "backup")
    for output in (
        cluster.kvctl("export", file, code=1).output,
        kvctl("snapshot", "export", tmp_path / "backup", file, code=1).output,
        export_once(node, new_redis(), "--exclude", "brackets", code=1),
    ):
        assert 'key "deep": its JSON document has 128 levels' in output
    assert not file.exists()
    export_once(node, other)
    assert read(other, "deep") == read(node, "deep")


def test_the_way_back_reports_a_rounded_float_and_fails_on_other_differences(new_cluster, new_redis, follow, tmp_path):
    node, redis = new_cluster(nodes=1).start()[1], new_redis("--loadmodule", preloadable("json_module", tmp_path))
    store(node, "session", {"seen": 114.13428061603929})
    for seen, code in (("114.13428061603928", 0), ("114.1342806160394", 1)):
        export = follow(node, redis, "--replace")
        redis.ask("RESTORE", "session", 0, dump(node, f'{{"seen":{seen}}}'), "REPLACE")
        status = export.finish(code)
        assert status["differences"] == code
        if code == 0:
            assert status["roundedNumbers"]["first"][0]["key"] == "session"
            assert "except for the last digit of floats in 1 JSON document" in status["message"]


def dump(node, text):
    with node.connect() as connection:
        commands = [["MULTI"], ["JSON.SET", "scratch", "$", text], ["DUMP", "scratch"], ["DEL", "scratch"], ["EXEC"]]
        return connection.ask_all(commands)[-1][1]


def test_a_busy_document_moves_to_another_shard(new_cluster):
    cluster = new_cluster(nodes=1, shards=2).start()
    node, stop = cluster[1], threading.Event()
    store(node, "b", RECORDS)

    def write():
        count = 0
        while not stop.is_set():
            count += 1
            assert node.ask("JSON.NUMINCRBY", "b", ".n", 1) == str(count)
            node.ask("JSON.ARRINSERT", "b", "$.items", 0, node.ask("JSON.ARRPOP", "b", ".items"))
        return count

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            cluster.kvctl("shard", "move", node.ask("CLUSTER", "KEYSLOT", "b"), 1)
        finally:
            stop.set()
    count, items = writer.result(), RECORDS["items"]
    assert count > 0 and read(node, "b") == {"n": count, "items": items[-count % len(items) :] + items[: -count % len(items)]}


@pytest.mark.full
def test_a_document_too_large_for_dump_and_restore_is_copied(new_cluster):
    source, target = (new_cluster(nodes=1, options=["--memory-limit", "128mb"]).start()[1] for _ in range(2))
    parts = [random.randbytes(250_000).hex() for _ in range(56)]
    store(source, "large", {"parts": [], "n": 1})
    for part in parts:
        source.ask("JSON.ARRAPPEND", "large", "$.parts", json.dumps(part))
    export_once(source, target)
    assert "errorstat_OOM" in source.info("errorstats")
    assert [read(target, "large", f".parts[{index}]") for index in range(len(parts))] == parts
    assert read(target, "large", ".n") == 1
