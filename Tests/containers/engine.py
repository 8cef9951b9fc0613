"""A stand-in for a container engine: each container is a process with its own network namespace, IP address and host name."""
import itertools
import os
import pathlib
import signal
import socket
import struct
import subprocess
import threading

from support import run, sh

GATEWAY = "10.0.0.254"


class Engine:
    """Create it only inside `hosts.enter()`: it mounts over /run and /etc/resolv.conf."""

    def __init__(self, programs):
        self.path, self.numbers, self.containers = f"{programs}:{os.environ['PATH']}", itertools.count(1), []
        # The DNS records, and the names that were asked for without having one.
        self.names, self.missed = {}, set()
        sh(f"""mount -t tmpfs none /run; ip link set lo up
            ip link add pods type bridge; ip link set pods address 02:00:00:00:00:01 up; ip address add {GATEWAY}/24 dev pods
            echo nameserver {GATEWAY} >/run/resolv.conf; resolv=$(readlink -m /etc/resolv.conf)
            case $resolv in /run/*) mkdir -p "${{resolv%/*}}"; touch "$resolv";; esac
            mount --bind /run/resolv.conf "$resolv"
            printf '%s\\n' 'data /var/lib/coracle' 'listen 0.0.0.0:7001' 'peer-listen 0.0.0.0:7101' 'segment-bytes 1048576' >/run/kvd.conf""")
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind((GATEWAY, 53))
        threading.Thread(target=self.serve_dns, args=[server], daemon=True).start()

    def serve_dns(self, server):
        while True:
            query, client = server.recvfrom(512)
            labels, end = [], 12
            while query[end]:
                labels.append(query[end + 1:end + 1 + query[end]].decode())
                end += 1 + query[end]
            name, wants_ipv4 = ".".join(labels), query[end + 1:end + 3] == b"\0\1"
            address = self.names.get(name)
            if not address:
                self.missed.add(name)
            answer = struct.pack(">HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address) if address and wants_ipv4 else b""
            header = query[:2] + struct.pack(">5H", 0x8580 if address else 0x8583, 1, bool(answer), 0, 0)
            server.sendto(header + query[12:end + 5] + answer, client)

    def start(self, hostname, words, environment, mounts):
        """Starts a container. Without `words`, it runs the image's entry point."""
        container = Container(next(self.numbers), hostname, environment | {"PATH": self.path}, mounts)
        self.containers.append(container)
        container.start(words)
        return container

    def close(self):
        for container in self.containers:
            container.process.kill()
            container.process.wait()


class Container:
    def __init__(self, number, hostname, environment, mounts):
        self.hostname, self.mounts, self.namespace, self.ip = hostname, mounts, f"pod{number}", f"10.0.0.{number}"
        self.environment = {name: self.outside(value) for name, value in environment.items()}
        sh(f"""n={self.namespace}; ip netns add $n; ip link add $n type veth peer name eth0 netns $n; ip link set $n master pods up
            ip -n $n address add {self.ip}/24 dev eth0; ip -n $n link set lo up; ip -n $n link set eth0 up""")

    def outside(self, word):
        """Replaces a path in a volume with the directory that stands for that volume."""
        for inside, directory in self.mounts.items():
            if word == inside or word.startswith(inside + "/"):
                return os.path.abspath(directory) + word[len(inside):]
        return word

    def command(self, words):
        named = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', self.hostname]
        return ["ip", "netns", "exec", self.namespace] + named + [self.outside(word) for word in words]

    def start(self, words):
        for directory in self.mounts.values():
            os.makedirs(directory, exist_ok=True)
        if not words:
            configuration = pathlib.Path(f"{self.hostname}.conf")
            configuration.write_text(pathlib.Path("/run/kvd.conf").read_text().replace("/var/lib/coracle", self.outside("/var/lib/coracle")))
            words = ["kvd", "--config", str(configuration)]
        with open(f"{self.hostname}.log", "a") as log:
            self.process = subprocess.Popen(self.command(words), stdout=log, stderr=log, env=self.environment)

    def execute(self, words, check=True):
        return run(self.command(words), check=check, env=self.environment)

    def stop(self, seconds):
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(seconds) == 0, f"{self.hostname} did not exit cleanly"
        sh(f"ip link delete {self.namespace}; ip netns delete {self.namespace}")
