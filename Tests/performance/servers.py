"""The servers that are measured side by side: three nodes of Coracle and one Redis, on this machine."""
import os, socket, subprocess, sys, time

HERE = os.path.dirname(os.path.abspath(__file__))
BIN = os.environ.get("BIN", os.path.join(HERE, "..", "..", ".build", "release"))
COMPARE_AND_SET = "local v=redis.call('GET',KEYS[1]) if not v or v==ARGV[1] then redis.call('SET',KEYS[1],ARGV[2]) return 1 end return 0"


def kvctl(*words, data=None, check=True, programs=BIN):
    done = subprocess.run([os.path.join(programs, "kvctl")] + (["--data", data] if data else []) + [str(word) for word in words],
                          capture_output=True, text=True)
    if check and done.returncode != 0:
        sys.exit(f"kvctl {' '.join(map(str, words))}: {done.stderr or done.stdout}")
    return done.stdout


class Connection:
    """One connection; replies are read as text, arrays as lists."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=30)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")

    def ask(self, *words):
        data = b"*%d\r\n" % len(words)
        for word in words:
            data += b"$%d\r\n%s\r\n" % (len(str(word).encode()), str(word).encode())
        self.socket.sendall(data)
        return self.reply()

    def reply(self):
        line = self.file.readline().rstrip(b"\r\n")
        kind, rest = line[:1], line[1:].decode()
        if kind == b"$":
            return None if rest == "-1" else self.file.read(int(rest) + 2)[:-2].decode()
        if kind == b"*":
            return [self.reply() for _ in range(int(rest))]
        return int(rest) if kind == b":" else rest

    def info(self, section):
        fields = {}
        for line in self.ask("INFO", section).splitlines():
            name, mark, value = line.partition(":")
            if mark:
                fields[name] = value
        return fields


class Cluster:
    name = "Coracle, 3 nodes"

    def __init__(self, work, client_port, peer_port, nodes=3, programs=BIN, options=()):
        self.data, self.ports = os.path.join(work, "cluster"), range(client_port, client_port + nodes)
        kvctl("cluster", "up", "--detach", "--client-port", client_port, "--peer-port", peer_port, "--nodes", nodes, "--", *options,
              data=self.data, programs=programs)
        self.port = self.leader()

    def leader(self):
        for _ in range(500):
            for port in self.ports:
                if Connection(port).info("coracle").get("raft_role") == "leader":
                    return port
            time.sleep(0.02)
        sys.exit("no node leads")

    def close(self):
        kvctl("cluster", "down", data=self.data, check=False)


class Redis:
    name = "Redis, 1 node"

    def __init__(self, work, port, aof, program="redis-server", options=(), own_session=False):
        self.directory, self.program, self.options = os.path.join(work, "redis"), program, options
        self.own_session = own_session
        os.makedirs(self.directory)
        self.port, self.ports = port, [port]
        self.start(aof)

    def start(self, aof):
        self.process = subprocess.Popen(
            [self.program, "--port", str(self.port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "yes" if aof else "no",
             "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0", "--dir", self.directory, *self.options],
            stdout=subprocess.DEVNULL, start_new_session=self.own_session)
        for _ in range(200):
            try:
                Connection(self.port)
                return
            except OSError:
                time.sleep(0.05)
        sys.exit(f"{self.program} does not answer")

    def close(self):
        self.process.terminate()
        self.process.wait()
