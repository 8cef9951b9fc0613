"""An S3 server, by default on the loopback interface."""

import os
import socket

from .ports import Ports
from .processes import Process
from .programs import require, run
from .waiting import until


class ObjectStore:
    """`rclone serve s3`. With `environment`, rclone knows it as the remote `store:`, and knows no other server or credentials."""

    remote = "store:bucket/coracle"

    def __init__(self, directory, host="127.0.0.1"):
        self.directory, self.host, self.ports, self.process = directory, host, Ports(), None
        self.rclone = require("rclone")
        assert " s3 " in run(self.rclone, "serve", "--help").stdout, (
            "these tests need rclone 1.65 or later"
        )
        # Where the server keeps the files of `remote`.
        self.path = directory / "objects/bucket/coracle"
        self.path.parent.mkdir(parents=True)
        (directory / "rclone.conf").write_text(
            f"[store]\ntype = s3\nprovider = Other\nenv_auth = false\nendpoint = http://{host}:{self.ports.first}\n"
            "region = us-east-1\naccess_key_id = test\nsecret_access_key = secret\n"
        )
        self.environment = {
            "PATH": os.path.dirname(self.rclone) + os.pathsep + os.environ["PATH"],
            "RCLONE_CONFIG": str(directory / "rclone.conf"),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CA_BUNDLE": "",
        }

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()
        self.ports.close()

    def start(self):
        words = [
            "serve",
            "s3",
            "--addr",
            f"{self.host}:{self.ports.first}",
            "--auth-key",
            "test,secret",
            self.path.parents[1],
        ]
        self.process = Process(
            self.rclone,
            *words,
            log=self.directory / "server.log",
            env=os.environ | self.environment,
        )
        until(
            "the S3 server listens",
            lambda: (
                socket.create_connection((self.host, self.ports.first)).close()
                or True
            ),
        )

    def stop(self):
        self.process.close()
