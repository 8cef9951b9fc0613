"""The relay program (see __init__.py) for redis-py."""

import contextlib
import sys

import redis

mode, *ports = sys.argv[1:]
options = {"decode_responses": True, "socket_timeout": 60}
if mode == "version":
    print(redis.__version__)
    sys.exit()
if mode == "cluster":
    client = redis.RedisCluster(startup_nodes=[redis.cluster.ClusterNode("127.0.0.1", int(port)) for port in ports], **options)
else:
    client = redis.Redis("127.0.0.1", int(ports[0]), **options)

for line in sys.stdin:
    try:
        reply = client.execute_command(*line.split())
        print(reply[-1] if isinstance(reply, (list, tuple)) else reply, flush=True)
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        print("error", type(error).__name__, error, flush=True)
        # For KV.ONCE, redis-py 8.2 sends COMMAND GETKEYS before it refreshes its map. If all masters are down, it never gets further.
        if mode == "cluster" and isinstance(error, redis.ConnectionError):
            with contextlib.suppress(redis.RedisError, redis.exceptions.RedisClusterException):
                client.nodes_manager.initialize()
