"""Getting back in with --reset-users, restoring with --skip-index, and the backup service."""

import re
import shlex
from pathlib import Path

import pytest
from harness import BIN, ROOT, Process, block, kvctl, run, until

pytestmark = pytest.mark.full


def restart(cluster, password=None):
    """Restarts a local cluster; with a password, also with --reset-users."""
    users = cluster.directory / "rescue-users"
    users.write_text(f"user default on >{password} ~* &* +@all\n")
    cluster.down()
    cluster.options = ["--segment-bytes", "4mb", *(["--aclfile", users, "--reset-users"] if password else [])]
    cluster.up()


def accepts(cluster, password):
    """Whether every node serves this password."""
    replies = [kvctl("--server", node.endpoint, "--password", password, "get", "k", code=None).output for node in cluster]
    return all(reply.strip() == "kept" for reply in replies)


@pytest.mark.parametrize("shards", [1, 2])
def test_reset_users_works_once_for_each_time_that_it_is_added(new_cluster, shards):
    cluster = new_cluster(shards=shards).up()
    cluster[1].ask("SET", "k", "kept")
    cluster[1].ask("ACL", "SETUSER", "default", "off")
    restart(cluster, "first")
    until("the new password works", lambda: accepts(cluster, "first"))
    assert "audit: all users replaced by --reset-users" in cluster[1].log() + cluster[2].log()
    restart(cluster, "second")
    until("the option is ignored", lambda: accepts(cluster, "first"))
    restart(cluster)
    # A write through a node is applied after the removal of its mark.
    for node in cluster.members(0):
        until("the node serves", lambda: accepts(cluster, "first"))
        kvctl("--server", node.endpoint, "--password", "first", "set", "k", "kept")
    restart(cluster, "second")
    until("the option works again", lambda: accepts(cluster, "second"))


def test_reset_user_keeps_the_other_users(new_cluster):
    cluster = new_cluster(shards=2, nodes=1).up()
    cluster[1].ask("SET", "k", "kept")
    cluster[1].ask("ACL", "SETUSER", "app", "on", ">word", "~*", "+@all")
    cluster[1].ask("CONFIG", "SET", "requirepass", "lost")
    users = cluster.directory / "rescue-users"
    users.write_text("user default on >new ~* &* +@all\n")
    cluster.down()
    cluster.options = ["--segment-bytes", "4mb", "--aclfile", users, "--reset-user", "default"]
    cluster.up()
    until("the new password works", lambda: accepts(cluster, "new"))
    for node in cluster:
        assert kvctl("--server", node.endpoint, "--user", "app", "--password", "word", "get", "k").output.strip() == "kept"


def test_reset_users_works_after_a_restore(new_cluster, tmp_path):
    cluster = new_cluster(nodes=1).up()
    cluster[1].ask("SET", "k", "kept")
    cluster[1].ask("CONFIG", "SET", "requirepass", "lost")
    cluster.kvctl("--password", "lost", "snapshot", "take", tmp_path / "snapshot")
    copy = new_cluster()
    copy.kvctl("snapshot", "restore", "--nodes", 3, tmp_path / "snapshot")
    restart(copy, "new")
    until("the new password works", lambda: accepts(copy, "new"))


def test_reset_users_needs_a_file(tmp_path):
    node = ["--id", 1, "--cluster-id", "1" * 32, "--data", tmp_path]
    assert "needs --aclfile" in run(BIN / "kvd", *node, "--reset-users", "--check", code=64).output


def start_service(cluster, cleanup):
    """Runs the command of coracle-backup.service with the guide's settings. Returns the backup directory."""
    unit = (ROOT / "packaging/systemd/coracle-backup.service").read_text()
    guide = block("backup.md", "How do I run backups as a service?")
    variables = dict(re.findall(r"(?m)^([A-Z]+)=(.*)", guide))
    variables |= {"SERVERS": ",".join(node.endpoint for node in cluster), "DIRECTORY": str(cluster.directory / "backups")}
    command = re.sub(r"\$\{(\w+)\}", lambda name: variables[name[1]], re.search(r"(?m)^ExecStart=(.*)", unit)[1])
    _, *words = shlex.split(command.replace("$OPTIONS", ""))
    schedule = Process(BIN / "kvctl", *words, log=cluster.directory / "schedule.log")
    cleanup.callback(schedule.close)
    schedule.wait_for("verified")
    return variables["DIRECTORY"]


def index_of(command, backups):
    def find():
        return re.search(r"(?m)^entry (\d+)", kvctl("log", "inspect", "--find-command", command, backups, code=None).output)

    return int(until(f"{command} is archived", find)[1])


def test_skip_index_loses_only_the_flush(new_cluster, cleanup):
    cluster = new_cluster().start()
    backups = start_service(cluster, cleanup)
    cluster[1].ask("MSET", "old", 1, "visits", 10)
    with cluster[2].connect() as connection:
        connection.ask_all([("SET", "before", 1), ("FLUSHALL",), ("SET", "after", 1)])
    cluster[3].ask("INCRBY", "visits", 1)
    flush, last = index_of("flushall", backups), index_of("incrby", backups)

    copy = new_cluster()
    for options, error in (
        ([last + 1000], "the replay ends at entry"),
        ([flush, "--until-index", flush - 1], "the replay ends at entry"),
        ([flush, "--skip-command", "del"], "executes no command 'del'"),
    ):
        assert error in copy.kvctl("snapshot", "restore", "--skip-index", *options, backups, code=1).output
    output = copy.kvctl("snapshot", "restore", "--skip-index", flush, backups).output
    assert "skipped 1 command" in output and re.search(r"1 later command got a different reply:\n.*INCRBY visits 1", output)
    assert copy.up()[1].ask("MGET", "old", "before", "after", "visits") == ["1", "1", "1", "11"]


def test_skip_index_refuses_shards(new_cluster, cleanup):
    backups = start_service(new_cluster(nodes=1, shards=2).start(), cleanup)
    until("an archive exists", lambda: list(Path(backups).glob("0-log-*/*.log*")))
    output = new_cluster().kvctl("snapshot", "restore", "--skip-index", 5, backups, code=1).output
    assert "backups of a sharded cluster" in output
