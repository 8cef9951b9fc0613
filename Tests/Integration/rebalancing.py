"""Disturbs a cluster of three shards, but spares the node that plain clients use."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

from harness import until

SHARDS = range(3)
# The id of the node that is never killed.
HOME = 10_001


def kill_leaders(cluster):
    """Kills the leaders of all shards at the same moment, and returns them."""

    def other_leader(shard):
        leader = cluster.leader(shard)
        if leader.id != HOME:
            return leader
        leader.ask("KV.TRANSFER-LEADER")
        return None

    leaders = [until(f"node {HOME} doesn't lead", lambda shard=shard: other_leader(shard), every=0.1) for shard in SHARDS]
    cluster.kill(leaders)
    return leaders


@contextlib.contextmanager
def moving_slots(cluster):
    """During the block, gathers all slots in each shard in turn, and divides them again. It ends with the original division."""
    has_ended = threading.Event()

    def move():
        shards, cycles = cluster.kvctl("shard", "list", "--json").json()["shards"], 0
        while not has_ended.is_set() or cycles < len(SHARDS):
            cluster.kvctl("shard", "move", "0-16383", cycles % len(SHARDS))
            cluster.kvctl("shard", "rebalance")
            cycles += 1
        for shard in shards:
            cluster.kvctl("shard", "move", shard["slots"], shard["shard"])

    with ThreadPoolExecutor() as pool:
        mover = pool.submit(move)
        try:
            yield
        finally:
            has_ended.set()
        mover.result()
