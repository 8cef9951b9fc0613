"""dramatiq. With several threads, timing would decide how many jobs it fetches at once, and so the number of log entries."""

import threading

import dramatiq
import driver
from dramatiq.brokers.redis import RedisBroker

broker = RedisBroker(url=driver.URL)
perform = dramatiq.actor(driver.perform, broker=broker)


def work():
    broker.emit_after("process_boot")
    dramatiq.Worker(broker, worker_threads=1).start()
    threading.Event().wait()


driver.main(lambda number: perform.send(number, driver.PAYLOAD), lambda: broker.do_qsize("default"), work)
