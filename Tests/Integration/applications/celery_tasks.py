"""celery: the cluster is broker and result back end. Tasks are done once, results come back, and a broadcast reaches both workers."""
# Needs BRPOP MULTI SUBSCRIBE PSUBSCRIBE EVALSHA
import os, subprocess, sys

import celery

PORT = os.environ.get("PORT") or sys.argv[1]
app = celery.Celery("celery_tasks", broker=f"redis://localhost:{PORT}/0", backend=f"redis://localhost:{PORT}/1")
app.conf.update(broker_connection_retry_on_startup=True)


@app.task
def double(number):
    import redis
    redis.Redis(port=int(PORT), db=2).rpush("done", number)
    return number * 2


def main():
    from tour import expect, failover, once, store, until
    words = [sys.executable, "-m", "celery", "-A", "celery_tasks", "worker", "-P", "threads", "-c", "2", "-l", "error"]
    workers = [subprocess.Popen(words + ["-n", f"worker{number}"], env={**os.environ, "PORT": PORT, "PYTHONWARNINGS": "ignore"}, stdout=subprocess.DEVNULL) for number in (1, 2)]
    try:
        until("both workers answer a broadcast", lambda: len(app.control.ping(timeout=1)) == 2)
        first = [double.delay(number) for number in range(50)]
        failover()
        second = [double.delay(number) for number in range(50, 100)]
        expect("results", [result.get(timeout=60) for result in first + second], [number * 2 for number in range(100)])
        expect("workers that answer", len(app.control.ping(timeout=3)), 2)
        once(store(db=2), "done", [str(number) for number in range(100)])
    finally:
        for worker in workers:
            worker.terminate()
        for worker in workers:
            worker.wait()
    print(f"celery {celery.__version__}: 100 tasks with results, broadcasts to 2 workers")


if __name__ == "__main__":
    main()
