"""status, top, health, the dashboard's data and the metrics show the same findings in each situation."""

import contextlib
import http.client
import json
import os
import re
import shutil

import pytest
from harness import Process, SlowDisk, kvctl, shard_of, until

pytestmark = pytest.mark.full


def get(node, path):
    with contextlib.closing(
        http.client.HTTPConnection(node.ip, node.http_port, timeout=10)
    ) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()


def dashboard(node):
    return json.loads(get(node, "/cluster.json"))["health"]


def opinions(cluster):
    """By tool: the verdict and the names of the findings."""
    documents = {f"dashboard of {node}": dashboard(node) for node in cluster.running()}
    for words in (["status"], ["health"], ["top", "--count", 1, "--interval", 0.1]):
        documents[words[0]] = cluster.kvctl("--json", *words, code=None).json()
    found = {
        tool: (one["verdict"], {finding["name"] for finding in one["findings"]})
        for tool, one in documents.items()
    }
    metrics = get(cluster[1], "/metrics")
    [verdict] = re.findall(r'^coracle_health{state="(\w+)"} 1$', metrics, re.MULTILINE)
    found["metrics"] = (
        verdict,
        set(
            re.findall(
                r'^coracle_findings{finding="([\w-]+)".*} [1-9]', metrics, re.MULTILINE
            )
        ),
    )
    # This one depends on how often the tools have happened to be refused.
    return {
        tool: (verdict, names - {"requests-refused"})
        for tool, (verdict, names) in found.items()
    }


def wait_for_agreement(cluster, verdict, names):
    def agree():
        others = {
            tool: opinion
            for tool, opinion in opinions(cluster).items()
            if opinion != (verdict, set(names.split()))
        }
        assert not others, others
        return True

    until(
        f"all tools say {verdict}: {names}",
        agree,
        seconds=120,
        every=0.5,
        ignoring=(OSError, AssertionError),
    )


def schedule(cluster, cleanup, *options, every="1h"):
    command = cluster.kvctl_command(
        "snapshot",
        "schedule",
        "--every",
        every,
        *options,
        cluster.directory / "backups",
    )
    return cleanup.enter_context(
        Process(*command, log=cluster.directory / "schedule.log")
    )


def last_backup(node):
    return node.client().info("coracle")["last_backup_timestamp_seconds"]


def do_nothing(cluster, cleanup):
    pass


def lose_a_shard(cluster, cleanup):
    cluster.kill(cluster.members(1))
    for node in cluster.members(1):
        shutil.rmtree(cluster.directory / f"node-{node.id}")
        node.start()
    until(
        "three nodes serve",
        lambda: "critical: 3 of 6 nodes" in cluster.kvctl("health", code=None).stdout,
        every=0.5,
    )


def kill_nodes_of_other_shards(cluster, cleanup):
    cluster.kill([cluster[10002], cluster[20003]])
    until(
        "the dashboard knows since when",
        lambda: dashboard(cluster[1])["shards"][1]["nodes"][1]["downSince"],
        every=0.2,
    )


def exceed_maxmemory(cluster, cleanup):
    cluster[1].ask("SET", "key", "value")
    cluster[1].ask("CONFIG", "SET", "maxmemory", 1)


def pause_the_clients(cluster, cleanup):
    cluster[2].ask("CLIENT", "PAUSE", 600_000, "WRITE")


def abandon_an_import(cluster, cleanup):
    cluster[1].ask("KV.IMPORT", "BEGIN", 1, 0)


def stop_the_archive(cluster, cleanup):
    running = schedule(cluster, cleanup, "--keep", 100, every="2s").wait_for("verified")
    cluster[1].ask("ACL", "SETUSER", "default", "-kv.snapshot|log")
    running.wait_for("verified", running.output().count("verified") + 3)
    until(
        "the reason is given once",
        lambda: cluster.kvctl("health").stdout.count("NOPERM") == 1,
        every=0.5,
    )
    assert (
        "has stopped"
        in kvctl("snapshot", "verify", cluster.directory / "backups", code=1).stdout
    )


def fail_every_backup(cluster, cleanup):
    cluster.kill(cluster.members(1))
    schedule(cluster, cleanup, "--no-archive").wait_for("failed")
    assert last_backup(cluster[1]) == 0


def back_up(cluster, cleanup):
    schedule(cluster, cleanup).wait_for("verified")
    until(
        "the dashboard has the backup",
        lambda: (dashboard(cluster[10001])["backup"] or {}).get("snapshot"),
        every=0.2,
    )
    until(
        "every node knows its time", lambda: all(map(last_backup, cluster)), every=0.2
    )


# The situation, the number of shards, the verdict, the findings, and the exit codes of `health` and `health --all`.
SITUATIONS = [
    (do_nothing, 1, "healthy", "no-backup", 0, 0),
    (lose_a_shard, 2, "critical", "shard-lost no-backup", 1, 1),
    (
        kill_nodes_of_other_shards,
        3,
        "degraded",
        "node-down no-redundancy no-backup",
        0,
        1,
    ),
    (exceed_maxmemory, 1, "critical", "out-of-memory no-backup", 0, 0),
    (pause_the_clients, 1, "degraded", "clients-paused no-backup", 0, 0),
    (abandon_an_import, 1, "critical", "import-abandoned no-backup", 0, 0),
    (stop_the_archive, 1, "degraded", "archive-stopped", 0, 0),
    (fail_every_backup, 2, "critical", "no-quorum node-down backup-failed", 1, 1),
    (back_up, 2, "healthy", "", 0, 0),
]


@pytest.mark.parametrize(
    "situation", SITUATIONS, ids=lambda situation: situation[0].__name__
)
def test_all_tools_agree(new_cluster, cleanup, situation):
    cause, shards, verdict, names, code, code_for_all = situation
    cluster = new_cluster(shards=shards, listeners=["http"]).start()
    cause(cluster, cleanup)
    wait_for_agreement(cluster, verdict, names)
    cluster.kvctl("health", "--all", code=code_for_all)
    cluster.kvctl("health", "--strict", code=int(verdict != "healthy"))
    assert (
        verdict != "critical"
        or cluster.kvctl("--json", "health", code=code).json()["health"] != "healthy"
    )
    status = cluster.kvctl("status").stdout
    for text in (
        status,
        cluster.kvctl("health", code=code).stdout,
        cluster.kvctl("top", "--count", 1).stdout,
    ):
        assert re.search(f"^{verdict}: ", text, re.MULTILINE) and all(
            f"[{name}]" in text for name in names.split()
        ), text
    assert max(map(len, status.splitlines())) <= 100


@pytest.mark.parametrize(
    ("shards", "victim", "permission"),
    [(1, 3, "kv.member|list"), (2, 10003, "kv.shards")],
)
def test_a_missing_permission_does_not_hide_a_dead_node(
    new_cluster, shards, victim, permission
):
    cluster = new_cluster(shards=shards).start()
    cluster[1].ask(
        "ACL", "SETUSER", "probe", "on", ">secret", "+@all", f"-{permission}"
    )
    cluster[victim].kill()
    cluster.wait_until_ready()
    login = {"KVCTL_USER": "probe", "KVCTL_PASSWORD": "secret"}
    result = kvctl(
        "--server",
        cluster[1].endpoint,
        "--json",
        "health",
        "--all",
        env=os.environ | login,
        code=1,
    )
    assert result.json()["verdict"] != "healthy"


def test_the_last_backup_survives_a_restart_until_the_schedule_is_retired(
    new_cluster, cleanup
):
    cluster = new_cluster(listeners=["http"]).start()
    running = schedule(cluster, cleanup, "--no-archive").wait_for("verified")
    running.close()
    taken = until("the backup is reported", lambda: last_backup(cluster[1]))
    cluster.kill()
    cluster.start()
    assert [last_backup(node) for node in cluster] == [taken] * 3
    wait_for_agreement(cluster, "healthy", "")
    cluster.kvctl("snapshot", "retire")
    wait_for_agreement(cluster, "healthy", "no-backup")


def test_commands_count_in_the_shard_that_executes_them(new_cluster):
    cluster = new_cluster(nodes=1, shards=2, listeners=["http"]).start()
    key = next(key for key in "abcdef" if shard_of(key, 2) == 1)

    def executed():
        return [
            node.client().info("sharding")["shard_commands_executed"]
            for node in cluster
        ]

    before = executed()
    with cluster[1].connect() as connection:
        for _ in range(100):
            connection.ask("INCR", key)
            connection.ask("GET", key)
    own, other = (now - then for now, then in zip(executed(), before, strict=True))
    assert own < 100 and other >= 200


def test_failed_login_is_not_reported_as_an_outage(new_cluster):
    cluster = new_cluster(nodes=1).up()
    cluster[1].ask("CONFIG", "SET", "requirepass", "secret")
    output = cluster.kvctl("health", code=1).output
    assert output.startswith("unknown: no node can be assessed\n")
    assert "NOAUTH" in output
    status = cluster.kvctl("status", code=1).output
    assert (
        "needs password" in status
        and "--password-file" in status
        and "unreachable" not in status
    )


def finding_names(result):
    return {finding["name"] for finding in result.json()["findings"]} - {
        "no-backup",
        "few-voters",
    }


def test_the_restart_gate_refuses_while_a_disk_of_an_idle_cluster_hangs(
    new_cluster, cleanup
):
    cluster = new_cluster()
    disks = {node.id: SlowDisk(node) for node in cluster}
    cluster.start()
    for disk in disks.values():
        cleanup.callback(disk.recover)
    first, second = (disks[node.id] for node in cluster if node is not cluster.leader())
    cluster.kvctl("health", "--all")
    first.hang()
    assert finding_names(cluster.kvctl("--json", "health", "--all", code=1)) >= {
        "disk-stalled",
        "no-redundancy",
    }
    cluster.kvctl("health")
    second.hang()
    assert "no-write-quorum" in finding_names(cluster.kvctl("--json", "health", code=1))
    first.recover()
    second.recover()
    until(
        "the cluster is healthy",
        lambda: cluster.kvctl("health", "--all", "--strict", code=None).code == 0,
        every=0.2,
    )


def test_kvctl_gets_into_a_node_that_is_full_and_paused(new_cluster, cleanup):
    cluster = new_cluster(nodes=1, options=["--max-clients", 3]).start()
    node = cluster[1]
    first = cleanup.enter_context(node.connect())
    until(
        "earlier connections are closed",
        lambda: first.info("clients")["connected_clients"] == "1",
    )
    for _ in range(2):
        assert cleanup.enter_context(node.connect()).ask("PING") == "PONG"
    assert (
        "max number of clients"
        in kvctl("--server", node.endpoint, "get", "a", code=1).output
    )
    assert "client-limit" in finding_names(
        kvctl("--server", node.endpoint, "--json", "health", "--all")
    )
    first.ask("CLIENT", "PAUSE", 600_000)
    assert finding_names(kvctl("--server", node.endpoint, "--json", "status")) >= {
        "client-limit",
        "clients-paused",
    }
    kvctl("--server", node.endpoint, "client", "unpause")
