"""Bloom filters with real processes and clients. `Tests/CommandsTests/Filter` has the replies."""

import pytest
import test_rollback
from harness import TAGS, kvctl

ITEMS = [f"item{number}" for number in range(500)]


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_filter_is_used_through_any_shard_and_renamed_across_them(new_cluster, protocol):
    client = new_cluster(shards=3, nodes=1).start()[1].client(protocol=protocol)
    keys = [f"filter{{{tag}}}" for tag in TAGS]
    for key in keys:
        client.execute_command("BF.RESERVE", key, 1e-9, 100)
        assert all(client.bf().madd(key, *ITEMS))
    client.delete(keys[1])
    # This one travels in fragments.
    client.execute_command("BF.RESERVE", keys[1], 1e-9, 500_000)
    client.bf().add(keys[1], "large")
    client.rename(keys[1], keys[2])
    client.rename(keys[0], keys[1])
    assert all(client.bf().mexists(keys[1], *ITEMS))
    assert client.bf().mexists(keys[2], "large", ITEMS[0]) == [1, 0]


def test_filters_are_exported_imported_and_copied(new_cluster, tmp_path):
    source, target = (new_cluster(nodes=1).start()[1] for _ in range(2))
    target.client().execute_command("BF.RESERVE", "small", 0.1, 1)
    # The large one exceeds what an import sends in one RESTORE.
    for key, capacity in (("small", 10), ("large", 13_000_000)):
        source.client().execute_command("BF.RESERVE", key, 0.01, capacity)
        source.ask("BF.MADD", key, *ITEMS)

    def assert_copied():
        for key in ("small", "large"):
            assert target.ask("BF.MEXISTS", key, *ITEMS) == [1] * len(ITEMS)
            assert target.client().bf().scandump(key, 0) == source.client().bf().scandump(key, 0)

    assert "2 Bloom filters" in kvctl("--server", source.endpoint, "export", tmp_path / "export.rdb").output
    kvctl("--server", target.endpoint, "import", "--replace", tmp_path / "export.rdb")
    assert_copied()
    target.ask("FLUSHALL")
    test_rollback.export_once(source, target)
    assert_copied()
