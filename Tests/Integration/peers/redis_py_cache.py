"""redis-py's client-side cache against several nodes: readers with a cache, writers elsewhere.

Usage: redis_py_cache.py PORT...
While writers count keys up at all nodes, each reader reads them through its cache. No value may go back, and when the writers have ended, every reader
must soon have the last ones. Ends with code 0 when that was so and most reads came from the caches.
"""

import sys
import threading
import time

import redis
from redis.cache import CacheConfig
from redis.connection import CacheProxyConnection

# redis-py refuses servers that say they are older than Redis 7.4, though the protocol for it is that of Redis 6.
CacheProxyConnection.MIN_ALLOWED_VERSION = "6.0.0"

ports = [int(port) for port in sys.argv[1:]]
KEYS = [f"cached:{number}" for number in range(20)]
ROUNDS = 150
faults = []


def client(port, **options):
    return redis.Redis(port=port, protocol=3, decode_responses=True, socket_timeout=20, **options)


def write(port, keys):
    writer = client(port)
    for _ in range(ROUNDS):
        for key in keys:
            writer.incr(key)
        time.sleep(0.002)


def read(reader, name, isOver):
    last = dict.fromkeys(KEYS, 0)
    while not isOver.is_set():
        for key in KEYS:
            value = int(reader.get(key) or 0)
            if value < last[key]:
                faults.append(f"{name} read {value} of {key} behind {last[key]}")
            last[key] = value


client(ports[0]).delete(*KEYS)
readers = [client(port, cache_config=CacheConfig()) for port in ports]
isOver = threading.Event()
reading = [threading.Thread(target=read, args=(reader, port, isOver)) for reader, port in zip(readers, ports)]
writing = [threading.Thread(target=write, args=(port, KEYS[place :: len(ports)])) for place, port in enumerate(ports)]
for thread in reading + writing:
    thread.start()
for thread in writing:
    thread.join()
time.sleep(0.5)
isOver.set()
for thread in reading:
    thread.join()

for reader, port in zip(readers, ports):
    values = [reader.get(key) for key in KEYS]
    if values != [str(ROUNDS)] * len(KEYS):
        faults.append(f"{port} keeps {values}")
    cached = reader.get_cache()
    if cached is None or cached.size == 0:
        faults.append(f"the reader at {port} has nothing in its cache")

# What is in the cache is not asked for again.
before = readers[0].info("stats")["keyspace_hits"]
for _ in range(50):
    for key in KEYS:
        readers[0].get(key)
asked = readers[0].info("stats")["keyspace_hits"] - before
if asked > len(KEYS):
    faults.append(f"{asked} of {50 * len(KEYS)} reads went to the server")
print("\n".join(faults) or f"{len(ports)} readers kept {len(KEYS)} keys and heard of all {ROUNDS * len(KEYS)} changes")
sys.exit(1 if faults else 0)
