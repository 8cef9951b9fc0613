"""A machine that boots systemd: systemd-nspawn on a throw-away layer over a Debian root, in a host of `Namespaces`."""
import os, subprocess

from harness import until


class Machine:
    def __init__(self, number, root, work, files):
        self.number, self.place, self.files = number, f"{work}/machine{number}", files
        for name in ("root", "upper", "work"):
            os.makedirs(f"{self.place}/{name}")
        layers = f"lowerdir={root},upperdir={self.place}/upper,workdir={self.place}/work"
        subprocess.run(["mount", "-t", "overlay", "-o", layers, "overlay", f"{self.place}/root"], check=True)
        # Each systemd needs a control group of its own, below this script's.
        with open("/proc/self/cgroup") as file:
            own = dict(line.strip().split(":", 2)[1:] for line in file)
        trees = {"name=systemd": "/systemd", "": "/unified"} if os.path.isdir("/sys/fs/cgroup/unified") else {"": ""}
        self.groups = [f"/sys/fs/cgroup{tree}{own[name]}/{os.path.basename(work)}-{number}" for name, tree in trees.items()]
        self.process = None

    def boot(self):
        def enter_groups():
            for group in self.groups:
                os.mkdir(group)
                with open(f"{group}/cgroup.procs", "w") as file:
                    file.write("0")

        def is_up():
            assert self.process.poll() is None, "systemd-nspawn has ended"
            with open(f"/proc/{self.process.pid}/task/{self.process.pid}/children") as file:
                self.init = (file.read().split() or ["0"])[-1]
            with open(f"/proc/{self.init}/comm") as file:
                return file.read() == "systemd\n" and self.run("systemctl is-active multi-user.target", check=False) == "active"

        self.process = subprocess.Popen(
            ["systemd-nspawn", "--quiet", "--boot", "--register=no", "--keep-unit", "--link-journal=no", "--resolv-conf=off",
             f"--machine=machine{self.number}", f"--directory={self.place}/root", f"--network-namespace-path=/run/netns/host{self.number}"]
            + [f"--bind-ro={path}:/srv/{name}" for name, path in self.files.items()],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, preexec_fn=enter_groups)
        until(f"machine {self.number} has booted", is_up, every=0.3)

    def run(self, script, check=True):
        """Runs lines of a shell in /srv as root; what they print."""
        done = subprocess.run(
            ["nsenter", "--target", self.init, "--all", "bash", "-ec", f"cd /srv\n{script}"], stdin=subprocess.DEVNULL, capture_output=True,
            text=True, timeout=180, env={"PATH": "/usr/local/bin:/usr/sbin:/usr/bin"})
        if check and done.returncode:
            log = self.run("journalctl -u coracle -n 15", check=False)
            raise AssertionError(f"machine {self.number}: {script}\n{done.stdout}{done.stderr}\n{log}")
        return done.stdout.strip()

    def halt(self):
        if self.process:
            self.process.terminate()
            self.process.wait(timeout=120)
        for group in self.groups:
            for path, _, _ in os.walk(group, topdown=False):
                os.rmdir(path)

    def close(self):
        self.halt()
        subprocess.run(["umount", f"{self.place}/root"], check=True)
