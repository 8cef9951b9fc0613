"""Gives one idle worker one job at a time, and prints what a job costs: `single_jobs.py LIBRARY PORT`.

The output is a JSON object with the log entries, and the commands that change subscriptions, per job. As in test_log_entries.py,
the lowest round counts, because a busy machine only adds entries.
"""

import asyncio
import json
import os
import subprocess
import sys
import time
from pathlib import Path

import celery
import redis

WARM_UP, ROUNDS, JOBS = 10, 3, 40
PORT = int(os.environ.get("PORT") or sys.argv[2])
URL = f"redis://127.0.0.1:{PORT}"
app = celery.Celery("single_jobs", broker=URL, backend=URL)


@app.task(name="double")
def celery_double(number):
    return number * 2


def double(number):
    return number * 2


def worker(*words):
    environment = {**os.environ, "PORT": str(PORT), "PYTHONWARNINGS": "ignore"}
    return subprocess.Popen(
        [sys.executable, *words],
        env=environment,
        cwd=Path(__file__).parent,
        stdout=subprocess.DEVNULL,
    )


def rq_jobs():
    import rq

    queue = rq.Queue(connection=redis.Redis.from_url(URL))

    def run(number):
        job = queue.enqueue("single_jobs.double", number)
        while job.get_status() != "finished":
            time.sleep(0.002)

    options = ["--url", URL, "--quiet", "--worker-class", "rq.SimpleWorker"]
    return worker("-m", "rq.cli", "worker", *options), run


def celery_jobs():
    def run(number):
        assert celery_double.delay(number).get(timeout=60) == number * 2

    options = ["-P", "solo", "-l", "error", "--without-heartbeat"]
    options += ["--without-gossip", "--without-mingle"]
    return worker("-m", "celery", "-A", "single_jobs", "worker", *options), run


def bullmq_jobs():
    import bullmq

    loop = asyncio.new_event_loop()
    queue = bullmq.Queue("jobs", {"connection": URL})
    store = redis.Redis.from_url(URL)

    def run(number):
        job = loop.run_until_complete(queue.add("double", number))
        while store.zscore("bull:jobs:completed", job.id) is None:
            time.sleep(0.002)

    return worker(__file__, "bullmq-worker"), run


async def bullmq_worker():
    import bullmq

    async def perform(job, _):
        return double(job.data)

    bullmq.Worker("jobs", perform, {"connection": URL})
    await asyncio.Event().wait()


def main(library):
    process, run = {"rq": rq_jobs, "celery": celery_jobs, "bullmq": bullmq_jobs}[
        library
    ]()
    store = redis.Redis.from_url(URL)

    def counts():
        info = store.info("everything")
        names = ["cmdstat_subscribe", "cmdstat_unsubscribe"]
        calls = sum(info[name]["calls"] for name in names if name in info)
        return info["raft_last_index"], calls

    def run_on_idle_worker(jobs):
        for number in range(jobs):
            while store.info("clients")["blocked_clients"] == 0:
                time.sleep(0.002)
            run(number)

    def per_job():
        before = counts()
        run_on_idle_worker(JOBS)
        return [(b - a) / JOBS for a, b in zip(before, counts())]

    try:
        run_on_idle_worker(WARM_UP)
        entries, subscriptions = min(per_job() for _ in range(ROUNDS))
    finally:
        process.kill()
        process.wait()
    print(json.dumps({"entries": entries, "subscriptions": subscriptions}))


if __name__ == "__main__":
    if sys.argv[1] == "bullmq-worker":
        asyncio.run(bullmq_worker())
    else:
        main(sys.argv[1])
