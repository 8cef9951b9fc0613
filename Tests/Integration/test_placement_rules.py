"""kvctl's commands for placement rules, and the check that proposes them."""

import re
import shlex
import signal

import pytest
from harness import Process, ReplyError, until
from operator_site import repeating

UNDECLARED = "return redis.call('INCR', KEYS[1] .. ':total')"


def rules(cluster):
    return {
        rule["pattern"]: rule["tag"]
        for rule in cluster.kvctl("--json", "shard", "rules").json()["rules"]
    }


def check(cluster, *options, code=0):
    return cluster.kvctl(
        "--json", "shard", "check", "--observe", 0, *options, code=code
    ).json()


def slot(node, key):
    return node.ask("CLUSTER", "KEYSLOT", key)


def test_rules_are_set_listed_and_removed(new_cluster):
    cluster = new_cluster(nodes=1).up()
    assert "no placement rules" in cluster.kvctl("shard", "rules").stdout
    for _ in range(2):
        cluster.kvctl("shard", "pin", "jobs", "queue:*", "", "index")
    listed = cluster.kvctl("shard", "spread", "queue:big:*", "--json").json()["rules"]
    assert listed[-2:] == [
        {
            "pattern": "queue:*",
            "tag": "jobs",
            "slot": slot(cluster.leader(), "{jobs}"),
            "shard": 0,
        },
        {"pattern": "queue:big:*", "tag": None, "slot": None, "shard": None},
    ]
    assert (
        "no rule has the pattern other"
        in cluster.kvctl("shard", "unpin", "index", "other", "queue:big:*").stderr
    )
    assert rules(cluster) == {"": "jobs", "queue:*": "jobs"}
    for words in (
        ["pin", "{jobs}", "a"],
        ["pin", "jobs", "a*b"],
        ["pin", "jobs"],
        ["spread"],
    ):
        assert cluster.kvctl("shard", *words, code=None).code not in (0, 1)
    assert (
        "the tag comes first"
        in cluster.kvctl("shard", "pin", "a:*", "b:*", code=1).stderr
    )
    assert "a prefix ends with '*'" in cluster.kvctl("shard", "pin", "a", "a:").stderr
    assert "unsharded" in cluster.kvctl("shard", "list").stdout


def test_rules_survive_a_restart_a_new_shard_and_a_restore(new_cluster, tmp_path):
    cluster = new_cluster(nodes=1, spare=1).up("--pin", "main=*", "--spread", "page:*")
    expected = {"*": "main", "page:*": None}
    cluster.down()
    assert rules(cluster.up()) == expected
    cluster.kvctl("cluster", "add-shard", "--observe", 0)
    cluster.kvctl("shard", "rebalance")
    assert slot(cluster.leader(1), "order") == slot(cluster.leader(1), "{main}")
    assert cluster.leader(1).ask("EVAL", UNDECLARED, 1, "order") == 1
    cluster.kvctl("snapshot", "take", tmp_path / "snapshot")
    restored = new_cluster(nodes=1, shards=2)
    restored.kvctl("snapshot", "restore", tmp_path / "snapshot", *restored.port_options)
    assert rules(restored.up()) == expected
    assert restored.leader(1).ask("EVAL", UNDECLARED, 1, "order") == 2


def test_a_rule_moves_existing_keys_and_diff_follows_the_rules(new_cluster, tmp_path):
    cluster = new_cluster(nodes=1, shards=3).up("--pin", "q=queue:*")
    node, keys = cluster.leader(), [f"user:{number}" for number in range(30)]
    node.ask("MSET", *(word for key in keys for word in (key, 1)))
    cluster.kvctl("snapshot", "take", tmp_path / "before")
    cluster.kvctl("shard", "pin", "users", "user:*")
    assert {slot(cluster.leader(shard), "user:7") for shard in range(3)} == {
        slot(node, "{users}")
    }
    cluster.kvctl("snapshot", "take", tmp_path / "after")
    data = cluster.kvctl(
        "--json", "snapshot", "diff", tmp_path / "before", tmp_path / "after"
    ).json()["data"]
    assert (data["equal"], data["added"]["count"], data["removed"]["count"]) == (
        30,
        0,
        0,
    )


def test_the_health_finding_of_a_refused_script_repairs_it_under_load(new_cluster):
    cluster = new_cluster(nodes=1, shards=3).up()
    node, keys = cluster.leader(), [f"shop:jobs:{number}" for number in range(30)]
    script = ["EVAL", "return redis.call('INCR', 'shop:jobs:total')", 1, "shop:jobs:id"]
    with pytest.raises(ReplyError, match="kvctl shard pin"):
        node.ask(*script)
    command = "kvctl shard pin shopjobs 'shop:jobs:*'"

    def is_reported():
        return command in cluster.kvctl("--json", "health", code=None).stdout

    until("the finding", is_reported)
    client, counts = node.client(), dict.fromkeys(keys, 0)

    def increment(_):
        for key in keys:
            counts[key] += 1
            assert client.incr(key) == counts[key]
        assert client.dbsize() == 30

    increment(0)
    with repeating(increment):
        cluster.kvctl(*shlex.split(command)[1:])
        cluster.kvctl("shard", "spread", "shop:jobs:*")
        cluster.kvctl("shard", "pin", "b", "shop:jobs:*")
    assert node.ask(*script) == 1
    until("its end", lambda: not is_reported())


def reading(declared, *undeclared):
    calls = "".join(f"redis.call('GET', '{key}') " for key in undeclared)
    return ["EVAL", calls + "return 1", 1, declared]


def suggestion(node, script):
    with pytest.raises(ReplyError, match="kvctl shard pin") as refusal:
        node.ask(*script)
    return re.search(r"kvctl shard pin .*\*'", str(refusal.value))[0]


def undo(cluster, warnings):
    for command in warnings.split("to undo the change, run: ")[1].split("; "):
        cluster.kvctl(*shlex.split(command)[1:])


def test_a_suggested_pin_keeps_other_scripts_working(new_cluster):
    cluster = new_cluster(nodes=1, shards=3).up()
    cluster.kvctl("shard", "pin", "order", "byuser:*", "order:*")
    cluster.kvctl("shard", "pin", "invoice", "invoice:*")
    node, script = cluster.leader(), reading("invoice:zz", "order:zz")
    node.ask("MSET", "order:1", 1, "byuser:1", 1)
    result = cluster.kvctl(*shlex.split(suggestion(node, script))[1:])
    assert "also pinning 'byuser:*'" in result.stderr and "warning" not in result.stderr
    assert node.ask(*script) == node.ask(*reading("order:1", "byuser:1")) == 1

    joined = rules(cluster)
    warnings = cluster.kvctl("shard", "pin", "--split", "order", "order:*").stderr
    assert rules(cluster) == joined | {"order:*": "order"}
    undo(cluster, warnings)
    assert rules(cluster) == joined


def test_a_pin_changes_only_its_patterns_while_one_shard_owns_all_slots(new_cluster):
    cluster = new_cluster(nodes=1).up("--pin", "old=a:*", "--pin", "old=b:*")
    assert "keeps 'b:*'" in cluster.kvctl("shard", "pin", "new", "a:*").stderr
    assert rules(cluster) == {"a:*": "new", "b:*": "old"}


def test_unpin_names_the_script_that_needs_the_rule(new_cluster):
    cluster = new_cluster(nodes=1, shards=3).up()
    cluster.kvctl("shard", "pin", "invoice", "invoice:*", "bycust:*", "unused:*")
    node, script = cluster.leader(), reading("invoice:1", "bycust:1")
    assert node.ask(*script) == 1
    assert "warning" not in cluster.kvctl("shard", "unpin", "unused:*").stderr
    warnings = cluster.kvctl("shard", "unpin", "invoice:*", "bycust:*").stderr
    assert "bycust:1" in warnings
    undo(cluster, warnings)
    assert node.ask(*script) == 1


@pytest.mark.parametrize(
    ("script", "pins_all"),
    [
        (reading("sess:{8}", "cart:{7}:n"), True),
        (reading("invoice" * 6 + ":1", "customer" * 5 + ":1"), False),
    ],
)
def test_health_shows_the_command_on_one_line(new_cluster, script, pins_all):
    cluster = new_cluster(nodes=1, shards=3).up()
    command = suggestion(cluster.leader(), script)

    def health():
        return cluster.kvctl("health", code=None).stdout

    until("the finding", lambda: f"\n    {command}\n" in health())
    text = " ".join(health().split())
    assert "kvctl health" not in text
    assert ("no other rule matches into one shard" in text) == pins_all


def test_the_check_says_that_a_refused_script_may_need_more_rules(new_cluster):
    cluster = new_cluster(nodes=1, shards=3).up()
    node, script = cluster.leader(), reading("order:1", "byuser:1", "stock:1")
    for _ in range(2):
        suggestion(node, script)
        assert "may need more rules" in str(check(cluster, "--apply")["notes"])
    assert node.ask(*script) == 1
    assert "may need more rules" not in str(check(cluster, "--apply")["notes"])


@pytest.mark.full
@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_change_that_kvctl_gives_up_is_aborted(new_cluster, tmp_path, is_interrupted):
    cluster = new_cluster(nodes=1, shards=2).up()
    node = cluster.leader(1)
    # The shards walk their keys at a limited pace.
    for number in range(10):
        node.ask(
            "EVAL",
            "for n = 1, 100000 do redis.call('SET', KEYS[1] .. n, 1) end",
            1,
            f"{{a}}:{number}:",
        )
    words = cluster.kvctl_command(
        "shard", "pin", "--wait", 60 if is_interrupted else 1, "b", "queue:*"
    )
    with Process(*words, log=tmp_path / "pin.log") as process:
        until(
            "the change begins",
            lambda: "checking" in node.ask("KV.SHARD", "RULES"),
            every=0.005,
        )
        # --wait counts from the last progress.
        node.pause()
        if is_interrupted:
            process.send_signal(signal.SIGINT)
        assert process.wait(60) == 1
        node.resume()
        assert ("interrupted" if is_interrupted else "--wait") in process.output()
    state = cluster.kvctl("--json", "shard", "rules").json()
    assert state["rules"] == [] and state["change"]["phase"] == "finished"


def test_the_check_remembers_an_idle_worker_and_its_rules_let_the_cluster_grow(
    new_cluster,
):
    cluster = new_cluster(nodes=1, spare=1).up()
    node = cluster.leader()
    node.ask("EVAL", UNDECLARED, 1, "order")
    for number in range(20):
        node.client().pipeline().set(f"page:{number}", "x" * 100).set(
            f"page:{number}:title", "x"
        ).execute()
        node.ask("MGET", f"page:{number}", f"page:{number}:title")
    report = check(cluster, code=1)
    assert [(finding["kind"], finding["fails"]) for finding in report["findings"]] == [
        ("script", True)
    ]
    assert report["proposedRules"] == [
        {"pattern": "order", "tag": "order"},
        {"pattern": "order:*", "tag": "order"},
    ]
    assert (report["prefixes"][0]["pattern"], report["prefixes"][0]["keys"]) == (
        "page:*",
        40,
    )
    assert report["spanningTransactions"] == report["transactions"] == 20
    assert (
        "--force"
        in cluster.kvctl("cluster", "add-shard", "--observe", 0, code=1).stderr
    )

    cluster.kvctl("cluster", "add-shard", "--observe", 0, "--force")
    assert node.ask("EVAL", UNDECLARED, 1, "order") == 2
    assert (
        "'kvctl shard check --apply' applies them: kvctl shard pin order"
        in cluster.kvctl("shard", "rebalance", "--dry-run").stderr
    )
    applied = check(cluster, "--apply")
    assert applied["applied"] == report["proposedRules"]
    assert "may need more rules" not in str(applied["notes"])
    assert "warning" not in cluster.kvctl("shard", "rebalance").stderr
    assert cluster.leader(1).ask("EVAL", UNDECLARED, 1, "order") == 3


def test_only_what_would_fail_stops_a_new_shard(new_cluster):
    cluster = new_cluster(nodes=1, spare=1).up()
    node = cluster.leader()
    node.ask("EVAL", "return redis.call('DBSIZE')", 0)
    assert check(cluster, "--apply", code=1)["applied"] == []
    assert check(cluster, "--forget")["findings"] == []
    for number in range(5):
        node.client().pipeline().rpush(f"bill:{number}", "x").incr("total").execute()
    assert [
        (finding["kind"], finding["fails"]) for finding in check(cluster)["findings"]
    ] == [("transaction", False)]
    cluster.kvctl("cluster", "add-shard", "--observe", 0)


@pytest.mark.full
def test_the_check_accepts_a_log_archive_and_an_export(
    new_cluster, new_redis, tmp_path, cleanup
):
    cluster, target = new_cluster(nodes=1).up(), new_redis()
    for name, words, text in (
        (
            "schedule",
            ["snapshot", "schedule", "--every", "1h", tmp_path / "backups"],
            "verified",
        ),
        ("export", ["export", "--follow", target.endpoint], "in sync"),
    ):
        cleanup.enter_context(
            Process(*cluster.kvctl_command(*words), log=tmp_path / f"{name}.log")
        ).wait_for(text)
    report = check(cluster, code=0)
    assert not report["findings"]
    assert not [note for note in report["notes"] if "archive" in note]
