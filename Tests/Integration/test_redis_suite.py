"""Redis 8.0's own test suite has only known failures. docs/internals/redis-suite.md describes the runs.

REDIS_UNITS selects units, such as unit/type/hash.
"""

import collections
import contextlib
import json
import os
import re
import select
import shutil
import socket
from pathlib import Path

import pytest
from harness import Ports, Process, installed, require, shard_of, until

pytestmark = pytest.mark.full

# Of three shards, this one owns neither pub/sub and settings (shard 0) nor the suite's usual hash tag (shard 2).
CLIENTS_SHARD = 1
# These tests would hang, or stop midway and leave state that fails the tests after them. docs/internals/redis-suite.md says why.
SKIPPED_TESTS = [
    "Connecting as a replica",
    "CLIENT LIST",
    "MONITOR supports redacting command arguments",
    "Keyspace notifications: hash events test (listpackex)",
    "Keyspace notifications: hash events test (hashtable)",
]
# With shards, these would do so too.
SHARDED_SKIPPED_TESTS = [
    "MONITOR correctly handles multi-exec cases",
    "Blocking XREADGROUP for stream key that has clients blocked on list",
    "Script - disallow write on OOM",
    "allow-oom shebang flag",
    "EXEC and script timeout",
    "just EXEC and script timeout",
    "Consistent eval error reporting",
]
# Every test of this unit reads a section of INFO that Coracle lacks.
SKIPPED_UNIT = "unit/info-keysizes"
TRACKING_UNIT = "unit/tracking"
# The tracking tests share their connections, so one extra invalidation would fail all later tests. This discards what a test has left unread.
SEPARATE_TRACKING_TESTS = """
proc separate_test {args} {
    after 50
    foreach client [list [srv client] {*}[uplevel 1 {list $rd $rd_sg $rd_redirection}]] {
        catch {
            set channel [$client channel]
            fconfigure $channel -blocking 0
            read $channel
            fconfigure $channel -blocking 1
        }
    }
    uplevel 1 [list test {*}$args]
}
"""
# With all keys pinned to this tag, the unmodified suite must pass at least this many tests.
PINNED_TAG, PINNED_PASSES_MIN = "main", 1950
# The suite skips most of these units on an external server, because each block wants a new server with its own configuration.
OWN_SERVER_UNITS = ["unit/acl", "unit/acl-v2", "unit/auth", "unit/maxmemory"]
# For those units, this replaces the suite's procedure for a block: it asks the test for a new cluster.
NEW_CLUSTER_PER_BLOCK = """
proc run_external_server_test {code overrides} {
    set channel [socket 127.0.0.1 $::env(SUITE_CLUSTERS)]
    puts $channel [join $overrides "\\t"]
    flush $channel
    set ::port [gets $channel]
    close $channel
    lappend ::servers [dict create host $::host port $::port config $overrides]
    reconnect
    uplevel 2 $code
    lpop ::servers
}
"""
OUTCOME = re.compile(r"\[(ok|err|skip|ignore|exception|TIMEOUT)\]: ?(.*)")
ROW = "{:32}{:>8}{:>8}{:>9}"


def expected_failures(name):
    """Maps (unit, test) to the reason of its failure."""
    reasons, reason = {}, None
    for line in (Path(__file__).parent / "peers" / name).read_text().splitlines():
        if line.startswith(" "):
            unit, test = line.strip().split(": ", 1)
            reasons[unit, test] = reason
        elif line and not line.startswith("#"):
            reason = line
    return reasons


@pytest.fixture
def suite(tmp_path):
    """A copy of the suite, with the tools that it runs."""
    source = installed("sources/redis")
    require("tclsh")
    shutil.copytree(source / "tests", tmp_path / "tests")
    shutil.copy(source / "runtest", tmp_path)
    (tmp_path / "src").symlink_to(installed("redis/bin"))
    return tmp_path


def adapt_tracking_tests(suite):
    path = suite / "tests" / f"{TRACKING_UNIT}.tcl"
    shared, separator, rest = path.read_text().rpartition("\nstart_server")
    shared, count = re.subn(r"(?m)^( +)test ", r"\1separate_test ", shared)
    assert count and "r FLUSHALL\n" in shared, f"{path} has changed"
    # A follower may apply the flush after its reply, when the next test has turned tracking on. A read waits for it.
    path.write_text(
        SEPARATE_TRACKING_TESTS
        + shared.replace("r FLUSHALL\n", "r FLUSHALL; r DBSIZE\n")
        + separator
        + rest
    )


def adapt_for_own_servers(suite):
    def replace(name, old, new):
        path = suite / "tests" / name
        assert old.encode() in path.read_bytes(), f"{path} does not contain {old!r}"
        path.write_bytes(path.read_bytes().replace(old.encode(), new.encode()))

    for unit in ("acl", "acl-v2", "auth"):
        replace(f"unit/{unit}.tcl", "external:skip", "")
    # Only the blocks about eviction. Those about replicas and `maxmemory-clients` stay skipped.
    replace(
        "unit/maxmemory.tcl",
        '\nstart_server {tags {"maxmemory external:skip"}}',
        '\nstart_server {tags {"maxmemory"}}',
    )
    replace("test_helper.tcl", "\n# parse arguments\n", NEW_CLUSTER_PER_BLOCK)


@pytest.fixture
def start_cluster(new_cluster):
    """Starts a cluster, and returns the follower that the suite connects to."""

    def start(*options, shards=1, password=None, shard=0):
        cluster = new_cluster(
            shards=shards,
            options=["--listen-mode", "standalone", *options],
            segment_bytes=None,
        )
        cluster.password = password
        follower = cluster.start().followers(shard)[0]
        # The tests end their endless scripts themselves.
        until(
            "the limit is raised",
            lambda: follower.ask("CONFIG", "SET", "script-max-instructions", 10**12),
        )
        return follower

    return start


@contextlib.contextmanager
def running(suite, node, *options, units=(), **environment):
    """The suite's process, which writes to suite.log."""
    words = [
        "./runtest",
        "--host",
        node.ip,
        "--port",
        node.port,
        "--durable",
        "--tags",
        "-slow",
        "--timeout",
        600,
        "--skipunit",
        SKIPPED_UNIT,
        *options,
    ]
    words += [word for test in SKIPPED_TESTS for word in ("--skiptest", test)]
    words += [
        word
        for unit in os.environ.get("REDIS_UNITS", "").split() or units
        for word in ("--single", unit)
    ]
    environment = os.environ | {"TERM": "dumb"} | environment
    # The suite itself listens on one of the 32 ports below --baseport.
    with (
        Ports(32) as ports,
        Process(
            *words,
            "--baseport",
            ports.first + 32,
            log=suite / "suite.log",
            cwd=suite,
            env=environment,
        ) as process,
    ):
        yield process


class Unit:
    """The outcomes of one unit's tests. Several tests may have the same name."""

    def __init__(self, name):
        self.name, self.passed, self.failures, self.skipped = (
            name,
            collections.Counter(),
            [],
            0,
        )
        self.message = None

    def take(self, line):
        found = OUTCOME.fullmatch(line)
        if not found:
            if self.message is not None and line.strip():
                self.message.append(line)
            return
        kind, rest = found.groups()
        self.message = None
        if kind == "ok":
            self.passed[re.sub(r" \(\d+ ms\)$", "", rest)] += 1
        elif kind in ("skip", "ignore"):
            self.skipped += 1
        else:
            test, separator, _ = rest.rpartition(" in tests/")
            self.message = [] if separator else [rest]
            self.failures.append(
                (
                    test
                    or (
                        "(outside of a test)"
                        if kind == "err"
                        else "(the suite broke off)"
                    ),
                    self.message,
                )
            )

    def result(self, reasons):
        failures = [
            {
                "test": test,
                "message": " | ".join(message)[:400],
                "reason": reasons.get((self.name, test)),
            }
            for test, message in self.failures
        ]
        failed = {test for test, _ in self.failures}
        return {
            "unit": self.name,
            "passed": sum(self.passed.values()),
            "failed": len(failures),
            "skipped": self.skipped,
            "expected": [failure for failure in failures if failure["reason"]],
            "unexpected": [failure for failure in failures if not failure["reason"]],
            "now passing": [
                test
                for test in self.passed
                if (self.name, test) in reasons and test not in failed
            ],
        }


def units_in(lines):
    """Yields each unit when it has finished."""
    unit, has_ended = None, False
    for line in lines:
        has_ended = has_ended or line.strip() == "The End"
        if has_ended:
            continue
        if re.fullmatch(r"Testing (\w+/\S+|solo test)", line):
            if unit:
                yield unit
            unit = Unit(line.removeprefix("Testing "))
        elif unit:
            unit.take(line)
    unit = unit or Unit("(none)")
    if not has_ended:
        unit.failures.append(
            ("(the suite broke off)", ["it did not print its summary"])
        )
    yield unit


def unexpected_failures(suite, reasons):
    """Prints the counts of each unit, and writes every failure to results.json."""
    results = [
        unit.result(reasons)
        for unit in units_in(
            (suite / "suite.log").read_text(errors="replace").splitlines()
        )
    ]
    total = {
        key: sum(result[key] for result in results)
        for key in ("passed", "failed", "skipped")
    }
    (suite / "results.json").write_text(
        json.dumps({"units": results, "total": total}, indent=1)
    )
    print("\n" + ROW.format("unit", *total))
    for result in results:
        if result["passed"] or result["failed"]:
            print(ROW.format(result["unit"], *(result[key] for key in total)))
        for test in result["now passing"]:
            print(f"    listed, but passes: {test}")
    print(ROW.format("all", *total.values()))
    assert total["passed"] or total["failed"], "the suite ran no test"
    return [
        f"{result['unit']}: {one['test']}: {one['message']}"
        for result in results
        for one in result["unexpected"]
    ]


def test_through_a_follower(suite, start_cluster):
    with running(suite, start_cluster()) as process:
        process.wait()
    assert unexpected_failures(suite, expected_failures("redis-suite.expected")) == []


def test_on_three_shards(suite, start_cluster):
    skipped = [word for test in SHARDED_SKIPPED_TESTS for word in ("--skiptest", test)]
    with running(
        suite,
        start_cluster(shards=3, shard=CLIENTS_SHARD),
        "--skipunit",
        TRACKING_UNIT,
        *skipped,
    ) as process:
        process.wait()
    reasons = expected_failures("redis-suite.expected") | expected_failures(
        "redis-suite-sharded.expected"
    )
    assert unexpected_failures(suite, reasons) == []


def test_tracking_on_three_shards(suite, start_cluster):
    adapt_tracking_tests(suite)
    with running(
        suite, start_cluster(shards=3, shard=CLIENTS_SHARD), units=[TRACKING_UNIT]
    ) as process:
        process.wait()
    reasons = expected_failures("redis-suite.expected") | expected_failures(
        "redis-suite-sharded.expected"
    )
    assert unexpected_failures(suite, reasons) == []


def test_with_all_keys_pinned(suite, start_cluster):
    adapt_tracking_tests(suite)
    node = start_cluster(shards=3, shard=shard_of(PINNED_TAG))
    node.cluster.kvctl("shard", "pin", PINNED_TAG, "*")
    until(
        "all nodes have the rule",
        lambda: all(
            [["*", PINNED_TAG]] in one.ask("KV.SHARD", "RULES") for one in node.cluster
        ),
    )
    with running(suite, node) as process:
        process.wait()
    reasons = expected_failures("redis-suite.expected") | expected_failures(
        "redis-suite-pinned.expected"
    )
    failures = unexpected_failures(suite, reasons)
    passed = json.loads((suite / "results.json").read_text())["total"]["passed"]
    assert failures == []
    assert passed >= PINNED_PASSES_MIN or os.environ.get("REDIS_UNITS")


def test_with_own_servers(suite, start_cluster, cleanup):
    def start_for_block(configuration):
        wanted = dict(zip(configuration[::2], configuration[1::2]))
        options = (
            ["--aclfile", suite / wanted["dir"] / wanted["aclfile"]]
            if "aclfile" in wanted
            else []
        )
        for name, option, prefix in (
            ("user", "--aclfile", "user "),
            ("requirepass", "--requirepass-file", ""),
        ):
            if name in wanted:
                options = [option, suite / name]
                (suite / name).write_text(prefix + wanted[name])
        node = start_cluster(*options, password=wanted.get("requirepass"))
        if "acl-pubsub-default" in wanted:
            node.ask(
                "CONFIG", "SET", "acl-pubsub-default", wanted["acl-pubsub-default"]
            )
        return node

    adapt_for_own_servers(suite)
    node, listener = (
        start_cluster(),
        cleanup.enter_context(socket.create_server(("127.0.0.1", 0))),
    )
    port = str(listener.getsockname()[1])
    with running(
        suite,
        node,
        "--tags",
        "-needs:repl -masterauth",
        units=OWN_SERVER_UNITS,
        SUITE_CLUSTERS=port,
    ) as process:
        while process.poll() is None:
            if select.select([listener], [], [], 1)[0]:
                with listener.accept()[0] as connection, connection.makefile() as lines:
                    node.cluster.check_no_crash()
                    node.cluster.close()
                    for old in node.cluster:
                        shutil.rmtree(old.data)
                    node = start_for_block(lines.readline().rstrip("\r\n").split("\t"))
                    connection.sendall(b"%d\n" % node.port)
    assert unexpected_failures(suite, expected_failures("redis-suite.expected")) == []
