"""redis-py's RedisCluster, set up as for Redis Cluster: only the addresses are those of the nodes."""
# Needs CLUSTER
import sys, threading, time

import redis
from redis.cluster import ClusterNode, RedisCluster

from tour import expect, failover, until

PORTS = [int(port) for port in sys.argv[1:]]


def connect(**options):
    return RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", port) for port in PORTS], decode_responses=True, **options)


client = connect()
expect("the nodes", sorted(node.port for node in client.get_nodes()), sorted(PORTS))
expect("one of them has the slots", len(client.get_primaries()), 1)
for number in range(200):
    client.set(f"key:{number}", number)
    client.sadd("{tag}:members", number)
expect("keys of all slots", [client.get(f"key:{number}") for number in range(200)], [str(number) for number in range(200)])
slot = client.cluster_keyslot("{tag}:members")
expect("the slot of a tag", slot, client.keyslot("tag"))
expect("the keys in a slot", client.cluster_get_keys_in_slot(slot, 10), ["{tag}:members"])
expect("their number", client.cluster_countkeysinslot(slot), 1)
with client.pipeline() as pipeline:
    for number in range(50):
        pipeline.incr(f"counter:{number}")
    expect("a pipeline over many slots", pipeline.execute(), [1] * 50)
reader = connect(read_from_replicas=True)
expect("reads from replicas", {reader.get("key:7") for _ in range(30)}, {"7"})

longest, written, ended, problems = 0.0, 0, threading.Event(), []


def write():
    """The library finds the next node by itself; what it says when it has given up is tried again."""
    global longest, written
    while not ended.is_set():
        begun = time.monotonic()
        while True:
            try:
                client.set(f"last:{written % 100}", written)
                break
            except redis.RedisError as problem:
                problems.append(repr(problem))
                if time.monotonic() - begun > 30:
                    return
                time.sleep(0.01)
        written, longest = written + 1, max(longest, time.monotonic() - begun)


writer = threading.Thread(target=write)
writer.start()
until("some is written", lambda: written > 50)
failover()
there = written
until("the writer goes on", lambda: written > there + 200)
ended.set()
writer.join()
last = written - 1
expect("the last write", client.get(f"last:{last % 100}"), str(last))
expect("the nodes that are left", len(connect().get_nodes()), 2)
print(f"redis-py {redis.__version__}: {written} writes, the longest took {longest * 1000:.0f} ms, {len(problems)} were tried again")
