"""The counter program (see __init__.py) for Valkey GLIDE, which has no Sentinel client."""

import asyncio
import importlib.metadata
import sys

import glide


async def count(mode: str, ports: list[str]) -> None:
    addresses = [glide.NodeAddress("127.0.0.1", int(port)) for port in ports]
    # The default timeout of 250 ms can be shorter than an election.
    if mode == "cluster":
        client = await glide.GlideClusterClient.create(glide.GlideClusterClientConfiguration(addresses, request_timeout=10_000))
    else:
        client = await glide.GlideClient.create(glide.GlideClientConfiguration(addresses, request_timeout=10_000))
    while True:
        try:
            print(await client.incr("counter"), flush=True)
        except glide.GlideError as error:
            print("error", repr(error), flush=True)
            await asyncio.sleep(0.05)


if sys.argv[1] == "version":
    print(importlib.metadata.version("valkey-glide"))
else:
    asyncio.run(count(sys.argv[1], sys.argv[2:]))
