"""rq: two workers; jobs are done once and give back results."""
# Needs BLMOVE MULTI EVALSHA
import os, subprocess, sys

PORT = os.environ.get("PORT") or sys.argv[1]


def double(number):
    import redis
    redis.Redis(port=int(PORT), db=2).rpush("done", number)
    return number * 2


def main():
    import redis, rq
    import rq_jobs
    from tour import expect, failover, once, store, until
    words = [sys.executable, "-m", "rq.cli", "worker", "--url", f"redis://localhost:{PORT}", "--quiet", "--worker-class", "rq.SimpleWorker"]
    workers = [subprocess.Popen(words, env={**os.environ, "PORT": PORT, "PYTHONPATH": os.getcwd()}) for _ in range(2)]
    try:
        queue = rq.Queue(connection=redis.Redis(port=int(PORT)))
        jobs = [queue.enqueue(rq_jobs.double, number) for number in range(50)]
        failover()
        jobs += [queue.enqueue(rq_jobs.double, number) for number in range(50, 100)]
        until("all jobs are finished", lambda: all(job.get_status() == "finished" for job in jobs[-1:] + jobs))
        expect("results", [job.return_value() for job in jobs], [number * 2 for number in range(100)])
        once(store(db=2), "done", [str(number) for number in range(100)])
    finally:
        # Asked politely, they take a minute.
        for worker in workers:
            worker.kill()
        for worker in workers:
            worker.wait()
    print(f"rq {rq.__version__}: 100 jobs with results")


if __name__ == "__main__":
    main()
