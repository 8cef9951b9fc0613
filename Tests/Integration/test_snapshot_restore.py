"""`kvctl snapshot restore`, and how the snapshot commands handle invalid files."""

import shutil

import pytest
from harness import kvctl


@pytest.fixture
def cluster(new_cluster):
    """A local cluster with 53 keys."""
    cluster = new_cluster().up()
    with cluster[1].connect() as client:
        client.ask_all([("SET", f"key:{number}", f"value {number}") for number in range(50)])
        client.ask_all([("RPUSH", "list", f"element {number}") for number in range(300)])
        client.ask("ZADD", "zset", 1.5, "a", 2, "b")
        client.ask("XADD", "stream", "1-1", "field", "value")
    return cluster


@pytest.fixture
def backup(cluster, tmp_path):
    cluster.kvctl("snapshot", "take", tmp_path / "backup")
    return tmp_path / "backup"


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_restored_cluster_of_any_size_has_the_data_of_the_snapshot(backup, new_cluster, tmp_path, nodes):
    new = new_cluster(nodes=nodes)
    report = new.kvctl("snapshot", "restore", "--nodes", nodes, *new.port_options, backup).stdout
    assert "53 keys" in report and "cluster up" in report
    new.kvctl("cluster", "up", "--detach")
    assert [(node.ask("GET", "key:7"), node.ask("LLEN", "list")) for node in new] == [("value 7", 300)] * nodes
    assert new[1].port == new.ports.first and new[1].ask("SET", "new", 1) == "OK"
    new.kvctl("snapshot", "take", tmp_path / "later")
    difference = kvctl("snapshot", "diff", backup, tmp_path / "later").stdout
    assert "different clusters" in difference and "1 key added, 0 removed, 0 changed, 53 unchanged" in difference


def test_restore_overwrites_nothing(cluster, backup, new_cluster, tmp_path):
    def files():
        return sorted(path for path in cluster.directory.iterdir() if path.suffix != ".pid")

    before = files()
    assert "is running" in cluster.kvctl("snapshot", "restore", backup, code=1).stderr
    cluster.down()
    assert "holds cluster" in cluster.kvctl("snapshot", "restore", backup, code=1).stderr
    assert files() == before
    assert "is not empty" in kvctl("--data", tmp_path, "snapshot", "restore", backup, code=1).stderr

    # An interrupted restore leaves a directory that neither starts nor is overwritten.
    broken = new_cluster()
    broken.kvctl("snapshot", "restore", *broken.port_options, backup)
    (broken.directory / "cluster.json").unlink()
    for words in (["cluster", "up", "--detach", *broken.port_options], ["snapshot", "restore", backup]):
        assert "no cluster.json" in broken.kvctl(*words, code=1).stderr


def test_a_partial_snapshot_is_restored_only_with_allow_partial(cluster, tmp_path):
    cluster[3].kill()
    cluster.kvctl("snapshot", "take", "--node", 1, "--timeout", 3000, tmp_path / "partial", code=1)
    restore = ["--data", tmp_path / "restored", "snapshot", "restore"]
    errors = kvctl(*restore, tmp_path / "partial", code=1).stderr
    assert "node 3" in errors and "--allow-partial" in errors and not (tmp_path / "restored").exists()
    report = kvctl(*restore, "--allow-partial", "--nodes", 1, tmp_path / "partial").stdout
    assert "missing: node 3" in report and "may be lost" in report


def with_byte(data, offset, value):
    return data[:offset] + bytes([value]) + data[offset + 1 :]


def flipped(data, offset):
    return with_byte(data, offset, data[offset] ^ 1)


def test_invalid_snapshot_files_are_refused_and_named_in_the_error(cluster, backup, new_cluster, tmp_path):
    later, foreign, bad, restored = (tmp_path / name for name in ("later", "foreign", "bad", "restored"))
    cluster[1].ask("SET", "more", 1)
    cluster.kvctl("snapshot", "take", later)
    new_cluster().start().kvctl("snapshot", "take", foreign)

    def check_refused(path, error):
        for words in (["show"], ["verify"], ["diagram"], ["diff", path], ["restore"]):
            output = kvctl("--data", restored, "snapshot", *words, path, code=1).output
            assert error in output and "passed verification" not in output, words
            assert not restored.exists()

    part, manifest = (backup / "node-2.part").read_bytes(), (backup / "manifest").read_bytes()
    damaged_parts = [flipped(part, len(part) // 2), flipped(part, 20), part[:-4096], part[:-1], part + b"\0", b"", manifest]
    for name, content, error in [
        *(("node-2.part", content, "node-2.part' is damaged") for content in damaged_parts),
        ("node-2.part", (backup / "node-1.part").read_bytes(), "node-2.part' is the part of node 1"),
        ("node-2.part", (later / "node-2.part").read_bytes(), "node-2.part' belongs to snapshot"),
        ("node-2.part", (foreign / "node-2.part").read_bytes(), "node-2.part' does not belong to this"),
        ("node-2.part", with_byte(part, 8, 9), "node-2.part' has format version 9"),
        ("node-2.part", with_byte(part, 8, 0), "node-2.part' has format version 0"),
        *(("manifest", content, "manifest' is damaged") for content in (flipped(manifest, 4200), manifest[:-4096], b"")),
        ("manifest", part, "it holds no manifest"),
        ("manifest", (later / "manifest").read_bytes(), "belongs to snapshot"),
        ("manifest", with_byte(manifest, 8, 9), "manifest' has format version 9"),
    ]:
        shutil.copytree(backup, bad, dirs_exist_ok=True)
        kvctl("snapshot", "verify", bad)
        (bad / name).write_bytes(content)
        check_refused(bad, error)
    (bad / "manifest").unlink()
    check_refused(bad, "it has no manifest")
    check_refused(tmp_path / "nothing", "can't open the snapshot")
    check_refused(cluster.directory, "is not a snapshot")

    # With --allow-partial, a damaged part is skipped.
    third = backup / "node-3.part"
    third.write_bytes(flipped(third.read_bytes(), third.stat().st_size // 2))
    assert "missing: node 3" in kvctl("--data", restored, "snapshot", "restore", "--allow-partial", backup).stdout
    third.unlink()
    assert "the part of node 3 is missing" in kvctl("snapshot", "verify", backup, code=1).stdout
    assert cluster[1].ask("GET", "key:1") == "value 1"
