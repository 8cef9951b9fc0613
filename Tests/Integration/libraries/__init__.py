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
from harness import ROOT, Process, run

DIRECTORY = Path(__file__).parent
GO_BUILD = ("env", "GOPATH=/usr/share/gocode", "GO111MODULE=off", "go", "build", "-o")
DEBIAN_NODE = {"NODE_PATH": "/usr/share/nodejs"}
NPM = {"NODE_PATH": str(ROOT / ".build/npm/node_modules")}
RUBY_SOURCES = {"RUBYLIB": ":".join(f"{ROOT}/.build/sources/ruby-{gem}/lib" for gem in ("redis-client", "redis-cluster-client"))}


@dataclasses.dataclass
class Library:
    name: str
    # The program's command line. For a compiled program, `build` writes it to the file that stands for PROGRAM.
    command: tuple = ("PROGRAM",)
    build: tuple = ()
    modes: tuple = ("plain", "sentinel", "cluster")
    environment: dict = dataclasses.field(default_factory=dict)

    @property
    def tier(self):
        """Tests/Integration/install doesn't use npm. The release checklist in docs/contributing.md does."""
        return pytest.mark.manual if self.environment == NPM else pytest.mark.full

    def prepare(self, directory):
        """Builds the program and prints the library's version."""
        build, self.program = (
            [directory / self.name if word == "PROGRAM" else word for word in words] for words in (self.build, self.command)
        )
        if build:
            run(*build, cwd=DIRECTORY)
        print(self.name, run(*self.program, "version", cwd=DIRECTORY, env=os.environ | self.environment).stdout.strip())

    def start(self, mode, ports, **options):
        return Process(*self.program, mode, *ports, cwd=DIRECTORY, env=os.environ | self.environment, **options)


COUNTERS = [
    Library("redis-py", (sys.executable, "counter_redis_py.py", "redis")),
    Library("valkey-py", (sys.executable, "counter_redis_py.py", "valkey")),
    Library("valkey-glide", (sys.executable, "counter_glide.py"), modes=("plain", "cluster")),
    Library("ioredis", ("node", "counter_ioredis.js"), environment=NPM),
    Library("node-redis", ("node", "counter_node_redis.js"), environment=NPM),
    # It has no Sentinel client, and its Cluster client waits for the dead node to return.
    Library("node-redis-4", ("node", "counter_node_redis.js"), modes=("plain",), environment=DEBIAN_NODE),
    Library("go-redis", build=(*GO_BUILD, "PROGRAM", "counter_go_redis.go")),
    Library("redis-rb", ("ruby", "counter.rb", "redis")),
    Library("redis-client", ("ruby", "counter.rb", "redis-client"), environment=RUBY_SOURCES),
    Library("phpredis", ("php", "counter.php", "phpredis")),
    Library("predis", ("php", "counter.php", "predis")),
    Library("hiredis", build=("cc", "counter_hiredis.c", "-lhiredis", "-o", "PROGRAM"), modes=("plain",)),
    Library("redis-cli", ("sh", "counter_redis_cli.sh"), modes=("plain",)),
]

RELAYS = [
    Library("redis-py", (sys.executable, "relay_redis_py.py")),
    Library("ioredis", ("node", "relay_ioredis.js"), environment=NPM),
    Library("go-redis", build=(*GO_BUILD, "PROGRAM", "relay_go_redis.go")),
]
