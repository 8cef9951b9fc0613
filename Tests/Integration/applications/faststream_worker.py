"""A FastStream worker that takes over abandoned jobs with XREADGROUP CLAIM. test_stream_migration.py runs it.

Its arguments are a port and its consumer's name. The worker `stuck` takes jobs and never finishes one.
"""
import asyncio
import sys

from faststream import FastStream
from faststream.redis import Redis, RedisBroker, StreamSub

PORT, NAME = sys.argv[1:]
broker = RedisBroker(f"redis://127.0.0.1:{PORT}")
jobs = StreamSub("jobs", group="workers", consumer=NAME, claim_min_idle_time=2000, polling_interval=4000, max_records=5)


@broker.subscriber(stream=jobs)
async def work(job: dict, redis: Redis):
    if NAME == "stuck":
        await asyncio.Event().wait()
    await redis.sadd("done", job["number"])


asyncio.run(FastStream(broker).run())
