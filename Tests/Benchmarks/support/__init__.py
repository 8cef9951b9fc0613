"""What the benchmarks share: the settings of the measured servers, and readings of their processes."""

import contextlib
import os
import re
import resource
import tempfile
import time
from pathlib import Path

from harness import Cluster, RedisServer, built, kvctl, run

BENCHMARKS = Path(__file__).resolve().parents[1]
COMPARE_AND_SET = (
    "local v=redis.call('GET',KEYS[1]) if not v or v==ARGV[1] then redis.call('SET',KEYS[1],ARGV[2]) return 1 end return 0"
)


def directory_on_disk():
    """A temporary directory below TMPDIR or /var/tmp, because /tmp is often in RAM."""
    return tempfile.TemporaryDirectory(prefix="coracle-benchmark.", dir=os.environ.get("TMPDIR", "/var/tmp"))


@contextlib.contextmanager
def running_cluster(work, **settings):
    """A cluster as `kvctl cluster up` starts it for a user: with kvd's defaults, and each node in its own session."""
    with Cluster(Path(work, "cluster"), segment_bytes=None, **settings) as cluster:
        yield cluster.up()


def running_redis(work, *options, aof, **settings):
    """A Redis that fsyncs every write, or has no persistence."""
    persistence = ["--appendonly", "yes" if aof else "no", "--appendfsync", "always", "--auto-aof-rewrite-percentage", 0]
    return RedisServer(Path(work, "redis"), *persistence, *options, **settings)


def bench(*options):
    """The report of `kvctl bench`."""
    return kvctl("bench", *options, "--json", timeout=None).json()


def first_round(report):
    return report["targets"][0]["rounds"][0]


def stripped(name, work):
    """A copy of a program without debug information, whose newer formats older valgrinds can't read."""
    run("strip", "-g", built(name), "-o", Path(work, name))
    return Path(work, name)


def cpu_seconds(pids):
    """User and system time of all threads of each process. The clock id is the one that clock_getcpuclockid(3) returns."""
    return [time.clock_gettime(~pid << 3 | 2) for pid in pids]


def own_cpu_seconds():
    return sum(sum(resource.getrusage(who)[:2]) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))


def memory_bytes(pid, field):
    """A field of /proc/PID/status, such as VmRSS, or its peak VmHWM."""
    return int(re.search(rf"{field}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) << 10


def reset_peak_memory(pid):
    Path(f"/proc/{pid}/clear_refs").write_text("5")
