"""The official test suite of Lua 5.1 passes in kvlua.

Each program runs from a copy without the lines that peers/lua-suite.expected lists, because they use what Redis scripts lack.
"""

from pathlib import Path

import pytest
from harness import built, installed, require, run

LINES = (Path(__file__).parent / "peers/lua-suite.expected").read_text().splitlines()
# A program, and "all", a line number or a range of them.
LEFT_OUT = [tuple(line.split()[:2]) for line in LINES if line and not line.startswith("#")]
SUITE = "sources/golang-github-yuin-gopher-lua/_lua5.1-tests"
PROGRAMS = ["big", "calls", "closure", "constructs", "errors", "events", "gc", "literals", "locals", "math", "nextvar", "pm"]
PROGRAMS += ["sort", "strings", "vararg"]


@pytest.mark.full
@pytest.mark.parametrize("name", [f"{program}.lua" for program in PROGRAMS])
def test_the_program_passes(name, tmp_path):
    lines = (installed(SUITE) / name).read_bytes().split(b"\n")
    for first, _, last in (numbers.partition("-") for program, numbers in LEFT_OUT if program == name):
        for place in range(int(first) - 1, int(last or first)):
            lines[place] = b""
    (tmp_path / name).write_bytes(b"\n".join(lines))
    # The reference interpreter shows that the rest is still a valid test.
    run(require("lua5.1"), name, cwd=tmp_path)
    run(built("kvlua"), name, cwd=tmp_path)
