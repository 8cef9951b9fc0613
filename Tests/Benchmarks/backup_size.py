"""The size of a backup beside Valkey's RDB file, and the time and RAM of the commands that handle it.

    Tests/Benchmarks/run backup-size [--megabytes 200] [--kinds small,jobs,html] [--nodes 3] [--valkey PROGRAM] [--json]

Fills a cluster with generated keys until used_memory reaches the size, and later Valkey with the same keys. One client writes after every
10 ms during the backup, which is the first round of `snapshot schedule`. RAM is the peak resident size.
Exits with 1 if the backup exceeds the RDB file, a restore 1.3 times the data, or another command 256 MiB.
"""

import argparse
import contextlib
import itertools
import json
import random
import string
import sys
import time
from pathlib import Path

from harness import BIN, Process, require
from support import directory_on_disk, memory_bytes, running_cluster, running_redis

STREAMING_BYTES_MAX, RESTORE_FACTOR_MAX = 256 << 20, 1.3
SECONDS_MAX = 3600


def small_keys(draw):
    for number in itertools.count():
        yield f"user:{number}:visits", draw.getrandbits(14)
        yield f"user:{number}:token", f"{draw.getrandbits(64):016x}"


def jobs(draw):
    for number in itertools.count():
        job = {
            "queue": draw.choice(["default", "mail", "billing"]),
            "class": draw.choice(["SendInvoiceJob", "ResizeImageJob", "SyncAccountJob"]),
            "retry": True,
            "id": f"{draw.getrandbits(96):024x}",
            "args": [draw.getrandbits(20), f"customer-{draw.getrandbits(17)}"],
            "created_at": 1_800_000_000 + draw.getrandbits(17),
        }
        yield f"job:{number}", json.dumps(job)


def pages(draw):
    words = ["".join(draw.choices(string.ascii_lowercase, k=draw.randint(2, 10))) for _ in range(20_000)]
    # Far more text than a compressor's window holds, with Zipf's distribution of words.
    text = " ".join(draw.choices(words, [1 / rank for rank in range(1, len(words) + 1)], k=3_000_000))
    for number in itertools.count():
        items = "".join(
            f'<li class="result"><a href="/items/{at}">{text[at : at + 30]}</a><p class="text">{text[at + 30 : at + 250]}</p></li>'
            for at in (draw.randrange(len(text)) for _ in range(25))
        )
        yield (f"page:{number}", f"<!DOCTYPE html><html><head><title>{number}</title></head><body><ul>{items}</ul></body></html>")


# The generator, and the keys in one MSET.
KINDS = {"small": (small_keys, 10_000), "jobs": (jobs, 2_000), "html": (pages, 80)}


def fill(server, kind, is_full):
    """Returns the number of keys."""
    generate, step = KINDS[kind]
    pairs, keys = generate(random.Random(1)), 0
    while not is_full(keys):
        server.ask("MSET", *itertools.chain.from_iterable(itertools.islice(pairs, step)), timeout=SECONDS_MAX)
        keys += step
    return keys


def watch(work, command, is_done=lambda _: False):
    """The time and peak RAM of a command, until it exits or `is_done` accepts its output."""
    began, peak = time.monotonic(), 0
    with Process(*command, log=work / f"{began}.log") as process:
        while process.poll() is None and not is_done(process.output()):
            # A process that has just exited has no such field.
            with contextlib.suppress(TypeError):
                peak = memory_bytes(process.pid, "VmHWM")
            time.sleep(0.005)
        assert not process.returncode, process.output()
        return {"seconds": time.monotonic() - began, "ram_bytes": peak}


def measure(work, kind, options):
    with running_cluster(work, nodes=options.nodes) as cluster, cluster.leader().connect() as client:
        leader = cluster.leader()

        def used():
            return int(leader.info("memory")["used_memory"])

        def write_until_verified(output):
            assert "failed" not in output, output
            client.ask("INCR", "traffic")
            time.sleep(0.005)
            return "verified" in output

        keys = fill(leader, kind, lambda _: used() >= options.megabytes * 10**6)
        data = used()
        schedule = cluster.kvctl_command("snapshot", "schedule", "--every", "24h", work / "backups")
        commands = {"backup": watch(work, schedule, write_until_verified)}
    [snapshot] = (path.parent for path in work.glob("backups/*/manifest"))
    for words in (["verify"], ["show"], ["restore", "--nodes", 1]):
        commands[words[0]] = watch(work, [BIN / "kvctl", "--data", work / "restored", "snapshot", *words, snapshot])
    with running_redis(work, aof=False, program=options.valkey) as valkey:
        fill(valkey, kind, lambda done: done == keys)
        valkey.ask("SAVE", timeout=SECONDS_MAX)
        rdb = (valkey.directory / "dump.rdb").stat().st_size
    size = sum(file.stat().st_size for file in snapshot.iterdir())
    return {"kind": kind, "keys": keys, "data_bytes": data, "backup_bytes": size, "rdb_bytes": rdb, "commands": commands}


def meets_goals(row):
    return row["backup_bytes"] <= row["rdb_bytes"] and all(
        cost["ram_bytes"] <= (RESTORE_FACTOR_MAX * row["data_bytes"] if name == "restore" else STREAMING_BYTES_MAX)
        for name, cost in row["commands"].items()
    )


def show(row):
    data, size, rdb = (row[f"{name}_bytes"] / 1e6 for name in ("data", "backup", "rdb"))
    print(f"{row['kind']}: {row['keys']} keys, {data:.0f} MB in RAM; backup {size:.1f} MB, RDB {rdb:.1f} MB ({size / rdb:.2f})")
    for name, cost in row["commands"].items():
        print(f"    {name:8} {cost['seconds']:7.1f} s {cost['ram_bytes'] / 1e6:7.0f} MB of RAM", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=200)
    parser.add_argument("--kinds", type=lambda text: text.split(","), default=list(KINDS))
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--valkey", default="valkey-server", metavar="PROGRAM")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if not set(options.kinds) <= set(KINDS):
        parser.error(f"the kinds are {', '.join(KINDS)}")
    require(options.valkey)
    rows = []
    for kind in options.kinds:
        with directory_on_disk() as work:
            rows.append(measure(Path(work), kind, options))
        if not options.json:
            show(rows[-1])
    if options.json:
        print(json.dumps(rows))
    sys.exit(0 if all(map(meets_goals, rows)) else 1)
