"""Running the commands of the user guides."""

import os
import re

from .programs import BIN, ROOT, run

PATH = f"{BIN}:{os.environ['PATH']}"


def block(guide, heading, index=0):
    """A code block under a heading of a page in docs/guides."""
    text = (ROOT / "docs/guides" / guide).read_text().split(f"# {heading}\n")[1]
    return re.findall(r"```\w*\n(.*?)```", text, re.DOTALL)[index]


def certificate_script(nodes="1 2 3"):
    """Both steps of "Make certificates", for the directory that has the file `cluster-id`."""
    functions, calls = (
        block("encryption.md", "Make certificates", index) for index in (0, 1)
    )
    return functions + calls.replace("in 1 2 3", f"in {nodes}")


def shell(script, prefix=(), env=None, **options):
    """Runs a script with kvd and kvctl on its PATH, and returns all that it printed. `env` is added to the environment."""
    __tracebackhide__ = True
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("KVD_", "KVCTL_"))
    }
    return run(
        *prefix,
        "bash",
        "-ec",
        f"exec 2>&1\n{script}",
        env=inherited | {"PATH": PATH} | (env or {}),
        **options,
    ).output
