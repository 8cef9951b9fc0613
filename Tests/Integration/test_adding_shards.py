"""What `kvctl shard add` checks before it changes anything, and snapshots that must survive a short hang."""

import secrets

import pytest
from harness import Process, built, until


def test_a_failed_add_names_the_cause_and_leaves_the_cluster_unsharded(
    new_cluster, tmp_path
):
    right, wrong = tmp_path / "right", tmp_path / "wrong"
    for path in (right, wrong):
        path.write_text(secrets.token_hex(32))
        path.chmod(0o600)
    cluster = new_cluster(
        nodes=1, spare=1, options=["--peer-secret-file", right]
    ).start()
    first, spare = cluster[1], cluster.new_node()

    def candidate(secret, shard_0=first.peer_endpoint):
        words = [
            "--id",
            10001,
            "--new-shard",
            "--cluster-id",
            cluster.id,
            "--data",
            tmp_path / "new",
            "--segment-bytes",
            "1mb",
        ]
        words += [
            "--listen",
            spare.endpoint,
            "--peer-listen",
            spare.peer_endpoint,
            "--peer-secret-file",
            secret,
        ]
        return Process(
            built("kvd"),
            *words,
            "--peers",
            f"1={shard_0},10001={spare.peer_endpoint}",
            log=tmp_path / "new.log",
        )

    def add(*words, code):
        return cluster.kvctl("shard", "add", 1, "--observe", 0, *words, code=code)

    def fails_with(text):
        until(
            f"shard add says '{text}'",
            lambda: (
                text
                in add("--wait", 1, "--new-node", spare.endpoint, code=1).stderr.lower()
            ),
        )

    fails_with("no node of shard 1 reaches")
    # The cluster has reserved the port, and nothing listens there.
    with candidate(right, shard_0=f"{spare.ip}:{spare.http_port}"):
        fails_with("reports about shard 0: no link to node 1")
    with candidate(wrong):
        fails_with("different secrets")
    with candidate(right):
        assert "can be added" in add("--dry-run", code=0).stdout
        assert "unsharded" in cluster.kvctl("shard", "list").stdout
        assert "shard 1 is in the cluster" in add(code=0).stdout


@pytest.mark.full
def test_a_snapshot_has_the_part_of_a_follower_that_hung_at_its_start(
    new_cluster, tmp_path
):
    cluster = new_cluster(shards=2).start()
    leader, follower = cluster.leader(1), cluster.followers(1)[0]
    follower.pause()
    until(
        "its leader has closed the link",
        lambda: int(leader.info("replication")["connected_slaves"]) == 1,
    )
    with Process(
        built("kvctl"),
        "--server",
        leader.endpoint,
        "snapshot",
        "take",
        tmp_path / "s",
        log=tmp_path / "log",
    ) as take:
        until("the snapshot has begun", lambda: cluster[1].ask("KV.SNAPSHOT", "LIST"))
        follower.resume()
        take.wait(60)
    assert (tmp_path / "s" / "manifest").exists(), take.output()
