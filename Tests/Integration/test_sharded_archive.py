"""The log archives of a sharded cluster: restores to random times, changes of the shards, and a dead shard."""

import datetime
import functools
import json
import random
import re
import shutil
import time

import pytest
from harness import TAGS, Cluster, Process, kvctl, until
from workloads import bank
from workloads.bank import SHARDS, Client

pytestmark = pytest.mark.full
KEYS = [f"key:{{{tag}}}" for tag in TAGS]


class Schedule:
    def __init__(self, cluster, work, cleanup, *options):
        self.work, self.path = work, work / "backups"
        self.source = [self.path]
        command = cluster.kvctl_command("snapshot", "schedule", *(options or ("--every", "1h")), self.path)
        self.process = cleanup.enter_context(Process(*command, log=work / "schedule.log")).wait_for("verified")

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0

    def find(self, key):
        lines = kvctl("--json", "log", "inspect", "--find-key", key, self.path, code=None).output.splitlines()
        return [json.loads(line) for line in lines if line.startswith("{")]

    def restored(self, shards, *options):
        """A restored cluster that is not started yet, for a `with` block."""
        for path in self.work.glob("restored*"):
            shutil.rmtree(path)
        copy = Cluster(self.work / "restored", nodes=1, shards=shards, options=["--segment-bytes", "1mb"])
        copy.kvctl("snapshot", "restore", "--nodes", 1, *copy.port_options, *options, *self.source)
        return copy


def moment(seconds):
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).isoformat(timespec="milliseconds")


def mark(cluster, schedule, value):
    """Sets the keys. Returns a time after that, and before any later write."""
    assert cluster[1].ask("MSET", *(word for key in KEYS for word in (key, value))) == "OK"
    time.sleep(0.05)
    now = time.time()

    def is_archived():
        # Only a later entry proves it, and a single shard writes none by itself.
        if not cluster.members(1):
            cluster[1].ask("DEL", "nothing")
        archives = kvctl("--json", "snapshot", "verify", schedule.path, code=None).json()["archives"]
        ends = {archive["shard"]: archive["restorable"][-1]["lastTime"] for archive in archives if archive["restorable"]}
        return all(ends.get(node.shard, 0) > now * 1000 + 1 for node in cluster)

    until("every archive has passed that time", is_archived, ignoring=(ValueError,))
    return moment(now)


def counter(shard):
    return f"counter:{{{TAGS[shard]}}}"


def count(cluster, connections, _connection, step):
    """Increments one counter after the other. All steps go through one node, which keeps their order whatever the clocks do."""
    if not connections:
        connections.append(cluster[1].connect())
    try:
        connections[0].ask("KV.ONCE", f"count:{step}", "INCR", counter(step % len(SHARDS)))
    except OSError:
        connections.pop().close()
        raise


@pytest.mark.parametrize(("source", "restores"), [("local", 50), ("remote", 20)])
def test_bank_balances_at_random_times_under_kills_and_moves(new_cluster, cleanup, tmp_path, request, source, restores):
    remote = ["--remote", request.getfixturevalue("object_store").remote] if source == "remote" else []
    cluster = new_cluster(shards=len(SHARDS)).start()
    with cluster[1].connect() as connection:
        bank.open_accounts(connection)
    schedule = Schedule(cluster, tmp_path, cleanup, "--every", "10s", "--keep", 1000, *remote)
    clients = [Client(cluster, step.__name__, step) for step in bank.STEPS]
    clients.append(Client(cluster, "counter", functools.partial(count, cluster, [])))
    cleanup.callback(lambda: [client.stop.set() for client in clients])
    first = time.time()
    for number in range(6):
        slots = number * 2500
        cluster.kvctl("shard", "move", f"{slots}-{slots + 1999}", (number // 2 + 1) % len(SHARDS))
        victim = cluster.leader(number % len(SHARDS))
        cluster.kill([cluster[2] if victim.id == 1 else victim])
        goal = clients[-1].acknowledged + 30
        until("the clients continue", lambda goal=goal: clients[-1].failure or clients[-1].acknowledged >= goal)
        cluster.start()
    last = time.time()
    for client in clients:
        client.stop.set()
    until("the clients stop", lambda: not any(client.is_alive() for client in clients))
    assert not [client.failure for client in clients if client.failure]
    mark(cluster, schedule, "end")
    schedule.stop()
    cluster.kill()
    if remote:
        for path in [schedule.path, *(node.data for node in cluster)]:
            shutil.rmtree(path)
        schedule.source = ["--from-remote", remote[1]]

    totals = []
    for seconds in sorted(random.uniform(first, last) for _ in range(restores)):
        with schedule.restored(len(SHARDS), "--until", moment(seconds)) as copy:
            keys = [*bank.ACCOUNTS, *map(counter, SHARDS)]
            node = copy.up()[1]
            values = until("the accounts can be read", lambda node=node, keys=keys: node.ask("MGET", *keys))
            bank.check_total(values[: len(bank.ACCOUNTS)])
            counts = [int(value or 0) for value in values[len(bank.ACCOUNTS) :]]
            assert counts == sorted(counts, reverse=True), moment(seconds)
            assert counts[0] - counts[-1] <= 1, moment(seconds)
            totals.append(sum(counts))
    assert totals == sorted(totals)
    assert totals[0] < totals[-1]


def test_archive_continues_while_shards_are_added_and_removed(new_cluster, cleanup, tmp_path):
    cluster = new_cluster(nodes=1, spare=1).up()
    schedule = Schedule(cluster, tmp_path, cleanup)
    points = [(1, "unsharded", mark(cluster, schedule, "unsharded"))]
    cluster.kvctl("cluster", "add-shard", "--observe", 0, "--force")
    cluster.kvctl("shard", "rebalance")
    until("the new shard has a snapshot", lambda: list(schedule.path.glob("2*Z-*/node-10001.part")))
    points.append((2, "grown", mark(cluster, schedule, "grown")))
    cluster.kvctl("cluster", "remove-shard")
    points.append((1, "shrunk", mark(cluster, schedule, "shrunk")))
    schedule.stop()
    assert "can't restore" not in kvctl("snapshot", "verify", schedule.path).output
    for shards, value, point in points:
        with schedule.restored(shards, "--until", point) as copy:
            assert (copy.up()[1].ask("MGET", *KEYS), len(copy.nodes)) == ([value] * len(KEYS), shards)


def test_healthy_shards_are_backed_up_and_exported_while_one_is_dead(new_cluster, cleanup, tmp_path):
    cluster = new_cluster(nodes=1, shards=len(SHARDS)).start()
    schedule = Schedule(cluster, tmp_path, cleanup, "--every", "1s", "--keep", 2)
    mark(cluster, schedule, "before")
    cluster.kill(cluster.members(1))
    schedule.process.wait_for("shard 1 has no quorum of parts")
    cluster[1].ask("SET", f"late:{{{TAGS[2]}}}", 1)
    until("the write is archived", lambda: schedule.find(f"late:{{{TAGS[2]}}}"))
    kept = schedule.process.output().count("shard 1 has no quorum of parts")
    schedule.process.wait_for("shard 1 has no quorum of parts", kept + 6)
    schedule.stop()

    def exported(shard, source):
        options = ["--replace", "--allow-partial", "--shard", shard, source, tmp_path / "shard.rdb"]
        return kvctl("--json", "snapshot", "export", *options).json()["keys"]

    assert [exported(shard, schedule.path) for shard in SHARDS] == [1, 1, 2]
    assert exported(2, max(schedule.path.glob("2*-partial"))) == 2
    # Retention has kept the other shards' logs of the time at which shard 1 died.
    with schedule.restored(len(SHARDS), "--until", "latest") as copy:
        assert copy.up()[1].ask("MGET", *KEYS) == ["before"] * len(KEYS)


def test_end_of_the_printed_range_can_be_restored(new_cluster, cleanup, tmp_path):
    cluster = new_cluster(nodes=1, shards=len(SHARDS)).start()
    schedule = Schedule(cluster, tmp_path, cleanup)
    mark(cluster, schedule, "last")
    schedule.stop()
    end = re.search(r"shards can be restored from \S+ to (\S+)", kvctl("snapshot", "verify", schedule.path).output)[1]
    with schedule.restored(len(SHARDS), "--until", end) as copy:
        assert copy.up()[1].ask("MGET", *KEYS) == ["last"] * len(KEYS)


def test_lag_of_each_archive(new_cluster, cleanup, tmp_path):
    """Prints how long a write takes to reach its archive. The times include starting kvctl, and are not asserted."""
    cluster = new_cluster(shards=len(SHARDS)).start()
    schedule = Schedule(cluster, tmp_path, cleanup)
    for shard in SHARDS:
        lags = []
        for number in range(10):
            key = f"marker:{number}:{{{TAGS[shard]}}}"
            cluster[1].ask("SET", key, 1)
            began = time.monotonic()
            assert until(f"{key} is archived", lambda key=key: schedule.find(key))[0]["shard"] == shard
            lags.append(time.monotonic() - began)
        print(f"shard {shard}: at most {max(lags) * 1000:.0f} ms behind")
    cluster[1].ask("SET", KEYS[1], "last")
    schedule.stop()
    with schedule.restored(len(SHARDS), "--until", "latest") as copy:
        assert (copy.up()[1].ask("DBSIZE"), copy[1].ask("GET", KEYS[1])) == (31, "last")


def test_flush_is_undone_with_the_audit_line_of_any_shard(new_cluster, cleanup, tmp_path):
    cluster = new_cluster(nodes=1, shards=len(SHARDS)).start()
    schedule = Schedule(cluster, tmp_path, cleanup)
    mark(cluster, schedule, "kept")
    cluster[10001].ask("FLUSHALL")
    mark(cluster, schedule, "later")
    schedule.stop()
    for node in cluster:
        index, shard = re.search(r"audit: FLUSHALL.* in log entry (\d+) of shard (\d+)", node.log()).groups()
        with schedule.restored(len(SHARDS), "--shard", shard, "--until-index", int(index) - 1) as copy:
            assert copy.up()[1].ask("MGET", *KEYS) == ["kept"] * len(KEYS)


def roll_back(cluster, schedule, nodes):
    """The nodes lose the value `newer`, which is archived."""
    cluster.kill(nodes)
    for node in nodes:
        shutil.copytree(node.data, f"{node.data}.older")
    cluster.start()
    mark(cluster, schedule, "newer")
    cluster.kill(nodes)
    for node in nodes:
        shutil.rmtree(node.data)
        shutil.move(f"{node.data}.older", node.data)
        node.start()


def test_latest_point_is_a_snapshot_if_the_archives_end_before_it(new_cluster, cleanup, tmp_path):
    cluster = new_cluster(nodes=1, shards=len(SHARDS)).start()
    schedule = Schedule(cluster, tmp_path, cleanup)
    mark(cluster, schedule, "old")
    schedule.stop()
    cluster[1].ask("MSET", *(word for key in KEYS for word in (key, "new")))
    Schedule(cluster, tmp_path, cleanup, "--every", "1h", "--no-archive").stop()
    with schedule.restored(len(SHARDS), "--until", "latest") as copy:
        assert copy.up()[1].ask("MGET", *KEYS) == ["new"] * len(KEYS)


def test_rolled_back_shard_leaves_the_backups_together(new_cluster, cleanup, tmp_path):
    cluster = new_cluster(nodes=1, shards=len(SHARDS)).start()
    schedule = Schedule(cluster, tmp_path, cleanup, "--every", "2s")
    roll_back(cluster, schedule, cluster.members(1))
    schedule.process.wait_for("older snapshots are kept: shard 1 has returned from an older copy", 2)
    schedule.stop()
    assert not list(schedule.path.glob(".replaced-*"))
    with schedule.restored(len(SHARDS), "--until", "latest") as copy:
        assert copy.up()[1].ask("MGET", *KEYS) == ["newer"] * len(KEYS)


def test_rolled_back_cluster_moves_all_backups_together(new_cluster, cleanup, tmp_path):
    cluster = new_cluster(nodes=1, shards=len(SHARDS)).start()
    schedule = Schedule(cluster, tmp_path, cleanup)
    roll_back(cluster, schedule, cluster.nodes)
    schedule.process.wait_for("does not continue the earlier ones").wait_for("verified", 3)
    mark(cluster, schedule, "other")
    schedule.stop()
    [earlier] = schedule.path.glob(".replaced-*")
    for path, value in ((earlier, "newer"), (min(schedule.path.glob("0-log-*")), "other")):
        schedule.source = [path]
        with schedule.restored(len(SHARDS), "--until", "latest") as copy:
            assert copy.up()[1].ask("MGET", *KEYS) == [value] * len(KEYS)


def test_backups_from_before_an_empty_restart_can_be_restored(new_cluster, cleanup, tmp_path):
    cluster = new_cluster(nodes=1, shards=len(SHARDS)).start()
    schedule = Schedule(cluster, tmp_path, cleanup)
    mark(cluster, schedule, "old")
    schedule.stop()
    cluster.kill()
    for node in cluster:
        shutil.rmtree(node.data)
    cluster.start()
    assert cluster[1].ask("MSET", *(word for key in KEYS for word in (key, "new"))) == "OK"
    # It begins to archive the new logs before its first snapshot reveals the loss.
    schedule = Schedule(cluster, tmp_path, cleanup)
    schedule.process.wait_for("does not continue the earlier ones")
    schedule.stop()
    [earlier] = schedule.path.glob(".replaced-*")
    schedule.source = [earlier]
    with schedule.restored(len(SHARDS), "--until", "latest") as copy:
        assert copy.up()[1].ask("MGET", *KEYS) == ["old"] * len(KEYS)
    assert f"earlier backups are in '{earlier}'" in kvctl("snapshot", "verify", schedule.path, code=None).stderr


@pytest.mark.parametrize("options", [[], ["--no-archive"]], ids=["archive", "no archive"])
def test_an_empty_restart_is_noticed_although_terms_and_indexes_have_grown(new_cluster, cleanup, tmp_path, options):
    cluster = new_cluster(nodes=1, shards=2)

    def start_empty():
        """Returns the shards' first terms, which are random, up to about 65,536."""
        cluster.kill()
        for node in cluster:
            shutil.rmtree(node.data, ignore_errors=True)
        return [int(node.info()["raft_term"]) for node in cluster.start()]

    until("all terms are low", lambda: max(start_empty()) < 1 << 15, seconds=300)
    Schedule(cluster, tmp_path, cleanup, "--every", "1h", *options).stop()
    [snapshot] = (tmp_path / "backups").glob("2*")
    until("all terms are high", lambda: min(start_empty()) > 1 << 15, seconds=300)
    for number in range(100):
        cluster[1].ask("MSET", *(word for key in KEYS for word in (key, number)))
    Schedule(cluster, tmp_path, cleanup, "--every", "1h", "--keep", 1, *options).process.wait_for("does not continue the earlier ones")
    assert list(tmp_path.glob(f"backups/.replaced-*/{snapshot.name}"))


def test_schedule_keeps_the_snapshots_of_another_cluster(new_cluster, cleanup, tmp_path):
    first, second = (new_cluster(nodes=1).start() for _ in range(2))
    Schedule(first, tmp_path, cleanup).stop()
    [snapshot] = (tmp_path / "backups").glob("2*")
    schedule = Schedule(second, tmp_path, cleanup, "--every", "1h", "--keep", 1)
    schedule.process.wait_for(f"did not remove '{snapshot}': it is a backup of another cluster, {first.id}")
    assert snapshot.exists()
