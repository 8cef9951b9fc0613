"""redis-py's client-side cache."""

import sys
from pathlib import Path

import pytest
from harness import run


@pytest.mark.full
def test_cached_reads_follow_the_writes_on_all_nodes(cluster):
    run(sys.executable, Path(__file__).parent / "peers/redis_py_cache.py", *(node.port for node in cluster))
