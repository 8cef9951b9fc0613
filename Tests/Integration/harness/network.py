"""Private networks of several hosts on one machine."""

import contextlib
import ctypes
import os
import queue
import socket
import threading
import time

from .processes import Owner
from .programs import require, run

CLONE_FS = 0x200
CLONE_FLAGS = {"mnt": 0x20000, "net": 0x40000000}


def system_call(name, *arguments):
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        raise RuntimeError(
            f"{name}: {os.strerror(ctypes.get_errno())}. This test needs namespaces. Run it as root, or as: "
            "unshare --map-root-user --mount --net sh -c 'ip link set lo up && pytest ...'"
        )


def ip(*words, **options):
    return run(require("ip"), *words, **options)


@contextlib.contextmanager
def private_namespaces(*kinds):
    """Moves this thread, and the threads and processes that it starts, into new namespaces: "mnt", "net" or both."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(Owner().adopting())
        stack.callback(os.chdir, os.getcwd())
        for kind in kinds:
            original = stack.enter_context(open(f"/proc/thread-self/ns/{kind}"))
            system_call("unshare", CLONE_FLAGS[kind])
            stack.callback(system_call, "setns", original.fileno(), 0)
        # A thread can't change its mount namespace while it shares its working directory with other threads.
        stack.callback(system_call, "unshare", CLONE_FS)
        if "mnt" in kinds:
            run("mount", "--make-rprivate", "/")
        if "net" in kinds:
            ip("link", "set", "lo", "up")
        yield


class Namespaces:
    """Hosts 1 to `count` at 10.0.0.N, each a network namespace `hostN`, joined by the bridge `hosts`.

    Until `close`, the test itself is at 10.0.0.254, with its own loopback interface and mounts, and an empty /run. So fixed ports
    are safe here, and servers that were started earlier are out of reach.
    """

    def __init__(self, count=3):
        self.hosts = range(1, count + 1)
        with contextlib.ExitStack() as stack:
            stack.enter_context(private_namespaces("mnt", "net"))
            run("mount", "-t", "tmpfs", "none", "/run")
            # Without a fixed MAC address, the bridge takes that of one of its ports.
            lines = [
                "link add hosts address 02:00:00:00:00:fe type bridge",
                "address add 10.0.0.254/24 dev hosts",
                "link set hosts up",
            ]
            for host in self.hosts:
                lines += [
                    f"netns add host{host}",
                    f"link add port{host} type veth peer name eth0 netns host{host}",
                    f"link set port{host} master hosts up",
                ]
            ip("-batch", "-", input="\n".join(lines))
            for host in self.hosts:
                self.configure(
                    host,
                    [
                        f"address add {self.ip(host)}/24 dev eth0",
                        "link set lo up",
                        "link set eth0 up",
                    ],
                )
            self.stack = stack.pop_all()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.stack.close()

    def ip(self, host):
        return f"10.0.0.{host}"

    def prefix(self, host):
        """Put this before a command to run it on a host."""
        return ["ip", "netns", "exec", f"host{host}"]

    def configure(self, host, lines):
        ip("-n", f"host{host}", "-batch", "-", input="\n".join(lines))

    def cut(self, host):
        """Takes the host's uplink down. Only programs on the host itself still reach it."""
        ip("link", "set", f"port{host}", "down")

    def join(self, host):
        ip("link", "set", f"port{host}", "up")

    @contextlib.contextmanager
    def partition(self, some, others=None):
        """Drops packets between two sets of hosts; `others` defaults to the rest. The test still reaches all of them."""
        others = (
            [host for host in self.hosts if host not in some]
            if others is None
            else others
        )

        def route(action):
            for near, far in ((some, others), (others, some)):
                for host in near:
                    self.configure(
                        host,
                        [f"route {action} blackhole {self.ip(other)}" for other in far],
                    )

        route("add")
        try:
            yield
        finally:
            route("delete")


class Proxy:
    """Passes connections to a loopback port on to `target`, like a published port of a container."""

    def __init__(self, target, port=0):
        self.target = target
        self.listener = socket.create_server(("127.0.0.1", port))
        self.address = self.listener.getsockname()
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def passed(self, count):
        """A subclass can block here to hold data back. `count` is the bytes so far in one direction of a connection."""

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(
                    target=self._serve, args=[self.listener.accept()[0]], daemon=True
                ).start()

    def _serve(self, near):
        with (
            near,
            contextlib.suppress(OSError),
            socket.create_connection(self.target) as far,
        ):
            back = threading.Thread(target=self._pump, args=[far, near], daemon=True)
            back.start()
            self._pump(near, far)
            back.join()

    def _pump(self, source, target):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            count = 0
            while data := source.recv(1 << 16):
                count += len(data)
                self.passed(count)
                target.sendall(data)
        for end in (source, target):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


class HoldingProxy(Proxy):
    """Holds back what follows the first `limit` bytes of a connection, until `release` is set."""

    def __init__(self, target, limit):
        self.limit, self.release = limit, threading.Event()
        super().__init__(target)

    def passed(self, count):
        if count > self.limit:
            self.release.wait()


class DelayingProxy(Proxy):
    """A long link. It delays each direction by half of `round_trip`, which is in seconds and may change at any time."""

    round_trip = 0.0

    def _pump(self, source, target):
        chunks = queue.SimpleQueue()

        def receive():
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 16):
                    chunks.put((time.monotonic() + self.round_trip / 2, data))
            chunks.put(None)

        receiver = threading.Thread(target=receive, daemon=True)
        receiver.start()
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for due, data in iter(chunks.get, None):
                if (wait := due - time.monotonic()) > 0:
                    time.sleep(wait)
                target.sendall(data)
        for end in (source, target):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
        receiver.join()
