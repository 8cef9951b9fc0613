"""A node returns the memory of deleted data and of idle connections to the system."""

import random

import pytest
from harness import until

# The number of keys for about 250 MB, and the Lua that creates key `i`.
SHAPES = {
    "small strings": (2_000_000, "redis.call('SET', i, string.rep('x', 40), 'EX', 9999)"),
    "medium strings": (250_000, "redis.call('SET', i, string.rep('x', 300 + i % 1400))"),
    "small hashes": (400_000, "local v = string.rep('x', 60) redis.call('HSET', i, 1,v, 2,v, 3,v, 4,v, 5,v, 6,v, 7,v, 8,v)"),
    "one hash": (400_000, "redis.call('HSET', 'all', i, string.rep('x', 600))"),
}


def is_compact(node):
    return node.resident_bytes() <= 1.3 * int(node.info("memory")["used_memory"]) + (64 << 20)


@pytest.fixture
def node(new_cluster):
    return new_cluster(nodes=1, options=["--memory-limit", "8gb"]).start()[1]


def test_flushall_returns_the_memory(node):
    node.ask("DEBUG", "POPULATE", 40_000, "key", 4000)
    assert node.resident_bytes() > 150 << 20
    node.ask("FLUSHALL")
    until("the memory is returned", lambda: node.ask("MEMORY", "PURGE") and node.resident_bytes() < 64 << 20, every=0.2)


def test_a_gap_at_the_end_of_the_heap_hides_no_larger_gap(node):
    with node.connect() as kept:
        kept.ask("SELECT", 1)
        for count in (30_000, 10_000):
            node.ask("DEBUG", "POPULATE", count, count, 4000)
            kept.ask("DEBUG", "POPULATE", 100, count, 4000)
    node.ask("FLUSHDB")
    until("the memory is returned", lambda: node.ask("MEMORY", "PURGE") and node.resident_bytes() < 64 << 20, every=0.2)


@pytest.mark.full
@pytest.mark.parametrize("shape", SHAPES)
def test_scattered_deletes_return_the_memory(node, shape, seed):
    count, create = SHAPES[shape]
    deleted = random.Random(seed).sample(range(count), count // 100 * 85)
    with node.connect() as client:
        for first in range(0, count, 5000):
            client.ask("EVAL", f"for i = 0 + ARGV[1], ARGV[1] + 4999 do {create} end", 0, first)
        for first in range(0, len(deleted), 5000):
            client.ask(*(["HDEL", "all"] if shape == "one hash" else ["DEL"]), *deleted[first : first + 5000])
        digest = client.ask("DEBUG", "DIGEST")
        until("the memory is returned", lambda: is_compact(node), every=0.5)
        assert client.ask("DEBUG", "DIGEST") == digest


def test_idle_connections_give_their_buffers_back(node, cleanup):
    node.ask("SET", "page", "x" * 900_000)
    clients = [cleanup.enter_context(node.connect()) for _ in range(120)]
    for client in clients:
        client.ask("GET", "page")
    until("the memory is returned", lambda: node.ask("MEMORY", "PURGE") and is_compact(node), every=0.2)
    assert all(len(client.ask("GET", "page")) == 900_000 for client in clients)
