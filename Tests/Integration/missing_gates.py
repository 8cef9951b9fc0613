"""The replay with the previous release must find each mutant in Simulations/Mutants/Gates.

It needs the mutated kvsim, so pytest collects it only if it is named: `BIN=.build/mutants/.build/release pytest THIS_FILE`.
"""

import pytest
from compatibility.releases import HOLDABLE, programs_of
from compatibility.replay import RunFailed, first_difference, isolated
from harness import ROOT

MUTANTS = sorted(ROOT.glob("Simulations/Mutants/Gates/*.mutant"))


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda path: path.stem)
def test_replay_finds_a_missing_gate(tmp_path, rounds, mutant):
    programs_of(HOLDABLE[max(HOLDABLE)])
    options = ["--export-mutant", mutant.stem, *(["--sharded"] if "\nruns: sharded\n" in mutant.read_text() else [])]
    failure = None
    with isolated():
        for seed in range(1, 1 + rounds(100)):
            try:
                difference = first_difference(tmp_path, seed, *options)
            except RunFailed as error:
                # An assertion has found it, which says nothing about the replay.
                failure = error
                continue
            if difference:
                print(difference)
                assert not first_difference(tmp_path, seed, *options[2:]), "the seed differs without the mutant too"
                return
    pytest.fail(f"no seed finds {mutant.stem}; the last run that failed by itself: {failure}")
