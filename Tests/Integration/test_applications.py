"""Unmodified applications and the guides' examples do each piece of work once, while nodes fail.

Each program in applications/ gets the port of a node that survives, and then the other ports. It checks its own results.
To ask for a fault, it prints `failover` or `hang` and waits for a line of input.
"""

import os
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
OTHERS = ["guide_failover", "guide_scripts", "haproxy", "node_redis", "redis_py_cluster", "redis_py_sentinel"]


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


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[] if name == "redis_py" else pytest.mark.full) for name in PLAIN + OTHERS]
)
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


@pytest.mark.full
@pytest.mark.parametrize("name", PLAIN)
def test_application_survives_failovers_while_slots_move(new_cluster, name):
    cluster = new_cluster(shards=3).up()

    def failover():
        kill_leaders(cluster)
        for shard in SHARDS:
            cluster.leader(shard)

    with moving_slots(cluster):
        run_program(name, [cluster[HOME]], {"failover": failover}, SHARDED="1")
    cluster.start()
