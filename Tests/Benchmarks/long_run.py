"""Nodes with gigabytes of data and default options, under steady traffic, backups and faults.

cluster   Three nodes go through a save, a restart, scheduled backups, a leader's kill, a wiped follower, a rolling restart and
          FLUSHALL. It fails if a write is refused or lost, an election is unplanned, or a node exceeds docs/guides/sizing.md.
valkey    One Valkey with `appendfsync always` gets the same keys, traffic, save and restart.
snapshot  One larger node completes a verified snapshot under the same traffic.

For the default sizes, allow an hour, 20 GB of RAM and 80 GB of disk below TMPDIR or /var/tmp.
The results so far go to stderr every minute. A part that fails or is terminated still prints what it has measured.
"""

import argparse
import contextlib
import json
import os
import shutil
import sys
import threading
import time
import traceback
from pathlib import Path

from harness import Cluster, Process, kvctl, require, until
from support import directory_on_disk, memory_bytes, pages, running_redis
from support.traffic import Traffic, fill, has_sample

GB = 1e9
PARTS = ("cluster", "valkey", "snapshot")


def say(text):
    print(time.strftime("%T"), text, file=sys.stderr, flush=True)


def timed(what, action):
    say(what)
    began = time.monotonic()
    action()
    return time.monotonic() - began


def wait(traffic, what, condition):
    return until(what, lambda: traffic.check() or condition(), seconds=3600, every=0.1)


def hold(traffic, end):
    while time.monotonic() < end:
        traffic.check()
        time.sleep(0.1)


def used_memory(server):
    return int(server.info("memory")["used_memory"])


def is_saving(server):
    info = server.info("persistence")
    return "1" in (info["rdb_bgsave_in_progress"], info["aof_rewrite_in_progress"])


def disk_bytes(directory):
    """Without the parts of older snapshots, which a node deletes when it needs the space."""
    total = 0
    for path in set(directory.glob("*")) - set(sorted(directory.glob("part-*"))[:-1]):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total


def wipe(directory):
    """Frees the files in steps. The other nodes share this disk, and deleting gigabytes at once would stall their logs."""
    for path in filter(Path.is_file, directory.iterdir()):
        for size in reversed(range(0, path.stat().st_size, 32 << 20)):
            os.truncate(path, size)
            time.sleep(0.01)
    shutil.rmtree(directory)


def measure_latency_and_save(server, traffic, seconds, figures):
    say("steady traffic")
    figures["dataGigabytes"] = used_memory(server) / GB
    hold(traffic, time.monotonic() + seconds)
    figures |= {"p99": traffic.percentile(0.99, 0), "p999": traffic.percentile(0.999, 0)}
    wait(traffic, "no save is running", lambda: not is_saving(server))
    first, saves = len(traffic.latencies) - 1, server.info("persistence")["rdb_saves"]

    def save():
        server.ask("BGSAVE")
        wait(traffic, "it has saved", lambda: server.info("persistence")["rdb_saves"] != saves and not is_saving(server))

    figures |= {"saveSeconds": timed("BGSAVE", save), "p99Saving": traffic.percentile(0.99, first)}


class Peaks:
    """Samples the largest disk use and resident size of any node, and reports the progress."""

    def __init__(self, nodes, figures):
        self.figures = figures
        self.nodes, self.disk, self.resident, self.ending = nodes, 0, 0, threading.Event()

    def __enter__(self):
        threading.Thread(target=self._run, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.ending.set()

    def _run(self):
        samples = 0
        while not self.ending.wait(1):
            for node in self.nodes:
                # A process that is exiting has no sizes.
                with contextlib.suppress(OSError, TypeError):
                    self.disk = max(self.disk, disk_bytes(node.data))
                    self.resident = max(self.resident, memory_bytes(node.pid, "VmHWM"))
            self.figures |= {"peakDiskGigabytes": self.disk / GB, "peakResidentGigabytes": self.resident / GB}
            if (samples := samples + 1) % 60 == 0:
                free = shutil.disk_usage(self.nodes[0].data.parent).free
                say(f"{free / GB:.0f} GB of disk free; {json.dumps(self.figures.copy())}")

    def judge(self, data):
        if self.disk > 5 * data + (1 << 30):
            self.figures["problems"].append("a node used more disk than 5 times its data plus 1 GiB")
        if self.resident > 2 * data + (256 << 20):
            self.figures["problems"].append("a node used more RAM than twice its data plus 256 MiB")


class Faults:
    """Takes one node down at a time, and notices every other election."""

    def __init__(self, cluster, traffic, term, problems):
        self.cluster, self.traffic, self.term, self.problems = cluster, traffic, term, problems
        # When a node was missing, in seconds since 1970.
        self.outages = []

    def check_term(self, when):
        if (term := current_term(self.cluster)) != self.term:
            self.problems.append(f"unplanned election {when}: the term went from {self.term} to {term}")
        self.term = term

    def restart(self, node, kills=False, wipes=False):
        """Returns the seconds to stop, and from the start until the node serves reads."""
        self.check_term(f"before restart {len(self.outages) + 1}")
        began, was_leader = time.time(), node is self.cluster.leader()
        stop = timed(f"{'killing' if kills else 'stopping'} {node}", node.kill if kills else node.stop)
        if not kills and node.process.returncode:
            self.problems.append(f"{node} exited with {node.process.returncode}")
        if was_leader:
            self.term = current_term(self.cluster)
        if wipes:
            wipe(node.data)

        def serves():
            node.check_no_crash()
            return node.ask("EXISTS", "ticks", timeout=2) and node.status().get("standing") == "whole"

        node.start()
        start = timed(f"starting {node}", lambda: wait(self.traffic, f"{node} serves", serves))
        self.outages.append((began, time.time()))
        self.check_term(f"during restart {len(self.outages)}")
        return stop, start


def current_term(cluster):
    return int(cluster.leader().info("coracle")["raft_term"])


def backups_of(schedule):
    return [json.loads(line) for line in schedule.output().splitlines() if line.startswith('{"time"') and line.endswith("}")]


def judge_backups(backups, outages, figures):
    """A backup may be partial or fail only if a node was missing before the next one began."""
    figures["backupSeconds"] = [backup["seconds"] for backup in backups if backup.get("outcome") == "complete"]
    starts = [backup["time"] / 1000 for backup in backups]
    for backup, start, end in zip(backups, starts, [*starts[1:], time.time()], strict=True):
        if backup.get("outcome") != "complete" and not any(down < end and up > start for down, up in outages):
            figures["problems"].append(f"a backup failed: {backup}")


def measure_flush(cluster, figures):
    def is_returned():
        return all(node.resident_bytes() <= 1.3 * used_memory(node) + (64 << 20) < limit for node in cluster)

    limit = figures["dataGigabytes"] * GB / 2 + (64 << 20)
    cluster.leader().ask("FLUSHALL", timeout=300)
    figures["flushSeconds"] = timed("FLUSHALL", lambda: until("the memory is returned", is_returned, seconds=300, every=0.5))
    if figures["flushSeconds"] > 60:
        figures["problems"].append("the memory was not returned within a minute of FLUSHALL")


def run_cluster(work, options, figures):
    step = options.minutes * 60 / 6
    with Cluster(work / "cluster", segment_bytes=None).start() as cluster, Peaks(cluster.nodes, figures) as peaks:
        term = current_term(cluster)
        options.blocks = figures["blocks"] = fill(cluster.leader(), lambda _, used: used >= options.gigabytes * GB)
        # The writer has waited only for a quorum.
        cluster.wait_until_ready(seconds=3600)
        until("the saves have ended", lambda: not any(map(is_saving, cluster)), seconds=3600, every=1)
        leader, began = cluster.leader(), time.monotonic()
        with Traffic([leader, *cluster.followers()], has_once=True, problems=figures["problems"]) as traffic:
            faults = Faults(cluster, traffic, term, figures["problems"])
            faults.check_term("while the data was written")
            measure_latency_and_save(leader, traffic, step, figures)
            figures["stopSeconds"], figures["startSeconds"] = faults.restart(leader)
            words = ["--json", "snapshot", "schedule", "--every", f"{max(1, round(1.5 * step))}s", "--keep", 1, work / "backups"]
            with Process(*cluster.kvctl_command(*words), log=work / "backups.log") as schedule:

                def has_backup(since):
                    assert schedule.poll() is None, f"the schedule has exited: {schedule.output()[-1000:]}"
                    return any(backup["time"] / 1000 > since for backup in backups_of(schedule))

                first = len(traffic.latencies) - 1
                wait(traffic, "the first backup has ended", lambda: has_backup(0))
                figures["firstBackupSeconds"] = backups_of(schedule)[0].get("seconds")
                figures["p99DuringBackup"] = traffic.percentile(0.99, first)
                hold(traffic, began + 2 * step)
                figures["startAfterKillSeconds"] = faults.restart(cluster.leader(), kills=True)[1]
                hold(traffic, began + 3 * step)
                figures["resyncSeconds"] = faults.restart(cluster.followers()[0], wipes=True)[1]
                hold(traffic, began + 4 * step)
                figures["rollingRestartSeconds"] = [faults.restart(node) for node in cluster]
                hold(traffic, began + 6 * step)
                wait(traffic, "a backup has followed the faults", lambda: has_backup(faults.outages[-1][1]))
                judge_backups(backups_of(schedule), faults.outages, figures)
                schedule.terminate()
                schedule.wait(600)
        traffic.check()
        figures |= {"minutes": (time.monotonic() - began) / 60, "longestPauseSeconds": max(traffic.latencies)}
        figures["p999WithFaults"] = traffic.percentile(0.999, 0)
        for node in cluster:
            if int(node.ask("GET", "ticks")) != len(traffic.latencies) or not has_sample(node, options.blocks):
                figures["problems"].append(f"{node} has lost data")
            if "has diverged" in node.log():
                figures["problems"].append(f"{node} has reported a divergence")
        peaks.judge(min(map(used_memory, cluster)))
        measure_flush(cluster, figures)
        faults.check_term("after the last restart")


def run_valkey(work, options, figures):
    with running_redis(work, aof=True, program=options.valkey) as server:
        fill(server, lambda blocks, used: blocks == options.blocks if options.blocks else used >= options.gigabytes * GB)
        with Traffic([server], has_once=False, problems=figures["problems"]) as traffic:
            measure_latency_and_save(server, traffic, options.minutes * 60 / 6, figures)
            # It starts from its AOF, so this gives it what BGSAVE gives a node.
            server.ask("BGREWRITEAOF")
            wait(traffic, "the AOF is rewritten", lambda: not is_saving(server))
        server.process.terminate()
        figures["stopSeconds"] = timed("stopping", server.process.wait)
        server.start(wait=False)
        figures["startSeconds"] = timed("starting", lambda: wait(traffic, "it serves", lambda: server.ask("EXISTS", "ticks")))


def run_snapshot(work, options, figures):
    with Cluster(work / "cluster", nodes=1, segment_bytes=None).start() as cluster, Peaks(cluster.nodes, figures) as peaks:
        fill(node := cluster[1], lambda _, used: used >= options.snapshot_gigabytes * GB)
        until("the saves have ended", lambda: not is_saving(node), seconds=3600, every=1)
        figures["dataGigabytes"] = used_memory(node) / GB
        with Traffic([node], has_once=True, problems=figures["problems"]) as traffic:
            figures["takeSeconds"] = timed("taking", lambda: cluster.kvctl("snapshot", "take", work / "backup", timeout=None))
            figures["verifySeconds"] = timed("verifying", lambda: kvctl("snapshot", "verify", work / "backup", timeout=None))
        traffic.check()
        figures["p99"] = traffic.percentile(0.99, 0)
        peaks.judge(used_memory(node))
        figures["stopSeconds"] = timed("stopping", node.stop)


def run_part(run, options, figures):
    with directory_on_disk() as work:
        try:
            run(Path(work), options, figures)
        except BaseException as error:
            figures["problems"].append(str(error) or repr(error))
            if not isinstance(error, Exception):
                raise
            traceback.print_exc()
        finally:
            print(json.dumps(figures.copy()), flush=True)
            for log in [*Path(work).glob("*.log"), *Path(work).glob("*/*.log")] if options.logs else []:
                options.logs.mkdir(parents=True, exist_ok=True)
                shutil.copy(log, options.logs / f"{figures['part']}-{log.name}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--gigabytes", type=float, default=4, help="the data of each of the three nodes (default: %(default)s)")
    parser.add_argument("--minutes", type=float, default=30, help="the least duration of their traffic (default: %(default)s)")
    parser.add_argument("--snapshot-gigabytes", type=float, default=10, help="the data of the single node (default: %(default)s)")
    parser.add_argument("--blocks", type=int, help="for `valkey` without `cluster`: the number that `cluster` has printed")
    parser.add_argument("--valkey", default="valkey-server", metavar="PROGRAM")
    parser.add_argument("--logs", type=Path, metavar="DIRECTORY", help="keep the logs of the nodes and the backups there")
    parser.add_argument("--json", action="store_true", help="print only one object for each part")
    options, results = parser.parse_args(), {}
    if "valkey" in options.only:
        require(options.valkey, "install Valkey, or name it with --valkey")
    for name, run in zip(PARTS, (run_cluster, run_valkey, run_snapshot), strict=True):
        if name not in options.only:
            continue
        say(f"== {name}")
        results[name] = {"part": name, "problems": []}
        run_part(run, options, results[name])
    if problems := [f"{name}: {problem}" for name, figures in results.items() for problem in figures["problems"]]:
        sys.exit("\n".join(problems))
    if not options.json and len(results) == len(PARTS):
        print(pages.gigabytes(list(results.values())))
