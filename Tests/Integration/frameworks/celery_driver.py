"""Celery, with the cluster as its broker."""

import celery
import driver
import redis

app = celery.Celery(broker=driver.URL)
perform = app.task(driver.perform)


def unfinished():
    store = redis.Redis(port=driver.PORT)
    return store.llen("celery") + store.hlen("unacked") + store.zcard("unacked_index")


driver.main(
    lambda number: perform.delay(number, driver.PAYLOAD), unfinished, lambda: app.worker_main(["worker", "--concurrency", "1"])
)
