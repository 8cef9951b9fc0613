"""Disk and clock faults. `Node` has the faults of processes, and `Namespaces` those of the network."""

import contextlib
import os
from pathlib import Path

from .network import private_namespaces
from .programs import require, run


class SmallDisk:
    """A tmpfs at `path`. Only the test and the processes that it starts from now on see it; `close` kills those."""

    def __init__(self, path, megabytes):
        self.path = Path(path)
        self.path.mkdir(parents=True, exist_ok=True)
        with contextlib.ExitStack() as stack:
            stack.enter_context(private_namespaces("mnt"))
            run("mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "none", path)
            self.stack = stack.pop_all()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.stack.close()

    def resize(self, megabytes):
        run("mount", "-o", f"remount,size={int(megabytes * 1024)}k", self.path)

    def leave_free(self, megabytes):
        """Changes the free space in one step, which a growing filler file would not."""
        status = os.statvfs(self.path)
        self.resize(
            (status.f_blocks - status.f_bfree) * status.f_frsize / (1 << 20) + megabytes
        )


def preloadable(name, directory):
    """Compiles a C file of the harness for LD_PRELOAD."""
    library = directory / f"{name}.so"
    if not library.exists():
        compiler = require("clang", "it is part of the Swift toolchain")
        run(
            compiler,
            "-shared",
            "-fPIC",
            Path(__file__).with_name(f"{name}.c"),
            "-o",
            library,
        )
    return library


class SlowReads:
    """Delays each large file read of the processes that have `environment`."""

    def __init__(self, directory, milliseconds):
        self.file = directory / "read-delay"
        self.environment = {
            "LD_PRELOAD": str(preloadable("slow_reads", directory)),
            "READ_DELAY": str(self.file),
        }
        self.set_delay(milliseconds)

    def set_delay(self, milliseconds):
        with self.file.open("a") as file:
            file.truncate(milliseconds)


class SlowDisk:
    """Delays each write to the log of a node, and can let them hang. Create it before the node starts."""

    def __init__(self, node, milliseconds=0):
        directory = node.cluster.directory
        self.file = directory / f"disk-{node.id}-hangs"
        library = preloadable("slow_disk", directory)
        node.environment |= {
            "LD_PRELOAD": str(library),
            "DISK_HANGS": str(self.file),
            "WRITE_DELAY": str(milliseconds),
        }
        node.options += ["--disk-mode", "thread"]

    def hang(self):
        self.file.touch()

    def recover(self):
        self.file.unlink(missing_ok=True)


class WrongClock:
    """The wall clock of a node. Create it before the node starts."""

    def __init__(self, node):
        library = preloadable("wrong_clock", node.cluster.directory)
        self.file = node.cluster.directory / f"clock-{node.id}"
        node.environment |= {"LD_PRELOAD": str(library), "CLOCK_AHEAD": str(self.file)}

    def set_ahead(self, seconds):
        with self.file.open("a") as file:
            file.truncate(seconds)
