"""Applies the logs of a simulated run with the previous release's kvd. See docs/internals/release-replay.md."""

import json
import shutil

from harness import Cluster, built, private_namespaces, run, until

from .releases import HOLDABLE, programs_of


class RunFailed(AssertionError):
    """The simulator's own checks have failed, so it has exported nothing."""


def first_difference(directory, seed, *options):
    """Describes the first entry after which the states differ; None if they don't. `options` are kvsim's.

    It needs `isolated`. The files of a difference stay in `directory`.
    """
    difference, selection = None, []
    while differences := compare(directory, seed, *options, *selection):
        entries, _, difference = differences[0].partition(" ")
        first, last = entries.partition(":")[2].split("-")
        # A step that ends with a script's decision can't be divided.
        if first == last or entries in selection:
            return f"{difference}\n" + " ".join(["kvsim", str(seed), *options, "--export-log DIR --export-entries", entries])
        selection = ["--export-entries", entries]
    return difference and f"{difference}\nNo shorter step shows it, so it depends on something that state files lack."


def isolated():
    """A network with only a loopback interface. A shard's state has the addresses of simulated machines, which kvd would dial."""
    return private_namespaces("net")


def compare(directory, seed, *options):
    """kvsim's lines for the steps that differ."""
    export = directory / "export"
    shutil.rmtree(export, ignore_errors=True)
    result = run(built("kvsim"), seed, *options, "--export-log", export, code=None)
    if result.code != 0:
        raise RunFailed(f"kvsim {seed} {' '.join(options)} exited with {result.code}:\n{result.stderr}")
    for line in result.stdout.splitlines():
        step = json.loads(line)
        try:
            apply(step, export)
        except (AssertionError, TimeoutError) as error:
            return [f"{step['entries']} seed {seed}, shard {step['shard']}, entry {step['last']}: the previous release fails: {error}"]
    result = run(built("kvsim"), seed, "--compare-log", export, code=(0, 1))
    assert bool(result.stdout) == bool(result.code), result.output
    return result.stdout.splitlines()


def apply(step, export):
    """Starts the step's node, which applies its log and then writes a state file."""
    data = export / step["directory"]
    programs = programs_of(HOLDABLE[step["clusterVersion"]])
    options = ["--state-file-log-bytes", "64kb", "--network", "epoll"]
    with Cluster(data / "run", nodes=2, shards=step["shard"] + 1, options=options, programs=programs, segment_bytes=64 << 10) as cluster:
        cluster.id = step["cluster"]
        node = cluster[step["node"]]
        node.data = data
        node.start()
        until(f"{node} has saved its state", lambda: (data / step["result"]).exists() or node.check_no_crash(), every=0.005)
