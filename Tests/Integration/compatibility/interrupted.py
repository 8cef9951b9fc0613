"""What released/record-interrupted writes, and test_version_floor.py expects."""

import time

from harness import Cluster, WrongClock

# The nodes' clocks begin at this Unix time, so that a test can choose for how long the cluster has been down.
RECORDING_TIME: int = 4_000_000_000
# They move from shard 0 to shard 1.
MOVING_SLOTS: str = "0-2999"
MOVING_COUNT: int = 3000
STRINGS: dict[str, str] = {f"key:{number}": f"value {number};" * 300 for number in range(1500)}
# A large value in a moving slot. It travels in fragments since cluster version 6.
LIST_KEY: str = "list:{t3}"
LIST: list[str] = [f"element {number};" * 50 for number in range(600)]
# Each transaction increments its keys from 0. The first key is in its home. No key is in a moving slot.
COMMITTED: list[str] = ["committed:{b}", "committed:{c}", "committed:{a}"]
UNDECIDED: list[str] = ["undecided:{g}", "undecided:{d}"]


def set_clocks(cluster: Cluster, unix_time: float) -> None:
    """Call it before the nodes start."""
    seconds = int(unix_time - time.time()) + 1
    for node in cluster:
        WrongClock(node).set_ahead(seconds)
