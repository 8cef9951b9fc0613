"""The client libraries under test, and two small programs for each.

With the argument `version`, a program prints the library's version, and fails if the library is not installed. Otherwise
it takes a mode and ports. It leaves reconnecting to the library, if the library can do that, and prints `error` and a message
for each command that fails.

counter   sends `INCR counter` in a loop, and prints each reply
relay     executes each line of its input as a command, and prints the reply, or its last element if that is an array
"""

import dataclasses
import os
import sys
from pathlib import Path

import pytest
from harness import Process, run

DIRECTORY = Path(__file__).parent
GO_BUILD = ("env", "GOPATH=/usr/share/gocode", "GO111MODULE=off", "go", "build", "-o")
GO_INSTALL = "apt install golang-go golang-gopkg-redis.v5-dev"
IOREDIS_INSTALL = "npm install ioredis, or set NODE_PATH"


def environment():
    return os.environ | {"NODE_PATH": os.environ.get("NODE_PATH", "") + ":/usr/share/nodejs"}


@dataclasses.dataclass
class Library:
    name: str
    install: str
    # The program's command line. For a compiled program, `build` writes it to the file that stands for PROGRAM.
    command: tuple = ("PROGRAM",)
    build: tuple = ()
    modes: tuple = ("plain", "sentinel", "cluster")
    # Whether Tests/Integration/install provides it.
    is_in_ci: bool = False

    @property
    def tier(self):
        return pytest.mark.full if self.is_in_ci else pytest.mark.manual

    def prepare(self, directory):
        """Builds the program and sets `version`. A manual test is skipped if the library is not installed."""
        build, self.program = (
            [directory / self.name if word == "PROGRAM" else word for word in words] for words in (self.build, self.command)
        )
        try:
            if build:
                run(*build, cwd=DIRECTORY)
            self.version = run(*self.program, "version", cwd=DIRECTORY, env=environment()).stdout.strip()
        except (FileNotFoundError, AssertionError):
            (pytest.fail if self.is_in_ci else pytest.skip)(f"{self.name} is not installed: {self.install}")
        print(self.name, self.version)

    def start(self, mode, ports, **options):
        return Process(*self.program, mode, *ports, cwd=DIRECTORY, env=environment(), **options)


COUNTERS = [
    Library("redis-py", "pip install redis", (sys.executable, "counter_redis_py.py", "redis"), is_in_ci=True),
    Library("valkey-py", "pip install valkey", (sys.executable, "counter_redis_py.py", "valkey")),
    Library("valkey-glide", "pip install valkey-glide", (sys.executable, "counter_glide.py"), modes=("plain", "cluster")),
    Library("ioredis", IOREDIS_INSTALL, ("node", "counter_ioredis.js")),
    Library("node-redis", "npm install redis, or apt install node-redis", ("node", "counter_node_redis.js")),
    Library("go-redis", GO_INSTALL, build=(*GO_BUILD, "PROGRAM", "counter_go_redis.go")),
    Library("redis-rb", "apt install ruby-redis", ("ruby", "counter.rb", "redis")),
    Library("redis-client", "gem install redis-client redis-cluster-client", ("ruby", "counter.rb", "redis-client")),
    Library("phpredis", "apt install php-cli php-redis", ("php", "counter.php", "phpredis")),
    Library("predis", "apt install php-cli php-predis", ("php", "counter.php", "predis")),
    Library(
        "hiredis",
        "apt install gcc libhiredis-dev",
        build=("cc", "counter_hiredis.c", "-lhiredis", "-o", "PROGRAM"),
        modes=("plain",),
    ),
    Library("redis-cli", "apt install redis-tools", ("sh", "counter_redis_cli.sh"), modes=("plain",), is_in_ci=True),
]

RELAYS = [
    Library("redis-py", "pip install redis", (sys.executable, "relay_redis_py.py"), is_in_ci=True),
    Library("ioredis", IOREDIS_INSTALL, ("node", "relay_ioredis.js")),
    Library("go-redis", GO_INSTALL, build=(*GO_BUILD, "PROGRAM", "relay_go_redis.go")),
]
