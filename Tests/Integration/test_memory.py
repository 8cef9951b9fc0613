"""Nodes with little memory get every data command with large values, pipelined and across shards. No node may die."""

import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import TAGS, ReplyError, until
from workloads.large_commands import Generator, data_commands

LIMIT_BYTES = 256 << 20
CLIENTS = 40
SECONDS_PER_ROUND = 30
FILL_SCRIPT = "for i = ARGV[1], ARGV[2] do redis.call('HSET', KEYS[1], i, string.rep('x', ARGV[3])) end"


def fill(node, tag, value_bytes, freed_one_in):
    """Fills a shard until it refuses writes, and then deletes some of the values."""
    key, step, count, refusals = f"{{{tag}}}filling", (1 << 20) // value_bytes, 0, 0
    # The leader grants memory in steps, so the first refusals are temporary.
    while refusals < 4:
        try:
            node.ask("EVAL", FILL_SCRIPT, 1, key, count, count + step - 1, value_bytes)
            count, refusals = count + step, 0
        except ReplyError as error:
            assert "OOM" in str(error)
            refusals += 1
            time.sleep(0.2)
    node.ask("HDEL", key, *range(0, count, freed_one_in))


def send_pipelines(nodes, generator, deadline):
    """Counts the outcomes; any is accepted. Sometimes it stops reading, or leaves in the middle of a pipeline."""
    outcomes, stalled = Counter(), []
    while time.monotonic() < deadline:
        commands, node, behaviour = generator.pipeline(), generator.random.choice(nodes), generator.random.random()
        try:
            with node.connect(timeout=10, binary=True) as connection:
                connection.send(*commands if behaviour > 0.03 else [["SUBSCRIBE", "channel"]])
                if behaviour < 0.15:
                    stalled = [*stalled[-10:], connection.socket.dup()]
                for _ in commands if behaviour > 0.2 else []:
                    reply = connection.read()
                    outcomes[str(reply).split()[0] if isinstance(reply, ReplyError) else "answered"] += 1
                    if time.monotonic() > deadline:
                        break
        except OSError:
            outcomes["closed or timed out"] += 1
    return outcomes


@pytest.mark.full
def test_small_nodes_survive_large_commands_and_recover(new_cluster, rounds, seed):
    """One shard starts empty, one nearly full, and one with gaps in its heap."""
    cluster = new_cluster(shards=3)
    for node in cluster:
        node.wrapper = ["prlimit", f"--data={LIMIT_BYTES}", "--core=0"]
    home, draw = cluster.start()[1], random.Random(seed)
    documents = data_commands(home)
    full, fragmented = draw.sample(TAGS, 2)
    fill(home, full, 1 << 20, freed_one_in=10)
    fill(home, fragmented, 4000, freed_one_in=2)
    policy = draw.choice(["noeviction", "noeviction", "allkeys-lru"])
    home.ask("CONFIG", "SET", "maxmemory-policy", policy, "notify-keyspace-events", "KEA")

    deadline = time.monotonic() + SECONDS_PER_ROUND * rounds(1)
    generators = [Generator(documents, f"{seed} {number}") for number in range(CLIENTS)]
    with ThreadPoolExecutor(CLIENTS) as pool:
        outcomes = sum(pool.map(lambda generator: send_pipelines(cluster.nodes, generator, deadline), generators), Counter())
    print(policy, outcomes)
    cluster.wait_until_ready()
    cluster.check_no_crash()
    assert outcomes["OOM"], "memory was never short"

    cluster.kill()
    cluster.start()
    until("FLUSHALL succeeds", lambda: home.ask("FLUSHALL") == "OK", every=0.5)
    for tag in TAGS:
        until(f"the shard of {tag} takes writes", lambda tag=tag: home.ask("SET", tag, "x" * 1_000_000) == "OK", every=0.5)
