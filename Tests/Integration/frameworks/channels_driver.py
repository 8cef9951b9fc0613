"""The channel layer of Django Channels. A job is a message to a group, whose only member is the worker."""

import asyncio

import driver
from channels_redis.core import RedisChannelLayer

layer = RedisChannelLayer([driver.URL])


async def submit(number):
    # A group without members drops its messages.
    while number == 0 and not await layer.connection(0).exists("asgi:group:room"):
        await asyncio.sleep(0.05)
    await layer.group_send("room", {"number": number, "payload": driver.PAYLOAD})


async def unfinished():
    return len(await layer.connection(0).keys("asgispecific*"))


async def work():
    channel = await layer.new_channel()
    await layer.group_add("room", channel)
    while True:
        await driver.perform_async(**await layer.receive(channel))


driver.main(submit, unfinished, work)
