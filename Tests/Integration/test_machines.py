"""The cluster knows its machines, and kvctl works while one of them is down."""

import contextlib
import selectors
import socket
import threading

import pytest
from harness import Process, kvctl, run, until

# Elections are slow, so that the nodes notice a lost quorum later than kvctl does.
SLOW_ELECTIONS = ["--election-timeout-ms", "3000..6000"]


def machine(cluster, number):
    """Node N of each shard runs on machine N."""
    return [node for node in cluster if node.id % 10000 == number]


class SilentPorts:
    """Accepts connections in place of dead nodes, and never answers.

    `waits` counts the periods with an open connection: the timeouts that a client has sat out one after the other.
    """

    def __init__(self, nodes):
        self.selector = selectors.DefaultSelector()
        self.waits, self.open, self.is_stopping = 0, 0, False
        for node in nodes:
            listener = socket.create_server(node.address)
            self.selector.register(listener, selectors.EVENT_READ, "listener")
        self.thread = threading.Thread(target=self.serve)
        self.thread.start()

    def serve(self):
        while not self.is_stopping:
            # A close comes before the connection that follows it.
            events = self.selector.select(0.05)
            for key, _ in sorted(events, key=lambda event: event[0].data):
                if key.data == "listener":
                    client = key.fileobj.accept()[0]
                    self.selector.register(client, selectors.EVENT_READ, "client")
                    self.waits += self.open == 0
                    self.open += 1
                elif not key.fileobj.recv(4096):
                    self.selector.unregister(key.fileobj).fileobj.close()
                    self.open -= 1

    def close(self):
        self.is_stopping = True
        self.thread.join()
        for key in list(self.selector.get_map().values()):
            key.fileobj.close()
        self.selector.close()


def pairs(reply):
    return dict(zip(reply[::2], reply[1::2], strict=True))


def test_every_node_learns_the_machine_and_zone_of_the_others(new_cluster):
    cluster = new_cluster(shards=2)
    cluster[2].options += ["--machine", "db2", "--zone", "west"]
    cluster[10002].options += ["--announce", "localhost"]
    cluster[10003].options += ["--announce", "localhost", "--machine", "db3"]
    cluster.start()
    expected = {node.id: ("127.0.0.1", None) for node in cluster} | {
        2: ("db2", "west"),
        10002: ("localhost", None),
        10003: ("db3", None),
    }

    def locations(nodes):
        return {one["id"]: (one.get("machine"), one.get("zone")) for one in nodes}

    def listed(node):
        shards = map(pairs, node.ask("KV.SHARDS"))
        return locations(pairs(one) for shard in shards for one in shard["nodes"])

    assert locations(cluster.kvctl("--json", "status").json()["nodes"]) == expected
    for node in cluster:
        until(f"{node} knows all", lambda node=node: listed(node) == expected)
    members = locations(map(pairs, cluster[1].ask("KV.MEMBER", "LIST")))
    assert members == {id: expected[id] for id in (1, 2, 3)}


def test_a_name_with_a_separator_is_refused(new_cluster):
    node = new_cluster(nodes=1)[1]
    assert "letters, digits" in run(*node.command("--zone", "a,b"), code=64).output


def test_a_silent_machine_costs_each_command_one_timeout(new_cluster, cleanup):
    cluster = new_cluster(shards=5).start()
    # Node 1 stays, so that the silent nodes are the first of every other shard.
    dead = machine(cluster, 1)[1:]
    cluster.kill(dead)
    cluster.wait_until_ready()
    ports = cleanup.enter_context(contextlib.closing(SilentPorts(dead)))
    commands = {
        "status": 1,
        "health": 1,
        # Two refreshes.
        "top --count 1 --interval 0.1": 2,
        "shard list": 1,
        "shard check --observe 0": 1,
        "snapshot retire": 0,
        "upgrade finalize": 0,
    }
    waits = {}
    for command in commands:
        before = ports.waits
        cluster.kvctl(*command.split(), code=None)
        waits[command] = ports.waits - before
    assert all(waits[command] <= commands[command] for command in commands), waits

    before = ports.waits
    words = ["snapshot", "schedule", "--every", "1h", cluster.directory / "backups"]
    log = cluster.directory / "schedule.log"
    with Process(*cluster.kvctl_command(*words), log=log) as schedule:
        schedule.wait_for("verified")
    # A slow snapshot looks once more, to say which nodes it is waiting for.
    assert ports.waits - before <= 2


def problems_in(cluster, field):
    health = cluster.kvctl("--json", "health", code=None).json()
    return [one for one in health[field] if one["severity"] != "notice"]


def test_a_dead_machine_is_one_finding(new_cluster):
    cluster = new_cluster(shards=2)
    for node in cluster:
        node.options += ["--machine", f"db{node.id % 10000}"]
    cluster.start()
    cluster.kill(machine(cluster, 3))

    def grouped():
        found = problems_in(cluster, "groupedFindings")
        return [(one["name"], one["machine"], one["nodes"]) for one in found]

    expected = [("machine-down", "db3", [3, 10003])]
    until("only the machine is reported", lambda: grouped() == expected)
    names = [one["name"] for one in problems_in(cluster, "findings")]
    assert names.count("node-down") == names.count("no-redundancy") == 2
    for command in ("health", "status"):
        text = kvctl("--server", cluster[1].endpoint, command).stdout
        assert "machine db3" in text and "[node-down]" not in text, text


def test_repeated_crashes_are_a_finding_and_restarts_are_not(new_cluster):
    cluster = new_cluster().start()
    for _ in range(3):
        cluster[2].stop()
        cluster[2].start()
        cluster[3].kill()
        cluster[3].start()
        cluster.wait_until_ready()

    def found():
        return [(one["name"], one["nodes"]) for one in problems_in(cluster, "findings")]

    until("only node 3 is reported", lambda: found() == [("node-crashing", [3])])


@pytest.mark.parametrize("failure", ["kill", "pause"])
def test_a_shard_without_a_quorum_leaves_the_others_alive(new_cluster, failure):
    cluster = new_cluster(shards=3, options=SLOW_ELECTIONS).start()
    for node in cluster.followers(1):
        getattr(node, failure)()
    health = kvctl("--server", cluster[1].endpoint, "--json", "health", code=1).json()
    problems = [one for one in health["findings"] if one["severity"] != "notice"]
    assert {one["shard"] for one in problems} <= {1, None}, problems
    assert ("no-quorum", 1) in [(one["name"], one["shard"]) for one in problems]
    assert health["serving"] >= 6 and health["available"] == 0


@pytest.mark.full
def test_health_of_many_shards_reads_from_few_nodes_and_misses_none(new_cluster):
    options = [*SLOW_ELECTIONS, "--memory-limit", "256mb"]
    cluster = new_cluster(nodes=1, shards=20, options=options, segment_bytes=1 << 20)
    cluster.start()

    def reads():
        return [node.info("commandstats").get("cmdstat_dbsize") for node in cluster]

    before = reads()
    cluster.kvctl("health", "--all")
    assert sum(now != then for now, then in zip(reads(), before, strict=True)) == 12
    last = cluster.nodes[-1]
    last.ask("CLIENT", "PAUSE", 600_000)
    problems = cluster.kvctl("--json", "health", "--all", code=1).json()["problems"]
    assert problems == [
        {"node": node.id, "reason": "CLIENT PAUSE holds its commands"}
        for node in cluster
    ]
