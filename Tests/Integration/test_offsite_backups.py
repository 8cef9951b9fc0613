"""Copies of a backup directory: by the schedule to an rclone remote, and by other programs."""

import os
import re
import shutil
import time
import urllib.request

import pytest
from harness import Process, block, run, until
from test_log_archive import Backups

pytestmark = pytest.mark.full


@pytest.fixture
def backups(new_cluster):
    return Backups(new_cluster(nodes=1, listeners=["http"]).start())


def copied_at(backups):
    with urllib.request.urlopen(f"http://127.0.0.1:{backups.cluster[1].http_port}/metrics") as reply:
        return int(re.search(rb"^coracle_remote_copy_timestamp_seconds (\d+)", reply.read(), re.MULTILINE)[1])


def wait_for_copy(backups):
    now = time.time()
    until("the remote has the writes so far", lambda: copied_at(backups) > now + 1, seconds=120, every=0.5)
    print(f"off-site and reported after {time.time() - now:.0f} s")


def is_behind(backups):
    return "off-site copy" in backups.cluster.kvctl("health", code=None).output


def lose_site(backups, remote):
    backups.schedule.close()
    backups.cluster.kill()
    shutil.rmtree(backups.cluster[1].data)
    shutil.rmtree(backups.path)
    backups.path = remote


def test_remote_catches_up_after_an_outage_and_restores_alone(backups, object_store):
    backups.start_schedule("--remote", object_store.remote)
    first = backups.mark("first")
    wait_for_copy(backups)
    object_store.stop()
    stopped = time.time()
    backups.mark("during")
    until("the outage is a finding", lambda: is_behind(backups), seconds=180, every=1)
    assert copied_at(backups) <= stopped
    object_store.start()
    backups.mark("after")
    wait_for_copy(backups)
    assert not is_behind(backups)
    moment = backups.kvctl("log", "inspect", "--find-key", "during").stdout.split()[2]
    lose_site(backups, object_store.remote)
    for point, count in ((("--until", "latest"), 3), (("--until", moment), 2), (("--until-index", first), 1)):
        assert backups.ask_restored("DBSIZE", "--from-remote", *point) == count
    assert "--until latest" in backups.restore("--from-remote", code=1)
    assert "before the oldest snapshot" in backups.restore("--from-remote", "--until", "2001-01-01T00:00:00Z", code=1)
    object_store.stop()
    assert "rclone lsf failed" in backups.restore("--from-remote", "--until", "latest", code=1)


def test_retention_applies_to_the_remote(backups, object_store):
    backups.start_schedule("--remote", object_store.remote, "--keep", 2, every="8s")
    old = [
        min(until("a file is copied", lambda pattern=pattern: list(object_store.path.glob(pattern))))
        for pattern in ("*/2*/manifest", "*/0-log-*/*.zst")
    ]
    until("both are deleted", lambda: not any(path.exists() for path in old), seconds=120, every=0.5)
    backups.write("SET last 1")
    backups.stop_schedule()
    [series] = object_store.path.iterdir()
    assert len(list(series.glob("2*/manifest"))) == 2
    backups.path = series
    assert "can't restore" not in backups.kvctl("snapshot", "verify").output
    assert backups.ask_restored("GET last", "--until", "latest") == "1"


def test_snapshot_that_was_deleted_locally_stays_on_the_remote(backups, object_store):
    options = ["--remote", object_store.remote, "--keep", 3]
    indexes = []
    for key in ("first", "second", "third"):
        backups.start_schedule(*options)
        indexes.append(backups.mark(key))
        backups.stop_schedule()
        if key == "second":
            shutil.rmtree(min(backups.path.glob("2*")))
    lose_site(backups, object_store.remote)
    assert backups.ask_restored("KEYS *", "--from-remote", "--until-index", indexes[0]) == ["first"]

    # A restore also gets past a damaged snapshot.
    object_store.stop()
    os.truncate(max(object_store.path.glob("*/2*/node-1.part")), 100)
    object_store.start()
    assert backups.ask_restored("DBSIZE", "--from-remote", "--until", "latest") == 3


@pytest.mark.parametrize("deletes_backups", [False, True])
def test_empty_cluster_does_not_displace_the_remote_backups(backups, object_store, deletes_backups):
    options = ["--remote", object_store.remote, "--keep", 1]
    backups.start_schedule(*options)
    backups.mark("old")
    backups.stop_schedule()
    [series] = object_store.path.iterdir()
    files = sorted(series.rglob("*"))
    if deletes_backups:
        run("sh", "-c", 'rm -r "$0"/*', backups.path)
    backups.restart_without_data()
    backups.start_schedule(*options, every="5s")
    backups.schedule.wait_for("copied '", 2)
    backups.stop_schedule()
    assert sorted(series.rglob("*")) == files
    lose_site(backups, object_store.remote)
    assert series.name in backups.restore("--from-remote", "--until", "latest", code=1)
    backups.path += f"/{series.name}"
    assert backups.ask_restored("KEYS *", "--from-remote", "--until", "latest") == ["old"]


def test_encrypted_remote_without_an_archive(backups, object_store, monkeypatch):
    password = run("rclone", "obscure", "a test password").stdout.strip()
    for name, value in {"TYPE": "crypt", "REMOTE": object_store.remote, "PASSWORD": password}.items():
        monkeypatch.setenv(f"RCLONE_CONFIG_VAULT_{name}", value)
    backups.write("SET key 1")
    backups.start_schedule("--remote", "vault:", "--no-archive")
    wait_for_copy(backups)
    lose_site(backups, "vault:")
    assert not list(object_store.path.rglob("manifest"))
    assert backups.ask_restored("GET key", "--from-remote", "--until", "latest") == "1"
    [manifest] = run("rclone", "lsf", "-R", "--files-only", "--include", "manifest", "vault:").stdout.split()
    backups.path += os.path.dirname(manifest)
    assert backups.ask_restored("GET key", "--from-remote") == "1"
    assert re.search(r"The snapshot is from 2\S+Z", backups.restore("--from-remote"))


def run_schedule(backups, remote, *keys):
    """Sets the keys while the schedule runs. Returns their indexes."""
    backups.start_schedule("--remote", remote)
    indexes = [backups.mark(key) for key in keys]
    backups.stop_schedule()
    return indexes


def restore_latest(backups, remote, code=0):
    with backups.new_copy() as copy:
        return copy.kvctl("--json", "snapshot", "restore", "--until", "latest", "--from-remote", remote, code=code).json()


def test_series_that_reaches_furthest_is_restored_and_another_fills_its_gap(backups, tmp_path, object_store):
    remote = tmp_path / "remote"
    run_schedule(backups, remote, "first")
    disk = backups.path.rename(tmp_path / "disk")
    [second] = run_schedule(backups, remote, "second")
    moment = backups.kvctl("log", "inspect", "--find-key", "second").stdout.split()[2]
    shutil.rmtree(backups.path)
    disk.rename(backups.path)
    run_schedule(backups, remote, "third")
    began_first, _ = sorted(remote.iterdir())
    max(path for path in began_first.glob("0-log-*/*.zst") if int(path.name[:20]) <= second).unlink()
    lose_site(backups, remote)
    assert restore_latest(backups, remote)["keys"] == 3
    for point in (("--until-index", second), ("--until", moment)):
        output = backups.restore("--from-remote", *point)
        assert "trying the next series" in output and ": 2 keys\n" in output
    assert not list(backups.cluster.directory.glob("*.survey"))


@pytest.mark.parametrize("shards", [1, 3])
def test_new_backup_disk_needs_no_choice_but_a_rebuilt_cluster_does(new_cluster, tmp_path, object_store, shards):
    cluster = new_cluster(nodes=1, shards=shards).start()
    backups, remote = Backups(cluster), tmp_path / "remote"
    run_schedule(backups, remote, "a", "b")
    shutil.rmtree(backups.path)
    backups.write("SET c 1")
    run_schedule(backups, remote, "d")
    assert restore_latest(backups, remote)["keys"] == 4

    lost = time.time() * 1000
    cluster.kill()
    for path in (backups.path, *(node.data for node in cluster)):
        shutil.rmtree(path)
    cluster.start()
    run_schedule(backups, remote)
    listed = restore_latest(backups, remote, code=1)["series"]
    assert [(series["keys"], series["lastTime"] < lost) for series in listed] == [(2, True), (4, True), (0, False)]
    assert restore_latest(backups, listed[1]["path"])["keys"] == 4


def test_last_writes_before_a_loss_reach_the_remote(backups, tmp_path, object_store):
    remote = tmp_path / "remote"
    backups.start_schedule("--remote", remote)
    backups.schedule.wait_for("copied '")
    backups.mark("last")
    backups.restart_without_data()
    backups.schedule.wait_for("does not continue the earlier ones")
    backups.stop_schedule()
    assert restore_latest(backups, min(remote.iterdir()))["keys"] == 1


def rebuild(backups, terms):
    """A new cluster begins with a random term."""
    backups.restart_without_data()
    while int(backups.cluster[1].status()["raft_term"]) not in terms:
        backups.restart_without_data()
    backups.write("DEL new")


@pytest.mark.parametrize("keeps_data", [False, True], ids=["rebuilt", "rolled_back"])
def test_history_that_has_outgrown_the_lost_one_needs_a_choice(backups, tmp_path, object_store, keeps_data):
    cluster, remote = backups.cluster, tmp_path / "remote"
    rebuild(backups, range(30_000))
    run_schedule(backups, remote, "kept")
    cluster.kill()
    shutil.copytree(cluster[1].data, tmp_path / "older")
    cluster.start()
    run_schedule(backups, remote, "lost")
    if keeps_data:
        cluster.kill()
        shutil.rmtree(cluster[1].data)
        (tmp_path / "older").rename(cluster[1].data)
    else:
        shutil.rmtree(backups.path)
        rebuild(backups, range(31_000, 70_000))
        cluster.kill()
    # Neither the terms nor the indexes contradict the lost log.
    for _ in range(3):
        cluster.start()
        backups.write(*["INCR count"] * 30)
        cluster.kill()
    cluster.start()
    run_schedule(backups, remote, "x", "y")
    assert [series["keys"] for series in restore_latest(backups, remote, code=1)["series"]] == [2, 3 + keeps_data]


def test_local_backups_continue_without_rclone(backups, object_store, tmp_path, monkeypatch):
    (tmp_path / "bin").mkdir()
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    backups.start_schedule("--remote", object_store.remote)
    backups.mark("key")
    until("the finding names rclone", lambda: "can't run rclone" in backups.findings())
    (tmp_path / "bin/rclone").symlink_to(object_store.rclone)
    until("the finding ends", lambda: not is_behind(backups))
    backups.stop_schedule()
    assert restore_latest(backups, object_store.remote)["keys"] == 1


def test_remote_that_denies_deletions_is_a_finding(backups, object_store, tmp_path, monkeypatch):
    denial, program = tmp_path / "denial", tmp_path / "bin/rclone"
    denial.touch()
    program.parent.mkdir()
    program.write_text(
        f'#!/bin/sh\ncase " $* " in *" delete "*) if [ -e {denial} ]; then echo AccessDenied >&2; exit 1; fi;; esac\n'
        f'exec {object_store.rclone} "$@"\n'
    )
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(program.parent), prepend=os.pathsep)
    backups.start_schedule("--remote", object_store.remote, "--keep", 1, every="3s")
    until("it is a finding", lambda: "remote-not-trimmed" in backups.findings())
    assert "AccessDenied" in backups.findings() and "remote-copy-behind" not in backups.findings()
    denial.unlink()
    until("the finding ends", lambda: "remote-not-trimmed" not in backups.findings(), seconds=120, every=0.5)
    backups.stop_schedule()


def test_live_directory_can_be_copied(backups, object_store, cleanup, tmp_path):
    backups.start_schedule()
    cleanup.enter_context(Process(*backups.cluster.kvctl_command("bench", "--rate", 100, "--clients", 1, "--seconds", 600)))
    backups.mark("key")
    contents = {path: path.read_bytes() for path in backups.files()}
    run("sh", "-c", 'mkdir "$1" && cp -r "$0"/* "$1"', backups.path, tmp_path / "copy")
    run("rclone", "sync", "--retries", 1, backups.path, object_store.remote)
    command = block("backup.md", "Copy the directory with other programs")
    run("sh", "-c", command.replace("/backups s3:", f"{backups.path} store:"))
    assert list(object_store.path.parent.glob("copy/2*/manifest")) and not list(object_store.path.parent.glob("copy/*/*.tail"))
    assert all(path.read_bytes() == content for path, content in contents.items())
    for path, options in ((tmp_path / "copy", []), (object_store.remote, ["--from-remote"])):
        backups.path = path
        assert backups.ask_restored("GET key", *options, "--until", "latest") == "1"


def test_tail_files_stay_while_another_program_may_be_copying_them(backups, object_store):
    backups.start_schedule("--remote", object_store.remote)
    [archive] = backups.path.glob("0-log-*")
    assert not os.statvfs(archive).f_flag & (os.ST_NOATIME | os.ST_NODIRATIME), "set TMPDIR to a file system with access times"
    os.utime(archive, (0, 0))
    backups.mark("key")
    tails = list(archive.glob("*.tail"))
    # Otherwise they would be deleted after two minutes.
    time.sleep(130)
    assert tails and all(path.exists() for path in tails)
    os.utime(archive, (0, 0))
    until("they are deleted", lambda: not any(path.exists() for path in tails), seconds=120, every=0.5)


def test_remote_that_is_slower_than_retention_gets_whole_snapshots(backups, object_store, monkeypatch):
    monkeypatch.setenv("RCLONE_TPSLIMIT", "3")
    backups.start_schedule("--remote", object_store.remote, "--keep", 1, "--no-archive", every="1s")
    backups.schedule.wait_for("copied '")
    first = min(object_store.path.glob("*/2*/manifest"))
    until("a later snapshot replaces it", lambda: not first.exists(), seconds=120, every=0.5)
    assert list(object_store.path.glob("*/2*/manifest"))


def test_snapshot_without_its_state_displaces_no_other(backups, tmp_path, object_store):
    for _ in range(2):
        backups.start_schedule()
        backups.stop_schedule()
    whole, broken = sorted(backups.path.glob("2*"))
    (broken / "state-1.zst").unlink()
    backups.start_schedule("--keep", 2, "--remote", tmp_path / "disk")
    backups.stop_schedule()
    [series] = (tmp_path / "disk").iterdir()
    assert whole.exists() and not (series / broken.name).exists()
    assert (series / whole.name / "manifest").stat().st_mode & 0o777 == 0o600


def test_latest_point_is_before_a_file_that_never_arrived(backups, tmp_path, object_store):
    indexes = []
    for key in ("first", "second", "third"):
        backups.start_schedule("--remote", tmp_path / "disk")
        indexes.append(backups.mark(key))
        backups.stop_schedule()
    backups.path = tmp_path / "disk"
    for snapshot in sorted(backups.path.glob("*/2*"))[1:]:
        shutil.rmtree(snapshot)
    max(path for path in backups.path.glob("*/0-log-*/*.zst") if int(path.name[:20]) <= indexes[1]).unlink()
    output = backups.restore("--from-remote", "--until", "latest")
    assert "lacks entry" in output and ": 1 key\n" in output
    assert "name a series" in backups.kvctl("snapshot", "verify", code=1).stderr


def test_schedule_fails_if_its_last_upload_does(backups, object_store):
    backups.start_schedule("--remote", "unknown:bucket")
    backups.schedule.wait_for("can't copy").terminate()
    assert backups.schedule.wait(60) == 1
