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

import dataset
from local_cluster import LocalCluster, wait_until

HTTP_PORT = 25761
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
        return self.add_json(command, self.cluster.kvctl("--json", *command.split(), *arguments, check=check))

    def http(self, node, path):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            f"http://127.0.0.1:{HTTP_PORT + node - 1}{path}", timeout=60
        ) as response:
            self.names.add(f"url {path}")
            return response.read().decode()

    def raw(self, node, *command):
        """A reply without redis-py's conversions."""
        with self.cluster.client(node, decode_responses=True) as client:
            client.response_callbacks.clear()
            return client.execute_command(*command)

    def read_info(self, node):
        section = None
        for line in self.raw(node, "INFO", "everything").splitlines():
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
                fields = self.raw(node, *command)[::2]
                self.names |= {f"reply {' '.join(command)} {field}" for field in fields}
        for command in ("status", "cluster status", "member list", "snapshot list"):
            self.kvctl(command, check=len(nodes) == 3)
        self.kvctl("top", "--count", 2, "--interval", 0.2, check=len(nodes) == 3)

    def write_data(self):
        client = self.cluster.client()
        client.mset({"changed": 1, "removed": 1})
        client.set("expiring", 1, pxat=dataset.YEAR_2100_MS)
        client.function_load(dataset.LIBRARY)
        for node in (1, 2, 3):
            self.cluster.client(node).pipeline(transaction=False).set("text", "a").incr("text").execute(raise_on_error=False)

    def bench(self):
        other = "{}:{}".format(*self.cluster.address(2))
        self.kvctl("bench", "--requests", 50, "--keys", 5, "--clients", 2, "--rounds", 2, "--against", other)
        self.kvctl("bench", "--seconds", 0.2, "--keys", 5, "--clients", 2, "--rate", 100, "--workload", "mixed")
        self.cluster.client().set("key:000000000000", "not a number")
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
        self.cluster.client().pipeline().incr("changed").delete("removed").set("added", 1).execute()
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
        restored = LocalCluster(self.cluster.binaries, self.work / "restored")
        self.add_json("snapshot restore", restored.kvctl("--json", "snapshot", "restore", before))
        return first["id"]

    def snapshot_with_frames_in_flight(self):
        def take():
            directory = Path(tempfile.mkdtemp(dir=self.work)) / "snapshot"
            self.kvctl("snapshot take", "--node", 1, "--causal", directory)
            self.add_json("/cluster.json", self.http(1, "/cluster.json"))
            return any(channel["inFlight"] for channel in self.kvctl("snapshot show", directory)["channels"])

        load = self.cluster.command("bench", "--all-nodes", "--workload", "set", "--keys", 5, "--clients", 6, "--seconds", 120)
        with subprocess.Popen(load, stdout=subprocess.DEVNULL) as process:
            try:
                wait_until("a snapshot records a frame in flight", take)
            finally:
                process.kill()

    def schedule(self):
        """Waits for a snapshot, then replaces the directory with a file and waits for the error."""
        directory = self.work / "scheduled"
        command = self.cluster.command("--json", "snapshot", "schedule", "--every", "1s", directory)
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:

            def next_line():
                return self.add_json("snapshot schedule", process.stdout.readline())

            try:
                next_line()
                directory.rename(self.work / "moved")
                directory.touch()
                wait_until("the schedule reports a failure", lambda: "id" not in next_line())
            finally:
                process.terminate()

    def dead_node(self, snapshot):
        self.cluster.kvctl("cluster", "stop", 3)
        wait_until(
            "node 3 is shown as disconnected",
            lambda: not all(node["linked"] for node in json.loads(self.http(1, "/cluster.json"))["nodes"]),
        )
        partial = self.work / "partial"
        taken = self.kvctl("snapshot take", "--timeout", 3000, partial, check=False)
        self.inspect_snapshot(partial, check=False)
        self.kvctl("snapshot fetch", taken["id"], self.work / "partial-again", check=False)
        self.kvctl("snapshot fetch", "--allow-missing", snapshot, self.work / "incomplete", check=False)
        restored = LocalCluster(self.cluster.binaries, self.work / "restored-partial")
        self.add_json("snapshot restore", restored.kvctl("--json", "snapshot", "restore", "--allow-partial", partial))
        self.read_nodes([1, 2])
        self.kvctl("snapshot remove", snapshot, check=False)
        self.inspect_log()
        self.cluster.kvctl("cluster", "start", 3)

    def inspect_log(self):
        copy = shutil.copytree(self.cluster.data / "node-3", self.work / "node-copy")
        self.kvctl("log inspect", copy)
        with min(copy.glob("log-*")).open("r+b") as segment:
            segment.seek(4096)
            segment.write(b"\xff" * 64)
        self.kvctl("log inspect", copy, check=False)

    def membership(self):
        self.kvctl("cluster add")
        self.kvctl("cluster remove", 4)
        # Nothing listens at this address, so the new node stays a learner.
        added = self.kvctl("member add", "--wait", 0, "127.0.0.1:25758")
        self.kvctl("member list")
        self.kvctl("member remove", added["id"])
        self.replace_member(3, added["id"] + 1)

    def replace_member(self, old, new):
        description = json.loads((self.cluster.data / "cluster.json").read_text())
        peers = ",".join(f"{node['id']}={node['peer']}" for node in description["nodes"])
        address = "127.0.0.1:25759"
        kvd = [
            self.cluster.binaries / "kvd",
            "--id",
            str(new),
            "--cluster-id",
            description["clusterID"],
            "--data",
            self.work / "new",
        ]
        kvd += ["--listen", "127.0.0.1:25749", "--peer-listen", address, "--peers", peers, "--segment-bytes", str(1 << 20)]
        command = self.cluster.command("--json", "member", "replace", "--wait", 120, old, address)
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as replacement:
            wait_until("the new node is a member", lambda: address in self.cluster.kvctl("--json", "member", "list", check=False))
            with subprocess.Popen(kvd, stderr=subprocess.DEVNULL) as node:
                try:
                    self.add_json("member replace", replacement.stdout.read())
                finally:
                    node.kill()

    def run(self):
        self.cluster.create("--http-port", HTTP_PORT, "--", "--segment-bytes", 1 << 20)
        self.add_json("file:cluster.json", (self.cluster.data / "cluster.json").read_text())
        self.write_data()
        self.bench()
        self.transfer()
        snapshot = self.snapshots()
        self.read_nodes([1, 2, 3])
        self.dead_node(snapshot)
        self.snapshot_with_frames_in_flight()
        self.schedule()
        self.membership()


def observe(binaries):
    with tempfile.TemporaryDirectory() as work, LocalCluster(binaries, Path(work) / "data", 25741, 25751) as cluster:
        scenario = Scenario(cluster, Path(work))
        scenario.run()
        # Which peers a node reports on depends on which node is the leader.
        return {re.sub(r"(peer-?)\d+", r"\1N", name) for name in scenario.names}
