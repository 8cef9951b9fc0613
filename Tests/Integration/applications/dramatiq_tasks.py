"""dramatiq: a worker process with four threads; tasks are done once and give back results, and what is put off comes."""
# Needs EVALSHA
import os, subprocess, sys

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

PORT = int(os.environ.get("PORT") or sys.argv[1])
# Its script derives all keys from the namespace, so a sharded cluster needs a hash tag there.
broker = RedisBroker(port=PORT, namespace="{dramatiq}" if os.environ.get("SHARDED") else "dramatiq")
broker.add_middleware(Results(backend=RedisBackend(port=PORT, db=1)))
dramatiq.set_broker(broker)


@dramatiq.actor(store_results=True)
def double(number):
    import redis
    redis.Redis(port=PORT, db=2).rpush("done", number)
    return number * 2


def main():
    # The worker knows the actor by the name of this module.
    from dramatiq_tasks import double
    from tour import expect, failover, once, store
    words = [sys.executable, "-m", "dramatiq", "dramatiq_tasks", "-p", "1", "-t", "4"]
    worker = subprocess.Popen(words, env={**os.environ, "PORT": str(PORT), "PYTHONPATH": os.getcwd()}, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        messages = [double.send(number) for number in range(50)]
        failover()
        messages += [double.send(number) for number in range(50, 99)]
        messages.append(double.send_with_options(args=(99,), delay=1000))
        expect("results", [message.get_result(block=True, timeout=60_000) for message in messages], [number * 2 for number in range(100)])
        once(store(db=2), "done", [str(number) for number in range(100)])
    finally:
        worker.terminate()
        worker.wait()
    print(f"dramatiq {dramatiq.__version__}: 100 tasks with results")


if __name__ == "__main__":
    main()
