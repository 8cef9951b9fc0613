"""The measured blocks of docs/performance.md and README.md. A block is the text between `<!-- NAME -->` and `<!-- end of NAME -->`.

Each function gets the JSON objects that its benchmarks printed.
"""

import re
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from statistics import geometric_mean, median

MISSING: str = "Not measured for this commit."
OLDER: str = "These figures are from commit"
PLACES: dict[str, str] = {"": "On the leader", ", on a follower": "On a follower", ", on all nodes": "On all nodes"}
README_LOADS: dict[str, str] = {
    "SET": "SET, clients on the leader",
    "SET, on all nodes": "SET, clients on all nodes",
    "SET, pipeline 16": "SET, pipeline 16, on the leader",
    "SET, 1 client": "SET, 1 client",
    "GET": "GET, clients on the leader",
    "GET, on all nodes": "GET, clients on all nodes",
    "GET, pipeline 16": "GET, pipeline 16, on the leader",
    "GET, 1 client": "GET, 1 client",
    "SET, three shards": "SET, three shards (nine nodes), plain clients",
}
EVENTS: dict[str, str] = {
    "kill": "The leader is killed",
    "hang": "The leader hangs",
    "transfer": "Leadership is transferred",
}
SHARD_ROWS: dict[str, str] = {
    "idleCores": "Idle cores, all nodes together",
    "idleFrames": "Idle frames per node and second",
    "privateMB": "Private RAM per node, MB",
    "scriptLoadFrames": "Frames for one SCRIPT LOAD",
    "healthFrames": "Frames for one `kvctl health`",
}
BACKUP_KINDS: dict[str, str] = {"small": "Small keys", "jobs": "Job records", "html": "HTML"}
GIGABYTE_ROWS: dict[str, str] = {
    "dataGigabytes": "`used_memory`, GB",
    "p99": "p99, ms",
    "p999": "p99.9, ms",
    "saveSeconds": "BGSAVE, s",
    "p99Saving": "p99 during BGSAVE, ms",
    "stopSeconds": "Stop, s",
    "startSeconds": "Start, s",
}


def table(heads: list[str], rows: Iterable[list[str]]) -> str:
    lines = ["| " + " | ".join(cells) + " |" for cells in (heads, *rows)]
    return "\n".join([lines[0], "|---|" + "--:|" * (len(heads) - 1), *lines[1:]])


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 10 else 1 if value >= 1 else 2}f}"


def by_load(lines: list[dict]) -> dict[str, dict]:
    return {line["load"]: line["redis-benchmark"] for line in lines}


def machine(run: dict) -> str:
    return f"{run['cores']} cores ({run['processor']})"


def setup(run: dict) -> str:
    versions = ", ".join(f"{name} {version}" for name, version in run["versions"].items())
    return f"Measured by `{run['command']}` at commit {run['commit']}, on {machine(run)}, with {versions}."


def throughput(lines: list[dict]) -> str:
    loads, rows = by_load(lines), []
    for name, load in loads.items():
        if not name.endswith(tuple(filter(None, PLACES))):
            valkey, cpu = load["sides"]["valkey"], load["sides"]["coracle"]["leaderMicroseconds"]
            latency = f"{number(load['p99'])} ({number(valkey['p99'])})"
            rows.append([name, number(load["rate"]), f"{load['ratio']:.2f}", latency, number(cpu)])
    placed = [name for name in loads if all(name + place in loads for place in PLACES)]
    return "\n\n".join(
        [
            table(["Load", "Requests/s", "Ratio", "p99 ms (Valkey)", "Leader's CPU, µs per request"], rows),
            table(
                ["Ratio by where the clients connect", *PLACES.values()],
                ([name, *(f"{loads[name + place]['ratio']:.2f}" for place in PLACES)] for name in placed),
            ),
        ]
    )


def workloads(lines: list[dict]) -> str:
    def row(text: str, field: str, pick: Callable) -> list[str]:
        worst: dict = pick(lines, key=lambda line: line[field])
        return [text, f"{geometric_mean(line[field] for line in lines):.2f}", f"{worst[field]:.2f} (`{worst['load']}`)"]

    return table(
        [f"{len(lines)} workloads, ratio to one Valkey", "Geometric mean", "Worst"],
        [
            row("Throughput (higher is better)", "throughputRatio", min),
            row("Leader's CPU time per operation (lower is better)", "cpuRatio", max),
        ],
    )


def sharding(lines: list[dict]) -> str:
    rows = ([name, number(load["perSecond"]), f"{load['ratio']:.2f}"] for name, load in lines[0].items())
    return table(["Load", "Commands/s on three shards", "Ratio to one shard"], rows)


def memory(lines: list[dict]) -> str:
    def cell(line: dict, field: str) -> str:
        return f"{line['coracle'][field]:.0f} ({line['valkey'][field]:.0f})"

    rows = ([line["key"], cell(line, "used"), cell(line, "resident")] for line in lines)
    return table(["Bytes per key", "`used_memory` (Valkey)", "Resident (Valkey)"], rows)


def threads(lines: list[dict]) -> str:
    cells = [(command, field) for command in ("SET", "GET") for field in ("mainMicroseconds", "allMicroseconds")]
    rows = (
        [f"{line['server']}, `--io-threads {line['threads']}`", *(f"{line[command][field]:.1f}" for command, field in cells)]
        for line in lines
    )
    return table(["µs per request", "SET, main thread", "SET, all threads", "GET, main thread", "GET, all threads"], rows)


def search(lines: list[dict]) -> str:
    rows = (
        [line["name"], f"{number(line['value'])} {line['unit']}", f"{number(line['reference'])} ({line['referenceName']})"]
        for line in lines
    )
    return table(["Work", "Cost", "Compared with"], rows)


def zones(lines: list[dict]) -> str:
    cells = [(command, role) for role in ("leader", "follower") for command in ("SET", "GET")]
    rows = []
    for own, etcd in zip(lines[::2], lines[1::2], strict=True):
        medians = [[side[f"{command}-{role}"]["median"] for side in (own, etcd)] for command, role in cells]
        rows.append([f"{own['nearMilliseconds']:g} ms", *("{:.2f} ({:.2f})".format(*pair) for pair in medians)])
    return table(["Round trip", *(f"{command}, {role}" for command, role in cells)], rows)


def failover(lines: list[dict]) -> str:
    rows = ([EVENTS[line["event"]], number(median(line["milliseconds"])), number(max(line["milliseconds"]))] for line in lines)
    return table(["Event", "Median pause, ms", "Longest, ms"], rows)


def medians_of(lines: list[dict], fields: dict[str, str]) -> str:
    return table(
        ["Measurement", "Median"], ([text, number(median(line[name] for line in lines))] for name, text in fields.items())
    )


def migration(lines: list[dict]) -> str:
    fields = {
        "loadedKeysPerSecond": "Initial load, keys/s",
        "clientPauseMilliseconds": "From the last write on Redis to the first on Coracle, ms",
    }
    return medians_of(lines, fields)


def moves(lines: list[dict]) -> str:
    fields = {
        "megabytesPerSecond": "Speed, MB/s",
        "longestWriteMilliseconds": "Longest write to a moving slot, ms",
        "p99MillisecondsBefore": "p99 on other slots before the move, ms",
        "p99Milliseconds": "The same during the move, ms",
    }
    return medians_of(lines, fields)


def shards(lines: list[dict]) -> str:
    rows = ([text, *(f"{line[field]:,}" for line in lines)] for field, text in SHARD_ROWS.items())
    return table(["Shards of three nodes", *(str(line["shards"]) for line in lines)], rows)


def backups(lines: list[dict]) -> str:
    def row(line: dict) -> list[str]:
        sizes: list[int] = [line[f"{name}_bytes"] for name in ("data", "backup", "rdb")]
        sizes += [line["commands"][name]["ram_bytes"] for name in ("backup", "verify", "show", "restore")]
        return [BACKUP_KINDS[line["kind"]], *(number(size / 1e6) for size in sizes)]

    heads: list[str] = ["Data", "`used_memory`", "Snapshot", "RDB file", "RAM: `schedule`", "`verify`", "`show`", "`restore`"]
    return table(heads, map(row, lines))


def gigabytes(lines: list[dict]) -> str:
    cluster, valkey, alone = lines

    def peaks(part: dict) -> str:
        return f"{number(part['peakResidentGigabytes'])} GB of RAM and {number(part['peakDiskGigabytes'])} GB of disk"

    rows = ([text, number(cluster[field]), number(valkey[field])] for field, text in GIGABYTE_ROWS.items())
    return f"""\
{table(["Measurement", "Coracle", "One Valkey"], rows)}

In {number(cluster["minutes"])} minutes, the longest request took {number(cluster["longestPauseSeconds"])} s, \
the first backup {number(cluster["firstBackupSeconds"])} s and the resync {number(cluster["resyncSeconds"])} s. \
A node used at most {peaks(cluster)}.
A single node with {number(alone["dataGigabytes"])} GB took a snapshot in {number(alone["takeSeconds"])} s, with {peaks(alone)}."""


BLOCKS: dict[str, Callable[[list[dict]], str]] = {
    block.__name__: block
    for block in (
        *(throughput, threads, workloads, search, sharding, shards, memory),
        *(zones, failover, migration, moves, backups, gigabytes),
    )
}


def readme(run: dict, parts: dict[str, list[dict]]) -> str:
    rows = []
    loads = by_load(parts.get("throughput", []))
    for name, text in README_LOADS.items() if loads else ():
        rates = (f"{number(side['rate'])}/s" for side in loads[name]["sides"].values())
        rows.append([text, *rates, f"{loads[name]['ratio']:.2f}"])
    if lines := parts.get("memory"):
        own, valkey = (geometric_mean(line[side]["used"] for line in lines) for side in ("coracle", "valkey"))
        text = f"Memory per key on each node (geometric mean of {len(lines)} kinds; lower is better)"
        rows.append([text, f"{own:.0f} B", f"{valkey:.0f} B", f"{own / valkey:.2f}"])
    if not rows:
        return MISSING
    return f"""\
Three Coracle nodes against one Valkey {run["versions"]["Valkey"]} with `appendfsync always`, measured with release {run["release"]},
on {machine(run)}.
All servers and the 50 clients of `redis-benchmark` share those cores and one disk, so more shards can't be faster here.
A ratio of throughput is the median of the rounds' ratios; above 1, Coracle is faster.

{table(["Load", "Coracle", "One Valkey", "Ratio"], rows)}"""


def readme_workloads(run: dict, lines: list[dict]) -> str:
    return f"""\
Caches, collections, queues, locks, rate limits and pub/sub, measured the same way with release {run["release"]}:

{workloads(lines)}"""


def block_pattern(name: str) -> re.Pattern:
    return re.compile(rf"(?<=<!-- {name} -->\n).*?(?=<!-- end of {name} -->)", re.DOTALL)


def with_blocks(path: Path, blocks: dict[str, str | None], run: dict, keeps: bool) -> str:
    """None stands for a block without results."""
    page = path.read_text()
    # The performance page names its commit once, so a block of another commit needs a note.
    earlier = re.search(r"^Measured by .*? at commit (.*?), on", page, re.MULTILINE)
    for name, text in blocks.items():
        found = block_pattern(name).findall(page)
        if len(found) != 1:
            sys.exit(f"{path} must have exactly one pair of <!-- {name} --> and <!-- end of {name} -->")
        new = text or (found[0].strip() if keeps else MISSING)
        if not text and new != MISSING and earlier and earlier[1] != run["commit"] and OLDER not in new:
            new += f"\n\n{OLDER} {earlier[1]}."
        page = block_pattern(name).sub(lambda _, new=new: f"\n{new}\n\n", page)
    return page


def render(root: Path, run: dict, parts: dict[str, list[dict]], keeps: bool = False) -> dict[Path, str]:
    """The new text of both pages. A block without results is emptied. With `keeps` it stays, and names its commit."""
    blocks = {name: block(parts[name]) if name in parts else None for name, block in BLOCKS.items()}
    summary = {
        "results": readme(run, parts) if not keeps or {"throughput", "memory"} <= parts.keys() else None,
        "workloads": readme_workloads(run, parts["workloads"]) if "workloads" in parts else None,
    }
    pages = {root / "docs/performance.md": blocks | {"setup": setup(run)}, root / "README.md": summary}
    return {path: with_blocks(path, its_blocks, run, keeps) for path, its_blocks in pages.items()}
