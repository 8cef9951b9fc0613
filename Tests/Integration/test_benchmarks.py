"""The entry point of the benchmarks, and `publish` with made-up results: its ratios, its verdicts, and what it refuses."""

import json
from statistics import median

import pytest
from harness import ROOT, run

pytestmark = pytest.mark.full

BENCHMARKS = ROOT / "Tests/Benchmarks/run"
PAGE = "before\n<!-- results -->\nold\n<!-- end of results -->\nafter\n"
LOADS = [
    "SET, 50 clients",
    "SET, pipeline 16",
    "SET of 16 KiB",
    "SET, 1 client",
    "GET, pipeline 16",
    "GET, 1 client, lease reads",
]
RUN = {
    "rounds": 3,
    "seconds": 1,
    "options": "",
    "commit": "abc",
    "cores": 2,
    "processor": "test",
    "versions": {"valkey": "1", "etcd": "2", "redis-benchmark": "3"},
}


def result(load, description=RUN, **given):
    """One line of `compare --json`. A server that is not given has 1,000 requests per second in each round."""
    rates = {name: [1000] * 3 for name in ("coracle", "valkey", "replicas", "etcd", "floor")} | given
    sides = {}
    for name, own in rates.items():
        sides[name] = {"rates": own, "rate": median(own)}
        sides[name] |= dict.fromkeys(("p99", "leaderMicroseconds", "clientMicroseconds", "totalMicroseconds"), 1)
    return {"load": load, "run": description, "redis-benchmark": {"sides": sides}}


@pytest.fixture
def publish(tmp_path):
    """Returns the errors of `publish`, and the text of performance.md."""

    def call(results, code=0):
        (tmp_path / "docs").mkdir()
        for page in ("README.md", "docs/performance.md"):
            (tmp_path / page).write_text(PAGE)
        (tmp_path / "results").write_text("".join(json.dumps(line) + "\n" for line in results))
        done = run(BENCHMARKS, "publish", tmp_path / "results", "--root", tmp_path, code=code)
        return done.stderr, (tmp_path / "docs/performance.md").read_text()

    return call


def test_every_listed_benchmark_starts():
    names = [line.split()[0] for line in run(BENCHMARKS).stdout.splitlines()]
    assert "compare" in names
    assert [entry["name"] for entry in run(BENCHMARKS, "--json").json()] == names
    for name in names:
        assert f"run {name} [-h]" in run(BENCHMARKS, name, "--help").stdout


def test_only_the_marked_text_is_replaced(publish):
    _, page = publish(map(result, LOADS))
    assert page.startswith("before\n<!-- results -->\n") and page.endswith("<!-- end of results -->\nafter\n")
    assert "\nold\n" not in page


VERDICTS = {
    # The ratio of the median rates would be 1.00.
    "the floor is compared round by round": (
        {"valkey": [1000, 2000, 4000], "floor": [800, 2000, 3200], "coracle": [500, 1000, 2000]},
        "0.50 | 0.80 | no; the floor misses it too",
    ),
    "a miss is not rounded up to the goal": ({"coracle": [897] * 3}, "0.897 | 1.00 | no"),
    "a close result is marked": ({"coracle": [920] * 3}, "0.92 | 1.00 | yes, within the noise"),
    "a clear result is not marked": ({"coracle": [1200] * 3}, "1.20 | 1.00 | yes"),
}


@pytest.mark.parametrize(("rates", "cells"), VERDICTS.values(), ids=VERDICTS)
def test_goals_are_judged(publish, rates, cells):
    _, page = publish([result(LOADS[0], **rates), *map(result, LOADS[1:])])
    assert f"| SET, 50 clients | 0.9 | {cells} | 1 |" in page.splitlines()


def test_runs_of_a_load_are_pooled(publish):
    extra = result(LOADS[0], RUN | {"versions": {"valkey": "1"}}, coracle=[700, 700, 800])
    for name in ("etcd", "replicas"):
        del extra["redis-benchmark"]["sides"][name]
    _, page = publish([extra, result(LOADS[0], coracle=[900] * 3), *map(result, LOADS[1:])])
    assert "| SET, 50 clients | 900 | 0.85 (0.70–0.90) | 0.90 | 0.90 | 0.85 |" in page
    assert "| SET, 50 clients | 0.9 | 0.85 (0.70–0.90) | 1.00 (1.00–1.00) | no | 2 |" in page


UNUSABLE = {
    "there are no results": [],
    "is not the output of": [{"load": LOADS[0]}],
    "would lose these loads: SET, 50 clients": [*map(result, LOADS[1:])],
    "different commits": [*map(result, LOADS), result(LOADS[0], RUN | {"commit": "def"})],
    "machines or settings": [*map(result, LOADS), result(LOADS[0], RUN | {"versions": {"valkey": "9"}})],
    "describe default options": [result(load, RUN | {"options": "--network epoll"}) for load in LOADS],
}


@pytest.mark.parametrize("message", UNUSABLE)
def test_unusable_results_change_nothing(publish, message):
    errors, page = publish(UNUSABLE[message], code=1)
    assert message in errors
    assert page == PAGE
