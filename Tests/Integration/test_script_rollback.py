"""A script that pops jobs and then runs out of memory is rolled back, also with shards, moves, eviction and restarts."""

import pytest
from harness import TAGS, until

pytestmark = pytest.mark.full

ROLLED_BACK = "OOM the script ran out of memory and was rolled back"
# With two shards, the first tag is in shard 0 and the last in shard 1.
QUEUE, DONE, REMOTE_DONE = f"{{{TAGS[0]}}}queue", f"{{{TAGS[0]}}}done", f"{{{TAGS[2]}}}done"
FAULT = f"{{{TAGS[0]}}}fault"
QUEUE_SLOT = 3300
# Above 256 KiB, so a slot move sends the queue in fragments.
JOBS = [f"{number:04}".ljust(1000, "x") for number in range(600)]
BATCH = 10
OUT_OF_MEMORY = "local t = {} for i = 1, 999 do t[i] = string.rep('x', 100000) .. i end"
# It runs out of memory on request, or while KEYS[3] exists, which lets a retry succeed with the same arguments.
CONSUMER = f"""
for i = 1, {BATCH} do redis.call('RPUSH', KEYS[2], redis.call('LPOP', KEYS[1])) end
if ARGV[1] == 'fail' or redis.call('EXISTS', KEYS[3]) == 1 then {OUT_OF_MEMORY} end
return {BATCH}
"""


def consume(mode="succeed", done=DONE):
    return "EVAL", CONSUMER, 3, QUEUE, done, FAULT, mode


def roll_back(client):
    assert client.refusal(*consume("fail")).startswith(ROLLED_BACK)


def check_digests(cluster):
    """Waits until each node has passed a digest check that covers all writes so far. It includes the system keys."""
    for shard in range(cluster.shards):
        index = int(cluster.leader(shard).status()["raft_commit_index"])
        for node in cluster.members(shard):
            until(f"{node} agrees", lambda node=node, index=index: int(node.info()["digest_checked_index"]) >= index)
    assert {(info["digest_mismatches"], info["digest_conflict"]) for info in (node.info() for node in cluster)} == {("0", "0")}


def check_jobs(cluster, consumed, done=DONE):
    for node in cluster:
        assert node.ask("LRANGE", done, 0, -1) == JOBS[:consumed], node
        assert node.ask("LRANGE", QUEUE, 0, -1) == JOBS[consumed:], node
    check_digests(cluster)


@pytest.fixture
def start(new_cluster):
    """Starts small nodes, and fills the queue."""

    def start(*options, shards=1):
        cluster = new_cluster(shards=shards, options=["--memory-limit", "64mb", "--digest-check-seconds", 1, *options]).start()
        cluster[1].ask("RPUSH", QUEUE, *JOBS)
        return cluster

    return start


def test_a_batch_that_is_too_large_for_a_roomy_node_stays_in_the_queue(new_cluster):
    client = new_cluster(nodes=1, options=["--memory-limit", "512mb"]).start()[1].connect()
    for _ in range(150):
        client.ask("RPUSH", QUEUE, *["x" * 10_000] * 100)
    info = client.info()
    assert 64 << 20 < int(info["mem_reply_limit_bytes"]) == int(info["mem_free_bytes"]) // 4
    until("the limit follows the data", lambda: int(client.info()["mem_pop_limit_bytes"]) < 150_000_000)
    script = "local jobs = {} for i = 1, ARGV[1] do jobs[i] = redis.call('LPOP', KEYS[1]) end return jobs"
    assert client.refusal("EVAL", script, 1, QUEUE, 15_000).startswith(ROLLED_BACK)
    assert client.ask("LLEN", QUEUE) == 15_000
    assert len(client.ask("EVAL", script, 1, QUEUE, 1_000)) == 1_000


@pytest.mark.parametrize("shard", [0, 1], ids=["own-shard", "forwarded"])
def test_a_transaction_is_rolled_back_with_its_script(start, shard):
    cluster = start(shards=2)
    client = cluster.followers(shard)[0].connect()
    client.ask("MULTI")
    for command in [("LPOP", QUEUE, 100), ("SELECT", 1), ("SET", DONE, 1), ("SELECT", 0), consume("fail"), ("DEL", QUEUE)]:
        client.ask(*command)
    error = client.refusal("EXEC")
    assert error.startswith("EXECABORT") and ROLLED_BACK in error
    check_jobs(cluster, 0)
    client.ask("SELECT", 1)
    assert client.ask("EXISTS", DONE) == 0


@pytest.mark.parametrize("option", ["", "'NOACK',"], ids=["pending", "noack"])
@pytest.mark.parametrize("then", ["", "redis.call('LPOP', KEYS[2])"], ids=["alone", "with-pop"])
def test_a_consumer_group_gets_its_entries_back(start, option, then):
    cluster = start()
    client = cluster[1].connect()
    client.ask("XADD", "events", "1-1", "job", 1)
    client.ask("XGROUP", "CREATE", "events", "workers", 0)
    read = f"redis.call('XREADGROUP', 'GROUP', 'workers', 'first', {option} 'STREAMS', KEYS[1], '>')"
    assert client.refusal("EVAL", f"{read} {then} {OUT_OF_MEMORY}", 2, "events", QUEUE).startswith(ROLLED_BACK)
    assert client.ask("XPENDING", "events", "workers")[0] == 0
    assert client.ask("XREADGROUP", "GROUP", "workers", "second", "STREAMS", "events", ">") == [["events", [["1-1", ["job", "1"]]]]]
    check_jobs(cluster, 0)


def test_forwarded_script_is_rolled_back_and_can_be_retried_with_its_id(start):
    cluster = start(shards=2)
    client, command = cluster.followers(1)[0].connect(), ("KV.ONCE", "id", *consume())
    roll_back(client)
    client.ask("SET", FAULT, 1)
    assert client.refusal(*command).startswith(ROLLED_BACK)
    client.ask("DEL", FAULT)
    assert [node.ask(*command) for node in cluster] == [BATCH] * 6
    check_jobs(cluster, BATCH)


@pytest.mark.parametrize("prefix", [(), ("KV.ONCE", "id")], ids=["plain", "once"])
def test_script_across_shards_is_undone(start, prefix):
    """The transaction is aborted, so the error is not that of a script in one shard."""
    cluster = start(shards=2)
    client, command = cluster[1].connect(), (*prefix, *consume(done=REMOTE_DONE))
    client.ask("SET", FAULT, 1)
    error = client.refusal(*command)
    assert error.startswith("OOM") and "nothing was executed" in error
    assert client.ask("LLEN", QUEUE) == len(JOBS)
    client.ask("DEL", FAULT)
    assert client.ask(*command) == BATCH
    check_jobs(cluster, BATCH, REMOTE_DONE)


def test_rollback_while_the_queue_moves_to_another_shard(start):
    cluster = start(shards=2)
    client, targets = cluster.leader().connect(), cluster.members(1)

    def shards():
        return cluster.kvctl("--json", "shard", "list").json()["shards"]

    client.ask("KV.SHARD", "MOVE", QUEUE_SLOT, 1, "RATE", 200_000)
    until("the target has a part of the queue", lambda: (shards()[1].get("move") or {}).get("bytes", 0) > 20_000)
    # The move can't end while the scripts run.
    for node in targets:
        node.pause()
    for _ in range(3):
        assert client.ask(*consume()) == BATCH
        roll_back(client)
    for node in targets:
        node.resume()
    cluster.wait_until_ready()
    until("the target owns both lists", lambda: [shard["keys"] for shard in shards()] == [0, 2])
    roll_back(client)
    check_jobs(cluster, 3 * BATCH)


def test_rollback_between_evictions(start):
    cluster = start()
    client = cluster.leader().connect()
    client.ask("CONFIG", "SET", "maxmemory", "4mb", "maxmemory-policy", "volatile-lru")
    for batch in range(10):
        for number in range(20):
            until("a value is cached", lambda key=f"{batch}:{number}": client.ask("SET", key, "x" * 50_000, "EX", 3600))
        until("the script is admitted", lambda: client.refusal(*consume("fail")).startswith(ROLLED_BACK))
        until("a batch is consumed", lambda: client.ask(*consume()))
    assert int(client.info()["evicted_keys"]) > 0
    check_jobs(cluster, 10 * BATCH)


def test_rollback_is_replayed_after_a_failover_and_a_restart(start):
    cluster = start()
    leader, command = cluster.leader(), ("KV.ONCE", "id", *consume())
    leader.ask("SET", FAULT, 1)
    assert leader.connect().refusal(*command).startswith(ROLLED_BACK)
    leader.kill()
    client = cluster.leader().connect()
    assert client.refusal(*command).startswith(ROLLED_BACK)
    client.ask("DEL", FAULT)
    assert client.ask(*command) == BATCH
    roll_back(client)
    cluster.kill()
    cluster.start()
    assert leader.ask(*command) == BATCH
    check_jobs(cluster, BATCH)


def test_rollback_while_a_state_file_is_written(start):
    cluster = start("--state-rate", 262144, "--state-file-log-bytes", "4gb")
    client, follower = cluster.leader().connect(), cluster.followers()[0]
    assert follower.ask("LLEN", QUEUE) == len(JOBS)
    before = follower.info()["state_file_index"]
    follower.ask("BGSAVE")
    for _ in range(3):
        roll_back(client)
        assert client.ask(*consume()) == BATCH
    until("the state file is written", lambda: follower.info()["state_file_index"] != before)
    follower.kill()
    cluster.start()
    check_jobs(cluster, 3 * BATCH)


@pytest.mark.parametrize("shards", [1, 2])
def test_blocked_client_gets_no_job_from_a_rolled_back_script(start, shards):
    cluster = start(shards=shards)
    client, node = cluster.leader().connect(), cluster.followers(shards - 1)[0]
    worker = node.connect()
    worker.send(("BLPOP", DONE, 0))
    until("the worker is blocked", lambda: int(cluster.leader().info()["mem_blocked_commands_bytes"]) > 0)
    roll_back(client)
    assert client.ask("LLEN", QUEUE) == len(JOBS)
    assert int(client.info()["mem_blocked_commands_bytes"]) > 0
    assert client.ask(*consume()) == BATCH
    assert worker.read() == [DONE, JOBS[0]]
    client.ask("LPUSH", DONE, JOBS[0])
    check_jobs(cluster, BATCH)
