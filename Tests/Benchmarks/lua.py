"""CPU time of small programs in Coracle's Lua and in `lua5.1`.

    Tests/Benchmarks/run lua [--rounds 7] [--only fib,sort]

Both interpreters run the programs of lua-programs in turn, and must print the same. The table has the medians. Needs lua5.1 and a
release build of kvlua; KVLUA names another one.
"""

import argparse
import glob
import os
import statistics
import subprocess
import sys

from harness import built
from support import BENCHMARKS


def run(command):
    """The CPU time and the output of a command."""
    before = os.times()
    done = subprocess.run(command, capture_output=True, check=False)
    after = os.times()
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)} ended with {done.returncode}: {done.stdout[-200:]} {done.stderr[-200:]}")
    return after.children_user + after.children_system - before.children_user - before.children_system, done.stdout


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--only", default="", help="programs, separated by commas")
    options = parser.parse_args()
    names = sorted(os.path.basename(path)[:-4] for path in glob.glob(os.path.join(BENCHMARKS, "lua-programs", "*.lua")))
    if options.only:
        names = [name for name in names if name in options.only.split(",")]
    print("| Program | Coracle | lua5.1 | ratio |\n|---|---|---|---|")
    for name in names:
        path = os.path.join(BENCHMARKS, "lua-programs", name + ".lua")
        mine, others = [], []
        for _ in range(options.rounds):
            time, output = run([os.environ.get("KVLUA") or built("kvlua"), path])
            mine.append(time)
            time, expected = run(["lua5.1", path])
            others.append(time)
            if output != expected:
                sys.exit(f"{name}: {output[-200:]} instead of {expected[-200:]}")
        a, b = statistics.median(mine), statistics.median(others)
        print(f"| {name} | {a:.2f} s | {b:.2f} s | {a / b:.2f} |", flush=True)
