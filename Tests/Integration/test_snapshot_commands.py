"""Taking, fetching, showing, comparing and scheduling snapshots with kvctl."""

import json
import random
import re
import signal

import pytest
from harness import BIN, HoldingProxy, Process, built, kvctl, run, until


@pytest.fixture
def cluster(new_cluster):
    """A local cluster with 20 keys."""
    cluster = new_cluster().up()
    for number in range(20):
        cluster[1].ask("SET", f"key:{number}", f"value {number}")
    # No database is derived from that of a node that has applied nothing yet.
    cluster.wait_until_ready()
    return cluster


def names(directory):
    return sorted(path.name for path in directory.iterdir())


def test_a_snapshot_is_taken_shown_and_verified(cluster, tmp_path):
    taken = tmp_path / "taken"
    summary = cluster.kvctl("snapshot", "take", "--node", 2, taken).stdout
    assert "complete" in summary and "3 parts" in summary
    shown = kvctl("snapshot", "show", "--json", taken).json()
    assert [node["id"] for node in shown["nodes"]] == [1, 2, 3] and shown["strict"] is True
    assert 20 in [node["keys"] for node in shown["nodes"]]
    assert [node["role"] for node in shown["nodes"]].count("leader") == 1
    assert "channel 1 -> 2" in kvctl("snapshot", "show", taken).stdout
    verified = kvctl("snapshot", "verify", taken).stdout
    assert "ok" in verified and "FAILED" not in verified and " passed verification" in verified
    assert len(cluster.kvctl("snapshot", "list").stdout.splitlines()) == 3

    # Without a leader, a partial snapshot of the remaining node can still be taken. The node waits for the others for three
    # quarters of the timeout, and must store its part in the rest.
    cluster.kill([cluster[1], cluster[3]])
    partial = cluster.kvctl("snapshot", "take", "--node", 2, "--timeout", 3000, tmp_path / "rest", code=1).stdout
    assert "is partial" in partial and re.search("missing: node 1.*node 3", partial)
    kvctl("snapshot", "verify", tmp_path / "rest")


def test_fetch_collects_the_available_parts_and_reports_missing_ones(cluster, tmp_path):
    taken, fetched, place = tmp_path / "taken", tmp_path / "fetched", tmp_path / "place"
    took = cluster.kvctl("snapshot", "take", "--strict", "--node", 2, "--json", taken).json()
    assert (took["outcome"], took["strict"], took["initiator"]) == ("complete", True, 2)
    id, second = took["id"], cluster.kvctl("snapshot", "take", "--node", 2, "--json", tmp_path / "second").json()["id"]
    assert "3 parts" in cluster.kvctl("snapshot", "fetch", id, fetched).stdout
    assert names(taken)[:-1] == ["manifest", "node-1.part", "node-2.part", "node-3.part"]
    for name in names(taken):
        assert (fetched / name).read_bytes() == (taken / name).read_bytes()

    # A failed command reports the reason and leaves no files.
    for words, code, error in [
        (["fetch", 5, place], 1, "no node has snapshot 5"),
        (["fetch", 0, place], 64, "a number above 0"),
        (["fetch", id, taken], 1, "not empty"),
        (["take", taken], 1, "not empty"),
        (["take", "--strict", "--causal", place], 64, "not both"),
        (["take", "--node", 9, place], 64, "no node 9"),
    ]:
        assert error in cluster.kvctl("snapshot", *words, code=code).stderr
        assert not place.exists()
    assert cluster[1].ask("KV.SNAPSHOT", "REMOVE", id) == "OK"
    errors = cluster.kvctl("snapshot", "fetch", id, place, code=1).stderr
    assert "can't fetch the part of node 1" in errors and "no longer" in errors and not place.exists()

    cluster[3].kill()
    rest = cluster.kvctl("snapshot", "fetch", "--allow-missing", id, place, code=1).stdout
    assert "1 part," in rest and "no longer available: node 1" in rest and "node 3" in rest
    assert "the part of node 3 is missing" in kvctl("snapshot", "verify", place, code=1).stdout
    assert "node 1: its part is not in the directory" in kvctl("snapshot", "show", place).stdout

    cluster[2].kill()
    for wanted, error in [(id, "no reachable node has"), (second, "which node 2 started")]:
        errors = cluster.kvctl("snapshot", "fetch", wanted, tmp_path / "other", code=1).stderr
        assert error in errors and "node 3: can't connect" in errors
    assert "node 2: can't connect" in cluster.kvctl("snapshot", "list", code=None).stdout


@pytest.fixture
def half_fetched(new_cluster, tmp_path, cleanup):
    """Starts a fetch from two shards into `half`, and returns its process once it waits for shard 1."""
    cluster = new_cluster(nodes=1, shards=2).up()
    cluster[1].ask("SET", "a", random.randbytes(1 << 20))
    id = cluster.kvctl("snapshot", "take", "--json", tmp_path / "taken").json()["id"]
    # A paused node would be given up before any shard is fetched.
    proxy, file = HoldingProxy(cluster[10001].address, 100_000), cluster.file
    cleanup.callback(proxy.close)
    cleanup.callback(proxy.release.set)
    file["nodes"][1]["client"] = f"127.0.0.1:{proxy.address[1]}"
    (tmp_path / "cluster.json").write_text(json.dumps(file))

    def start(*options):
        words = [built("kvctl"), "--data", tmp_path, "snapshot", "fetch", *options, id, tmp_path / "half"]
        tool = cleanup.enter_context(Process(*words, log=tmp_path / "kvctl.log"))
        until("shard 0 is fetched", (tmp_path / "half/node-1.part").exists)
        return tool

    return start


@pytest.mark.full
def test_a_killed_fetch_leaves_nothing_that_looks_like_a_snapshot(half_fetched, tmp_path):
    half, tool = tmp_path / "half", half_fetched()
    tool.kill()
    assert tool.wait(60) == -signal.SIGKILL
    for words in (["show"], ["verify"], ["diff", tmp_path / "taken"], ["diagram"]):
        assert "it has no manifest" in kvctl("snapshot", *words, half, code=1).stderr
    assert "not empty" in run(*tool.args, code=1).stderr


def expect_clean_interruption(tool, directory):
    tool.send_signal(signal.SIGINT)
    assert tool.wait(60) == 1 and "stopped by a signal" in tool.output()
    assert not directory.exists()


@pytest.mark.full
@pytest.mark.parametrize("options", [[], ["--allow-missing"]])
def test_fetch_cleans_up_when_it_is_interrupted(half_fetched, tmp_path, options):
    expect_clean_interruption(half_fetched(*options), tmp_path / "half")


@pytest.mark.full
def test_take_cleans_up_when_it_is_interrupted(new_cluster, tmp_path):
    cluster, half = new_cluster(nodes=1, shards=2).up(), tmp_path / "half"
    cluster[10001].pause()
    with Process(*cluster.kvctl_command("snapshot", "take", half), log=tmp_path / "kvctl.log") as tool:
        until("the command waits for shard 1", half.exists, every=0.005)
        expect_clean_interruption(tool, half)


def test_diff_and_diagram_show_what_happened(cluster, tmp_path):
    before, after, picture = tmp_path / "before", tmp_path / "after", tmp_path / "picture.svg"
    cluster.kvctl("snapshot", "take", before)
    changes = ["SET key:1 other", "DEL key:2 key:3", "RPUSH list a b", "SELECT 3", "SET there x PXAT 99999999999999"]
    cluster[1].connect().ask_all([change.split() for change in changes])
    cluster.kvctl("snapshot", "take", "--causal", after)
    difference = kvctl("snapshot", "diff", before, after).stdout
    assert "the same cluster" in difference and "2 keys added, 2 removed, 1 changed, 17 unchanged" in difference
    assert '"list": list, 2 elements' in difference
    assert '"key:1": string, 7 bytes' in difference and "-> string, 5 bytes" in difference
    assert 'database 3 "there": string, 1 byte' in difference and ", expires 5138-" in difference
    back = kvctl("snapshot", "diff", "--json", "--keys", 1, after, before).json()["data"]
    assert (back["removed"]["count"], len(back["removed"]["keys"]), back["equal"]) == (2, 1, 17)

    kvctl("snapshot", "diagram", "--output", picture, before)
    svg = picture.read_text()
    assert svg.startswith("<svg ") and svg.endswith("</svg>\n")
    assert "node 3" in svg and 'class="marker"' in svg and "estimated" not in svg
    assert "--replace" in kvctl("snapshot", "diagram", "--output", picture, before, code=1).stderr
    assert kvctl("snapshot", "diagram", before).stdout == svg


@pytest.mark.full
def test_a_schedule_keeps_the_newest_snapshots_and_touches_no_other_files(cluster, tmp_path):
    backups = tmp_path / "backups"
    leftovers = {"20200101T000000Z.unfinished": "node-1.part.77.tmp", "20200101T000000Z-5.removing": "node-1.part"}
    unrelated = {"20200102T000000Z.unfinished": "notes", "20200103T000000Z-7": "manifest", "mine": "manifest"}
    for directory, file in (leftovers | unrelated).items():
        (backups / directory).mkdir(parents=True)
        (backups / directory / file).write_text("x")

    def own():
        return [name for name in names(backups) if name not in leftovers | unrelated and not name.startswith("0-log-")]

    def complete():
        return [name for name in own() if "." not in name and "partial" not in name]

    def count_lines(word):
        return sum(word in line for line in schedule.output().splitlines())

    command = cluster.kvctl_command("snapshot", "schedule", "--every", "1s", "--deep", "--timeout", 700, "--keep", 2, backups)
    schedule = Process(*command, log=tmp_path / "schedule.log")
    until("four snapshots are taken", lambda: count_lines("verified") >= 4)
    # Verified snapshots are removed from the nodes.
    assert re.search(r"snapshot (\d+) of node", schedule.output())[1] not in cluster.kvctl("snapshot", "list").stdout
    assert "another 'kvctl snapshot schedule'" in run(*command, code=1, timeout=60).stderr
    until("two are kept", lambda: len(complete()) == 2)
    output = schedule.output()
    for name in leftovers:
        assert not (backups / name).exists() and f"{name}', which an earlier run left unfinished" in output
    assert all((backups / name).exists() for name in unrelated)
    assert f"did not remove '{backups}/20200103T000000Z-7'" in output and "notes" in output
    assert f"of node {cluster.leader().id}" in output

    # Without a quorum snapshots are partial, and with all nodes down there are none. The complete ones are kept.
    cluster.kill([cluster[1], cluster[2]])
    until("three partial ones are taken", lambda: count_lines("partial") >= 5 and count_lines("has no leader"))
    assert len(complete()) == 2
    cluster[3].kill()
    schedule.wait_for("older snapshots are kept").terminate()
    assert schedule.wait(60) == 0
    assert len(complete()) == 2 and sum(name.endswith("-partial") for name in own()) <= 2
    assert not any(name.endswith(".unfinished") for name in own())
    for name in complete():
        kvctl("snapshot", "verify", backups / name)


@pytest.mark.full
def test_a_schedule_starts_with_a_node_down_and_includes_it_later(cluster, tmp_path):
    cluster[1].kill()
    cluster.wait_until_ready()
    words = ["snapshot", "schedule", "--every", "1s", tmp_path / "backups"]
    assert "--server HOST:PORT,HOST:PORT" in kvctl("--server", cluster[1].endpoint, *words, code=1, timeout=60).stderr
    schedule = Process(BIN / "kvctl", "--server", f"{cluster[1].endpoint},{cluster[2].endpoint}", *words, log=tmp_path / "a.log")
    schedule.wait_for("2 parts")
    cluster[1].start()
    schedule.wait_for("verified, 3 parts").terminate()
    assert schedule.wait(60) == 0
