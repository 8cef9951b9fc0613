"""The hosts that nodes and their clients run on, and the network between them that can be cut.

`Namespaces`: each host is a network namespace with an address of its own, all joined by a bridge. A host that is cut off reaches nobody, and its own
clients still reach it, as in a rack whose uplink fails. The whole script runs in namespaces of its own then (`enter`), so that nothing outlives it.
`Loopback`: where no namespaces can be made, all run on 127.0.0.1, and the links between nodes go through proxies of the test that can hold everything up.
"""
import os, shutil, socket, subprocess, sys, threading

COUNT = 3
INSIDE = "FAILOVER_INSIDE_NAMESPACES"


def enter():
    """Starts the script again in namespaces of its own, where this machine lets us; returns where it does not, or when that is done."""
    if os.environ.get(INSIDE) or not (shutil.which("unshare") and shutil.which("ip")):
        return
    words = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if os.geteuid() != 0:
        words += ["--user", "--map-root-user"]
    trial = "mount -t tmpfs none /run && ip netns add host1 && ip link add hosts type bridge && ip link add port1 type veth peer name eth0 netns host1 && ip netns exec host1 true"
    if subprocess.run(words + ["sh", "-c", trial], capture_output=True).returncode == 0:
        os.environ[INSIDE] = "1"
        os.execvp(words[0], words + [sys.executable] + sys.argv)


def make():
    return Namespaces() if os.environ.get(INSIDE) else Loopback()


def ip(*words):
    subprocess.run(["ip"] + [str(word) for word in words], check=True)


class Namespaces:
    name = "network namespaces"
    cuts_all = True

    def __init__(self):
        subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
        ip("link", "set", "lo", "up")
        ip("link", "add", "hosts", "type", "bridge")
        ip("address", "add", "10.0.0.254/24", "dev", "hosts")
        ip("link", "set", "hosts", "up")
        for host in range(1, COUNT + 1):
            ip("netns", "add", f"host{host}")
            ip("link", "add", f"port{host}", "type", "veth", "peer", "name", "eth0", "netns", f"host{host}")
            ip("link", "set", f"port{host}", "master", "hosts", "up")
            ip("-n", f"host{host}", "address", "add", f"10.0.0.{host}/24", "dev", "eth0")
            for device in ("lo", "eth0"):
                ip("-n", f"host{host}", "link", "set", device, "up")

    def address(self, host, port):
        return f"10.0.0.{host}", port

    def between(self, host, other, port):
        """Where `host` reaches `other`."""
        return self.address(other, port)

    def command(self, host, words):
        return ["ip", "netns", "exec", f"host{host}"] + words

    def cut(self, host):
        ip("link", "set", f"port{host}", "down")

    def join(self, host):
        ip("link", "set", f"port{host}", "up")


class Loopback:
    name = "loopback with proxies"
    cuts_all = False

    def __init__(self):
        self.proxies = {}

    def address(self, host, port):
        return "127.0.0.1", port + host * 10

    def between(self, host, other, port):
        if (host, other, port) not in self.proxies:
            self.proxies[host, other, port] = Proxy(self.address(other, port))
        return self.proxies[host, other, port].address

    def command(self, host, words):
        return words

    def links(self, host):
        return [proxy for (one, other, _), proxy in self.proxies.items() if host in (one, other)]

    def cut(self, host):
        for proxy in self.links(host):
            proxy.open.clear()

    def join(self, host):
        for proxy in self.links(host):
            proxy.open.set()


class Proxy:
    """Passes connections on to `target`; while it is not open nothing comes through, and nobody is told."""

    def __init__(self, target, port=0):
        self.target, self.open = target, threading.Event()
        self.open.set()
        self.listener = socket.create_server(("127.0.0.1", port))
        self.address = self.listener.getsockname()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, _ = self.listener.accept()
            threading.Thread(target=self.connect, args=[near], daemon=True).start()

    def connect(self, near):
        self.open.wait()
        try:
            far = socket.create_connection(self.target)
        except OSError:
            near.close()
            return
        for one, other in ((near, far), (far, near)):
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.pump, args=[one, other], daemon=True).start()

    def pump(self, source, target):
        try:
            while data := source.recv(1 << 16):
                self.open.wait()
                target.sendall(data)
        except OSError:
            pass
        for end in (source, target):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
