"""How many log entries, and so fsyncs, one client waits for. The limits come from a Valkey that syncs every write."""

import sys
from pathlib import Path

import pytest
from harness import run, until

ROUNDS, RUNS = 5, 10
# The nodes add entries of their own.
SLACK = 0.3
LIMITER = "if tonumber(redis.call('GET', KEYS[1])) >= 10 then return 0 end return redis.call('INCR', KEYS[1])"
UNCHANGING = {
    "empty pop": ["RPOP", "jobs"],
    "held lock": ["SET", "lock", "me", "NX", "PX", 30_000],
    "refusing limiter": ["EVAL", LIMITER, 1, "used"],
    "reading script": ["EVAL", "return redis.call('GET', KEYS[1])", 1, "used"],
    "stream with data": ["XREAD", "BLOCK", 100, "STREAMS", "events", 0],
}
# Valkey syncs 15, 4.4 and 4 times for one job. BullMQ's fifth entry records that the worker is blocked again.
JOBS = {"rq": 1.15 * 15, "celery": 1.15 * 4.4, "bullmq": 5 + SLACK}


def per_run(leader, action, field="raft_last_index"):
    """How much a counter of the leader grows with each call of `action`, after a few that teach the node what to expect.

    The lowest round counts. A busy machine only adds entries: a confirmation waits just 5 ms for the client's next command.
    """
    for _ in range(3):
        action()
    counts = []
    for _ in range(ROUNDS):
        before = int(leader.info()[field])
        for _ in range(RUNS):
            action()
        counts.append((int(leader.info()[field]) - before) / RUNS)
    return min(counts)


@pytest.fixture(params=["leader", "follower"])
def connection(request, cluster):
    node = cluster.leader() if request.param == "leader" else cluster.followers()[0]
    with node.connect() as connection:
        yield connection


def test_commands_that_change_nothing_take_no_entry(cluster, connection):
    connection.ask("MSET", "lock", "other", "used", 10)
    connection.ask("XADD", "events", "1-1", "field", "value")
    counts = {
        name: per_run(cluster.leader(), lambda words=words: connection.ask(*words))
        for name, words in UNCHANGING.items()
    }
    assert max(counts.values()) <= SLACK, counts


def test_a_check_and_set_takes_one_entry(cluster, connection):
    def check_and_set(write):
        for words in (["WATCH", "key"], ["GET", "key"], ["MULTI"], [write, "key"]):
            connection.ask(*words)
        assert connection.ask("EXEC") is not None

    def give_up():
        for words in (["WATCH", "key"], ["GET", "key"], ["UNWATCH"]):
            connection.ask(*words)

    leader = cluster.leader()
    assert per_run(leader, lambda: check_and_set("INCR")) <= 1 + SLACK
    # After one bounced EXEC, a missing key is watched through the log for 100 ms, which can outlast all rounds.
    until("DEL takes one entry", lambda: per_run(leader, lambda: check_and_set("DEL")) <= 1 + SLACK, seconds=5, ignoring=())
    until("UNWATCH takes no entry", lambda: per_run(leader, give_up) <= SLACK, seconds=5, ignoring=())


def test_pops_from_a_backlog_take_one_entry(cluster, connection):
    connection.ask("RPUSH", "jobs", *range(20 * ROUNDS * RUNS))
    pop, leader = ["BRPOP", "jobs", 1], cluster.leader()
    assert per_run(leader, lambda: connection.ask(*pop)) <= 1 + SLACK
    assert per_run(leader, lambda: connection.ask_all([pop] * 16)) <= 1 + SLACK


def test_a_large_value_takes_three_syncs(new_cluster):
    # The tests' small segments would each take a write of their own.
    cluster = new_cluster(segment_bytes=None)
    cluster.start()
    leader, value = cluster.leader(), b"v" * (4 << 20)
    with leader.connect() as connection:
        syncs = per_run(
            leader, lambda: connection.ask("SET", "key", value), "disk_writes"
        )
    assert syncs <= 3 + SLACK


@pytest.mark.full
@pytest.mark.parametrize("library", JOBS)
def test_a_job_takes_about_as_many_entries_as_valkey_syncs(cluster, library):
    program = Path(__file__).parent / "workloads" / "single_jobs.py"
    port = cluster.leader().port
    counts = run(sys.executable, program, library, port).json()
    assert counts["entries"] - counts["subscriptions"] <= JOBS[library], counts
