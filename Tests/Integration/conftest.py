"""The options and fixtures that all process tests share. `harness/__init__.py` has an overview of the harness."""

import contextlib
import functools
import itertools
import random

import pytest
from harness import Cluster, Namespaces, ObjectStore, Owner, RedisServer, tail


def pytest_addoption(parser):
    parser.addoption("--rounds", type=int, help="how often tests repeat their faults; each test has its own default")
    parser.addoption("--seed", type=int, help="for tests that make random choices; the timing still varies")
    parser.addoption("--redis-server", default="redis-server", help="the Redis or Valkey server that tests start")


def pytest_collection_modifyitems(items):
    items.sort(key=lambda item: item.get_closest_marker("first") is None)


def fail_if_skipped(report):
    """A skipped test would let a run pass without evidence."""
    if report.skipped:
        report.outcome = "failed"
        report.longrepr = f"Tests may not be skipped. Install what is missing, or don't generate the test.\n{report.longrepr}"
        # pytest doesn't count a failure that has this attribute.
        vars(report).pop("wasxfail", None)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return fail_if_skipped((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    """Shows the end of every log with a failure."""
    report = fail_if_skipped((yield))
    if report.failed:
        fixtures = getattr(item, "funcargs", None) or {}
        directories = [value.directory for value in fixtures.values() if isinstance(value, Cluster)]
        directories += [fixtures["tmp_path"]] if "tmp_path" in fixtures else []
        # Log archives have binary .log files in hidden directories.
        paths = {path for directory in directories for pattern in ("*.log", "[!.]*/*.log") for path in directory.glob(pattern)}
        report.sections += [(str(path), tail(path)) for path in sorted(paths)]
    return report


@pytest.fixture(autouse=True)
def no_process_outlives_the_test():
    with Owner().adopting():
        yield


@pytest.fixture
def cleanup(tmp_path):
    """An ExitStack that is closed after the test, before `tmp_path` is removed."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def new_cluster(tmp_path, cleanup):
    """Makes clusters that are not started yet. It takes the keyword arguments of `Cluster`."""
    names = (f"cluster-{number}" for number in itertools.count(1))
    return lambda directory=None, **settings: cleanup.enter_context(Cluster(directory or tmp_path / next(names), **settings))


@pytest.fixture
def cluster(new_cluster):
    """Three running nodes."""
    return new_cluster().start()


@pytest.fixture
def new_redis(request, tmp_path, cleanup):
    """Starts Redis servers. It takes the arguments of `RedisServer` after the directory."""
    names = (f"redis-{number}" for number in itertools.count(1))
    server = functools.partial(RedisServer, program=request.config.getoption("--redis-server"))
    return lambda *options, **settings: cleanup.enter_context(server(tmp_path / next(names), *options, **settings))


@pytest.fixture
def new_network(cleanup):
    """Moves the test into a private network with so many hosts."""
    return lambda hosts=3: cleanup.enter_context(Namespaces(hosts))


@pytest.fixture
def rounds(request):
    """`rounds(4)` is the value of --rounds, or 4."""
    return lambda default: request.config.getoption("--rounds") or default


@pytest.fixture
def seed(request):
    """The value of --seed, or a random one, which a failure shows."""
    given = request.config.getoption("--seed")
    value = random.randrange(1 << 32) if given is None else given
    print(f"--seed {value}")
    return value


@pytest.fixture
def object_store(tmp_path, cleanup, monkeypatch):
    """A running `ObjectStore`, which every kvctl of the test can use."""
    server = cleanup.enter_context(ObjectStore(tmp_path / "store"))
    for name, value in server.environment.items():
        monkeypatch.setenv(name, value)
    return server
