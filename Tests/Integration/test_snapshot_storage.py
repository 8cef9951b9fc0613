"""A snapshot stores one compressed database for each shard, and derives those of the other nodes."""

import contextlib
import itertools
import os
import shutil
import threading

import pytest
from harness import TAGS, Process, SlowReads, kvctl, require, run, until


def states(snapshot):
    return sorted(snapshot.glob("state-*.zst"))


def nodes(snapshot):
    return kvctl("snapshot", "show", "--json", snapshot).json()["nodes"]


@contextlib.contextmanager
def writing(node):
    """Writes to all shards, in transactions."""
    stop = threading.Event()

    def write():
        with node.connect() as client:
            for step in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
                client.ask("MSET", *(word for tag in TAGS for word in (f"{{{tag}}}{step % 100}", step)))

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@pytest.mark.parametrize("shards", [1, pytest.param(3, marks=pytest.mark.full)])
def test_derived_databases_equal_full_copies_and_the_nodes_own_files(new_cluster, tmp_path, shards):
    cluster = new_cluster(shards=shards).up()
    small, full, plain = tmp_path / "small", tmp_path / "full", tmp_path / "plain"

    def take():
        shutil.rmtree(small, ignore_errors=True)
        id = cluster.kvctl("snapshot", "take", "--json", small).json()["id"]
        recorded = nodes(small)
        applied = [[node["appliedIndex"] for node in recorded[first : first + 3]] for first in range(0, 3 * shards, 3)]
        # A node that is 256 KiB of log ahead has its own database stored.
        is_close = all(max(indexes) - min(indexes) < 200 for indexes in applied)
        return is_close and len({node["digest"] for node in recorded}) > shards and id

    cluster[1].ask("RPUSH", "list", "a", 1)
    cluster.wait_until_ready()
    with writing(cluster[1]):
        id = until("the replicas of a shard record slightly different data", take)
    cluster.kvctl("snapshot", "fetch", "--full-copies", id, full)
    assert (len(states(small)), len(states(full))) == (shards, 3 * shards)

    # Decompressed, the full copies are a snapshot as release 0.5 stored it.
    plain.mkdir()
    shutil.copy(full / "manifest", plain)
    for state in states(full):
        run(require("zstd"), "-d", state, "-o", plain / f"{state.stem.replace('state', 'node')}.part")
    for words in (["show"], ["verify"], ["verify", "--deep"], ["diagram"]):
        assert len({kvctl("snapshot", *words, snapshot).stdout for snapshot in (small, full, plain)}) == 1, words
    difference = kvctl("snapshot", "diff", "--json", small, plain).json()
    for shard in difference.get("shards", [difference]):
        assert [shard["data"][kind]["count"] for kind in ("added", "removed", "changed")] == [0, 0, 0]


def test_only_the_stored_database_is_downloaded_unless_the_nodes_have_restarted(new_cluster, tmp_path):
    cluster = new_cluster().up()
    cluster[1].ask("SET", "large", os.urandom(900_000))
    cluster.wait_until_ready()

    def sent_databases():
        return sum(int(node.info("stats")["total_net_output_bytes"]) // 900_000 for node in cluster.nodes)

    replicated = sent_databases()
    id = cluster.kvctl("snapshot", "take", "--json", tmp_path / "taken").json()["id"]
    assert sent_databases() - replicated == 1
    cluster.kvctl("cluster", "down")
    cluster.up().kvctl("snapshot", "fetch", id, tmp_path / "fetched")
    assert sent_databases() == 3
    assert nodes(tmp_path / "taken") == nodes(tmp_path / "fetched")


def test_a_damaged_state_is_named_and_full_copies_survive_it(new_cluster, tmp_path):
    cluster = new_cluster().up()
    cluster[1].ask("MSET", *(word for number in range(1000) for word in (f"key:{number}", f"value {number} " * 50)))
    # A node that had not applied the write would record it as a log entry, and have a state of its own.
    cluster.wait_until_ready()
    small, full = tmp_path / "small", tmp_path / "full"
    cluster.kvctl("snapshot", "take", small)
    cluster.kvctl("snapshot", "take", "--full-copies", full)
    assert sum(file.stat().st_size for file in small.iterdir()) < 150_000
    restore = ["--data", tmp_path / "restored", "snapshot", "restore", "--allow-partial"]

    [state] = states(small)
    intact = state.read_bytes()
    for content, reason in [
        (intact[: len(intact) // 2], "it is truncated"),
        (intact[:-1], "it is truncated"),
        (b"", "it is truncated"),
        (intact + b"\0", "extra bytes"),
        (bytes(4) + intact[4:], "no zstd header"),
        (intact[:-1] + bytes([intact[-1] ^ 1]), "checksum"),
        (intact[:2000] + bytes(100) + intact[2100:], "is damaged"),
        ((full / state.name).read_bytes(), "it is the state of node"),
        (None, "No such file"),
    ]:
        state.unlink()
        if content is not None:
            state.write_bytes(content)
        for words in (["snapshot", "verify"], restore):
            output = kvctl(*words, small, code=1).output
            assert output.count(f"'{state}' is damaged") == 1 and reason in output

    (full / "state-1.zst").write_bytes(b"")
    report = kvctl(*restore, full).stdout
    assert "missing: node 1" in report and "1,000 keys" in report


@pytest.mark.full
def test_a_download_resumes_after_its_connection_breaks(new_cluster, tmp_path):
    cluster = new_cluster(nodes=1)
    disk = SlowReads(tmp_path, 0)
    cluster[1].environment |= disk.environment
    node, taken, fetched = cluster.start()[1], tmp_path / "taken", tmp_path / "fetched"
    for number in range(20):
        node.ask("SET", number, os.urandom(1_000_000))
    id = cluster.kvctl("snapshot", "take", "--json", taken).json()["id"]

    def sent_bytes():
        return int(node.info("stats")["total_net_output_bytes"])

    before = sent_bytes()
    disk.set_delay(500)
    with Process(*cluster.kvctl_command("snapshot", "fetch", id, fetched)) as tool:
        until("several chunks are requested", lambda: sent_bytes() > before + (3 << 20))
        assert node.ask("CLIENT", "KILL", "TYPE", "normal") >= 1
        disk.set_delay(0)
        assert tool.wait(60) == 0
    assert (fetched / "state-1.zst").read_bytes() == (taken / "state-1.zst").read_bytes()
    kvctl("snapshot", "verify", fetched)


@pytest.mark.full
def test_only_a_restore_holds_the_data_in_ram(new_cluster, tmp_path):
    cluster = new_cluster().up()
    for batch in range(30):
        cluster[1].ask("DEBUG", "POPULATE", 1000, f"key:{batch}", 4000)
    data, backup = int(cluster[1].info("memory")["used_memory"]), tmp_path / "backup"
    for words in (["take", "--timeout", 120_000], ["verify"], ["show"], ["diagram"]):
        run("prlimit", f"--data={data // 2}", *cluster.kvctl_command("snapshot", *words, backup))
    run("prlimit", f"--data={int(data * 1.3)}", *new_cluster().kvctl_command("snapshot", "restore", "--nodes", 1, backup))


@pytest.mark.full
def test_a_database_is_derived_across_a_script_that_needs_several_quotas(new_cluster, tmp_path):
    cluster = new_cluster().up()
    leader, lagging, backup = cluster.leader(), cluster.followers()[0], tmp_path / "backup"

    def take():
        shutil.rmtree(backup, ignore_errors=True)
        with lagging.connect() as client:
            client.ask("DBSIZE")
            lagging.pause()
            client.send(["KV.SNAPSHOT", "TAKE"])
            leader.ask("EVAL", "for i = 1, 12e6 do end return redis.call('incr', 'runs')", 0)
            lagging.resume()
            id = client.read()
        until("the snapshot is finished", lambda: cluster.kvctl("snapshot", "fetch", id, backup, code=None) and backup.exists())
        return len({node["digest"] for node in nodes(backup)}) > 1

    until("a node records before the script", take)
    assert len(states(backup)) == 1
    kvctl("snapshot", "verify", "--deep", backup)
