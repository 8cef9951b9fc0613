"""JSON documents with real processes and clients. `Tests/CommandsTests/JSON` has the replies."""

import json
import re
import shutil
from pathlib import Path

import pytest
import redis
from harness import TAGS, installed, run, until

PEERS = Path(__file__).with_name("peers")


@pytest.mark.parametrize("protocol", [2, 3])
def test_documents_of_several_shards_are_set_and_read_together(new_cluster, protocol):
    cluster = new_cluster(shards=3, nodes=1).start()
    client, keys = cluster[1].client(protocol=protocol, decode_responses=True), [f"doc{{{tag}}}" for tag in TAGS]

    def ask(*words):
        return client.execute_command(*words)

    def set_all(*triples):
        return ask("JSON.MSET", *(word for triple in triples for word in triple))

    assert set_all(*((key, "$", json.dumps({"n": number, "pad": "x" * 5000})) for number, key in enumerate(keys)))
    client.set("text", 1)
    client.expire(keys[2], 1000)
    for bad in [("text", "$", 1), (keys[0], "$.x.y", 1), ("none", "$.n", 1)]:
        with pytest.raises(redis.ResponseError):
            set_all(*((key, "$.n", 9) for key in keys), bad)
    assert ask("JSON.MGET", keys[2], "none", keys[0], "text", keys[1], "$.n") == ["[2]", None, "[0]", None, "[1]"]
    assert set_all(*((key, "$.n", 5) for key in keys)) and client.ttl(keys[2]) > 0

    block = client.pipeline()
    block.execute_command("JSON.NUMINCRBY", keys[1], "$.n", 1).execute_command("JSON.TYPE", keys[2], "n")
    block.execute_command("JSON.MGET", *keys, "n")
    assert block.execute() == [*(["[6]", "integer"] if protocol == 2 else [[6], ["integer"]]), ["5", "6", "5"]]


def test_a_change_is_tracked_and_survives_a_failover(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    client, subscriber = follower.client(decode_responses=True), follower.client(decode_responses=True).pubsub()
    subscriber.execute_command("CLIENT", "ID")
    identifier = subscriber.parse_response()
    subscriber.subscribe("__redis__:invalidate")
    client.json().set("doc", "$", {"items": list(range(2000))})
    client.client_tracking_on(identifier)
    assert client.json().arrlen("doc", "$.items") == [2000]
    assert leader.client().json().arrpop("doc", ".items") == 1999
    assert until("an invalidation", lambda: subscriber.get_message(ignore_subscribe_messages=True))["data"] == ["doc"]
    leader.kill()
    assert client.json().get("doc") == {"items": list(range(1999))}


@pytest.mark.full
def test_redis_om_works(cluster):
    tour = run(installed("venv-json/bin/python"), PEERS / "redis_om_tour.py", cluster.followers()[0].port)
    assert "tour complete" in tour.stdout


@pytest.mark.full
@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_passes_its_own_tests(cluster, tmp_path, protocol):
    sources = shutil.copytree(installed(f"sources/redis-py-{redis.__version__}"), tmp_path / "redis-py")
    tests = sources / "tests/test_json.py"
    # Coracle reports version 7.4.0, and two tests ask for a module version that does not exist.
    tests.write_text(re.sub(r"^@skip_if\w+\(.*\n", "", tests.read_text(), flags=re.MULTILINE))
    url = f"redis://127.0.0.1:{cluster.followers()[0].port}/0"
    options = [f"--redis-url={url}", f"--redis-mod-url={url}", f"--protocol={protocol}", "-q"]
    python = installed("venv-json/bin/python")
    summary = run(python, "-m", "pytest", "tests/test_json.py", *options, cwd=sources).stdout.splitlines()[-1]
    print(summary)
    assert " passed" in summary and "skipped" not in summary
