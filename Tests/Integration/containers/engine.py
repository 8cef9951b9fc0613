"""A stand-in for a container engine: each container is a process with its own mounts, process ids, IP address and host name."""

import contextlib
import os
import shlex
import signal
import socket
import struct
import threading
from pathlib import Path

from harness import BIN, Process, built, require, run, shell, until

GATEWAY = "10.0.0.254"
IMAGE_CONFIGURATION = "data /var/lib/coracle\nlisten *:7001\npeer-listen *:7101\nsegment-bytes 1048576\n"
# The image takes these directories from this machine.
SYSTEM = ["/bin", "/dev", "/lib", "/lib64", "/opt", "/sbin", "/usr"]


def use_name_server(settings=""):
    """Sends the DNS queries of a private network to the gateway. `settings` is another line for resolv.conf."""
    Path("/run/resolv.conf").write_text(f"nameserver {GATEWAY}\n{settings}\n")
    # The network has its own mounts and an empty /run, into which /etc/resolv.conf may point.
    shell("""resolv=$(readlink -m /etc/resolv.conf)
        case $resolv in /run/*) mkdir -p "${resolv%/*}"; touch "$resolv";; esac
        mount --bind /run/resolv.conf "$resolv" """)


class Engine:
    """Each container takes a new host of `network`. The engine is its DNS server, and works in the current directory."""

    def __init__(self, network):
        self.network, self.free_hosts = network, iter(network.hosts)
        # The DNS records, and the names that were asked for without having one.
        self.names, self.missed = {}, set()
        use_name_server()
        Path("image/etc/coracle").mkdir(parents=True)
        Path("image/etc/coracle/kvd.conf").write_text(IMAGE_CONFIGURATION)
        Path("image/etc/hosts").write_text("127.0.0.1 localhost\n")
        shell("cp /etc/resolv.conf /etc/ld.so.cache image/etc")
        built("kvd")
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

    def start(self, hostname, words, environment, mounts, host=None, name=None):
        """Without `words`, the container runs the image's entry point. The containers of a pod share a `host`."""
        words = words or ["kvd", "--config", "/etc/coracle/kvd.conf"]
        return Container(self.network, host or next(self.free_hosts), hostname, name or hostname, words, environment, mounts)


class Container:
    """Its first process has id 1, and only its `mounts` are writable. They map its paths to directories of the test."""

    def __init__(self, network, host, hostname, name, words, environment, mounts):
        self.ip, self.environment = network.ip(host), environment | {"PATH": "/image:/rclone/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        image = {path: path for path in SYSTEM if os.path.exists(path)} | {"/etc": "image/etc", "/image": BIN}
        image["/rclone"] = Path(require("rclone")).parents[1]
        root = Path(f"roots/{host}-{name}").absolute()
        started = Path(f"{root}.started")
        for inside, directory in (image | mounts | {"/proc": "/proc"}).items():
            os.makedirs(directory, exist_ok=True)
            os.makedirs(f"{root}{inside}", exist_ok=True)
        started.unlink(missing_ok=True)
        table = [f"{root} {root} none bind,ro", f"proc {root}/proc proc defaults"]
        for options, some in (("bind,ro", image), ("bind", mounts)):
            table += [f"{os.path.realpath(directory)} {root}{inside} none {options}" for inside, directory in some.items()]
        Path(f"{root}.fstab").write_text("\n".join(table) + "\n")
        script = f"""hostname {hostname}; mount --no-mtab --all --fstab {root}.fstab
            exec 3>{started} chroot {root} sh -c 'echo yes >&3; exec "$@" 3>&-' sh "$@" """
        isolated = ["unshare", "--uts", "--mount", "--pid", "--kill-child", "sh", "-ec", script, "sh"]
        self.process = Process(*network.prefix(host), *isolated, *words, log=Path(f"{name}.log").absolute(), env=self.environment)
        until(f"{name} has started", lambda: self.process.poll() is not None or started.read_text())
        assert started.read_text(), self.process.output()
        self.pid = None
        with contextlib.suppress(OSError, ValueError):
            self.pid = int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def prefix(self):
        """Put this before a command to run it in the container."""
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        shared = ["--uts", "--net", "--mount", "--pid", "--root", "--wd"]
        return ["nsenter", f"--target={self.pid}", *shared, "env", "-i", *variables]

    def write_launcher(self, path):
        """A shell script that runs its arguments in the container."""
        Path(path).write_text(f'exec {shlex.join(self.prefix())} "$@"\n')

    def execute(self, words, code=0):
        return run(*self.prefix(), *words, code=code)

    def stop(self, seconds):
        """Returns the exit code."""
        if self.process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGTERM)
        return self.process.wait(seconds)
