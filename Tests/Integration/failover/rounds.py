"""Rounds of work, each with one fault, after which every operation is accounted for.

For each workload, every host runs a client with unmodified redis-py and a small one that continues on the next node.
An operation is lost if it was acknowledged and is gone, and doubled if it was delivered or executed twice. What a client repeats
without KV.ONCE is counted apart, and so is an operation whose connection broke before the reply.
"""

import contextlib
import itertools
import json
import subprocess
import sys
import time
from pathlib import Path

from harness import Cluster, Process, until

from . import faults, thief
from .clients import CHANGING, WAITING
from .judge import Verdict, judge
from .subscribers import END
from .workloads import Messages

# How long an element may take to return to the store after its client went away.
REDELIVERY_SECONDS = 40


class Clients:
    """One worker.py on each host. `rate` is each producer's operations per second."""

    def __init__(self, servers, workloads, rate=25):
        self.servers, self.workloads, self.is_coracle = servers, workloads, isinstance(servers, Cluster)
        self.names = (f"r{number}" for number in itertools.count(1))
        self.totals = {}
        setup = {
            "nodes": [node.address for node in servers.nodes],
            "sentinels": [] if self.is_coracle else [sentinel.address for sentinel in servers.sentinels],
            "numbered": CHANGING + WAITING if self.is_coracle else [],
            "workloads": [workload.name for workload in workloads],
            "rate": rate,
        }
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "cwd": Path(__file__).parents[1]}
        self.workers = {
            node.host: Process(*servers.network.prefix(node.host), sys.executable, "-m", "failover.worker", **pipes)
            for node in servers.nodes
        }
        for host, worker in self.workers.items():
            print(json.dumps(setup | {"host": host}), file=worker.stdin, flush=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for worker in self.workers.values():
            worker.close()
        print(self.table())

    def ask(self, *words):
        return (self.servers.nodes[0] if self.is_coracle else self.servers.leader()).ask(*words)

    def tell(self, order, argument=lambda _host: True):
        """Gives every worker an order, and waits until all have executed it."""
        for host, worker in self.workers.items():
            print(json.dumps({order: argument(host)}), file=worker.stdin, flush=True)
        for host, worker in self.workers.items():
            assert worker.stdout.readline() == "done\n", f"the worker on host {host} has exited"

    def survive(self, fault):
        """Plays a round, in which nothing may be lost, doubled or otherwise wrong."""
        for name, verdict in self.play(fault)[0].items():
            assert not verdict.failed, f"{name}, {fault.__name__}:\n" + "\n".join(verdict.findings[:20])
            assert verdict.acknowledged, f"{name}, {fault.__name__}: no operation was acknowledged"

    def play(self, fault, steals=False):
        """Returns each workload's verdict, and how many of its operations the thief has lost and doubled."""
        name, moment = next(self.names), {}
        workloads = [kind(name) for kind in self.workloads]
        for workload in workloads:
            workload.prepare(self.ask)
        self.tell("begin", lambda _host: name)
        self.tell("go")
        time.sleep(0.5)
        fault(self.servers, lambda victim: moment.update(victim=victim, time=time.monotonic()))
        time.sleep(0.5)
        thefts = thief.steal(self.ask, workloads) if steals else None
        histories = self.finish(name, workloads)

        # With Sentinel, every client is a client of the master.
        affected = ([moment["victim"].host] if moment["victim"] else []) if self.is_coracle else list(self.workers)
        verdicts = {}
        for workload in workloads:
            verdict = self.verdict(workload, histories[workload.name], affected, moment["time"], fault is faults.crash, steals)
            self.totals.setdefault((fault.__name__, workload.name), Verdict()).add(verdict)
            verdicts[workload.name] = verdict
        return verdicts, thefts

    def finish(self, name, workloads):
        """Stops the clients, and returns each workload's history on all hosts."""
        self.tell("stop")
        for workload in workloads:
            # The judge finds in the store what is not taken by then.
            with contextlib.suppress(TimeoutError):
                until("all elements are taken", lambda workload=workload: workload.waiting(self.ask) == 0, seconds=5, every=0.1)
            if isinstance(workload, Messages):
                self.ask("PUBLISH", workload.key, END)
        paths = {host: self.servers.directory / f"{name}-{host}.json" for host in self.workers}
        self.tell("end", lambda host: str(paths[host]))
        histories = {}
        for path in paths.values():
            part = json.loads(path.read_text())
            assert not part["errors"], "\n".join(part["errors"])
            for workload, lists in part["workloads"].items():
                for kind, items in lists.items():
                    histories.setdefault(workload, {}).setdefault(kind, []).extend(items)
        return histories

    def verdict(self, workload, history, affected, fault_time, is_crash, expects_loss):
        clients = sorted({item[0] for item in history["puts"] + history["takes"]})

        def look():
            return judge(workload.judged, history, workload.rest(self.ask, clients), affected, fault_time, is_crash)

        begun = time.monotonic()
        first = verdict = look()
        while (
            workload.judged == "elements" and verdict.lost and not expects_loss and time.monotonic() < begun + REDELIVERY_SECONDS
        ):
            time.sleep(1)
            verdict = look()
        if verdict.lost < first.lost:
            verdict.stall_surviving = max(verdict.stall_surviving, time.monotonic() - begun)
        return verdict

    def table(self):
        counts = ["operations", "acknowledged", "unknown", "lost", "doubled", "repeated"]
        rows = [["fault", "workload", *counts, "longest stall on surviving nodes", "on the failed node"], ["---"] * 10]
        for names, verdict in self.totals.items():
            stalls = [
                f"{seconds * 1000:,.0f} ms" if seconds else "" for seconds in (verdict.stall_surviving, verdict.stall_affected)
            ]
            rows.append([*names, *(f"{getattr(verdict, count):,}" for count in counts), *stalls])
        return "".join(f"\n| {' | '.join(row)} |" for row in rows)
