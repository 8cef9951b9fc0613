"""LangGraph's checkpoints, which need JSON and search, survive the loss of a leader."""

from pathlib import Path

import pytest
from harness import installed, run, until

pytestmark = pytest.mark.full


def agent(node, action):
    program = Path(__file__).with_name("applications") / "langgraph_agent.py"
    return run(installed("venv-json/bin/python"), program, node.port, action).json()


@pytest.mark.parametrize("shards", [1, 3])
def test_an_agent_resumes_its_thread_after_the_leaders_are_killed(new_cluster, shards):
    cluster = new_cluster(shards=shards).start()
    until("the cluster has search", lambda: all(node.ask("FT._LIST") == [] for node in cluster))
    leaders = [cluster.leader(shard) for shard in range(shards)]
    before = [["review"], ["draft"], ["__start__"]]
    assert agent(leaders[0], "start") == {"steps": ["drafted"], "asks": ["send it?"], "history": before}
    for leader in leaders:
        leader.kill()
    successors = [cluster.leader(shard, other_than=leader) for shard, leader in enumerate(leaders)]
    # The agent would create them again.
    assert successors[-1].ask("FT._LIST") == ["checkpoint", "checkpoint_write"]
    assert agent(successors[-1], "resume") == {"steps": ["drafted", "approved", "sent"], "asks": [], "history": [[], ["send"], *before]}
