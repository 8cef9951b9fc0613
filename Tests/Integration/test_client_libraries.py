"""Client libraries keep counting while the leader is killed, in each mode that they have (docs/reference/clients.md)."""

import itertools

import pytest
from harness import tail, until
from libraries import COUNTERS

# How many increments a client must complete before the failover, and again after it.
INCREMENTS = 100
CASES = [
    pytest.param(library, mode, mode, 1, id=f"{library.name}-{mode}", marks=library.tier)
    for library in COUNTERS
    for mode in library.modes
] + [
    pytest.param(library, mode, "plain", 1, id=f"{library.name}-{mode}-ordinary-port", marks=library.tier)
    for library in COUNTERS
    for mode in library.modes
    if mode != "plain"
] + [
    pytest.param(library, mode, mode, 3, id=f"{library.name}-{mode}-shards", marks=library.tier)
    for library in COUNTERS
    for mode in library.modes
    if mode != "sentinel"
]


def lines(counter):
    """The complete lines that a counter program has printed."""
    return counter.output().split("\n")[:-1]


def replies(counter):
    return [int(line) for line in lines(counter) if line.isdigit()]


def wait_for(counter, value):
    def has_reached():
        assert counter.poll() is None, f"the client exited:\n{tail(counter.log)}"
        return max(replies(counter), default=0) >= value

    until(f"the client has counted to {value}", has_reached, seconds=45)


@pytest.mark.parametrize(("library", "mode", "listener", "shards"), CASES)
def test_library_continues_after_a_failover(new_cluster, tmp_path, library, mode, listener, shards):
    library.prepare(tmp_path)
    cluster = new_cluster(shards=shards, listeners=() if listener == "plain" else ("sentinel", "cluster")).start()
    # Of three shards, the second has the counter, and the plain client's node is in the first.
    shard = shards // 2
    leader, followers = cluster.leader(shard), cluster.followers()
    # A plain client has one address. The others get the leader's first, so that the node that they prefer is the one that dies.
    nodes = followers[:1] if mode == "plain" else [leader, *followers]
    ports = [node.port if listener == "plain" else getattr(node, f"{listener}_port") for node in nodes]

    with library.start(mode, ports, log=tmp_path / "counter.log") as counter:
        wait_for(counter, INCREMENTS)
        leader.kill()
        cluster.leader(shard)
        wait_for(counter, int(followers[0].ask("GET", "counter")) + INCREMENTS)
    cluster.start()

    counted = replies(counter)
    assert int(followers[0].ask("GET", "counter")) >= counted[-1], "an acknowledged write was lost"
    assert all(earlier < later for earlier, later in itertools.pairwise([0, *counted])), "an acknowledged write was lost"
    # The other clients lose their connection, so an increment can execute without a reply.
    if mode == "plain":
        assert counted[-1] == len(counted), "a write executed twice"
        assert not [line for line in lines(counter) if line.startswith("error")]
