"""Sidekiq, whose threads wait on three queues with one BRPOP."""
import os
import subprocess

import tour

JOBS: str = "./clients/sidekiq_jobs.rb"
ENVIRONMENT: dict[str, str] = {**os.environ, "REDIS_URL": f"redis://127.0.0.1:{tour.port()}"}
IDS: list[str] = [str(number) for number in range(400)]

with subprocess.Popen(["sidekiq", "-r", JOBS, "-c", "4", "-q", "critical", "-q", "default", "-q", "low"], env=ENVIRONMENT,
                      stdout=subprocess.DEVNULL) as worker:
    try:
        store = tour.store()
        subprocess.run(["ruby", JOBS, *IDS[:200]], env=ENVIRONMENT, check=True)
        tour.until("some jobs are done", lambda: store.llen("done") >= 20)
        tour.failover()
        subprocess.run(["ruby", JOBS, *IDS[200:]], env=ENVIRONMENT, check=True)
        tour.once(store, "done", IDS)
    finally:
        worker.kill()
