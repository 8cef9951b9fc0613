"""RENAME, COPY and the STORE commands work across shards on values above cross-shard-max-bytes."""

from harness import shard_of

MEMBERS = 10_000


def key_in(shard, prefix):
    return next(
        key for number in range(100) if shard_of(key := f"{prefix}:{number}") == shard
    )


def test_a_set_of_ten_megabytes_is_renamed_copied_and_stored(new_cluster):
    cluster = new_cluster(shards=3, nodes=1).start()
    cluster.wait_until_ready()
    temporary, live, copy, union = (
        key_in(shard % 3, name)
        for shard, name in enumerate(["tmp", "live", "copy", "union"])
    )
    with cluster.leader().connect() as connection:
        for start in range(0, MEMBERS, 500):
            connection.ask(
                "SADD",
                temporary,
                *(f"{number:01000}" for number in range(start, start + 500)),
            )
        connection.ask("SET", live, "old")
        assert connection.ask("RENAME", temporary, live) == "OK"
        assert connection.ask("COPY", live, copy) == 1
        connection.ask("SADD", copy, "more")
        assert connection.ask("SUNIONSTORE", union, live, copy) == MEMBERS + 1
        block = [
            ("MULTI",),
            ("RENAME", live, temporary),
            ("RENAME", union, live),
            ("EXEC",),
        ]
        assert connection.ask_all(block)[-1] == ["OK", "OK"]
        sizes = [connection.ask("SCARD", key) for key in (temporary, live, copy, union)]
        assert sizes == [MEMBERS, MEMBERS + 1, MEMBERS + 1, 0]
        assert connection.ask("SDIFF", live, temporary) == ["more"]
