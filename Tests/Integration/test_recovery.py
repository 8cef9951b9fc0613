"""The runbook of docs/guides/recovery.md, and nodes whose data is damaged or gone."""

import json
import re
import shutil
import time

import pytest
from harness import kvctl, until

CRASH_REPORT = "times while applying log entry "
FIRST_SEGMENT = "log-0000000000000001"


def files_of(cluster):
    return {path: path.read_bytes() for node in cluster for path in node.data.iterdir() if path.is_file()}


def write_twenty_entries(cluster):
    for number in range(20):
        cluster[1].ask("SET", f"key:{number}", "value")


def damage_log(node, block):
    """Overwrites a frame header. A block may have padding after its records, where damage would go unnoticed."""
    with (node.data / FIRST_SEGMENT).open("r+b") as file:
        file.seek(block * 4096 + 40)
        file.write(b"damage")


@pytest.mark.full
@pytest.mark.parametrize(("later_writes", "left_out"), [(3, "4 client commands"), (0, "1 client command")])
def test_a_cluster_is_rebuilt_without_the_entry_that_crashes_it(new_cluster, later_writes, left_out):
    """The nodes restart with less memory than a committed entry needs.

    If later writes have recorded its commit, the entry crashes them during start-up; otherwise after the election.
    """
    old = new_cluster().start()
    client = old[1].connect()
    client.ask("SET", "before", 1)
    assert client.ask("SETBIT", "huge", 1 << 31, 1) == 0
    for _ in range(later_writes):
        client.ask("INCR", "after")
    old.kill()
    for node in old:
        node.wrapper, node.environment = ["prlimit", "--core=0", f"--data={200 << 20}"], {"SWIFT_BACKTRACE": "enable=no"}
        # The harness fails a test whose usual logs show a crash.
        node.log_path = old.directory / f"crashing-{node.id}.log"

    def restart_and_find_reports():
        for node in old:
            if not node.is_running:
                node.start().expect_exit()
        lines = [re.findall(f".*{CRASH_REPORT}.*", node.log()) for node in old]
        reports = [found[-1] for found in lines if found]
        return len(reports) >= 2 and reports

    report = until("a majority reports the entry", restart_and_find_reports)[0]
    for node in old:
        node.process.close()
    assert "SETBIT huge 2147483648 1 (database 0, from a client of node 1)" in report
    index = re.search(r"--to-index (\d+)", report)[1]

    new, originals = new_cluster(), files_of(old)
    output = new.kvctl("recover", "--to-index", index, *new.port_options, *(node.data for node in old)).stdout
    assert "SETBIT huge" in output and left_out in output
    is_unchanged = files_of(old) == originals
    assert is_unchanged
    assert new.up().kvctl("--raw", "keys", "*").stdout == "before\n"
    new.kvctl("set", "again", 1)


def test_ordinary_kills_are_not_reported_as_crashes(new_cluster):
    cluster = new_cluster(nodes=1).start()
    for _ in range(4):
        client = cluster[1].connect()
        client.ask("SET", "key", 1)
        client.send(*[["INCR", "counter"]] * 500)
        cluster.kill()
        cluster.start()
    assert CRASH_REPORT not in cluster[1].log()


def test_a_mistaken_command_is_found_and_undone_by_time(new_cluster, tmp_path):
    old, new = new_cluster().up(), new_cluster(nodes=1)
    new.directory.rename(tmp_path / "empty")
    old[1].ask("SET", "greeting", "héllo\n")
    written = time.time()
    until("the clock has advanced", lambda: time.time() > written + 0.01)
    old[1].ask("FLUSHALL")
    assert "is running" in new.kvctl("recover", old.directory, code=1).stderr
    old.down()

    node = old[1].data
    listed = map(json.loads, kvctl("log", "inspect", "--commands", "--json", node).stdout.splitlines())
    assert ["SET", "greeting", r"h\xc3\xa9llo\n"] in [line.get("arguments") for line in listed]
    lines = kvctl("log", "inspect", "--commands", node).stdout.splitlines()
    moment = next(line for line in lines if "SET greeting" in line).split()[2]
    for words, code, error in [
        (["--to-index", 1000, old.directory], 1, "the log ends with entry"),
        ([node], 1, "--allow-minority"),
        (["--to-index", 1, "--to-time", moment, old.directory], 64, "not both"),
        ([node, node], 1, "name each node once"),
        (["--to-time", "2026-02-30T00:00:00Z", old.directory], 64, "a time in UTC"),
        (["--data", node / "inside/new", old.directory], 64, "must not be modified"),
        ([node, "--to-index", 1], 64, "options go before"),
        ([tmp_path / "empty"], 1, "can't read the node directory"),
    ]:
        assert error in new.kvctl("recover", *words, code=code).stderr
        assert not new.directory.exists()
    report = new.kvctl("recover", "--json", "--nodes", 1, "--to-time", moment, old.directory).json()
    assert [command["arguments"] for command in report["leftOut"]["first"]] == [["FLUSHALL"]]
    assert new.up()[1].ask("GET", "greeting") == "héllo\n"


def test_log_inspect_detects_damage(new_cluster):
    cluster = new_cluster().up()
    write_twenty_entries(cluster)
    cluster.down()
    kvctl("log", "inspect", cluster[1].data)
    damage_log(cluster[1], block=6)
    assert FIRST_SEGMENT in kvctl("log", "inspect", cluster[1].data, code=1).output


def test_a_node_exits_when_its_directory_is_removed(new_cluster):
    """Otherwise it would keep writing to its open files."""
    cluster = new_cluster().up()
    cluster[2].expect_exit()
    shutil.rmtree(cluster[2].data)
    until("node 2 has exited", lambda: cluster.status()[2]["state"] == "stopped")
    assert "the data directory was removed" in cluster[2].log()
    cluster.kvctl("set", "invoice", 17)
    cluster.kvctl("cluster", "start", 2)
    cluster.down()


@pytest.mark.full
def test_one_damaged_node_does_not_stop_the_cluster_and_data_loss_is_reported(new_cluster, tmp_path):
    cluster = new_cluster().up()
    write_twenty_entries(cluster)
    cluster.down()

    # The first time, the node repairs itself.
    damage_log(cluster[2], block=5)
    cluster.up()
    assert (cluster[2].data / "damaged" / FIRST_SEGMENT).exists() and (cluster[2].data / "damaged/identity").exists()
    until("node 2 votes", lambda: cluster.kvctl("transfer-leader", "--to", 2, code=None).code == 0)
    for number in range(20):
        assert cluster[2].ask("GETSET", f"key:{number}", "other") == "value"
    cluster.down()

    damage_log(cluster[2], block=5)
    up = cluster.kvctl("cluster", "up", "--detach")
    cluster[2].expect_exit()
    assert "leader" in up.stdout and "node 2 failed to start" in up.stderr and "move the directory away" in up.stderr
    assert cluster.kvctl("dbsize").stdout == "20\n" and cluster.status()[2]["state"] == "stopped"
    cluster[2].data.rename(tmp_path / "away")
    cluster.start([cluster[2]]).down()

    # The quorum is lost.
    for id in (1, 2):
        shutil.rmtree(cluster[id].data)
    cluster[3].start()
    assert "missing: node 1" in cluster.kvctl("snapshot", "take", "--timeout", 3000, tmp_path / "rescued", code=1).stdout
    cluster.down()
    new = new_cluster()
    new.kvctl("snapshot", "restore", "--allow-partial", tmp_path / "rescued")
    assert new.up().kvctl("dbsize").stdout == "20\n"
    new.down()

    # All data is lost, and `cluster up` must not silently create a new cluster.
    for node in new:
        shutil.rmtree(node.data)
    assert "had data, but" in new.kvctl("cluster", "up", "--detach", code=1).stderr
