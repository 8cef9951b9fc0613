"""The counter program (see __init__.py) for redis-py and its fork valkey-py. The first argument is the module's name."""

import importlib
import sys
import time

name, mode, *ports = sys.argv[1:]
library = importlib.import_module(name)
addresses = [("127.0.0.1", int(port)) for port in ports]
if mode == "version":
    print(library.__version__)
    sys.exit()
if mode == "sentinel":
    client = library.Sentinel(addresses).master_for("mymaster")
elif mode == "cluster":
    client = library.RedisCluster(startup_nodes=[library.cluster.ClusterNode(*address) for address in addresses])
else:
    client = library.Redis(*addresses[0])

while True:
    try:
        print(client.incr("counter"), flush=True)
    except library.RedisError as error:
        print("error", repr(error), flush=True)
        time.sleep(0.05)
