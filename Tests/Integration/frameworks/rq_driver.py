"""rq. The jobs have a rate limit, so a script moves them to the queue."""

import driver
import redis
import rq
from rq.rate_limit import RateLimit

queue = rq.Queue(connection=redis.Redis(port=driver.PORT))


def submit(number):
    queue.enqueue(driver.perform, number, driver.PAYLOAD, rate_limit=RateLimit("limit", concurrency=5))


def unfinished():
    return queue.count + queue.started_job_registry.count + queue.failed_job_registry.count


driver.main(submit, unfinished, lambda: rq.Worker([queue], connection=queue.connection).work(logging_level="WARNING"))
