"""When a disk fills, writes that grow the data are refused first. The node recovers by itself once there is free space."""

import contextlib
import http.client
import os
import re

import pytest
from harness import SmallDisk, kvctl, until


@pytest.fixture
def new_disk(tmp_path, cleanup):
    return lambda megabytes, name="disk": cleanup.enter_context(SmallDisk(tmp_path / name, megabytes))


@pytest.fixture
def start_on(new_cluster):
    """Starts a cluster whose last node has its data on the disk."""

    def start(disk, nodes):
        cluster = new_cluster(nodes=nodes, listeners=["http"])
        cluster[nodes].data = disk.path / "data"
        return cluster.start()

    return start


def value(number):
    return f"{number}-" + "v" * 10_000


def reserve_of(node):
    with contextlib.closing(http.client.HTTPConnection(node.ip, node.http_port, timeout=60)) as connection:
        connection.request("GET", "/metrics")
        return re.search(rb"\ncoracle_disk_reserve_bytes (\d+)", connection.getresponse().read())[1]


def fill(node):
    """Writes until the node replies DISKFULL. Returns the number of acknowledged writes.

    The node measures its disk several times a second. A client that didn't wait for that would write far into the reserve.
    """
    client = node.connect()
    for batch in range(0, 10_000, 25):
        reserve = reserve_of(node)
        for number in range(batch, batch + 25):
            if error := client.refusal("SET", f"key:{number}", value(number)):
                assert error.startswith("DISKFULL node 1 has ")
                return number
        until("the node has measured its disk", lambda reserve=reserve: reserve_of(node) != reserve)
    pytest.fail("the disk does not become full")


def test_growth_is_refused_and_deleting_frees_space(new_disk, start_on):
    disk = new_disk(32)
    (disk.path / "filler").write_bytes(bytes(12 << 20))
    cluster = start_on(disk, nodes=1)
    client = cluster[1].connect()
    count = fill(cluster[1])
    assert count > 100
    # The behaviour is the same after a restart.
    for _ in range(2):
        assert client.ask("GET", f"key:{count - 1}") == value(count - 1)
        assert client.ask("MULTI") == "OK"
        assert client.refusal("APPEND", "key:0", "more").startswith("DISKFULL ")
        assert client.refusal("EXEC").startswith("EXECABORT ")
        assert client.ask("EXPIRE", "key:0", 1000) == 1
        cluster.kill()
        client = cluster.start()[1].connect()
        error = until("writes are refused again", lambda client=client: client.refusal("SET", "more", 1), every=0.005)
        assert error.startswith("DISKFULL ")
    for number in range(10, count):
        assert client.ask("DEL", f"key:{number}") == 1
    until("writes are accepted again", lambda: client.ask("SET", "more", 1))
    for number in range(10):
        assert client.ask("GET", f"key:{number}") == value(number)
    assert client.ask("DBSIZE") == 11

    fill(cluster[1])
    (disk.path / "filler").unlink()
    until("the node notices space that was freed outside it", lambda: client.ask("SET", "more", 2))
    cluster.check_serving()


@pytest.mark.full
def test_repeated_snapshots_do_not_stop_writes(new_disk, start_on, tmp_path):
    """Eight parts of 4 MB do not fit beside the data and the reserve."""
    cluster = start_on(new_disk(48), nodes=1)
    node = cluster[1]
    # A burst of large writes would raise the reserve until the next measurement, and leave no space for a part.
    assert node.ask("DEBUG", "POPULATE", 400, "key", 10_000) == "OK"
    for round in range(10):
        cluster.kvctl("snapshot", "take", tmp_path / f"backup-{round}")
        assert node.ask("SET", "round", round) == "OK"
    assert "to keep the disk reserve free" in node.log() and "refused" not in node.log()


def test_writes_that_add_no_data_cannot_fill_the_disk_permanently(new_disk, start_on):
    """Commands that are still allowed fill the log, which the node then compacts."""
    cluster = start_on(new_disk(40), nodes=1)
    client = cluster[1].connect()
    fill(cluster[1])
    for _ in range(1500):
        client.refusal("PUBLISH", "chat", "m" * 50_000)
    until("data can be deleted", lambda: client.ask("DEL", "key:1") == 1)
    until("FLUSHALL is accepted", lambda: client.ask("FLUSHALL"))
    until("writes are accepted again", lambda: client.ask("SET", "more", 1))
    cluster.check_serving()


@pytest.mark.parametrize("count", [300, 1200])
def test_the_cluster_continues_with_one_full_disk_and_that_node_catches_up(new_disk, start_on, count):
    """With the larger count, the entries that the node has missed don't fit on its disk."""
    disk = new_disk(48)
    filler = disk.path / "filler"
    filler.write_bytes(bytes(26 << 20))
    cluster = start_on(disk, nodes=3)
    writer = cluster[1].connect()

    def write(numbers):
        for number in numbers:
            assert writer.ask("SET", f"large:{number % 10}", f"{number}-" + "v" * 100_000) == "OK"

    with contextlib.suppress(OSError), filler.open("ab") as file:
        file.write(bytes(48 << 20))
    write(range(200))
    cluster[3].process.wait_for("no space left for the next log segment")
    write(range(200, count))
    filler.unlink()
    until("node 3 has caught up", lambda: cluster[3].ask("GET", "large:9") == f"{count - 1}-" + "v" * 100_000)
    cluster.check_serving()


@pytest.mark.full
def test_a_full_disk_during_a_snapshot_leaves_no_files_and_stops_no_node(new_disk, start_on, tmp_path):
    # The node's disk is so large that the node doesn't run low early and write a state file by itself.
    operators_disk, nodes_disk = new_disk(4, "operator"), new_disk(96)
    cluster = start_on(nodes_disk, nodes=3)
    for number in range(100):
        cluster[1].ask("SET", f"large:{number}", os.urandom(60_000))
    cluster.wait_until_ready()

    errors = cluster.kvctl("snapshot", "take", operators_disk.path / "backup", code=1).stderr
    assert "state-" in errors and "no space left" in errors.lower() and "snapshot fetch" in errors
    assert list(operators_disk.path.iterdir()) == []

    nodes_disk.leave_free(3)
    partial = cluster.kvctl("snapshot", "take", "--node", 1, "--timeout", 4000, tmp_path / "partial", code=1)
    assert "node 3: could not record its state" in partial.stdout
    kvctl("snapshot", "verify", tmp_path / "partial")
    assert cluster[1].ask("SET", "after", 1) == "OK"
    nodes_disk.resize(96)
    cluster.wait_until_ready()
    cluster.check_serving()
    assert "3 parts" in cluster.kvctl("snapshot", "take", "--node", 3, tmp_path / "complete").stdout
