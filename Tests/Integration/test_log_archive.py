"""The log archive of `kvctl snapshot schedule`: failovers, crashes of the schedule, gaps, damage and retention."""

import json
import os
import re
import shutil
import signal

import pytest
from compatibility.releases import RELEASED, extract
from harness import TAGS, Cluster, Process, kvctl, run, until
from harness.programs import built

pytestmark = pytest.mark.full


class Backups:
    """A cluster's schedule and its backup directory."""

    def __init__(self, cluster):
        self.cluster, self.path = cluster, cluster.directory / "backups"
        self.schedule = None

    def write(self, *commands):
        with self.cluster.leader().connect() as connection:
            for command in commands:
                connection.ask(*command.split())

    def start_schedule(self, *options, every="1h"):
        command = self.cluster.kvctl_command("snapshot", "schedule", "--every", every, *options, self.path)
        self.schedule = Process(*command, log=self.cluster.directory / "schedule.log").wait_for("verified")

    def stop_schedule(self):
        self.schedule.terminate()
        assert self.schedule.wait(60) == 0

    def kvctl(self, *words, code=0):
        return kvctl(*words, self.path, code=code)

    def find(self, *options):
        lines = self.kvctl("--json", "log", "inspect", *options, code=None).output.splitlines()
        return [json.loads(line) for line in lines if line.startswith("{")]

    def mark(self, key):
        """Sets a key, waits until that is archived, and returns its entry's index."""
        self.write(f"SET {key} 1")
        return until(f"{key} is archived", lambda: self.find("--find-key", key))[0]["index"]

    def files(self):
        return sorted(self.path.glob("0-log-*/*"))

    def new_copy(self):
        shutil.rmtree(self.cluster.directory / "restored", ignore_errors=True)
        return Cluster(self.cluster.directory / "restored", nodes=1)

    def restore(self, *options, code=0):
        """The output of `snapshot restore`, which must leave nothing behind if it fails."""
        with self.new_copy() as copy:
            copy.directory.rmdir()
            result = copy.kvctl("snapshot", "restore", "--nodes", 1, *options, self.path, code=code)
            assert copy.directory.exists() == (code == 0)
        return result.output

    def ask_restored(self, command, *options):
        """The reply of a cluster that was restored with these options."""
        with self.new_copy() as copy:
            copy.kvctl("snapshot", "restore", "--nodes", 1, *options, self.path)
            return copy.up()[1].ask(*command.split())

    def ask_each_history(self, command):
        """The replies of the histories that `restore --until latest` lists instead of restoring one."""
        own, replies = self.path, []
        listing = self.restore("--until", "latest", code=1).split("HISTORY")[1]
        for row in listing.splitlines()[1:]:
            self.path = row.split()[0]
            replies.append(self.ask_restored(command, "--until", "latest"))
        self.path = own
        return replies

    def findings(self):
        return self.cluster.kvctl("--json", "health", code=None).stdout

    def restart_without_data(self):
        """The cluster keeps its id. Afterwards it has only the key `new`."""
        self.cluster.kill()
        shutil.rmtree(self.cluster[1].data)
        self.cluster.start()
        self.write("SET new 1")


@pytest.fixture
def backups(new_cluster):
    return Backups(new_cluster(nodes=1).start())


def test_archive_continues_across_a_failover_and_a_crash_of_the_schedule(new_cluster):
    backups = Backups(new_cluster().up())
    backups.write("SET before 1")
    backups.start_schedule()
    backups.write(*["INCR count"] * 50)
    backups.cluster.leader().kill()
    backups.write(*["INCR count"] * 50)
    backups.mark("failed-over")
    backups.schedule.close()
    # The schedule fetches the entries of a damaged last file again.
    os.truncate(backups.files()[-1], backups.files()[-1].stat().st_size - 5)
    backups.write(*["INCR count"] * 50)
    backups.cluster.start()
    backups.start_schedule()
    backups.write("MULTI", "FLUSHALL", "EXEC")
    backups.mark("after")

    # Without the second snapshot, the replay must cross both the failover and the crash.
    shutil.rmtree(max(backups.path.glob("2*")))
    [flush] = backups.find("--find-command", "flushall")
    before_flush = backups.ask_restored("MGET before count failed-over after", "--until-index", flush["index"] - 1)
    assert before_flush == ["1", "150", "1", None]
    time = backups.kvctl("log", "inspect", "--find-command", "flushall").stdout.split()[2]
    backups.mark("later")
    assert backups.ask_restored("EXISTS count later", "--until", time) == 0
    backups.write("SET last 1")
    backups.stop_schedule()
    assert backups.ask_restored("DBSIZE", "--until", "latest") == 3

    assert "can restore entry" in backups.kvctl("snapshot", "verify").output
    assert {path.stat().st_mode & 0o777 for path in backups.files()} == {0o600}
    assert backups.files()[0].parent.stat().st_mode & 0o777 == 0o700
    for options in (("--until", "2001-01-01T00:00:00Z"), ("--until-index", 1)):
        assert "before the oldest snapshot" in backups.restore(*options, code=1)
    for options in (("--until", "2099-01-01T00:00:00Z"), ("--until-index", 10**9)):
        assert "after the end of the archive" in backups.restore(*options, code=1)


def test_gap_is_reported_and_both_sides_can_be_restored(new_cluster):
    backups = Backups(new_cluster(nodes=1, segment_bytes="1mb", options=["--state-file-log-bytes", "1mb"]).start())
    backups.start_schedule()
    before = backups.mark("before")
    backups.schedule.send_signal(signal.SIGSTOP)

    def is_compacted():
        backups.write("SET large " + "x" * 900_000)
        return backups.cluster[1].ask("KV.SNAPSHOT", "LOG", 0)[0] > before + 10

    until("the node compacts its log", is_compacted, ignoring=())
    backups.schedule.send_signal(signal.SIGCONT)
    backups.schedule.wait_for("gap in the log archive").wait_for("verified", 2)
    after = backups.mark("after")
    assert "missing from the archive" in backups.kvctl("snapshot", "verify", code=1).output
    assert "missing from the archive" in backups.kvctl("log", "inspect", "--find-key", "large", code=1).output
    assert "missing from the archive" in backups.restore("--until-index", before + 8, code=1)
    assert ": 1 key\n" in backups.restore("--until-index", before)
    assert ": 3 keys\n" in backups.restore("--until-index", after)


def flip_bit(path, offset):
    content = bytearray(path.read_bytes())
    content[offset] ^= 1
    path.write_bytes(content)


def test_damaged_snapshot_is_skipped_and_damaged_archive_is_refused(backups):
    backups.start_schedule()
    first = backups.mark("first")
    backups.stop_schedule()
    backups.start_schedule()
    second = backups.mark("second")
    last = backups.mark("third")
    backups.stop_schedule()

    flip_bit(max(backups.path.glob("2*/node-1.part")), 4200)
    output = backups.restore("--until-index", last)
    assert "skipping a snapshot part" in output
    assert ": 3 keys\n" in output

    [path] = [path for path in backups.path.glob("0-log-*/*.zst") if int(path.name[:20]) <= second <= int(path.name[21:41])]
    flip_bit(path, path.stat().st_size // 2)
    assert f"{path.name} is damaged at offset" in backups.kvctl("snapshot", "verify", code=1).output
    assert f"{path.name} is damaged at offset" in backups.restore("--until-index", last, code=1)
    assert ": 1 key\n" in backups.restore("--until-index", first)


def test_both_ends_of_the_printed_range_can_be_restored(backups):
    backups.start_schedule()
    backups.mark("last")
    backups.stop_schedule()
    first, last = re.findall(r"\((2\S+Z)\)", backups.kvctl("snapshot", "verify").output)
    assert "restored" in backups.restore("--until", first)
    assert ": 1 key\n" in backups.restore("--until", last)


def test_verify_promises_no_point_that_needs_a_damaged_snapshot(backups):
    backups.start_schedule()
    backups.mark("key")
    backups.stop_schedule()
    [part] = backups.path.glob("2*/node-1.part")
    flip_bit(part, 4200)
    backups.restore("--until", "latest", code=1)
    output = backups.kvctl("snapshot", "verify", code=1).output
    assert part.parent.name in output
    assert "can restore" not in output


def test_retention_deletes_the_log_before_the_oldest_snapshot(backups):
    backups.start_schedule("--keep", 2, every="1s")
    backups.mark("old")
    oldest = backups.files()[0]
    until("the oldest file is deleted", lambda: backups.write("INCR count") or not oldest.exists(), ignoring=())
    backups.stop_schedule()
    [archive] = backups.kvctl("--json", "snapshot", "verify").json()["archives"]
    [points] = archive["restorable"]
    assert "restored" in backups.restore("--until-index", points["firstIndex"] + 1)
    assert "before the oldest snapshot" in backups.restore("--until-index", points["firstIndex"] - 1, code=1)


def test_cluster_that_lost_its_data_does_not_continue_the_archive(backups):
    backups.start_schedule()
    backups.mark("old")
    backups.stop_schedule()
    backups.restart_without_data()
    backups.write(*["INCR count"] * 20)
    backups.start_schedule()
    backups.schedule.wait_for("does not continue the earlier ones").wait_for("verified", 2)
    backups.mark("newer")
    assert "history-replaced" in backups.findings()
    backups.stop_schedule()
    assert backups.ask_each_history("MGET old new newer") == [["1", None, None], [None, "1", "1"]]

    [earlier] = backups.path.glob(".replaced-*")
    shutil.rmtree(earlier)
    backups.start_schedule()
    assert "history-replaced" not in backups.findings()
    backups.stop_schedule()
    assert backups.ask_restored("MGET old new", "--until", "latest") == [None, "1"]


@pytest.mark.parametrize("options", [[], ["--no-archive"]], ids=["archive", "no_archive"])
def test_history_id_reveals_a_restart_that_the_log_does_not(new_cluster, options):
    backups = Backups(new_cluster(nodes=1, options=["--segment-bytes", "1mb", "--state-file-log-bytes", "1mb"]).start())
    node = backups.cluster[1]
    while int(node.status()["raft_term"]) > 1 << 15:
        backups.restart_without_data()
    backups.write("SET old 1")
    backups.start_schedule(*options)
    backups.stop_schedule()
    [old] = backups.path.glob("2*")
    while int(node.status()["raft_term"]) <= 1 << 15:
        backups.restart_without_data()
    backups.write(*["SET filler " + "x" * 20_000] * 400, "SAVE")
    backups.start_schedule("--keep", 1, *options, every="1s")
    backups.schedule.wait_for("verified", 3)
    backups.stop_schedule()
    assert [path.name for path in backups.path.glob(".replaced-*/2*")] == [old.name]
    if not options:
        assert backups.ask_each_history("EXISTS old") == [1, 0]


def test_schedule_may_start_before_the_cluster(new_cluster):
    backups = Backups(new_cluster())
    backups.cluster[1].start()
    command = ["--server", backups.cluster[1].endpoint, "snapshot", "schedule", "--every", "1s", backups.path]
    until("the node answers", lambda: kvctl(*command[:2], "ping", code=None).stdout.strip() == "PONG")
    backups.schedule = Process(built("kvctl"), *command, log=backups.cluster.directory / "schedule.log")
    backups.schedule.wait_for("has not committed anything yet")
    backups.cluster.start()
    backups.schedule.wait_for("complete, strict, verified")
    backups.stop_schedule()
    assert not list(backups.path.glob(".replaced-*"))


def test_restored_cluster_is_not_paused(backups):
    backups.write("CLIENT PAUSE 600000 WRITE")
    backups.start_schedule()
    backups.stop_schedule()
    assert backups.ask_restored("SET a 1", "--until", "latest") == "OK"


def test_only_a_restored_cluster_continues_the_backups_of_another(backups, new_cluster):
    backups.start_schedule()
    backups.mark("old")
    backups.stop_schedule()
    parent = backups.cluster[1].info()["history_id"].split("-")[0]
    with Cluster(backups.cluster.directory / "child", nodes=1) as child:
        child.kvctl("snapshot", "restore", "--nodes", 1, *child.port_options, "--until", "latest", backups.path)
        backups.cluster, first = child.up(), backups.cluster
        assert child[1].info()["history_id"].split("-")[1] == parent
        backups.start_schedule()
        backups.mark("child")
        backups.stop_schedule()
        assert "history-replaced" not in backups.findings()
    backups.cluster = first
    assert backups.ask_restored("EXISTS old child", "--until", "latest") == 2

    backups.cluster = new_cluster(nodes=1).start()
    backups.start_schedule()
    backups.mark("heartbeat")
    backups.stop_schedule()
    assert "history-replaced" in backups.findings()
    assert sorted(backups.ask_each_history("EXISTS old child")) == [0, 1, 2]


@pytest.mark.parametrize(
    ("options", "old_writes", "new_writes"),
    [([], 50, 0), (["--no-archive"], 50, 0), (["--no-archive"], 0, 50)],
    ids=["archive", "shorter_log", "longer_log"],
)
def test_retention_keeps_snapshots_from_before_a_data_loss(backups, options, old_writes, new_writes):
    backups.write("SET new 1", "SET old 1", *["INCR count"] * old_writes)
    backups.start_schedule("--keep", 1, *options)
    backups.stop_schedule()
    [old] = backups.path.glob("2*")
    backups.restart_without_data()
    backups.write(*["INCR count"] * new_writes)
    backups.start_schedule("--keep", 1, *options, every="1s")
    backups.schedule.wait_for("verified", 3)
    backups.stop_schedule()
    [kept] = backups.path.glob(".replaced-*")
    assert [path.name for path in kept.glob("2*")] == [old.name]
    assert len(list(backups.path.glob("2*"))) == 1
    if not options:
        assert backups.ask_each_history("EXISTS old") == [1, 0]


def test_no_archive_takes_only_snapshots(backups):
    backups.start_schedule("--no-archive")
    assert not list(backups.path.glob("*log-*"))
    assert "has no log archive" in backups.restore("--until", "latest", code=1)
    assert "but no log archive" in kvctl("log", "inspect", backups.path, code=1).output


@pytest.mark.parametrize("pattern", ["", "/*", "/2*/manifest", "/0-log-*/*"])
def test_deleted_files_are_reported_and_replaced(backups, pattern):
    backups.start_schedule()
    backups.mark("before")
    backups.schedule.send_signal(signal.SIGSTOP)
    run("sh", "-c", f'rm -r "$0"{pattern}', backups.path)
    backups.schedule.send_signal(signal.SIGCONT)
    backups.schedule.wait_for("another program deleted").wait_for("verified", 2)
    until("the archive exists", backups.files)
    backups.mark("after")
    until("a snapshot leads into it", lambda: backups.ask_restored("GET after", "--until", "latest"), ignoring=(AssertionError,))
    assert backups.ask_restored("MGET before after", "--until", "latest") == ["1", "1"]
    assert "already using" in backups.cluster.kvctl("snapshot", "schedule", "--every", "1h", backups.path, code=1).stderr


def test_thinning_keeps_one_snapshot_of_a_period_and_reports_no_loss(backups):
    backups.start_schedule("--keep", 1, "--keep-weekly", 5, every="1s")
    backups.schedule.wait_for("verified", 4)
    backups.stop_schedule()
    assert len(list(backups.path.glob("2*"))) <= 2
    assert "deleted" not in backups.schedule.output()
    assert "--until latest" in backups.restore(code=1)


def test_schedule_reloads_its_password(backups, tmp_path):
    file = tmp_path / "password"
    file.write_text("first")
    backups.write("ACL SETUSER backup on >first ~* +@all")
    backups.start_schedule("--user", "backup", "--password-file", file, every="1s")
    backups.write("ACL SETUSER backup resetpass >second", "CLIENT KILL USER backup")
    backups.schedule.wait_for("snapshot failed")
    file.write_text("second")
    backups.schedule.wait_for("verified", backups.schedule.output().count("verified") + 1)
    backups.mark("archived")


@pytest.mark.parametrize("archive", sorted(RELEASED.glob("backups/*-sharded.tar.xz")), ids=lambda path: path.name)
def test_sharded_archive_of_an_older_version_restores(new_cluster, tmp_path, archive):
    """released/record-interrupted wrote `early` before the only snapshot, and `late` after it."""
    extract(archive, tmp_path)
    copy = new_cluster(nodes=1, shards=3)
    report = copy.kvctl("snapshot", "restore", "--nodes", 1, *copy.port_options, "--until", "latest", tmp_path / "backups")
    assert "damaged" not in report.output
    keys = [f"{name}:{{{tag}}}" for name in ("early", "late") for tag in TAGS]
    assert copy.up()[1].ask("MGET", *keys) == ["1"] * len(keys)


def test_schedule_continues_in_a_directory_of_release_0_5(tmp_path):
    """That release's schedule archived `SET early 1` after its only snapshot, and was killed."""
    extract(RELEASED / "backups/303c14ab.tar.xz", tmp_path)
    with Cluster(tmp_path / "data", nodes=1).up() as cluster:
        backups = Backups(cluster)
        backups.path = tmp_path / "backups"
        backups.start_schedule()
        assert "resuming at entry" in backups.schedule.output()
        backups.mark("late")
        backups.stop_schedule()
        [archive] = backups.path.glob("*log-*")
        assert archive.name.startswith(".log-")
        shutil.rmtree(max(backups.path.glob("2*")))
        assert backups.ask_restored("MGET early late", "--until", "latest") == ["1", "1"]
        archive.rename(backups.path / f"0-{archive.name[1:]}")
        backups.start_schedule("--keep", 1, every="1s")
        until("retention deletes the old files", lambda: not list(backups.path.glob("0-log-*/*.log")))
        assert "did not" not in backups.schedule.output()
        assert not list(backups.path.glob(".*"))
