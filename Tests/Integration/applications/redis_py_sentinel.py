"""redis-py's Sentinel, set up as for Redis with three Sentinels: only the addresses are those of the nodes."""
# Needs SENTINEL
import sys, threading, time

import redis
from redis.sentinel import MasterNotFoundError, Sentinel

from tour import expect, failover, store, until

PORTS = [int(port) for port in sys.argv[1:]]
sentinel = Sentinel([("127.0.0.1", port) for port in PORTS], socket_timeout=5, decode_responses=True)
before = sentinel.discover_master("mymaster")[1]
expect("the master is a node", before in PORTS, True)
expect("the replicas are the others", sorted(port for _, port in sentinel.discover_slaves("mymaster")), sorted(set(PORTS) - {before}))
try:
    sentinel.discover_master("other")
    sys.exit("a name that the cluster does not have leads nowhere")
except MasterNotFoundError:
    pass

master, replica = sentinel.master_for("mymaster"), sentinel.slave_for("mymaster")
master.set("greeting", "hello")
expect("a replica has what was written", replica.get("greeting"), "hello")
expect("a replica takes writes", replica.incr("visits"), 1)

# What other libraries listen to.
switches = []
listeners = []
for port in PORTS:
    listener = redis.Redis(port=port, decode_responses=True).pubsub()
    listener.subscribe(**{"+switch-master": lambda message: switches.append(message["data"])})
    listeners.append(listener.run_in_thread(sleep_time=0.1, exception_handler=lambda *_: time.sleep(0.1)))
until("the subscriptions are there", lambda: dict(store().pubsub_numsub("+switch-master"))["+switch-master"] == 3)

longest, written, ended = 0.0, 0, threading.Event()


def write():
    """Writes one number after the other; whoever loses the connection asks the Sentinels again, as the library does by itself."""
    global longest, written
    while not ended.is_set():
        begun = time.monotonic()
        while True:
            try:
                master.set("last", written + 1)
                break
            except redis.RedisError:
                if time.monotonic() - begun > 30:
                    return
                time.sleep(0.01)
        written, longest = written + 1, max(longest, time.monotonic() - begun)


writer = threading.Thread(target=write)
writer.start()
until("some is written", lambda: written > 50)
failover()
there = written
until("the writer goes on", lambda: written > there + 50)
ended.set()
writer.join()
for listener in listeners:
    listener.stop()
expect("the last write", master.get("last"), str(written))
after = until("another node is the master", lambda: sentinel.discover_master("mymaster")[1])
expect("the master is another one", after != before and after in PORTS, True)
expect("who listens is told", set(switches), {f"mymaster 127.0.0.1 {before} 127.0.0.1 {after}"})
expect("by each node that lives", len(switches), 2)
print(f"redis-py {redis.__version__}: {written} writes, the longest took {longest * 1000:.0f} ms")
