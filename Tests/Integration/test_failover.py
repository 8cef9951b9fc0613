"""Clients work on every node while the leader fails, and nothing may be lost or executed twice.

With -s, each test prints a table of its operations and stalls. --rounds repeats the faults.
"""

import pytest
from failover import faults, workloads
from failover.rounds import Clients
from failover.sentinel import RedisWithSentinel

EACH_FAULT = pytest.mark.parametrize("fault", faults.ALL, ids=lambda fault: fault.__name__)


@pytest.fixture
def cluster(new_cluster, new_network):
    return new_cluster(network=new_network()).start()


@pytest.mark.parametrize(
    "kinds", [pytest.param([workloads.Counter], id="INCR"), pytest.param(workloads.ALL, id="all", marks=pytest.mark.full)]
)
def test_planted_losses_and_duplicates_are_found(cluster, kinds):
    with Clients(cluster, kinds) as clients:
        verdicts, thefts = clients.play(faults.no_fault, steals=True)
    assert {name: (verdict.lost, verdict.doubled) for name, verdict in verdicts.items()} == thefts


@EACH_FAULT
def test_no_increment_is_lost_or_doubled(cluster, rounds, fault):
    with Clients(cluster, [workloads.Counter]) as clients:
        for _ in range(rounds(1)):
            clients.survive(fault)


@pytest.mark.full
def test_all_workloads_survive_every_fault(cluster, rounds):
    with Clients(cluster, workloads.ALL) as clients:
        # A subscriber that stays with a cut-off node misses more than the 1,000 messages that are kept by default.
        clients.ask("CONFIG", "SET", "pubsub-history-messages", 10_000)
        for fault in faults.ALL * rounds(1):
            clients.survive(fault)


@pytest.mark.full
def test_transfers_at_a_high_rate_lose_nothing(cluster, rounds):
    with Clients(cluster, [workloads.Counter], rate=200) as clients:
        for _ in range(rounds(12)):
            clients.survive(faults.transfer)


@pytest.mark.full
@EACH_FAULT
def test_redis_with_sentinel_for_comparison(tmp_path, new_network, rounds, fault):
    """Redis may lose acknowledged writes. The table shows how many."""
    with Clients(RedisWithSentinel(tmp_path, new_network()), workloads.ALL) as clients:
        for _ in range(rounds(1)):
            verdicts, _ = clients.play(fault)
            assert all(verdict.acknowledged for verdict in verdicts.values())
