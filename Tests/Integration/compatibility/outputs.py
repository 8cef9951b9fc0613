"""The names that kvd and kvctl print for programs, as lines of a .names file.

    info keyspace db0.keys                      INFO section and field
    reply KV.STATUS commit-index                field of a reply
    metric coracle_commands_total{command}      sample and its label names; "metric-type" has the family's type
    json status .nodes[].id number              command or URL, path and type

The scenario includes failures (a dead node, a damaged snapshot, a refused import), because some fields appear only then.
"""

import json
import re
import shutil
import subprocess
import tempfile
import urllib.request
from pathlib import Path

from harness import Cluster, Ports, Process, kvctl, until

from . import dataset

JSON_TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "number", float: "number"}
# Labels whose values are a fixed set of words, not data.
ENUMERATED_LABELS = {"state"}


def json_names(value, path=""):
    """Yields every path, both bare and with its type. Null says nothing about the type."""
    if value is None:
        yield path
        return
    if path:
        yield path
        yield f"{path} {JSON_TYPES[type(value)]}"
    if isinstance(value, dict):
        for key, item in value.items():
            yield from json_names(item, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            yield from json_names(item, f"{path}[]")


def json_documents(text):
    """Some commands print one document per line."""
    decoder = json.JSONDecoder()
    while text := text.lstrip():
        document, end = decoder.raw_decode(text)
        text = text[end:]
        yield document


class Scenario:
    def __init__(self, cluster, work):
        self.cluster = cluster
        self.work = work
        self.names = set()

    def add_json(self, source, text):
        documents = list(json_documents(text))
        self.names |= {f"json {source} {name}" for document in documents for name in json_names(document)}
        return documents[0] if documents else None

    def kvctl(self, command, *arguments, check=True):
        return self.add_json(
            command, self.cluster.kvctl("--json", *command.split(), *arguments, code=0 if check else None).stdout
        )

    def http(self, node, path):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            f"http://127.0.0.1:{self.cluster[node].http_port}{path}", timeout=60
        ) as response:
            self.names.add(f"url {path}")
            return response.read().decode()

    def read_info(self, node):
        section = None
        for line in self.cluster[node].ask("INFO", "everything").splitlines():
            if line.startswith("# "):
                section = line[2:].lower()
            elif line:
                field, _, value = line.partition(":")
                # Command and error statistics have a row per name. One of each shows the columns.
                if re.match(r"(cmdstat|latency_percentiles_usec|errorstat)_(?!set$|ERR$)", field):
                    continue
                self.names.add(f"info {section} {field}")
                self.names |= {f"info {section} {field}.{column}" for column in re.findall(r"(?:^|,)([\w.-]+)=", value)}

    def read_metrics(self, node):
        for line in self.http(node, "/metrics").splitlines():
            if line.startswith("# TYPE "):
                self.names.add(f"metric-type {line[7:]}")
            elif not line.startswith("#"):
                labels = re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', line)
                names = ",".join(sorted(f"{name}={value}" if name in ENUMERATED_LABELS else name for name, value in labels))
                self.names.add(f"metric {re.split('[{ ]', line)[0]}{{{names}}}")

    def read_nodes(self, nodes):
        for node in nodes:
            self.read_info(node)
            self.read_metrics(node)
            self.add_json("/cluster.json", self.http(node, "/cluster.json"))
            for path in ("/", "/health", "/ready"):
                self.http(node, path)
            for command in (["KV.STATUS"], ["MEMORY", "STATS"], ["CONFIG", "GET", "*"], ["HELLO", "2"]):
                fields = self.cluster[node].ask(*command)[::2]
                self.names |= {f"reply {' '.join(command)} {field}" for field in fields}
        for command in ("status", "cluster status", "member list", "snapshot list"):
            self.kvctl(command, check=len(nodes) == 3)
        self.kvctl("top", "--count", 2, "--interval", 0.2, check=len(nodes) == 3)

    def write_data(self):
        client = self.cluster[1].client()
        client.mset({"changed": 1, "removed": 1})
        client.set("expiring", 1, pxat=dataset.YEAR_2100_MS)
        client.function_load(dataset.LIBRARY)
        for node in (1, 2, 3):
            self.cluster[node].client().pipeline(transaction=False).set("text", "a").incr("text").execute(raise_on_error=False)

    def bench(self):
        other = self.cluster[2].endpoint
        self.kvctl("bench", "--requests", 50, "--keys", 5, "--clients", 2, "--rounds", 2, "--against", other)
        self.kvctl("bench", "--seconds", 0.2, "--keys", 5, "--clients", 2, "--rate", 100, "--workload", "mixed")
        self.cluster[1].client().set("key:000000000000", "not a number")
        self.kvctl("bench", "--requests", 5, "--keys", 1, "--clients", 1, "--workload", "incr", check=False)

    def transfer(self):
        file = self.work / "export.rdb"
        self.kvctl("export", file)
        self.kvctl("import", file, check=False)
        self.kvctl("import", "--replace", file)
        # A set with the same member twice, which the server refuses. A zero checksum means that there is none.
        file.write_bytes(b"REDIS0010\xfe\x00\x02\x03bad\x02\x01a\x01a\xff" + bytes(8))
        self.kvctl("import", file, check=False)

    def inspect_snapshot(self, directory, check=True):
        for command in ("snapshot show", "snapshot verify"):
            self.kvctl(command, directory, check=check)

    def snapshots(self):
        before, after, damaged = (self.work / name for name in ("before", "after", "damaged"))
        first = self.kvctl("snapshot take", before)
        self.cluster[1].client().pipeline().incr("changed").delete("removed").set("added", 1).execute()
        self.kvctl("snapshot take", "--causal", after)
        self.inspect_snapshot(before)
        self.kvctl("snapshot diff", before, after, check=False)
        self.kvctl("snapshot fetch", first["id"], damaged)
        (damaged / "node-2.part").unlink()
        part = bytearray((damaged / "node-3.part").read_bytes())
        part[len(part) // 2 :] = bytes(len(part) - len(part) // 2)
        (damaged / "node-3.part").write_bytes(part)
        self.inspect_snapshot(damaged, check=False)
        self.kvctl("snapshot diff", before, damaged, check=False)
        self.add_json("snapshot restore", kvctl("--data", self.work / "restored", "--json", "snapshot", "restore", before).stdout)
        return first["id"]

    def snapshot_with_frames_in_flight(self):
        def take():
            directory = Path(tempfile.mkdtemp(dir=self.work)) / "snapshot"
            self.kvctl("snapshot take", "--node", 1, "--causal", directory)
            self.add_json("/cluster.json", self.http(1, "/cluster.json"))
            return any(channel["inFlight"] for channel in self.kvctl("snapshot show", directory)["channels"])

        load = self.cluster.kvctl_command(
            "bench", "--all-nodes", "--workload", "set", "--keys", 5, "--clients", 6, "--seconds", 120
        )
        with Process(*load, stdout=subprocess.DEVNULL):
            until("a snapshot records a frame in flight", take, seconds=120)

    def schedule(self):
        """Waits for a snapshot, then replaces the directory with a file and waits for the error."""
        directory = self.work / "scheduled"
        command = self.cluster.kvctl_command("--json", "snapshot", "schedule", "--every", "1s", directory)
        with Process(*command, stdout=subprocess.PIPE, text=True) as process:

            def next_line():
                return self.add_json("snapshot schedule", process.stdout.readline())

            def has_archived() -> bool:
                self.cluster[1].ask("INCR", "changed")
                return any(archive.get("archivedTime") for archive in next_line().get("archives", []))

            until("the schedule reports an archived entry", has_archived)
            directory.rename(self.work / "moved")
            directory.touch()
            until("the schedule reports a failure", lambda: "id" not in next_line())

    def dead_node(self, snapshot):
        self.cluster.kvctl("cluster", "stop", 3)
        until(
            "node 3 is shown as disconnected",
            lambda: not all(node["linked"] for node in json.loads(self.http(1, "/cluster.json"))["nodes"]),
        )
        partial = self.work / "partial"
        taken = self.kvctl("snapshot take", "--timeout", 3000, partial, check=False)
        self.inspect_snapshot(partial, check=False)
        self.kvctl("snapshot fetch", taken["id"], self.work / "partial-again", check=False)
        self.kvctl("snapshot fetch", "--allow-missing", snapshot, self.work / "incomplete", check=False)
        restored = kvctl("--data", self.work / "restored-partial", "--json", "snapshot", "restore", "--allow-partial", partial)
        self.add_json("snapshot restore", restored.stdout)
        self.read_nodes([1, 2])
        self.kvctl("snapshot remove", snapshot, check=False)
        self.inspect_log()
        self.cluster.kvctl("cluster", "start", 3)

    def inspect_log(self):
        copy = shutil.copytree(self.cluster[3].data, self.work / "node-copy")
        self.kvctl("log inspect", copy)
        with min(copy.glob("log-*")).open("r+b") as segment:
            segment.seek(4096)
            segment.write(b"\xff" * 64)
        self.kvctl("log inspect", copy, check=False)

    def membership(self):
        self.kvctl("cluster add")
        self.kvctl("cluster remove", 4)
        # Nothing listens at this address, so the new node stays a learner.
        with Ports() as unused:
            added = self.kvctl("member add", "--wait", 0, f"127.0.0.1:{unused.first}")
            self.kvctl("member list")
            self.kvctl("member remove", added["id"])
        self.replace_member(3, added["id"] + 1)

    def replace_member(self, old, new):
        # kvctl runs the other nodes, but not this one.
        with Cluster(self.work / "new", nodes=1) as outside:
            [node] = outside.nodes
            outside.id, node.id, node.peers = self.cluster.file["clusterID"], new, self.cluster.nodes
            command = self.cluster.kvctl_command("--json", "member", "replace", "--wait", 120, old, node.peer_endpoint)
            with Process(*command, stdout=subprocess.PIPE, text=True) as replacement:
                members = ("--json", "member", "list")
                until("the new node is a member", lambda: node.peer_endpoint in self.cluster.kvctl(*members, code=None).stdout)
                node.start()
                self.add_json("member replace", replacement.stdout.read())

    def run(self):
        self.add_json("file:cluster.json", (self.cluster.directory / "cluster.json").read_text())
        self.write_data()
        self.bench()
        self.transfer()
        snapshot = self.snapshots()
        self.read_nodes([1, 2, 3])
        self.dead_node(snapshot)
        self.snapshot_with_frames_in_flight()
        self.schedule()
        self.membership()


def observe(work):
    """The names that the programs print. `work` is an empty directory."""
    with Cluster(work / "data", listeners=["http"], spare=1, segment_bytes=1 << 20) as cluster:
        scenario = Scenario(cluster.up(), work)
        scenario.run()
    # Which peers a node reports on depends on which node is the leader.
    return {re.sub(r"(peer-?)\d+", r"\1N", name) for name in scenario.names}
