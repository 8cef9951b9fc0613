"""A real Redis."""

from pathlib import Path

from .connection import Endpoint
from .ports import Ports
from .processes import Process
from .programs import ROOT, require


def newer_server(name):
    """The path of Redis 8.8 ("redis") or Valkey 9.1 ("valkey")."""
    return require(str(ROOT / ".build" / name / "bin" / f"{name}-server"))


class RedisServer(Endpoint):
    """A running redis-server that saves nothing unless `options` say so. `wrapper` is a command prefix; `popen` goes to Popen."""

    def __init__(
        self,
        directory,
        *options,
        program="redis-server",
        ip="127.0.0.1",
        port=None,
        wrapper=(),
        **popen,
    ):
        self.directory, self.ports, self.popen = Path(directory), Ports(), popen
        self.directory.mkdir(parents=True, exist_ok=True)
        self.ip, self.port = ip, port or self.ports.first
        self.command = [
            *wrapper,
            require(str(program)),
            "--bind",
            ip,
            "--port",
            self.port,
            "--dir",
            directory,
            "--save",
            "",
            *options,
        ]
        self.start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def start(self, *options, wait=True):
        """Starts it, or starts it again after `kill`. With `wait`, it returns when Redis has loaded its data."""
        # Redis overwrites its environment with its process title, which hides it from its `Owner`.
        command = ["setpriv", "--pdeathsig", "KILL", *self.command, *options]
        self.process = Process(*command, log=self.directory / "redis.log", **self.popen)
        if wait:
            self.process.wait_for("eady to accept connections")

    def kill(self):
        self.process.close()

    def close(self):
        self.kill()
        self.ports.close()
