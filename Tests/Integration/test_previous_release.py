"""The previous release's kvd must get the same states from a log as today's code does at that cluster version."""

import pytest
from compatibility.releases import HOLDABLE, programs_of
from compatibility.replay import first_difference, isolated


@pytest.mark.full
@pytest.mark.parametrize(("options", "count"), [([], 40), (["--sharded"], 40)], ids=["plain", "sharded"])
def test_simulated_logs_give_the_same_states_in_the_previous_release(tmp_path, rounds, seed, options, count):
    programs_of(HOLDABLE[max(HOLDABLE)])
    with isolated():
        for simulated in range(seed, seed + rounds(count)):
            difference = first_difference(tmp_path, simulated, *options)
            assert not difference, difference
