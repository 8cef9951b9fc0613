"""Clients move coins between accounts while leaders are killed. No snapshot may duplicate or lose a coin."""

import contextlib
import dataclasses
import itertools
import math
import shutil
import threading
import time
from pathlib import Path

import pytest
from harness import ReplyError, kvctl, until
from workloads.coins import ACCOUNTS, Ledger, Move, Mover, state_of
from workloads.node_clients import in_background, wait_for_progress


def fields(reply):
    return dict(zip(reply[::2], reply[1::2], strict=True))


@dataclasses.dataclass
class Snapshot:
    directory: Path
    begin: float
    end: float = math.inf
    is_complete_and_strict: bool = False


class Snapshots:
    """Takes a strict snapshot every second, on each node in turn."""

    def __init__(self, cluster, directory):
        self.cluster, self.directory, self.taken, self.requested = cluster, directory, [], threading.Event()

    def run(self, stopping):
        for node in itertools.cycle(self.cluster):
            if stopping.is_set():
                return
            if node.is_running:
                snapshot = Snapshot(self.directory / f"snapshot-{len(self.taken)}", time.monotonic())
                # A kill may interrupt it.
                with contextlib.suppress(ConnectionError, ReplyError), node.connect() as connection:
                    self.take(snapshot, connection)
                self.taken.append(snapshot)
                stopping.wait(snapshot.begin + 1 - time.monotonic())

    def take(self, snapshot, connection):
        connection.send(["KV.SNAPSHOT", "TAKE", "STRICT", "TIMEOUT", 500])
        self.requested.set()
        if isinstance(id := connection.read(), ReplyError):
            raise id

        def finished():
            status = fields(connection.ask("KV.SNAPSHOT", "STATUS", id))
            return (status["state"] == "aborted" or (status["state"] != "open" and status["manifest-bytes"])) and status

        status = until(f"snapshot {id} has finished", finished, every=0.005, ignoring=())
        snapshot.end = time.monotonic()
        if status["state"] != "aborted":
            fetched = self.cluster.kvctl("snapshot", "fetch", id, snapshot.directory, code=(0, 1))
            snapshot.is_complete_and_strict = fetched.code == 0 and status["state"] == "complete" and status["strict"] == 1

    @property
    def complete_and_strict(self):
        return sum(snapshot.is_complete_and_strict for snapshot in self.taken)

    def wait_for(self, count):
        until(f"{count} snapshots are complete and strict", lambda: self.complete_and_strict >= count)


@pytest.mark.full
def test_every_snapshot_is_a_point_in_time_with_every_coin_once(cluster, new_redis, tmp_path, rounds, seed):
    first_state = {account: [f"{account}-coin-{number}" for number in range(3)] for account in ACCOUNTS}
    with cluster[1].connect() as connection:
        assert connection.ask_all([("RPUSH", account, *coins) for account, coins in first_state.items()]) == [3] * len(ACCOUNTS)
    cluster.wait_until_ready()
    ledger, snapshots = Ledger(first_state), Snapshots(cluster, tmp_path)
    movers = [Mover(node, ledger, seed + number) for number, node in enumerate(cluster.nodes * 2)]

    with in_background(snapshots.run, *(mover.run for mover in movers)):
        for round in range(rounds(5)):
            snapshots.wait_for(snapshots.complete_and_strict + 1)
            leader = cluster.leader()
            wait_for_progress(movers)
            # Every other kill happens during a snapshot.
            if round % 2:
                snapshots.requested.clear()
                assert snapshots.requested.wait(60)
            leader.kill()
            killed = time.monotonic()
            wait_for_progress(movers)
            until("a snapshot is taken without the node", lambda killed=killed: snapshots.taken[-1].begin > killed)
            cluster.start([leader])
        snapshots.wait_for(8)
    assert [violation for mover in movers for violation in mover.violations] == []
    now = time.monotonic()
    assert ledger.faults(state_of(cluster[1]), now, now) == []

    reader = new_redis("--enable-debug-command", "yes")

    def restored(directory, *options):
        kvctl("snapshot", "export", "--replace", *options, directory, reader.directory / "dump.rdb")
        reader.ask("DEBUG", "RELOAD", "NOSAVE")
        return state_of(reader)

    for snapshot in [snapshot for snapshot in snapshots.taken if snapshot.directory.exists()]:
        kvctl("snapshot", "verify", "--deep", snapshot.directory)
        if snapshot.is_complete_and_strict:
            assert ledger.faults(restored(snapshot.directory), snapshot.begin, snapshot.end) == [], snapshot
        else:
            # The end of the restored log may never have been committed. Then the state matches no real moment.
            assert ledger.count_faults(restored(snapshot.directory, "--allow-partial")) == [], snapshot
        # A single part restores to what its node knew to be committed, which is the state of some earlier moment.
        for part in snapshot.directory.glob("*.part"):
            alone = tmp_path / f"{snapshot.directory.name}-{part.stem}"
            alone.mkdir()
            for file in (part, snapshot.directory / "manifest", *snapshot.directory.glob("state-*")):
                shutil.copy(file, alone)
            assert ledger.faults(restored(alone, "--allow-partial"), -math.inf, snapshot.end) == [], part


@pytest.fixture
def ledger():
    ledger = Ledger({1: "a", 2: "b", 3: "c"})
    ledger.moves["a"] = [Move(to=2, sent=1, answered=2), Move(to=3, sent=5, answered=6)]
    ledger.moves["b"] = [Move(to=1, sent=3, answered=4)]
    return ledger


def test_the_ledger_accepts_consistent_states(ledger):
    assert not ledger.faults({1: "a", 2: "b", 3: "c"}, 0, 0)
    assert not ledger.faults({2: "ab", 3: "c"}, 2, 2)
    assert not ledger.faults({1: "b", 2: "a", 3: "c"}, 4, 4)
    assert not ledger.faults({1: "b", 3: "ca"}, 7, 7)
    for begin in range(4):
        assert not ledger.faults({2: "ab", 3: "c"}, begin, 3), "a move in progress need not be included"
    assert not ledger.faults({1: "a", 2: "b", 3: "c"}, -math.inf, 9), "a node may lag"


def test_the_ledger_detects_missing_duplicate_and_unknown_coins(ledger):
    assert ledger.faults({2: "b", 3: "c"}, 0, 9)
    assert ledger.faults({1: "a", 2: "ab", 3: "c"}, 0, 9)
    assert ledger.faults({1: "aa", 2: "b", 3: "c"}, 0, 9)
    assert ledger.faults({1: "a", 2: "b", 3: "cd"}, 0, 9)


def test_the_ledger_detects_states_of_no_single_moment_in_the_interval(ledger):
    assert ledger.faults({1: "a", 2: "b", 3: "c"}, 3, 4), "a had left before the interval"
    assert ledger.faults({1: "a", 2: "bc"}, 0, 9), "c never moved"
    assert ledger.faults({2: "b", 3: "ac"}, 0, 9), "a has made its second move, but b not its earlier one"
    for begin in (0, -math.inf):
        assert ledger.faults({1: "b", 2: "a", 3: "c"}, begin, 2), "b moved after the interval"
        assert ledger.faults({1: "ab", 3: "c"}, begin, 9), "b has moved, but a has not made its earlier move"


def test_a_move_of_unknown_outcome_explains_one_coin_in_the_ledger(ledger):
    ledger.unknown = [Move(to=4, sent=3, answered=None)]
    assert not ledger.faults({1: "b", 3: "c", 4: "a"}, 5, 6)
    assert not ledger.faults({1: "b", 2: "a", 3: "c"}, 4, 4)
    assert ledger.faults({3: "c", 4: "ab"}, 5, 6)
    assert ledger.faults({1: "a", 3: "c", 4: "b"}, 0, 2)
    assert ledger.faults({1: "b", 3: "c", 5: "a"}, 5, 6)
