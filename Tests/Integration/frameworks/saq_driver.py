"""saq."""

import driver
import saq

queue = saq.Queue.from_url(driver.URL)


async def perform(_, number, payload):
    await driver.perform_async(number, payload)


driver.main(
    lambda number: queue.enqueue("perform", number=number, payload=driver.PAYLOAD),
    lambda: queue.count("incomplete"),
    lambda: saq.Worker(queue, [perform]).start(),
)
