"""Coracle has every command and option of Redis 8.8 and Valkey 9.1, except those that the reference lists with a reason."""

import re

from harness import ROOT, newer_server
from transfers import pairs


def keywords(description):
    arguments = [pairs(argument) for argument in description.get("arguments", [])]
    return {word for argument in arguments for word in keywords(argument) | {argument.get("token", "").upper()} if word}


def described(commands):
    """Yields the names in a reply to COMMAND DOCS as the reference writes them, each with its description."""
    for name, fields in pairs(commands).items():
        description = pairs(fields)
        yield name.upper().replace("|", " "), description
        yield from described(description.get("subcommands", []))


def test_only_the_listed_commands_and_options_are_missing(new_cluster, new_redis):
    ours = dict(described(new_cluster(nodes=1).start()[1].ask("COMMAND", "DOCS")))
    missing = set()
    for server in ("redis", "valkey"):
        for name, description in described(new_redis(program=newer_server(server)).ask("COMMAND", "DOCS")):
            if name not in ours:
                missing.add(name)
            elif not ours[name]["summary"].startswith("Not supported"):
                missing |= {f"{name} ... {word}" for word in keywords(description) - keywords(ours[name])}

    # The table is generated from Simulations/Differential/Pages/AbsentCommands.swift. Only a Sentinel describes SENTINEL.
    table = (ROOT / "docs/reference/commands.md").read_text().split("## Unsupported commands")[1]
    cells = [row.split("|")[2] for row in table.splitlines() if row.startswith("|")]
    listed = {name for cell in cells for name in re.findall("`(.*?)`", cell) if not name.startswith("SENTINEL ")}
    assert missing == listed
