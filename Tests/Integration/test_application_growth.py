"""Applications grow from one shard to three under load, with only the rules that `kvctl shard check` proposes.

No job may be lost or repeated, and no cached value may be stale or missing. The same work may take at most 1.2 times as many log
entries afterwards. frameworks/driver.py describes the programs, and docs/reference/clients.md lists the results.

A log entry is a batch of commands, and an idle worker polls, so a free-running load would give a different count each time. The test
therefore works in steps: it submits one job, lets one job end, and waits until the next has begun. The backlog stays the same.
"""

import binascii
import collections
import contextlib
import dataclasses
import os
import re
import select
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import Process, tail, until

DIRECTORY = Path(__file__).with_name("frameworks")
MEASURED_STEPS = 100
ENTRIES_RATIO_MAX = 1.2


@dataclasses.dataclass
class Application:
    driver: str
    backlog: int = 200
    has_worker: bool = True


APPLICATIONS = [
    Application("bullmq_driver.py"),
    Application("cacheops_driver.py", has_worker=False),
    Application("celery_driver.py"),
    # A channel holds at most 100 messages.
    Application("channels_driver.py", backlog=80),
    Application("django_cache_driver.py", backlog=20, has_worker=False),
    Application("dramatiq_driver.py"),
    Application("laravel_driver.php"),
    # Its worker forks for each job.
    Application("rq_driver.py", backlog=50),
    Application("saq_driver.py"),
]


class Load:
    """An application's producer and worker. The test decides when each job ends."""

    def __init__(self, application, node, directory, cleanup):
        self.application, self.directory, self.cleanup = application, directory, cleanup
        # `running` has a connection for each job that has begun and not ended.
        self.submitted, self.begun, self.running = 0, [], collections.deque()
        self.listener = cleanup.enter_context(socket.socket(socket.AF_UNIX))
        # The path of a socket has at most 107 bytes.
        with contextlib.chdir(directory):
            self.listener.bind("jobs")
        self.listener.listen()
        self.worker = application.has_worker and self.start("worker", node)
        self.produce_at(node)
        self.submit()
        if self.worker:
            self.await_job()
        while self.submitted < application.backlog:
            self.submit()

    def start(self, role, node, **options):
        program = DIRECTORY / self.application.driver
        environment = os.environ | {"PORT": str(node.port), "BACKLOG": str(self.application.backlog), "PYTHONUNBUFFERED": "1"}
        words = ["php" if program.suffix == ".php" else sys.executable, program, role]
        process = Process(*words, log=self.directory / f"{role}.log", cwd=self.directory, env=environment, **options)
        return self.cleanup.enter_context(process)

    def produce_at(self, node):
        self.producer = self.start("producer", node, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def ask(self, request):
        print(request, file=self.producer.stdin)
        assert select.select([self.producer.stdout], [], [], 60)[0], "the producer hangs"
        reply = self.producer.stdout.readline().strip()
        assert reply, f"the producer exited:\n{tail(self.producer.log)}"
        return reply

    def submit(self):
        assert self.ask(self.submitted) == "ok"
        self.submitted += 1

    def accept_job(self, seconds=0):
        if not select.select([self.listener], [], [], seconds)[0]:
            return False
        self.running.append(self.listener.accept()[0])
        with self.running[-1].makefile() as lines:
            number = int(lines.readline())
        assert number not in self.begun, f"job {number} ran twice"
        self.begun.append(number)
        return True

    def check_worker(self):
        assert self.worker.poll() is None, f"the worker exited:\n{tail(self.worker.log)}"
        assert not re.search("Error|ERROR|Exception", self.worker.output()), f"the worker failed:\n{tail(self.worker.log)}"

    def await_job(self):
        until("another job begins", lambda: self.accept_job(0.5) or self.check_worker(), seconds=30, every=0, ignoring=())

    def step(self, count=1):
        for _ in range(count):
            self.submit()
            if self.worker:
                # A worker may run several jobs at once.
                while self.accept_job():
                    pass
                self.running.popleft().close()
                self.await_job()

    @contextlib.contextmanager
    def in_background(self):
        has_ended = threading.Event()

        def run():
            while not has_ended.wait(0.01):
                self.step()

        with ThreadPoolExecutor() as pool:
            steps = pool.submit(run)
            try:
                yield
            finally:
                has_ended.set()
                steps.result()

    def drain(self):
        while self.running or len(self.begun) < self.submitted:
            if not self.running:
                self.await_job()
            self.running.popleft().close()
        until("the library has no unfinished job", lambda: self.ask("unfinished") == "0", seconds=30)
        assert not self.accept_job(0.3)
        assert sorted(self.begun) == list(range(self.submitted))
        self.check_worker()


def count_entries(cluster, load):
    """How many entries a fixed number of steps adds to the log of each shard."""
    leaders = [cluster.leader(shard) for shard in sorted({node.shard for node in cluster})]
    load.step(20)
    before = [int(leader.status()["raft_last_index"]) for leader in leaders]
    load.step(MEASURED_STEPS)
    return [int(leader.status()["raft_last_index"]) - index for leader, index in zip(leaders, before, strict=True)]


def rules(node):
    """Each pattern's tag, or None if its keys are spread."""
    reply = node.ask("KV.SHARD", "RULES")
    return dict(reply[reply.index("rules") + 1])


@pytest.mark.full
@pytest.mark.parametrize("application", APPLICATIONS, ids=lambda application: application.driver.rpartition("_")[0])
def test_application_grows_to_three_shards(new_cluster, tmp_path, cleanup, application):
    cluster = new_cluster(nodes=1, spare=2).up()
    home = cluster.leader()
    load = Load(application, home, tmp_path, cleanup)
    [entries_before] = count_entries(cluster, load)

    with load.in_background():
        print(cluster.kvctl("shard", "check", "--apply", "--observe", 1).output)
        for _ in range(2):
            cluster.kvctl("cluster", "add-shard", "--observe", 0)
        cluster.kvctl("shard", "rebalance")
        # The clients stay on shard 0, so no pinned group may. Groups that depend on each other would now be apart.
        for number, tag in enumerate(sorted(set(rules(home).values()) - {None})):
            cluster.kvctl("shard", "move", binascii.crc_hqx(tag.encode(errors="surrogateescape"), 0) % 16384, 1 + number % 2)
    steps_while_growing = load.submitted - application.backlog - 20 - MEASURED_STEPS
    entries = count_entries(cluster, load)
    print(f"rules: {rules(home)}; {steps_while_growing} steps while growing")
    print(f"log entries for {MEASURED_STEPS} steps: {entries_before} on one shard, {sum(entries)} on three {entries}")

    # The new nodes must follow the rules too. This one's shard has the least of the application's work.
    load.produce_at(cluster.leader(min((1, 2), key=entries.__getitem__)))
    load.step(20)
    if load.worker:
        load.drain()
        # Now the worker is waiting for a job.
        load.submit()
        load.drain()

    assert steps_while_growing >= 10
    assert entries[0] < sum(entries[1:]), "most of the work is still in the clients' own shard"
    assert sum(entries) <= ENTRIES_RATIO_MAX * entries_before
