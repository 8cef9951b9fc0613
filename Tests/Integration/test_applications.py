"""Unmodified applications and the guides' examples do each piece of work once, while nodes fail.

Each program in applications/ gets the port of a node that survives, and then the other ports. It checks its own results.
To ask for a fault, it prints `failover` or `hang` and waits for a line of input.
"""

import importlib.util
import os
import shutil
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from harness import Process
from rebalancing import HOME, SHARDS, kill_leaders, moving_slots

# These use one node as a plain Redis server.
PLAIN = ["celery_tasks", "dramatiq_tasks", "flask_limits", "huey_tasks", "limits_strategies", "python_redis_lock"]
PLAIN += ["redis_py", "redis_py_lock", "rq_jobs", "sidekiq_jobs"]
OTHERS = ["go_redis", "guide_failover", "guide_scripts", "haproxy", "node_redis", "redis_py_cluster", "redis_py_sentinel"]
# For the programs that CI doesn't run: whether their prerequisite is installed, and how to install it.
OPTIONAL = {
    "dramatiq_tasks": (importlib.util.find_spec("dramatiq"), "pip install dramatiq"),
    "flask_limits": (importlib.util.find_spec("flask_limiter"), "pip install flask-limiter"),
    "go_redis": (
        shutil.which("go") and os.path.isdir("/usr/share/gocode/src/gopkg.in/redis.v5"),
        "apt install golang-go golang-gopkg-redis.v5-dev",
    ),
    "haproxy": (shutil.which("haproxy"), "apt install haproxy"),
    "huey_tasks": (importlib.util.find_spec("huey"), "pip install huey"),
    "limits_strategies": (importlib.util.find_spec("limits"), "pip install limits"),
    "node_redis": (os.path.isdir("/usr/share/nodejs/redis"), "apt install nodejs node-redis"),
    "python_redis_lock": (importlib.util.find_spec("redis_lock"), "pip install python-redis-lock"),
    "sidekiq_jobs": (shutil.which("sidekiq"), "apt install ruby-sidekiq"),
}


def programs(names, quick=(), full=()):
    """Test parameters. The programs that are in neither tier of CI are manual."""
    for name in names:
        is_installed, how = OPTIONAL.get(name, (True, ""))
        tier = [] if name in quick else [pytest.mark.full if name in full else pytest.mark.manual]
        yield pytest.param(name, marks=[*tier, pytest.mark.skipif(not is_installed, reason=f"not installed: {how}")])


def run_program(name, servers, faults, **environment):
    """`faults` has a function for each request that the program may print."""
    words = ["timeout", 600, sys.executable, f"{name}.py", *(server.port for server in servers)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
    lines = []
    with Process(*words, cwd=Path(__file__).with_name("applications"), env=os.environ | environment, **pipes) as program:
        for line in map(str.strip, program.stdout):
            print(line)
            lines.append(line)
            if line in faults:
                faults[line]()
                program.stdin.write("done\n")
        assert program.wait() == 0
    assert "failover" in lines


@pytest.mark.parametrize("name", list(programs(PLAIN + OTHERS, quick=["redis_py"], full=set(PLAIN + OTHERS) - set(OPTIONAL))))
def test_application_survives_a_failover(cluster, cleanup, name):
    survivor = cluster.followers()[0]
    resume = threading.Timer(10, survivor.resume)
    cleanup.callback(resume.cancel)

    def hang():
        survivor.pause()
        resume.start()

    def failover():
        # A quorum needs the paused node.
        if resume.is_alive():
            resume.join()
            cluster.wait_until_ready()
        cluster.leader().kill()
        cluster.leader()

    run_program(name, [survivor, *(node for node in cluster if node is not survivor)], {"hang": hang, "failover": failover})
    cluster.start()


@pytest.mark.parametrize("name", list(programs(PLAIN, full=["celery_tasks"])))
def test_application_survives_failovers_while_slots_move(new_cluster, name):
    cluster = new_cluster(shards=3).up()

    def failover():
        kill_leaders(cluster)
        for shard in SHARDS:
            cluster.leader(shard)

    with moving_slots(cluster):
        run_program(name, [cluster[HOME]], {"failover": failover}, SHARDED="1")
    cluster.start()


@pytest.mark.parametrize("name", list(programs(PLAIN)))
def test_application_also_passes_with_redis(new_redis, name):
    """Shows that a program's own checks are right."""
    run_program(name, [new_redis()], {"failover": lambda: None})
