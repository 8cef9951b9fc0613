"""The official test suite of Lua 5.1 passes in kvlua.

    LUA_TESTS=lua5.1-tests pytest Tests/Integration -m manual -k lua_suite

Each program runs from a copy without the lines that peers/lua-suite.expected lists, because they use what Redis scripts lack.
"""

import os
from pathlib import Path

import pytest
from harness import BIN, require, run

LINES = (Path(__file__).parent / "peers/lua-suite.expected").read_text().splitlines()
# A program, and "all", a line number or a range of them.
LEFT_OUT = [tuple(line.split()[:2]) for line in LINES if line and not line.startswith("#")]
SUITE = Path(os.environ["LUA_TESTS"]).glob("*.lua") if "LUA_TESTS" in os.environ else []
PROGRAMS = {path.name: path for path in sorted(SUITE) if (path.name, "all") not in LEFT_OUT}


@pytest.mark.manual
@pytest.mark.parametrize("name", PROGRAMS or [None])
def test_the_program_passes(name, tmp_path):
    assert name, "set LUA_TESTS to the directory of Lua 5.1's test programs"
    lines = PROGRAMS[name].read_bytes().split(b"\n")
    for first, _, last in (numbers.partition("-") for program, numbers in LEFT_OUT if program == name):
        for place in range(int(first) - 1, int(last or first)):
            lines[place] = b""
    (tmp_path / name).write_bytes(b"\n".join(lines))
    # The reference interpreter shows that the rest is still a valid test.
    run(require("lua5.1"), name, cwd=tmp_path)
    run(BIN / "kvlua", name, cwd=tmp_path)
