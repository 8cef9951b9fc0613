"""A three-node cluster on loopback, run by `kvctl cluster`, for the compatibility and regression tests."""

import argparse
import subprocess
import time
from pathlib import Path

import redis

ROOT = Path(__file__).resolve().parents[2]

# Stored clusters remember their addresses, so the archives in releases/ depend on these ports.
CLIENT_PORT = 25701
PEER_PORT = 25711


def argument_parser(description):
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, default=ROOT / ".build/release", help="directory of kvd and kvctl")
    return parser


def wait_until(description, condition):
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(description)
        time.sleep(0.05)


class LocalCluster:
    """A context manager that stops the nodes on exit."""

    def __init__(self, binaries, data, client_port=CLIENT_PORT, peer_port=PEER_PORT):
        self.binaries = binaries
        self.data = data
        self.client_port = client_port
        self.port_options = ["--client-port", client_port, "--peer-port", peer_port]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kvctl("cluster", "down", check=False)

    def command(self, *arguments):
        return [str(word) for word in (self.binaries / "kvctl", "--data", self.data, *arguments)]

    def kvctl(self, *arguments, check=True):
        """Runs kvctl on this cluster and returns its standard output."""
        command = self.command(*arguments)
        result = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
        if check and result.returncode != 0:
            raise RuntimeError(f"{' '.join(command)} exited with {result.returncode}:\n{result.stdout}{result.stderr}")
        return result.stdout

    def create(self, *options):
        self.kvctl("cluster", "up", "--detach", *self.port_options, *options)

    def start(self):
        """Starts a cluster whose data directory exists."""
        self.kvctl("cluster", "up", "--detach")

    def address(self, node):
        return "127.0.0.1", self.client_port + node - 1

    def client(self, node=1, **options):
        return redis.Redis(*self.address(node), protocol=2, socket_timeout=120, **options)
