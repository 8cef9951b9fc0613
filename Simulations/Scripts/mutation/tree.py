"""Writes the mutated copies of the source tree, for `mutate` and `mutation-test`."""

import json
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
MUTANTS = "Simulations/Mutants"
OVERLAY = f"{MUTANTS}/Overlay"
SAMPLE = f"{MUTANTS}/Drawn"
SCRIPTS = "Simulations/Scripts"
FOLDERS = ("Sources", "Simulations", "Tests")

# Appended to the copy's manifest. It builds kvsim and the given tests, and nothing else.
MANIFEST = """
let programs = Set(package.targets.filter { $0.type == .executable }.map(\\.name))
for target in package.targets where target.type != .system {
    target.dependencies.removeAll { programs.contains($0.name) }
    target.swiftSettings = (target.swiftSettings ?? []) + [%s]
    if target.isTest { target.swiftSettings?.append(.unsafeFlags(["-Onone"])) }
}
package.keepOnly(%s)
"""


def manifest(root: Path, tests: list[str], setting: str) -> bytes:
    """The package manifest of a copy in which every target has one more Swift setting."""
    return ((root / "Package.swift").read_text() + MANIFEST % (setting, json.dumps([*tests, "kvsim"]))).encode()


def read(base: Path, *folders: str) -> dict[str, bytes]:
    paths = (path for folder in folders for path in (base / folder).rglob("*") if path.is_file())
    return {str(path.relative_to(base)): path.read_bytes() for path in paths}


def read_package(root: Path) -> dict[str, bytes]:
    return {path: data for path, data in read(root, *FOLDERS).items() if not path.startswith((MUTANTS, SCRIPTS))}


def write(copy: Path, files: dict[str, bytes]) -> None:
    marker = copy / ".mutated"
    if copy.exists() and any(copy.iterdir()) and not marker.exists():
        sys.exit(f"{copy} is not empty and is not an earlier copy")
    copy.mkdir(parents=True, exist_ok=True)
    marker.touch()
    for stale in read(copy, *FOLDERS).keys() - files.keys():
        (copy / stale).unlink()
    for path, data in files.items():
        target = copy / path
        # Unchanged files keep their modification time, so the next build is incremental.
        if not target.exists() or target.read_bytes() != data:
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(data)
