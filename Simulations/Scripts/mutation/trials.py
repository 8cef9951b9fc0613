"""Runs mutants against simulator seeds or unit tests. Both are called probes here.

Each probe first runs without a mutant, and records the mutants that could change it. A mutant then runs only on those probes.
"""

import itertools
import json
import math
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

MEMORY_KIB_MAX = 4 << 20
UNMUTATED_CPU_SECONDS_MAX = 600
# Ends a process that waits forever without using the CPU.
WALL_SECONDS_MAX = 3600
PENDING = "pending"
EXTERNAL_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGKILL, signal.SIGTERM)


@dataclass
class Run:
    status: int
    output: str
    cpu: float
    is_hung: bool

    def crash(self) -> tuple[str, str]:
        """The kind and the message of a run that ended without a verdict."""
        if self.is_hung:
            return "hang", f"stopped after {self.cpu:.0f} CPU s"
        if any(self.status in (-number, 128 + number) for number in EXTERNAL_SIGNALS) or "it was killed" in self.output:
            sys.exit("a run was killed from outside, so it has no result; repeat the command to resume")
        message = next(iter(re.findall(r".*(?:Fatal error|[Cc]ould not allocate).*", self.output)), self.output[-300:].strip())
        if "allocate" in message:
            return "memory", message
        return "assertion" if "invariant does not hold" in message else "crash", message


def execute(command: list, variables: dict[str, str], cpu_max: int, stop_at: re.Pattern | None = None) -> Run:
    # A soft limit sends SIGXCPU. A hard one sends SIGKILL, which looks like a kill from outside.
    limits = f'ulimit -c 0; ulimit -St {cpu_max}; ulimit -v {MEMORY_KIB_MAX}; exec timeout --foreground {WALL_SECONDS_MAX} "$@"'
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CORACLE_")}
    with subprocess.Popen(
        ["sh", "-c", limits, "sh", *command],
        env=environment | variables | {"SWIFT_BACKTRACE": "enable=no", "NO_COLOR": "1"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    ) as process:
        lines = []
        for line in process.stdout:
            lines.append(line)
            if stop_at and stop_at.search(line):
                os.kill(process.pid, signal.SIGTERM)
                break
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    output = "".join(lines)
    # kvsim prints the status of its worker process.
    statuses = {abs(process.returncode), *map(int, re.findall(r"the process stopped \(status (\d+)\)", output))}
    is_hung = process.returncode == 124 or any(status in (signal.SIGXCPU, 128 + signal.SIGXCPU) for status in statuses)
    return Run(process.returncode, output, usage.ru_utime + usage.ru_stime, is_hung)


class Seeds:
    UNCHANGED = "same hashes"
    # Many mutants change every trace, and would only split the groups. These first runs find them.
    CPU_SECONDS_BEFORE_GROUPS = 2

    def __init__(self, program: Path, count: int, sharded: int = 0) -> None:
        """The last `sharded` of the `count` seeds run a sharded cluster."""
        self.program, self.count, self.sharded = program, count, sharded

    def names(self) -> list[str]:
        """The arguments of kvsim for each seed."""
        return [f"{seed} --sharded" if seed > self.count - self.sharded else str(seed) for seed in range(1, self.count + 1)]

    def run(self, seed: str, variables: dict[str, str], cpu_max: int) -> dict:
        run = execute([self.program, *seed.split(), "--json"], variables, cpu_max)
        line = re.search(r'^\{"ok".*', run.output, re.MULTILINE)
        if not line:
            sys.exit(f"kvsim {seed} printed no result with {variables}:\n{run.output[-2000:]}")
        report = json.loads(line[0], strict=False)
        if report["ok"]:
            return {"cpu": run.cpu, "hash": report["hash"]}
        how, message = (report["violation"], report["message"]) if "hash" in report else run.crash()
        return {"cpu": run.cpu, "how": how, "message": message[:300]}


class Suites:
    UNCHANGED = "tests pass"
    CPU_SECONDS_BEFORE_GROUPS = 0
    FAILURE = re.compile(r"recorded an issue")

    def __init__(self, program: Path) -> None:
        self.program = program
        self.command = [program, "--testing-library", "swift-testing"]

    def names(self) -> list[str]:
        tests = subprocess.check_output([*self.command, "--list-tests"], text=True).splitlines()
        return sorted({test.split("/")[0] for test in tests})

    def run(self, suite: str, variables: dict[str, str], cpu_max: int) -> dict:
        variables = variables | {"CORACLE_LONG_TESTS": "1"}
        run = execute([*self.command, "--no-parallel", "--filter", f"^{re.escape(suite)}(/|$)"], variables, cpu_max, self.FAILURE)
        if run.status == 0:
            if not re.search(r"Test run with [1-9]", run.output):
                sys.exit(f"no test of {suite} ran:\n{run.output[-2000:]}")
            return {"cpu": run.cpu}
        how, message = ("expectation", run.output.splitlines()[-1]) if self.FAILURE.search(run.output) else run.crash()
        return {"cpu": run.cpu, "how": how, "message": message[:300]}


class Journal:
    """The results so far, in a file of JSON lines. Its name has the build's digest, so changed code starts a new file."""

    def __init__(self, directory: Path, name: str, digest: str) -> None:
        self.name, self.path, self.lock = name, directory / f"{name}-{digest}.jsonl", threading.Lock()
        self.probes: dict[str, dict] = {}
        self.mutants: dict[str, dict] = {}
        *lines, torn = (self.path.read_bytes() if self.path.exists() else b"").split(b"\n")
        if torn:
            os.truncate(self.path, sum(len(line) + 1 for line in lines))
        for line in lines:
            self.remember(json.loads(line))

    def remember(self, row: dict) -> None:
        (self.mutants if row["kind"] == "mutant" else self.probes)[row["name"]] = row

    def add(self, row: dict) -> None:
        with self.lock, self.path.open("a") as file:
            file.write(json.dumps(row) + "\n")
            self.remember(row)


class Campaign:
    """Runs mutants on the probes that they could change, cheapest probe first, until one fails."""

    def __init__(self, probes: Seeds | Suites, journal: Journal, jobs: int) -> None:
        self.probes, self.journal, self.jobs = probes, journal, jobs
        self.passing: list[dict] = []

    def measure(self, mutants: list[str]) -> None:
        names = self.probes.names()
        self.for_each("without a mutant", [name for name in names if name not in self.journal.probes], self.run_unmutated)
        rows = (self.journal.probes[name] for name in names)
        self.passing = sorted((row for row in rows if "how" not in row), key=lambda row: row["cpu"])
        if not any(probe["reached"] for probe in self.passing):
            sys.exit(f"{self.probes.program} reaches no mutant in a run that passes; see {self.journal.path}")
        for mutant in mutants:
            if mutant not in self.journal.mutants:
                self.store({"kind": "mutant", "name": mutant, "runs": 0, "cpu": 0.0, "changed": 0})
        # Most catches are quick and survivors are slow, so the expensive steps come last.
        self.for_each("first runs", self.pending(mutants), partial(self.run_alone, self.probes.CPU_SECONDS_BEFORE_GROUPS))
        silent = [mutant for mutant in self.pending(mutants) if not self.journal.mutants[mutant]["changed"]]
        self.for_each("groups", [silent[job :: self.jobs] for job in range(min(self.jobs, len(silent)))], self.run_together)
        self.for_each("more runs", self.pending(mutants), partial(self.run_alone, 10))
        self.for_each("remaining runs", self.pending(mutants), partial(self.run_alone, math.inf))

    def for_each(self, title: str, items: list, work: Callable[..., str]) -> None:
        pool = ThreadPoolExecutor(self.jobs)
        try:
            for number, result in enumerate(pool.map(work, items), 1):
                self.show(f"{title} {number}/{len(items)}: {result}")
        finally:
            pool.shutdown(cancel_futures=True)

    def show(self, text: str) -> None:
        print(f"{self.journal.name}: {text}", file=sys.stderr)

    def pending(self, mutants: list[str]) -> list[str]:
        return [mutant for mutant in mutants if self.journal.mutants[mutant]["state"] == PENDING]

    def next_probe(self, row: dict) -> dict | None:
        relevant = (probe for probe in self.passing if row["name"] in probe["differs"])
        return next(itertools.islice(relevant, row["runs"], None), None)

    def store(self, row: dict) -> None:
        if "how" in row:
            state = "caught"
        elif self.next_probe(row):
            state = PENDING
        elif row["runs"]:
            state = "hashes differ" if row["changed"] else self.probes.UNCHANGED
        else:
            state = "same value" if any(row["name"] in probe["reached"] for probe in self.passing) else "not reached"
        self.journal.add(row | {"state": state})

    def run_unmutated(self, name: str) -> str:
        with tempfile.NamedTemporaryFile("r") as file:
            row = self.probes.run(name, {"CORACLE_MUTANT_REACH": file.name}, UNMUTATED_CPU_SECONDS_MAX)
            lines = [line.split() for line in file]
        row["reached"] = sorted({number.zfill(8) for number, _ in lines})
        row["differs"] = sorted({number.zfill(8) for number, word in lines if word == "differs"})
        self.journal.add({"kind": "probe", "name": name} | row)
        return f"{name} {row.get('how', 'passed')} ({row['cpu']:.1f} CPU s)"

    def run(self, probe: dict, group: list[str]) -> None:
        """Runs a probe with all mutants of the group active. Only a mutant that ran alone can count as caught."""
        result = self.probes.run(probe["name"], {"CORACLE_MUTANT": ",".join(group)}, math.ceil(10 * probe["cpu"]) + 5)
        failure = {"by": probe["name"], "how": result["how"], "message": result["message"]} if "how" in result else {}
        is_changed = not failure and result.get("hash") != probe.get("hash")
        if len(group) > 1 and (failure or is_changed):
            self.run(probe, group[: len(group) // 2])
            self.run(probe, group[len(group) // 2 :])
            return
        for row in (self.journal.mutants[mutant] for mutant in group):
            cpu = row["cpu"] + result["cpu"] / len(group)
            self.store(row | failure | {"runs": row["runs"] + 1, "cpu": cpu, "changed": row["changed"] + is_changed})

    def run_alone(self, cpu_max: float, mutant: str) -> str:
        while (row := self.journal.mutants[mutant])["state"] == PENDING and row["cpu"] < cpu_max:
            self.run(self.next_probe(row), [mutant])
        return f"{mutant} {row['state']} ({row['cpu']:.1f} CPU s)"

    def run_together(self, mutants: list[str]) -> str:
        """Mutants that have changed no run so far share one run of each probe."""
        for number, probe in enumerate(self.passing, 1):
            rows = (self.journal.mutants[mutant] for mutant in self.pending(mutants))
            if group := [row["name"] for row in rows if not row["changed"] and self.next_probe(row) is probe]:
                self.show(f"{len(group)} mutants together on {probe['name']} ({number}/{len(self.passing)})")
                self.run(probe, group)
        return f"{len(self.pending(mutants))} of {len(mutants)} mutants need more runs"
