"""A stand-in for a container engine: each container is a process with its own network namespace, IP address and host name."""

import contextlib
import os
import socket
import struct
import threading
from pathlib import Path

from harness import Process, run, shell
from harness.guides import PATH

GATEWAY = "10.0.0.254"
IMAGE_CONFIGURATION = "data {}\nlisten 0.0.0.0:7001\npeer-listen 0.0.0.0:7101\nsegment-bytes 1048576\n"


class Engine:
    """Each container takes a new host of `network`. The engine is its DNS server, and works in the current directory."""

    def __init__(self, network):
        self.network, self.free_hosts = network, iter(network.hosts)
        # The DNS records, and the names that were asked for without having one.
        self.names, self.missed = {}, set()
        # The network has its own mounts and an empty /run, into which /etc/resolv.conf may point.
        shell(f"""echo nameserver {GATEWAY} >/run/resolv.conf; resolv=$(readlink -m /etc/resolv.conf)
            case $resolv in /run/*) mkdir -p "${{resolv%/*}}"; touch "$resolv";; esac
            mount --bind /run/resolv.conf "$resolv" """)
        self.dns = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.dns.bind((GATEWAY, 53))
        self.is_closed = False
        threading.Thread(target=self.serve_dns, daemon=True).start()

    def close(self):
        self.is_closed = True

    def serve_dns(self):
        self.dns.settimeout(0.1)
        with self.dns:
            while not self.is_closed:
                with contextlib.suppress(OSError):
                    query, client = self.dns.recvfrom(512)
                    self.dns.sendto(self.answer(query), client)

    def answer(self, query):
        labels, end = [], 12
        while query[end]:
            labels.append(query[end + 1 : end + 1 + query[end]].decode())
            end += 1 + query[end]
        name, wants_ipv4 = ".".join(labels), query[end + 1 : end + 3] == b"\0\1"
        address = self.names.get(name)
        if not address:
            self.missed.add(name)
        record = struct.pack(">HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address) if address and wants_ipv4 else b""
        header = query[:2] + struct.pack(">5H", 0x8580 if address else 0x8583, 1, bool(record), 0, 0)
        return header + query[12 : end + 5] + record

    def start(self, hostname, words, environment, mounts):
        """Starts a container. Without `words`, it runs the image's entry point."""
        return Container(self.network, next(self.free_hosts), hostname, words, environment, mounts)


class Container:
    def __init__(self, network, host, hostname, words, environment, mounts):
        self.network, self.host, self.ip, self.hostname, self.mounts = network, host, network.ip(host), hostname, mounts
        self.environment = {name: self.outside(value) for name, value in environment.items()} | {"PATH": PATH}
        for directory in mounts.values():
            os.makedirs(directory, exist_ok=True)
        if not words:
            Path(f"{hostname}.conf").write_text(IMAGE_CONFIGURATION.format(self.outside("/var/lib/coracle")))
            words = ["kvd", "--config", f"{hostname}.conf"]
        self.process = Process(*self.command(words), log=Path(f"{hostname}.log").absolute(), env=self.environment)

    def outside(self, word):
        """Replaces a path in a volume with the directory that stands for that volume."""
        for inside, directory in self.mounts.items():
            if word == inside or word.startswith(inside + "/"):
                return os.path.abspath(directory) + word[len(inside) :]
        return word

    def command(self, words):
        named = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', self.hostname]
        return [*self.network.prefix(self.host), *named, *map(self.outside, words)]

    def execute(self, words, code=0):
        return run(*self.command(words), code=code, env=self.environment)

    def stop(self, seconds):
        self.process.terminate()
        assert self.process.wait(seconds) == 0, f"{self.hostname} did not exit cleanly"
        self.network.cut(self.host)
