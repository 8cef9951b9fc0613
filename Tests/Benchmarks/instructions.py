"""The instructions that the leader and a follower spend on one command.

    Tests/Benchmarks/run instructions [--check] [--json]

Callgrind counts them over a fixed exchange of three nodes and 50 clients (`kvexchange`).

--check fails when a count is more than 10% above its budget in instruction-budgets.json, or above its goal. Both are for x86-64
and are not checked on other processors. Needs valgrind and a release build (set BIN to use another directory).
"""

import argparse
import json
import os
import platform
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from support import BENCHMARKS, COMPARE_AND_SET, stripped

BUDGETS = BENCHMARKS / "instruction-budgets.json"
COUNT = 8000
GOALS = {("GET, pipeline 16", "leader"): 1800, ("SET, pipeline 16", "leader"): 2800, ("SET, pipeline 16", "follower"): 1100}
LIMITER = "local key = 'count:' .. KEYS[1] if redis.call('INCR', key) == 1 then redis.call('PEXPIRE', key, 60000) end return 1"
# The first call, which is not counted, fills the queue.
QUEUE = """local job = redis.call('LPOP', 'jobs')
if job then redis.call('RPUSH', 'active', job) else for i = 1, 20000 do redis.call('RPUSH', 'jobs', string.rep('j', 200)) end end
return 1"""
RULE = "KV.CHANGES CREATE changes PREFIX key: VALUES MAXLEN 1000"
INDEX = "FT.CREATE documents PREFIX 1 document: SCHEMA title TEXT"
# The same entry as the rule makes.
XADD = "XADD changes MAXLEN 1000 * key key:000000001000 event set previous 1800000000000-0 last 1 type string value VALUE"
LOADS = {
    "SET": (1, ["SET", "KEY", "VALUE"]),
    "SET, pipeline 16": (16, ["SET", "KEY", "VALUE"]),
    "GET": (1, ["GET", "KEY"]),
    "GET, pipeline 16": (16, ["GET", "KEY"]),
    "EVALSHA, pipeline 16": (16, ["EVALSHA", "SCRIPT:" + COMPARE_AND_SET, "1", "KEY", "VALUE", "VALUE"]),
    "limiter script, pipeline 16": (16, ["EVALSHA", "SCRIPT:" + LIMITER, "1", "KEY"]),
    "queue script, pipeline 16": (16, ["EVALSHA", "SCRIPT:" + QUEUE, "0"]),
    "SET with a change stream, pipeline 16": (16, f"{RULE} THEN SET KEY VALUE".split()),
    "SET outside an index, pipeline 16": (16, f"{INDEX} THEN SET KEY VALUE".split()),
    "SET and XADD in MULTI, pipeline 16": (16, f"MULTI AND SET KEY VALUE AND {XADD} AND EXEC".split()),
}


def count(program, role, pipeline, words):
    subprocess.run(
        [
            "valgrind",
            "-q",
            "--tool=callgrind",
            "--toggle-collect=*countedWork*",
            f"--callgrind-out-file={program}.{role}",
            program,
            role,
            str(pipeline),
            str(COUNT),
            *words,
        ],
        check=True,
        env=os.environ | {"SWIFT_DETERMINISTIC_HASHING": "1"},
    )
    total = int(re.search(r"^totals: (\d+)", Path(f"{program}.{role}").read_text(), re.MULTILINE)[1])
    if total == 0:
        sys.exit("nothing was counted: kvexchange has no function countedWork")
    return round(total / COUNT)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    with open(BUDGETS) as file:
        budgets = json.load(file)
    if options.check and platform.machine() != "x86_64":
        print("optional: the budgets are checked only on x86-64", file=sys.stderr)
    grown = []
    with tempfile.TemporaryDirectory() as work, ThreadPoolExecutor() as pool:
        program = stripped("kvexchange", work)
        for name, load in LOADS.items():
            runs = {role: pool.submit(count, program, role, *load) for role in ("leader", "follower")}
            counts = {role: run.result() for role, run in runs.items()}
            print(
                json.dumps({"load": name} | counts)
                if options.json
                else "| {} | {leader:,} | {follower:,} |".format(name, **counts),
                flush=True,
            )
            if options.check and platform.machine() == "x86_64":
                for role, now in counts.items():
                    limit = min(int(1.1 * budgets[name][role]), GOALS.get((name, role), sys.maxsize))
                    if now > limit:
                        grown.append(f"{name} on the {role}: {now:,}, limit {limit:,}")
    if grown:
        sys.exit("above the goal, or more than 10% above Tests/Benchmarks/instruction-budgets.json: " + "; ".join(grown))
