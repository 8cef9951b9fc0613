"""Nodes serve only at the previous release's cluster version, the floor, and at their own. Older data opens, and rises to the floor."""

import json
from pathlib import Path

import pytest
import transfers
from compatibility import dataset, interrupted
from compatibility.releases import ARCHIVES, FLOOR, NEWEST, RELEASED, SHARDED_ARCHIVES, extract, programs_of, version_of
from compatibility.replay import isolated
from harness import BIN, TAGS, Cluster, Node, until

ADVICE = "go through release 0.7.0, or stop all nodes and upgrade them together"
RELEASE_0_6 = "541c7637"


def each(archives):
    archives = sorted(archives)
    assert archives
    return pytest.mark.parametrize("archive", archives, ids=lambda path: path.name)


def figures(nodes, name: str) -> set[int]:
    return {int(node.info()[name]) for node in nodes}


def wait_for_version(nodes, version: int) -> None:
    until(f"{nodes} have cluster version {version}", lambda: figures(nodes, "cluster_version") == {version})


def last_of_each_shard(cluster: Cluster) -> list[Node]:
    return [cluster.members(shard)[-1] for shard in range(cluster.shards)]


def all_but(cluster: Cluster, missing: list[Node]) -> list[Node]:
    return [node for node in cluster if node not in missing]


@pytest.fixture
def stored_cluster(new_cluster, tmp_path, cleanup):
    """Makes a stopped cluster from an archive, whose nodes the test can start one by one."""

    def stored_cluster(archive: Path) -> Cluster:
        # The data has the ports that the nodes had when it was recorded.
        cleanup.enter_context(isolated())
        extract(archive, tmp_path)
        description = tmp_path / "data/cluster.json"
        facts = json.loads((description if description.exists() else tmp_path / "facts.json").read_text())
        description.unlink(missing_ok=True)
        cluster = new_cluster(tmp_path / "data", shards=facts.get("shards", 1), segment_bytes=1 << 20)
        cluster.id = facts["clusterID"]
        return cluster

    return stored_cluster


# New clusters


def check_commands_and_defaults(nodes: list[Node]) -> None:
    for node in nodes:
        keys = [f"{node.id}:{{{tag}}}" for tag in TAGS]
        node.ask("DEL", *keys)
        assert node.ask("JSON.MSET", *(word for key in keys for word in (key, "$", "{}"))) == "OK"
        assert node.ask("SET", "stock", 1) == node.ask("SET", "stock", 2, "IFEQ", 1) == "OK"
        assert node.ask("BF.ADD", "filter", "item") in (0, 1)
        assert node.ask("CONFIG", "SET", "maxmemory", "1gb") == node.ask("ACL", "SETUSER", "reports", "off") == "OK"
        assert node.ask("CONFIG", "GET", "protected-mode") == ["protected-mode", "yes"]


def lose_founders(cluster: Cluster) -> Cluster | None:
    """Lets the nodes meet, and kills one of each shard. Returns None if an election came first, as it can on a busy machine."""
    for node in cluster:
        node.start()
    for node in cluster:
        for peer in cluster.members(node.shard):
            if peer is not node:
                node.process.wait_for(f"linked with node {peer.id},")
    cluster.kill(last_of_each_shard(cluster))
    if figures(cluster.running(), "raft_term") == {0}:
        return cluster
    cluster.kill()
    return None


@pytest.mark.parametrize(("shards", "hold"), [(1, None), (1, FLOOR), (2, None)])
def test_new_cluster_has_all_commands_and_protected_mode_although_a_founder_died(new_cluster, shards, hold):
    options = ["--election-timeout-ms", "4000..6000", *(["--hold-version", hold] if hold else [])]
    cluster = until(
        "a founder dies before the first election", lambda: lose_founders(new_cluster(shards=shards, options=options)), 300
    )
    survivors = cluster.running()
    cluster.wait_until_ready()
    check_commands_and_defaults(survivors)
    assert figures(survivors, "cluster_version") == {hold or NEWEST}

    for shard in range(shards):
        [successor] = cluster.followers(shard)
        until(f"{successor} leads", lambda node=successor: cluster.kvctl("transfer-leader", "--to", node.id, code=None).code == 0)
    check_commands_and_defaults(survivors)
    check_commands_and_defaults(cluster.start().nodes)
    assert figures(cluster, "cluster_version") == {hold or NEWEST}


# Stored data


@each(archive for archive in ARCHIVES + SHARDED_ARCHIVES if version_of(archive) < FLOOR)
def test_older_data_serves_at_the_floor_until_a_missing_node_returns(stored_cluster, tmp_path, archive):
    cluster = stored_cluster(archive)
    summary = json.loads((tmp_path / "summary.json").read_text())
    present = all_but(cluster, last_of_each_shard(cluster))
    cluster.start(present)
    for node in present:
        until(f"{node} serves", lambda node=node: node.ask("DBSIZE") > 0)
        assert figures([node], "cluster_version") == {FLOOR}
    assert not dataset.differences(summary, dataset.summarize(present[0]))
    filters = [f"new:{{{tag}}}" for tag in TAGS]
    assert [present[-1].ask("BF.ADD", key, "item") for key in filters] == [1] * 3
    assert figures(present, "cluster_version") == {FLOOR}

    wait_for_version(cluster.start().nodes, NEWEST)
    assert cluster[3].ask("DEL", *filters) == 3
    for node in last_of_each_shard(cluster):
        assert not dataset.differences(summary, dataset.summarize(node)), node


@each(RELEASED.glob("interrupted/*-move.tar.xz"))
@pytest.mark.parametrize(
    ("downtime_seconds", "is_complete"), [(0, True), (0, False), (86_400, True)], ids=["at-once", "nodes-missing", "a-day-later"]
)
def test_move_and_transactions_in_older_data_finish(stored_cluster, tmp_path, archive, downtime_seconds, is_complete):
    cluster = stored_cluster(archive)
    interrupted.set_clocks(cluster, json.loads((tmp_path / "facts.json").read_text())["endTime"] + downtime_seconds)
    present = all_but(cluster, [] if is_complete else last_of_each_shard(cluster))
    # Nothing can finish without shard 1.
    cluster.start([node for node in present if node.shard != 1])
    assert figures([cluster.leader(0)], "shard_moving_slots") == {interrupted.MOVING_COUNT}
    assert figures([cluster.leader(2)], "shard_locks") == {1}

    cluster.start([node for node in present if node.shard == 1])
    for name in ("shard_moving_slots", "cross_shard_open", "shard_locks", "shard_parked_commands", "shard_outbox_messages"):
        until(f"{name} is 0", lambda name=name: figures(present, name) == {0}, seconds=120, every=0.1)
    assert figures([cluster.leader(1)], "shard_slots") == {5461 + interrupted.MOVING_COUNT}

    counters = interrupted.COMMITTED + interrupted.UNDECIDED
    outcome = cluster[1].ask("MGET", *counters)
    assert outcome in (["1"] * 3 + ["1"] * 2, ["1"] * 3 + ["0"] * 2), "the undecided transaction may time out, but only as a whole"
    for shard in range(3):
        with cluster.leader(shard).connect() as connection:
            assert sorted(connection.ask("KEYS", "*")) == sorted([*interrupted.STRINGS, interrupted.LIST_KEY, *counters])
            assert connection.ask("MGET", *interrupted.STRINGS) == list(interrupted.STRINGS.values())
            assert connection.ask("LRANGE", interrupted.LIST_KEY, 0, -1) == interrupted.LIST
    with cluster[1].connect() as connection:
        replies = connection.ask_all([["MULTI"], *(["INCR", key] for key in counters), ["EXEC"]])
    assert replies[-1] == [int(value) + 1 for value in outcome]
    wait_for_version(present, NEWEST if is_complete else FLOOR)
    wait_for_version(cluster.start().nodes, NEWEST)


@each(RELEASED.glob("interrupted/*-import.tar.xz"))
def test_live_import_in_older_data_resumes_and_finishes(stored_cluster, new_redis, tmp_path, archive):
    cluster = stored_cluster(archive)
    present = all_but(cluster, last_of_each_shard(cluster))
    cluster.start(present)
    until("the import is active", lambda: figures(present, "import_active") == {1})
    source = new_redis("--dir", tmp_path / "redis")
    counters = [f"counter:{{{tag}}}" for tag in TAGS]
    assert [source.ask("INCR", key) for key in counters] == [2] * 3

    assert "no differences" in cluster.kvctl("import", "--follow", source.endpoint, "--cut-over").output
    assert source.info()["sync_full"] == "0", "the import resumes at its stored position"
    assert cluster[1].ask("MGET", *counters) == ["2"] * 3
    transfers.assert_equal(transfers.contents(source), transfers.contents(cluster[1]))
    until("the import has ended", lambda: figures(present, "import_active") == {0})
    assert figures(present, "cluster_version") == {FLOOR}


# Holds


def files_of(directory: Path) -> dict[Path, bytes]:
    """The stored files. Every process of every release begins the other two anew."""
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file() and path.name not in ("lock", "applying")}


def check_hold_is_refused(node: Node, hold: int) -> None:
    before = files_of(node.data)
    assert node.start("--hold-version", hold).wait() > 0
    assert ADVICE in node.process.output()
    after = files_of(node.data)
    assert not [path for path in before.keys() | after.keys() if before.get(path) != after.get(path)]


@pytest.mark.parametrize(("name", "hold"), [("6-303c14ab", 6), ("6-303c14ab", 7), ("7-b3e9e291", 7), ("7-b3e9e291-sharded", 7)])
def test_hold_below_the_floor_is_refused_before_anything_is_written(stored_cluster, name, hold):
    check_hold_is_refused(stored_cluster(RELEASED / f"{name}.tar.xz")[1], hold)


def test_check_refuses_a_hold_below_the_floor_for_a_new_node(new_cluster):
    node = new_cluster()[1]
    assert node.start("--hold-version", FLOOR - 1, "--check").wait() > 0
    assert ADVICE in node.process.output()


def test_hold_below_the_floor_is_refused_for_a_new_node(new_cluster):
    node = new_cluster(nodes=1)[1]
    node.data.mkdir()
    check_hold_is_refused(node, FLOOR - 1)


@each(archive for archive in ARCHIVES if version_of(archive) == FLOOR)
def test_leftover_hold_has_no_effect_on_data_of_the_previous_release(stored_cluster, tmp_path, archive):
    cluster = stored_cluster(archive)
    for node in cluster:
        node.options += ["--hold-version", FLOOR - 1]
    cluster.start()
    assert not dataset.differences(json.loads((tmp_path / "summary.json").read_text()), dataset.summarize(cluster[1]))
    wait_for_version(cluster.nodes, NEWEST)


def test_leftover_hold_has_no_effect_if_only_the_log_has_the_version(new_cluster):
    cluster = new_cluster(nodes=1)
    node = cluster[1].start("--hold-version", FLOOR)
    until("the node serves", lambda: node.ask("SET", "key", "value"))
    wait_for_version([node], FLOOR)
    node.kill()
    assert not list(node.data.glob("state-*"))
    node.start("--hold-version", FLOOR - 1)
    cluster.wait_until_ready()
    assert node.ask("GET", "key") == "value"
    wait_for_version([node], NEWEST)


# Peers


@pytest.mark.full
@pytest.mark.parametrize("upgraded", [1, 2], ids=["minority", "majority"])
def test_peer_of_release_0_6_is_refused_with_advice_and_no_data_is_harmed(new_cluster, upgraded):
    old_programs = programs_of(RELEASE_0_6)
    cluster = new_cluster(programs=old_programs).start()
    wait_for_version(cluster.nodes, 7)
    keys = {f"key:{number}": str(number) for number in range(100)}
    cluster[1].client().mset(keys)
    for node in cluster:
        assert node.ask("MGET", *keys) == list(keys.values())
        # A node without a quorum applies only what it knows to be committed.
        assert node.ask("SAVE") == "OK"
    cluster.kill()

    new, old = cluster.nodes[:upgraded], cluster.nodes[upgraded:]
    for node in new:
        node.programs = BIN
    for node in cluster:
        node.start()
    for node in cluster:
        node.process.wait_for(ADVICE)
    [alone], majority = sorted([new, old], key=len)
    until("the majority serves", lambda: majority[0].ask("SET", "later", 1))
    for node in majority:
        assert node.ask("MGET", *keys, "later") == [*keys.values(), "1"]
    assert figures(majority, "cluster_version") == {FLOOR if majority is new else 7}
    cluster.kill()

    # Release 0.6.0 opens the data of the node that had no quorum, and no peer can repair it.
    alone.programs = old_programs
    alone.start()
    until(f"{alone} has its keys", lambda: alone.info("keyspace").get("db0", "").startswith(f"keys={len(keys)},"))
    assert figures([alone], "cluster_version") == {7}
    alone.kill()

    # The advice works.
    for node in cluster:
        node.programs = BIN
    wait_for_version(cluster.start().nodes, NEWEST)
    for node in cluster:
        assert node.ask("MGET", *keys, "later") == [*keys.values(), "1"]
