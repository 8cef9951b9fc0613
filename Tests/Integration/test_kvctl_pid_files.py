"""kvctl finds nodes by their pid files, so it must never leave a node running without one."""

import contextlib
import fcntl
import os
from pathlib import Path

import pytest
from harness import Process, until


@pytest.fixture
def stopped(new_cluster):
    cluster = new_cluster(segment_bytes=1048576).up()
    cluster.down()
    return cluster


def check_that_node_one_starts(cluster):
    cluster.kvctl("cluster", "start", 1)
    assert cluster.status()[1]["state"] == "running"
    cluster.down()


def test_killing_kvctl_before_it_writes_the_pid_file_leaves_no_node(stopped):
    # kvctl writes the file under this name first, and opening a FIFO that has no reader blocks.
    temporary = stopped.directory / "node-1.pid.tmp"
    os.mkfifo(temporary)
    tool = Process(*stopped.kvctl_command("cluster", "start", 1))
    until("kvctl has a child", lambda: len(tool.owner.pids()) == 2)
    tool.kill()
    until("no process is left", lambda: not tool.owner.pids())
    # An exiting process loses its environment before it releases its locks.
    with (stopped.directory / "cluster.lock").open() as lock:
        until("the lock is free", lambda: fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB) is None)
    temporary.unlink()
    check_that_node_one_starts(stopped)


def test_a_pid_file_that_cannot_be_written_leaves_no_node(stopped):
    temporary = stopped.directory / "node-1.pid.tmp"
    temporary.mkdir()
    assert "node-1.pid': Is a directory" in stopped.kvctl("cluster", "start", 1, code=1).stderr
    until("no process is left", lambda: not stopped.owner.pids())
    temporary.rmdir()
    check_that_node_one_starts(stopped)


def test_a_log_that_cannot_be_opened_is_reported(stopped):
    log = stopped[1].log_path
    log.unlink()
    log.mkdir()
    errors = stopped.kvctl("cluster", "start", 1, code=1).stderr
    log.rmdir()
    assert f"output to '{log}'): Is a directory" in errors
    check_that_node_one_starts(stopped)


@contextlib.contextmanager
def during_an_up_that_must_fail(cluster):
    """The block runs after `cluster up` has read cluster.json and found node 1 stopped."""
    # kvctl reads the pid files in order, and blocks on this FIFO.
    last = cluster.directory / "node-3.pid"
    last.unlink()
    os.mkfifo(last)
    tool = Process(*cluster.kvctl_command("cluster", "up", "--detach"), log=cluster.directory.parent / "kvctl.log")
    fifo = until("kvctl reads the last pid file", lambda: os.open(last, os.O_WRONLY | os.O_NONBLOCK))
    yield
    last.unlink()
    os.close(fifo)
    assert tool.wait(60) == 1
    assert "another kvctl has changed the cluster meanwhile" in tool.output()


def test_up_keeps_the_pid_file_of_a_node_that_started_meanwhile(stopped):
    # It stands for a node that has not bound its ports yet.
    node = Process("sleep", 600)
    start_ticks = Path(f"/proc/{node.pid}/stat").read_text().split()[21]
    with during_an_up_that_must_fail(stopped):
        (stopped.directory / "node-1.pid").write_text(f"{node.pid} {start_ticks}\n")
    assert stopped.status()[1]["pid"] == node.pid


def test_up_keeps_a_cluster_file_that_changed_meanwhile(stopped):
    path = stopped.directory / "cluster.json"
    changed = path.read_text().replace("1048576", "2097152")
    with during_an_up_that_must_fail(stopped):
        path.write_text(changed)
    assert path.read_text() == changed


def test_start_looks_for_the_node_only_under_the_lock(stopped):
    stopped.kvctl("cluster", "start", 1)
    assert stopped.status()[1]["state"] == "running"
    with (stopped.directory / "cluster.lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "another kvctl is starting or stopping nodes" in stopped.kvctl("cluster", "start", 1, code=1).stderr
        stopped.down()
