"""Real processes for the tests in Tests/Integration and for Tests/Benchmarks. It needs only Python's standard library.

    with Cluster(directory, shards=3).start() as cluster:    # start() runs each kvd itself; up() uses `kvctl cluster up`
        leader = cluster.leader()
        leader.ask("SET", "key", 1)
        leader.kill()
        cluster.leader().client().get("key")                 # redis-py
        leader.start()
        cluster.wait_until_ready()
        cluster.kvctl("--json", "status").json()

cluster.py, node.py   Cluster and Node: the only code that starts or stops kvd
redis_server.py       RedisServer, a real Redis to compare with or to migrate from
object_store.py       ObjectStore, an S3 server for off-site backups
connection.py         Connection, a plain RESP client
programs.py           where the programs are (BIN, or .build/release); `run`, `kvctl`, `require` and `installed`
processes.py          Process, a program in the background; Owner, which makes sure that no process is left behind
ports.py              Ports, which are free and safe from concurrent test runs
network.py            Namespaces, a private network of hosts that can be partitioned; Proxy and its variants
faults.py             SmallDisk, SlowReads, SlowDisk and WrongClock
guides.py             `block` and `shell`, to run the commands of the user guides
waiting.py            `until`
"""

from .cluster import TAGS, Cluster, shard_of
from .connection import Connection, ReplyError, packed
from .faults import SlowDisk, SlowReads, SmallDisk, WrongClock
from .guides import block, shell
from .network import DelayingProxy, HoldingProxy, Namespaces, Proxy, ip, private_namespaces
from .node import Node
from .object_store import ObjectStore
from .ports import Ports
from .processes import Owner, Process, tail
from .programs import BIN, ROOT, Result, built, installed, kvctl, require, run
from .redis_server import RedisServer, newer_server
from .waiting import until

__all__ = [
    "BIN",
    "ROOT",
    "TAGS",
    "Cluster",
    "Connection",
    "DelayingProxy",
    "HoldingProxy",
    "Namespaces",
    "Node",
    "ObjectStore",
    "Owner",
    "Ports",
    "Process",
    "Proxy",
    "RedisServer",
    "ReplyError",
    "Result",
    "SlowDisk",
    "SlowReads",
    "SmallDisk",
    "WrongClock",
    "block",
    "built",
    "installed",
    "ip",
    "kvctl",
    "newer_server",
    "packed",
    "private_namespaces",
    "require",
    "run",
    "shard_of",
    "shell",
    "tail",
    "until",
]
