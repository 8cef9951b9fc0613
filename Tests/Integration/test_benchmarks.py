"""The entry point of the benchmarks, and what `publish` writes and keeps. Made-up results stand in for the measurements."""

import json
import re
import shutil
import sys

import pytest
from harness import ROOT, run

pytestmark = pytest.mark.full

BENCHMARKS = ROOT / "Tests/Benchmarks/run"
PAGES = ("README.md", "docs/performance.md")
RUN = {"command": "publish", "commit": "abc", "release": "1.0", "cores": 2, "processor": "test", "versions": {"Valkey": "1"}}
RESULTS = {
    "server-memory": [
        {"key": "counter", "coracle": {"used": 50, "resident": 51}, "valkey": {"used": 100, "resident": 101}},
        {"key": "hash", "coracle": {"used": 200, "resident": 201}, "valkey": {"used": 400, "resident": 401}},
    ],
    "workloads": [
        {"load": "queue", "perSecond": 1000, "throughputRatio": 0.5, "cpuRatio": 0.25, "leaderMicroseconds": 20},
        {"load": "cache", "perSecond": 9000, "throughputRatio": 2, "cpuRatio": 1, "leaderMicroseconds": 5},
    ],
    "failover": [{"event": "kill", "milliseconds": [20, 30, 400]}],
}


@pytest.fixture
def publish(tmp_path, monkeypatch):
    """Runs `publish` on a copy of the pages. Returns the benchmarks that it ran, and its error. Those not in RESULTS fail."""
    monkeypatch.syspath_prepend(BENCHMARKS.parent)
    import publish as module

    (tmp_path / "docs").mkdir()
    for page in PAGES:
        shutil.copy(ROOT / page, tmp_path / page)

    def call(*words, description=RUN):
        started = []

        def run_once(part, *_):
            started.append(part.benchmark)
            if part.benchmark not in RESULTS:
                raise RuntimeError("it failed")
            return RESULTS[part.benchmark]

        monkeypatch.setattr(module, "run_once", run_once)
        monkeypatch.setattr(module, "describe_run", lambda _: description)
        monkeypatch.setattr(sys, "argv", ["publish", "--root", str(tmp_path), *words])
        try:
            module.main()
        except SystemExit as error:
            return started, error.code
        return started, None

    return call


def prose(path):
    return re.sub(r"<!-- (\w+) -->.*?<!-- end of \1 -->", "", path.read_text(), flags=re.DOTALL)


def test_every_listed_benchmark_starts():
    names = [line.split()[0] for line in run(BENCHMARKS).stdout.splitlines()]
    assert "compare" in names
    assert [entry["name"] for entry in run(BENCHMARKS, "--json").json()] == names
    for name in names:
        assert f"run {name} [-h]" in run(BENCHMARKS, name, "--help").stdout


def test_only_the_marked_text_is_replaced(publish, tmp_path):
    assert publish("--only", "memory,failover") == (["server-memory", "failover"], None)
    assert [prose(tmp_path / page) for page in PAGES] == [prose(ROOT / page) for page in PAGES]
    readme, page = ((tmp_path / page).read_text() for page in PAGES)
    assert "| 100 B | 200 B | 0.50 |" in readme
    assert "| counter | 50 (100) | 51 (101) |" in page and "| The leader is killed | 30 | 400 |" in page
    assert "release 1.0" in readme and "commit abc" in page


def test_finished_parts_survive_a_failure_and_are_not_repeated(publish, tmp_path):
    first, error = publish()
    assert "zones: it failed" in error
    assert "| The leader is killed |" in (tmp_path / PAGES[1]).read_text()
    assert publish()[0] == [name for name in first if name not in RESULTS]


def test_results_of_another_commit_are_dropped(publish, tmp_path):
    publish("--only", "failover")
    publish("--only", "memory", description=RUN | {"commit": "def"})
    assert "| The leader is killed |" not in (tmp_path / PAGES[1]).read_text()
    assert list(json.loads((tmp_path / ".build/published-benchmarks.json").read_text())["parts"]) == ["memory"]


def test_both_pages_have_the_means_and_the_worst_workloads(publish, tmp_path):
    publish("--only", "workloads")
    for page in PAGES:
        text = (tmp_path / page).read_text()
        assert "| 1.00 | 0.50 (`queue`) |" in text and "| 0.50 | 1.00 (`cache`) |" in text


def test_kept_sections_name_their_commit(publish, tmp_path):
    publish("--only", "failover,memory")
    for commit in ("def", "fed"):
        publish("--only", "workloads", "--keep", description=RUN | {"commit": commit, "release": "1.1"})
    readme, page = ((tmp_path / page).read_text() for page in PAGES)
    assert "| The leader is killed | 30 | 400 |\n\nThese figures are from commit abc.\n\n<!--" in page
    assert page.count("These figures are from commit abc") == 2 and "commit def" not in page and "at commit fed" in page
    assert "| 100 B | 200 B | 0.50 |" in readme and "release 1.0" in readme and "release 1.1" in readme


def test_a_missing_marker_is_found_before_anything_is_measured(publish, tmp_path):
    (tmp_path / "README.md").write_text("no markers")
    started, error = publish()
    assert not started and "exactly one pair" in error
