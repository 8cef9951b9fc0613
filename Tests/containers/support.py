"""What the container tests share: the shipped files and the guide's commands."""
import pathlib
import re
import subprocess
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
COMPOSE, KUBERNETES = ROOT / "packaging/compose", ROOT / "packaging/kubernetes"


def block(heading, index=0):
    """A code block under a heading of the guide."""
    text = (ROOT / "docs/guides/containers.md").read_text().split(f"# {heading}\n")[1]
    return re.findall(r"```\w*\n(.*?)```", text, re.DOTALL)[index]


def compose_secrets():
    return block("Docker Compose").replace("docker compose up --detach --wait\n", "")


def run(words, check=True, **options):
    done = subprocess.run(words, check=False, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120, **options)
    assert not check or done.returncode == 0, f"{words} exited with {done.returncode}:\n{done.stdout}"
    return done


def sh(text, **options):
    return run(["sh", "-ec", text], **options).stdout


def until(what, condition, seconds=60):
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.1)
    return value
