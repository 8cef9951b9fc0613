"""BullMQ's Python package, which runs the Lua scripts of the Node.js one."""

import asyncio
import functools

import driver
from bullmq import Queue, Worker


@functools.cache
def queue():
    return Queue("jobs", {"connection": driver.URL})


async def submit(number):
    await queue().add("job", {"number": number, "payload": driver.PAYLOAD})


async def unfinished():
    return await queue().getJobCountByTypes("waiting", "active", "delayed", "failed")


async def work():
    worker = Worker("jobs", lambda job, _: driver.perform_async(**job.data), {"connection": driver.URL})
    worker.on("error", lambda *details: print("Error:", details, flush=True))
    await asyncio.Event().wait()


driver.main(submit, unfinished, work)
