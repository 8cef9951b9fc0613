"""Free ports of the loopback interface."""

import contextlib
import random
import socket
from pathlib import Path

LOWEST = 10_000
# `kvctl cluster` puts each kind of port this far above the previous kind by default.
STRIDE = 100


class Ports:
    """`count` consecutive ports from `first`, reserved until `close`. Further `rows` follow at multiples of STRIDE.

    The ports lie below the ephemeral range, so no outgoing connection takes one while its server is down. Each is locked
    against concurrent test runs by an abstract Unix socket, which the kernel releases when this process exits.
    """

    def __init__(self, count=1, rows=1):
        ephemeral = int(
            Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0]
        )
        offsets = [
            row * STRIDE + place for row in range(rows) for place in range(count)
        ]
        for _ in range(200):
            self.first = random.SystemRandom().randrange(
                LOWEST, ephemeral - offsets[-1]
            )
            self.numbers = [self.first + offset for offset in offsets]
            with contextlib.suppress(OSError), contextlib.ExitStack() as locks:
                for port in self.numbers:
                    locks.enter_context(
                        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
                    ).bind(f"\0coracle-test-port-{port}")
                    socket.create_server(("127.0.0.1", port)).close()
                self.locks = locks.pop_all()
                return
        raise RuntimeError(
            f"found no {len(offsets)} free ports between {LOWEST} and {ephemeral}"
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.locks.close()
