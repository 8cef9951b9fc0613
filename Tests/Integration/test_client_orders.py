"""CLIENT KILL and CLIENT PAUSE apply to all nodes of all shards, also after a failover."""

import contextlib

from harness import TAGS, until

KEYS = [f"{{{tag}}}counter" for tag in TAGS]


def is_closed(connection):
    with contextlib.suppress(ConnectionResetError):
        assert connection.read_to_end() == b""
    return True


def test_kill_and_pause_cover_the_cluster(new_cluster, cleanup):
    cluster = new_cluster(shards=2).start()
    cluster.wait_until_ready()
    origin = cluster.followers(1)[0]
    admin = cleanup.enter_context(origin.connect())

    def connect_to_all():
        return [cleanup.enter_context(node.connect()) for node in cluster]

    admin.ask("ACL", "SETUSER", "contractor", "on", ">secret", "~*", "+@all")
    contractors = connect_to_all()
    assert {one.ask("AUTH", "contractor", "secret") for one in contractors} == {"OK"}
    assert admin.ask("CLIENT", "KILL", "USER", "contractor") == len(contractors)
    assert all(map(is_closed, contractors))

    assert admin.ask("CLIENT", "PAUSE", 3_600_000, "WRITE") == "OK"
    for shard in (0, 1):
        old = cluster.leader(shard)
        old.kill()
        cluster.leader(shard, other_than=old)
        old.start()
        cluster.wait_until_ready()

    # The restarted nodes have replayed the kill, which must spare these connections.
    writers = connect_to_all()
    for writer in writers:
        writer.send(["AUTH", "contractor", "secret"], *(["INCR", key] for key in KEYS))
        assert writer.read() == "OK"
    until(
        "every node holds its writer",
        lambda: all(node.info("clients")["blocked_clients"] == "1" for node in cluster),
    )
    assert cluster.leader(0).ask("MGET", *KEYS) == [None] * len(KEYS)

    assert cluster.leader(0).ask("CLIENT", "UNPAUSE") == "OK"
    assert all(writer.read() > 0 for writer in writers for _ in KEYS)
    assert origin.ask("MGET", *KEYS) == [str(len(writers))] * len(KEYS)

    # This pause ends by itself, although the node that began it is gone.
    old = cluster.leader(0)
    assert old.ask("CLIENT", "PAUSE", 3000) == "OK"
    old.kill()
    assert origin.ask("INCR", KEYS[0]) == len(writers) + 1


def test_replaced_shard_does_not_bring_back_a_pause(new_cluster, tmp_path):
    cluster = new_cluster(nodes=1, shards=2).up()
    cluster[1].ask("CLIENT", "PAUSE", 3_600_000, "WRITE")
    cluster.kvctl("snapshot", "take", tmp_path / "paused")
    cluster[1].ask("CLIENT", "UNPAUSE")
    cluster.kvctl("cluster", "stop", 10001)
    cluster.kvctl("shard", "replace", "--allow-partial", 1, tmp_path / "paused")
    assert "clients-paused" not in cluster.kvctl("--json", "health", code=None).stdout
    assert cluster[10001].ask("INCR", KEYS[1]) == 1
