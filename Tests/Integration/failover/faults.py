"""The ways in which a leader fails.

Each takes a `Cluster` or a `RedisWithSentinel`. It calls `begins` with the victim at the moment of the fault, and returns when
all nodes are healthy again.
"""

import time

from harness import Cluster, until

OUTAGE_SECONDS = 10


def outage(servers, begins, seconds, leave, come_back):
    """The leader comes back after that time, but not before another node leads."""
    victim = servers.leader()
    begins(victim)
    leave(victim)
    end = time.monotonic() + seconds
    servers.leader(other_than=victim)
    time.sleep(max(1, end - time.monotonic()))
    come_back(victim)
    servers.wait_until_ready()


def crash(servers, begins):
    outage(servers, begins, 0, lambda node: node.kill(), lambda node: node.start())


def shutdown(servers, begins):
    outage(servers, begins, 0, lambda node: node.stop(), lambda node: node.start())


def hang(servers, begins):
    outage(servers, begins, OUTAGE_SECONDS, lambda node: node.pause(), lambda node: node.resume())


def partition(servers, begins):
    network = servers.network
    outage(servers, begins, OUTAGE_SECONDS, lambda node: network.cut(node.host), lambda node: network.join(node.host))


def transfer(servers, begins):
    before = servers.leader()
    begins(None)
    if isinstance(servers, Cluster):
        servers.kvctl("transfer-leader")
    else:
        servers.transfer_leader()
    until("another node leads", lambda: servers.leader() is not before)
    servers.wait_until_ready()


def no_fault(_servers, begins):
    begins(None)


def restart_with(node, programs):
    """The fault that restarts a node with another release."""

    def restart(cluster, begins):
        begins(node)
        node.stop()
        node.programs = programs
        cluster.leader(node.shard)
        cluster.start()

    return restart


ALL = [crash, hang, shutdown, transfer, partition]
