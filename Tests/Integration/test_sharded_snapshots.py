"""Snapshots of three shards under load, kills and partitions. Each is restored, and must show one point in time.

Tellers move money between accounts in different shards. The total must be the same in every read and in every restored cluster,
and no lock may stay behind. Writers increment one counter in each shard in turn, so at any moment their counters differ by at
most 1, in the order of the shards. An administrator keeps changing a parameter. Each step of a client goes to a random node.
"""

import contextlib
import functools
import itertools
import random
import shutil
import threading
import time

import pytest
from harness import TAGS, Cluster, kvctl, until
from workloads import bank
from workloads.bank import SHARDS, Client

FAULTS = ("no fault", "leaders killed", "leader cut off", "random nodes killed", "shard cut off", "shard killed")
# Sometimes longer than `cross-shard-timeout-ms`.
OUTAGE_SECONDS_MAX = 7
OPEN_WORK = ("shard_locks", "shard_parked_commands", "cross_shard_open")


def counter(writer, shard):
    return f"counter:{writer}:{{{TAGS[shard]}}}"


def count(writer, connection, step):
    connection.ask("KV.ONCE", f"{writer}:{step}", "INCR", counter(writer, step % len(SHARDS)))


def total(cluster, *fields):
    """The sum of some fields of INFO over all nodes."""
    return sum(int(info[field]) for info in (node.info("sharding") for node in cluster) for field in fields)


def check_bank(cluster):
    """The total must be right at once, while transactions may still be open. Then all accounts must be free."""
    with cluster[1].connect() as connection:
        bank.check_total(until("the accounts can be read", lambda: connection.ask("MGET", *bank.ACCOUNTS)))
        for account in bank.ACCOUNTS:
            connection.ask("INCRBY", account, 0)
        bank.transfer_with_multi(connection, 0)
        until(f"{', '.join(OPEN_WORK)} are 0", lambda: total(cluster, *OPEN_WORK) == 0)
        bank.check_total([connection.ask("GET", account) for account in bank.ACCOUNTS])


@contextlib.contextmanager
def injected(cluster, fault):
    """Nodes fail as the block begins. A whole shard returns just before, because a snapshot needs it. Yields a healthy node."""

    def fail(nodes, repairs):
        if fault.endswith("killed"):
            cluster.kill(nodes)
            repairs.callback(cluster.start)
        elif nodes:
            repairs.enter_context(cluster.network.partition([node.host for node in nodes]))

    shard = random.choice(SHARDS)
    if fault.startswith("shard"):
        with contextlib.ExitStack() as repairs:
            fail(cluster.members(shard), repairs)
            time.sleep(random.uniform(0, OUTAGE_SECONDS_MAX))
    victims = {
        "leaders killed": lambda: [cluster.leader(each) for each in SHARDS],
        "leader cut off": lambda: [cluster.leader(shard)],
        "random nodes killed": lambda: [random.choice(cluster.members(each)) for each in SHARDS],
    }.get(fault, list)()
    repairs = contextlib.ExitStack()
    timer = threading.Timer(random.uniform(0, 0.05), fail, [victims, repairs])
    timer.start()
    yield random.choice([node for node in cluster.members(0) if node not in victims])
    timer.join()
    repairs.close()
    cluster.wait_until_ready()


class Scenario:
    def __init__(self, cluster, work):
        self.cluster, self.snapshot, self.restored = cluster, work / "snapshot", work / "restored"
        with cluster[1].connect() as connection:
            bank.open_accounts(connection)
        self.writers = [Client(cluster, "writer", functools.partial(count, number)) for number in range(2)]
        self.tellers = [Client(cluster, "teller", functools.partial(bank.transfer_once, shard)) for shard in SHARDS]
        self.clients = [
            *self.writers,
            *self.tellers,
            *(Client(cluster, step.__name__, step) for step in bank.STEPS),
            Client(cluster, "administrator", lambda connection, step: connection.ask("CONFIG", "SET", "maxmemory", 2**40 + step)),
        ]

    def stop_clients(self):
        for client in self.clients:
            client.stop.set()
        until("the clients stop", lambda: not any(client.is_alive() for client in self.clients))

    def check_clients(self):
        assert not [client.failure for client in self.clients if client.failure]

    def await_progress(self):
        goals = {client: client.acknowledged + 3 for client in self.clients}
        for client, goal in goals.items():
            until(
                f"{client.name} continues", lambda client=client, goal=goal: self.check_clients() or client.acknowledged >= goal
            )

    def take(self, node):
        """A node may fail after it has stored its part, and before the download. Then another snapshot is needed."""
        self.check_clients()
        shutil.rmtree(self.snapshot, ignore_errors=True)
        kvctl("--server", node.endpoint, "snapshot", "take", "--timeout", 6_000, self.snapshot, code=(0, 1, 69))
        if not self.snapshot.exists():
            return False
        result = kvctl("snapshot", "verify", self.snapshot, code=None)
        assert result.code == 0 or "needs a quorum of every shard" in result.output, result.output
        kvctl("snapshot", "verify", "--deep", self.snapshot, code=result.code)
        return result.code == 0

    def take_and_check(self, fault):
        """Returns whether the snapshot is strict, and whether it has open transactions."""
        with injected(self.cluster, fault) as node:
            acknowledged = {client: client.acknowledged for client in self.clients}
            until("a snapshot has a quorum of every shard", lambda: self.take(node))
        shutil.rmtree(self.restored, ignore_errors=True)
        with Cluster(self.restored, nodes=1, shards=len(SHARDS), options=["--segment-bytes", "1mb"]) as copy:
            options = ["--allow-partial", "--nodes", 1, *copy.port_options]
            is_strict = copy.kvctl("--json", "snapshot", "restore", *options, self.snapshot).json()["strict"]
            check_bank(copy.up())
            # The snapshot's own transactions are those that no client of the copy has started.
            resumed = total(copy, "cross_shard_commits", "cross_shard_aborts") - total(copy, "cross_shard_transactions")
            self.check_counters(copy[1], acknowledged, is_strict)
            # The reply needs every earlier message to have arrived.
            assert copy[1].ask("CONFIG", "SET", "maxmemory", 0) == "OK"
        print(f"{fault}: strict {is_strict}, {resumed} open transactions")
        return is_strict, resumed > 0

    def check_counters(self, node, acknowledged, is_strict):
        for number, teller in enumerate(self.tellers):
            assert int(node.ask("GET", bank.receipts(number)) or 0) >= acknowledged[teller]
        for number, writer in enumerate(self.writers):
            counts = [int(node.ask("GET", counter(number, shard)) or 0) for shard in SHARDS]
            assert sum(counts) >= acknowledged[writer]
            if is_strict:
                assert counts == sorted(counts, reverse=True)
                assert counts[0] - counts[-1] <= 1


@pytest.mark.parametrize("snapshots", [pytest.param(4, id="short"), pytest.param(12, id="long", marks=pytest.mark.full)])
def test_every_snapshot_of_a_bank_shows_one_point_in_time(new_cluster, new_network, cleanup, tmp_path, rounds, snapshots):
    cluster = new_cluster(shards=len(SHARDS), network=new_network(3 * len(SHARDS))).start()
    scenario, strict = Scenario(cluster, tmp_path), 0
    cleanup.callback(scenario.stop_clients)
    for fault in itertools.islice(itertools.cycle(FAULTS), rounds(snapshots)):
        scenario.await_progress()
        strict += scenario.take_and_check(fault)[0]
    assert strict, "no snapshot was strict"

    scenario.await_progress()
    scenario.stop_clients()
    scenario.check_clients()
    check_bank(cluster)
    _, has_open_transactions = scenario.take_and_check("no fault")
    assert not has_open_transactions
