"""Tools for Redis on several shards."""

from harness import TAGS, require, run, until


def test_cluster_backup_and_info_cover_all_shards(new_cluster, tmp_path):
    cluster = new_cluster(nodes=1, shards=3, listeners=["cluster"]).start()
    node = cluster.leader()
    keys = [f"{{{tag}}}:saved" for tag in TAGS]
    for key in keys:
        node.ask("SET", key, "value")
    until("INFO counts the keys of all shards", lambda: node.info("keyspace").get("db0", "").startswith(f"keys={len(keys)},"))

    backup = tmp_path / "backup"
    backup.mkdir()
    run(require("redis-cli"), "--cluster", "backup", f"{node.ip}:{node.cluster_port}", backup)
    files = [path.read_bytes() for path in backup.glob("*.rdb")]
    assert sorted([key for key in keys if key.encode() in file] for file in files) == sorted([key] for key in keys)
