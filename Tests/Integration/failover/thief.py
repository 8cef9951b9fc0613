"""Takes and doubles things behind the clients' backs while they work: an accounting that does not notice it is blind."""
import time

from . import workloads


class Stranger:
    """A client whose doings nobody notes."""
    name, sends = "thief@0", 1

    def __init__(self, ask):
        self.call = ask


def steal(ask, rounds):
    """Returns for each workload how much is lost and how much doubled now."""
    return {workload.name: theft(ask, workload) for workload in rounds}


def theft(ask, workload):
    if isinstance(workload, workloads.Counter):
        counters = sorted(ask("KEYS", workload.key + ":*"))
        ask("DECRBY", counters[0], 3)
        ask("INCRBY", counters[1], 2)
        return 3, 2
    if isinstance(workload, workloads.Transfers):
        entries = ask("HKEYS", f"{workload.key}:ledger")
        ask("HDEL", f"{workload.key}:ledger", entries[0])
        ask("HINCRBY", f"{workload.key}:ledger", entries[1], 1)
        return 1, 1
    if isinstance(workload, workloads.Messages):
        subscribers = 0
        for kind in ("redis-py", "small"):
            subscribers += ask("PUBLISH", workload.key, f"{kind}:Messages:put@1-1")
        return 0, subscribers
    stranger, taken = Stranger(ask), []
    while len(taken) < 2:
        workload.take(stranger, lambda id, connection=1: taken.append(id), set())
    for _ in range(2):
        workload.put(stranger, taken[-1])
        time.sleep(0.5)
    return len(taken) - 1, 1
