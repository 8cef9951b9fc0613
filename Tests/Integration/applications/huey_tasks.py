"""huey: a consumer with two workers; tasks are done once and give back results."""
# Needs BRPOP
import os, subprocess, sys

import huey

PORT = int(os.environ.get("PORT") or sys.argv[1])
queue = huey.RedisHuey("tasks", port=PORT)


@queue.task()
def double(number):
    import redis
    redis.Redis(port=PORT, db=2).rpush("done", number)
    return number * 2


def main():
    from huey_tasks import double
    from tour import expect, failover, has, once, store
    consumer = subprocess.Popen([sys.executable, "-m", "huey.bin.huey_consumer", "huey_tasks.queue", "-w", "2", "-l", os.devnull],
                                env={**os.environ, "PORT": str(PORT), "PYTHONPATH": os.getcwd()})
    try:
        first = [double(number) for number in range(50)]
        failover()
        second = [double(number) for number in range(50, 99)]
        # What is put off is fetched by a script.
        second.append(double.schedule((99,), delay=1) if has("EVALSHA") else double(99))
        expect("results", [result.get(blocking=True, timeout=60) for result in first + second], [number * 2 for number in range(100)])
        once(store(db=2), "done", [str(number) for number in range(100)])
    finally:
        consumer.terminate()
        consumer.wait()
    print(f"huey {huey.__version__}: 100 tasks with results")


if __name__ == "__main__":
    main()
