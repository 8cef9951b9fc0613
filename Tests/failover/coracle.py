"""Three nodes of Coracle, one on each host."""
import os, secrets, subprocess

from servers import Servers, until

CLIENTS, PEERS = 7001, 7101


class Coracle(Servers):
    name = "Coracle"

    def __init__(self, hosts, work, binaries, installed=None, options=lambda node: []):
        super().__init__(hosts, work, range(1, 4))
        self.binaries, self.cluster = binaries, secrets.token_hex(16)
        self.options = options
        # Where a node has another release than the tool.
        self.installed = dict.fromkeys(self.nodes, installed or binaries)
        for node in self.nodes:
            self.start(node)

    def address(self, node):
        return self.hosts.address(node, CLIENTS)

    def start(self, node):
        peers = ",".join("%d=%s:%d" % (other, *self.hosts.between(node, other, PEERS)) for other in self.nodes if other != node)
        kvd = os.path.join(self.installed[node], "kvd")
        # Clients come from other hosts without a password. Earlier releases have no protected mode.
        knows_it = b"--protected-mode" in subprocess.run([kvd, "--help"], capture_output=True).stdout
        self.spawn(node, node, [
            kvd, "--id", str(node), "--cluster-id", self.cluster, "--data", os.path.join(self.work, f"node-{node}"),
            "--listen", "%s:%d" % self.address(node), "--peer-listen", "%s:%d" % self.hosts.address(node, PEERS), "--peers", peers,
            "--segment-bytes", str(4 << 20)] + (["--protected-mode", "no"] if knows_it else []) + self.options(node))

    def leader(self, other_than=None):
        """The node that leads; with `other_than` the one that has taken over from it."""
        def look():
            for node in self.nodes:
                if node != other_than and self.info(node, "coracle").get("raft_role") == "leader":
                    return node
        return until("a node leads", look)

    def whole(self):
        """Waits until every node knows the leader and has applied what the leader had committed."""
        leader = self.leader()
        commit = int(self.info(leader, "coracle")["raft_commit_index"])

        def caught_up(node):
            info = self.info(node, "coracle")
            return info["raft_leader"] != "0" and int(info["raft_applied_index"]) >= commit
        for node in self.nodes:
            until(f"node {node} has caught up", lambda: caught_up(node))

    def transfer(self):
        done = subprocess.run([os.path.join(self.binaries, "kvctl"), "--server", "%s:%d" % self.address(self.leader()), "transfer-leader"],
                              capture_output=True, text=True)
        if done.returncode != 0:
            raise RuntimeError(f"kvctl transfer-leader: {done.stderr or done.stdout}")

    def ask_any(self, *words):
        """Asks for data after a round, through whichever node."""
        return self.ask(self.nodes[0], *words, timeout=20)

    def clients(self):
        """What a client has to know."""
        return {"nodes": [self.address(node) for node in self.nodes], "sentinels": []}

    def affected(self, victim):
        """The hosts whose clients have lost their node."""
        return [victim] if victim else []
