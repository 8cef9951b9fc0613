"""How often a node copies and checksums a 16 KiB value.

    Tests/Benchmarks/run copies [--check] [--json]

The load is a fixed exchange of three nodes and 50 clients (`kvexchange`).

Copies are the bytes that memcpy, memmove and their relatives move, counted by valgrind's DHAT. Checksum passes are the bytes that
the CRC32C functions read, counted by callgrind. Both are divided by the size of the values, so headers and keys add a little.

--check fails when a count is above its budget. Needs valgrind 3.17 or later and a release build (set BIN to use another
directory).
"""

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile

from support import stripped

VALUE_BYTES = 16 << 10
COUNT = 1600
# (pipeline, role): (copies, checksum passes). A pipeline arrives in reads of 64 KiB, and the command that spans two reads is copied
# once more. A follower copies a frame to join its reads, and checksums an entry again unless it ends its frame.
BUDGETS = {(1, "leader"): (2.05, 1.02), (1, "follower"): (3.1, 1.02), (16, "leader"): (2.35, 1.02), (16, "follower"): (3.1, 1.02)}
# Callgrind simulates each byte of `rep movsb` and `rep stosb` as an instruction, which would triple the script's time.
TUNABLES: str = "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:glibc.cpu.x86_rep_stosb_threshold=0x7fffffff"


def run(tool, program, pipeline, role):
    subprocess.run(
        ["valgrind", "-q", *tool, program, role, str(pipeline), str(COUNT), "SET", "KEY", "LARGE"],
        check=True,
        env=os.environ | {"SWIFT_DETERMINISTIC_HASHING": "1", "GLIBC_TUNABLES": TUNABLES},
    )


def copied_bytes(program, pipeline, role):
    run(["--tool=dhat", "--mode=copy", "--num-callers=100", f"--dhat-out-file={program}.out"], program, pipeline, role)
    with open(f"{program}.out") as file:
        profile = json.load(file)
    counted = {number for number, frame in enumerate(profile["ftbl"]) if "countedWork" in frame}
    return sum(stack["tb"] for stack in profile["pps"] if counted.intersection(stack["fs"]))


def checksummed_bytes(program, pipeline, role):
    run(
        [
            "--tool=callgrind",
            "--cache-sim=yes",
            "--toggle-collect=*countedWork*",
            "--compress-strings=no",
            f"--callgrind-out-file={program}.out",
        ],
        program,
        pipeline,
        role,
    )
    reads, column, function, is_call = 0, None, "", False
    with open(f"{program}.out") as file:
        for line in file:
            if line.startswith("events:"):
                column = line.split().index("Dr")
            elif line.startswith("fn="):
                function = line[3:]
            # The line after `calls=` holds the callee's cost.
            elif re.match(r"[-+*\d]", line) and not is_call and function.startswith("coracle_crc32c"):
                reads += sum(map(int, line.split()[column : column + 1]))
            is_call = line.startswith("calls=")
    # The instruction takes eight bytes at a time.
    return 8 * reads


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    over = []
    with tempfile.TemporaryDirectory() as work:
        program = stripped("kvexchange", work)
        if not options.json:
            print("| Load | Node | Copies | Checksum passes |\n|---|---|--:|--:|", flush=True)
        for (pipeline, role), budgets in BUDGETS.items():
            load = "SET of 16 KiB" + (f", pipeline {pipeline}" if pipeline > 1 else "")
            copies, passes = (
                count(program, pipeline, role) / (COUNT * VALUE_BYTES) for count in (copied_bytes, checksummed_bytes)
            )
            print(
                json.dumps({"load": load, "node": role, "copies": round(copies, 3), "checksum_passes": round(passes, 3)})
                if options.json
                else f"| {load} | {role} | {copies:.2f} | {passes:.2f} |",
                flush=True,
            )
            for name, count, budget in zip(("copies", "checksum passes"), (copies, passes), budgets):
                if count < 1:
                    sys.exit(
                        f"only {count:.2f} {name} were counted: valgrind did not see countedWork, memcpy or the CRC32C instruction"
                    )
                if count > budget:
                    over.append(f"{load} on the {role}: {count:.2f} {name}, budget {budget}")
    if options.check and over:
        sys.exit("above the budget: " + "; ".join(over))
