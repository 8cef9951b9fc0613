"""`kvctl check-redis`, which says what a migration from a Redis has to change."""

import pytest
from harness import Connection, kvctl, run, until
from transfers import call, pairs

pytestmark = pytest.mark.full


def test_check_redis_finds_problems_without_writing(new_redis):
    redis = new_redis("--databases", 20, "--maxmemory-policy", "allkeys-lru")
    call(redis, "SET key value")
    assert "0 problems found" in kvctl("check-redis", redis.port).output
    call(redis, "SET key value", 17)
    redis.ask("MIGRATE", *redis.address, "missing", 0, 1000)
    changes = redis.info()["rdb_changes_since_last_save"]
    findings = kvctl("check-redis", "--json", redis.port, code=1).json()["server"]["findings"]
    assert [finding["name"] for finding in findings if finding["level"] == "problem"] == ["migrate", "17"]
    assert "CONFIG SET maxmemory-policy allkeys-lru" in str(findings)
    assert redis.info()["rdb_changes_since_last_save"] == changes


def test_converted_redis_configuration_works(new_cluster, tmp_path):
    node = new_cluster(nodes=1)[1]
    (tmp_path / "redis.conf").write_text(
        f"bind 127.0.0.1\nport {node.port}\nmaxclients 500\nloglevel notice\ntimeout 300\ntcp-keepalive 60\nmaxmemory 1gb\n"
        "client-output-buffer-limit pubsub 16mb 4mb 30\nbusy-reply-threshold 1000\nnotify-keyspace-events ''\n"
        "appendonly yes\nrequirepass 'two words'\nuser app on >secret ~app:* +get (~other:* +set)\n"
    )
    converted = kvctl("check-redis", "--json", "--config", tmp_path / "redis.conf").json()["config"]
    assert [omission["name"] for omission in converted["omitted"]] == ["appendonly"]
    # The node's command line would override the file.
    assert f"listen {node.endpoint}" in converted["options"]
    (tmp_path / "kvd.conf").write_text("\n".join(converted["options"]))
    run(*node.command("--config", tmp_path / "kvd.conf", "--check"))
    node.start("--config", tmp_path / "kvd.conf")
    until("the node responds", lambda: call(node, "DBSIZE") == 0)

    assert run("redis-cli", "-p", node.port, input="\n".join(converted["commands"]) + "\n").output.split() == ["OK"] * 4
    with Connection(node.address) as connection:
        connection.ask("AUTH", "two words")
        assert pairs(connection.ask("CONFIG", "GET", "maxmemory", "timeout")) == {"maxmemory": "1073741824", "timeout": "300"}
        assert connection.ask_all([("AUTH", "app", "secret"), ("SET", "other:1", 1)]) == ["OK", "OK"]
