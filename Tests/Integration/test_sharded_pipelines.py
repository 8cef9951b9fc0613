"""A plain client's pipelines on three shards take few log entries."""

import concurrent.futures
import random
import statistics
import threading
import time

import pytest
from harness import SlowDisk, shard_of, until

KEYS = [f"item:{number * 7919}" for number in range(1000)]
PIPELINES = 7
# `OutboxSender.acknowledgementDelay`: a leader removes delivered messages with at most one entry in this time.
ACKNOWLEDGEMENT_SECONDS = 0.1


@pytest.fixture
def shards(new_cluster, request):
    """The parameter, if any, is the delay of each log write in milliseconds."""
    assert {shard_of(key) for key in KEYS[:16]} == {0, 1, 2}
    cluster = new_cluster(shards=3, nodes=1)
    if delay := getattr(request, "param", 0):
        for node in cluster:
            SlowDisk(node, delay)
    cluster.start().wait_until_ready()
    return cluster


def total(cluster, field):
    return sum(int(node.info()[field]) for node in cluster)


def entries(cluster, connection, commands, expected):
    """The median for several pipelines, without the entries that a timer adds while a transaction waits for a slow disk."""
    counts = []
    for _ in range(PIPELINES):
        until(
            "the outboxes are empty",
            lambda: total(cluster, "shard_outbox_messages") == 0,
        )
        before = total(cluster, "entries_proposed")
        commits = total(cluster, "cross_shard_commits")
        start = time.monotonic()
        assert connection.ask_all(commands) == expected
        count = total(cluster, "entries_proposed") - before
        periods = int((time.monotonic() - start) / ACKNOWLEDGEMENT_SECONDS)
        if total(cluster, "cross_shard_commits") > commits:
            count -= periods * len(cluster.nodes)
        counts.append(count)
    return statistics.median(counts)


def test_a_long_pipeline_of_writes_takes_few_entries(shards):
    with shards.leader().connect() as connection:
        assert (
            entries(
                shards,
                connection,
                [("SET", key, key) for key in KEYS],
                ["OK"] * len(KEYS),
            )
            <= 30
        )
        assert connection.ask("MGET", *KEYS) == KEYS


def test_reads_and_read_only_transactions_take_no_entries(shards):
    with shards.leader().connect() as connection:
        connection.ask("MSET", *(word for key in KEYS for word in (key, key)))
        commits, reads = (
            total(shards, "cross_shard_commits"),
            [("GET", key) for key in KEYS],
        )
        assert entries(shards, connection, reads, KEYS) == 0
        assert int(connection.info()["pipeline_runs"]) > 0
        assert (
            entries(
                shards,
                connection,
                [("MULTI",), *reads, ("EXEC",)],
                ["OK", *["QUEUED"] * len(KEYS), KEYS],
            )
            == 0
        )
        assert total(shards, "cross_shard_commits") == commits


def test_readers_of_one_key_stop_taking_locks_after_the_last_write(shards):
    nodes, stop = list(shards), threading.Event()

    def read(number):
        with nodes[number % 3].connect() as connection:
            while not stop.is_set():
                connection.ask("MGET", KEYS[0], *KEYS[8 * number + 16 :][:8])

    def write_until_reads_lock():
        nodes[0].ask("MSET", *(word for key in KEYS[:16] for word in (key, 1)))
        return total(shards, "cross_shard_read_fallbacks") >= 20

    def reads_take_no_entries():
        before, reads = (
            total(shards, "entries_proposed"),
            total(shards, "cross_shard_reads"),
        )
        until(
            "200 more reads", lambda: total(shards, "cross_shard_reads") > reads + 200
        )
        return total(shards, "entries_proposed") == before

    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        readers = [pool.submit(read, number) for number in range(20)]
        try:
            until("reads have met the locks of a write", write_until_reads_lock)
            until("reads take no log entries", reads_take_no_entries)
        finally:
            stop.set()
    for reader in readers:
        reader.result()


@pytest.mark.parametrize("shards", [0, 25], indirect=True)
def test_a_mixed_pipeline_takes_few_entries_in_strict_order(shards):
    draw = random.Random(1)
    commands = [
        ("SET", key, key) if draw.random() < 0.2 else ("GET", key)
        for key in draw.choices(KEYS, k=200)
    ]
    expected = ["OK" if name == "SET" else key for name, key, *_ in commands]
    with shards.leader().connect() as connection:
        connection.ask("MSET", *(word for key in KEYS for word in (key, key)))
        commits = total(shards, "cross_shard_commits")
        # The home logs the request, two votes and two replies. Each other shard logs its share and the commit.
        assert entries(shards, connection, commands, expected) <= 9
        assert total(shards, "cross_shard_commits") - commits == PIPELINES
        assert total(shards, "pipeline_run_fallbacks") == 0


def test_the_check_recommends_per_slot_order_for_mixed_pipelines(new_cluster):
    cluster = new_cluster(nodes=1).up()

    def is_recommended():
        return "per-slot" in cluster.kvctl("shard", "check", "--observe", 0).stdout

    with cluster.leader().connect() as connection:
        connection.ask_all([("SET", key, 1) for key in KEYS])
        connection.ask_all([("GET", key) for key in KEYS])
        assert not is_recommended()
        connection.ask_all([(name, key) for key in KEYS for name in ("INCR", "GET")])
        assert is_recommended()
        connection.ask("CONFIG", "SET", "pipeline-order", "per-slot")
        assert not is_recommended()


def test_per_slot_order_takes_one_entry_in_each_shard(shards):
    commands = [
        command for key in KEYS[:16] for command in (("SET", key, 1), ("INCR", key))
    ]
    with shards.leader().connect() as connection:
        connection.ask("CONFIG", "SET", "pipeline-order", "per-slot")
        assert entries(shards, connection, commands, ["OK", 2] * 16) <= 4
        assert total(shards, "cross_shard_commits") == 0


def test_a_client_that_writes_and_closes_has_all_its_writes_executed(shards):
    node = shards.leader()
    for _ in range(20):
        with node.connect() as connection:
            connection.send(*(("INCR", key) for key in KEYS[:10]), ("QUIT",))
    until(
        "all writes are executed", lambda: node.ask("MGET", *KEYS[:10]) == ["20"] * 10
    )
