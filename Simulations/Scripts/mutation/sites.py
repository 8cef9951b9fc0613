"""Finds the mutation sites of the product, and writes mutants into its source text."""

import hashlib
import json
import subprocess
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

DATABASE_FOLDERS = [
    "Access",
    "Batch",
    "Blocking",
    "Execution",
    "Keyspace",
    "Memory",
    "Notifications",
    "PubSub",
    "Scripting",
    "Sharding",
    "State",
    "StateMachine",
    "System",
    "Transactions",
]
SCOPE = ["Consensus", "Storage", "DistributedSnapshot", "Node", *(f"Database/{folder}" for folder in DATABASE_FOLDERS)]
CHECKERS = ("Sources/Consensus/Invariants/", "Sources/Node/Node+Inspection.swift")

# Each operator's replacement, and the function of DrawnMutants.swift that switches between the two.
REPLACEMENTS = {
    "<": ("<=", "mutatedLess"),
    "<=": ("<", "mutatedAtMost"),
    ">": (">=", "mutatedGreater"),
    ">=": (">", "mutatedAtLeast"),
    "&&": ("||", "mutatedAnd"),
    "||": ("&&", "mutatedOr"),
}

# Replaces the bytes from the first offset to the second.
Edit = tuple[int, int, str]


@dataclass
class Form:
    """One way to write a mutant: text before and after its site, and at most one edit inside it."""

    after: str
    prefix: str
    suffix: str
    inside: Edit | None = None
    # A function that evaluates the operands itself must be the innermost of the mutants of one expression.
    depth: int = 1


@dataclass
class Site:
    id: str
    file: str
    line: int
    declaration: str
    operator: str
    before: str
    start: int
    end: int
    declaration_range: tuple[int, int]
    # The first form is used. The others replace it if it does not compile.
    forms: list[Form]

    def describe(self) -> dict:
        fields = {name: getattr(self, name) for name in ("id", "file", "line", "declaration", "operator")}
        return fields | {"before": " ".join(self.before.split()), "after": " ".join(self.forms[0].after.split())}


def in_scope(root: Path) -> list[str]:
    paths = (str(path.relative_to(root)) for folder in SCOPE for path in (root / "Sources" / folder).rglob("*.swift"))
    return sorted(path for path in paths if not path.startswith(CHECKERS))


def build_finder(directory: Path) -> Path:
    source, program = Path(__file__).with_name("FindSites.swift"), directory / "find-sites"
    if not program.exists() or program.stat().st_mtime < source.stat().st_mtime:
        host = json.loads(subprocess.check_output(["swiftc", "-print-target-info"]))["paths"]["runtimeResourcePath"] + "/host"
        directory.mkdir(parents=True, exist_ok=True)
        linking = ["-L", host, "-Xlinker", "-rpath", "-Xlinker", host]
        subprocess.run(["swiftc", "-warnings-as-errors", "-I", host, *linking, source, "-o", program], check=True)
    return program


def forms(number: str, shape: str, source: bytes, start: int, end: int, parts: list[tuple[int, int]]) -> list[Form]:
    def text(first: int, last: int) -> str:
        return source[first:last].decode()

    def choice(after: str) -> Form:
        return Form(after, f"(isMutated({number}) ? ({after}) : (", "))")

    def replacing(part: tuple[int, int], new: str) -> str:
        return text(start, part[0]) + new + text(part[1], end)

    before = text(start, end)
    match shape:
        case "condition":
            return [Form(f"!({before})", f"mutatedCondition({number}, ", ")")]
        case "statement":
            return [Form("(dropped)", f"if !isMutated({number}) {{ ", " }", depth=0)]
        case "guard":
            leave = (parts[0][1], parts[0][1], f" if isMutated({number}) {{ break guard{number} }};")
            return [Form("(dropped)", f"guard{number}: do {{ ", " }", leave, depth=0)]
        case "boolean":
            return [choice("false" if before == "true" else "true")]
        case "integer":
            value = int(before.replace("_", ""), 0 if before[1:2].isalpha() else 10)
            return [choice(str(new)) for new in ([1 - value] if value < 2 else [value + 1, value - 1])]
        case "call":
            name = (parts[0][1] - 3, parts[0][1])
            return [choice(replacing(name, "max" if text(*name) == "min" else "min"))]
        case "operands":
            left, symbol, right = (text(*part) for part in parts)
            left, right = (f"({operand})" if " " in operand else operand for operand in (left, right))
            return [choice(f"{right} {symbol} {left}")]
    symbol = text(*parts[1])
    if symbol not in REPLACEMENTS:
        return [choice(replacing(parts[1], symbol.translate(str.maketrans("+-", "-+"))))]
    new, function = REPLACEMENTS[symbol]
    left, right = text(*parts[0]), text(*parts[2])
    # The parentheses keep the grouping of `a || b || c` when one operator changes.
    after = f"({left}) && {right}" if new == "&&" and "||" in left else replacing(parts[1], new)
    return [Form(after, f"{function}({number}, ", ")", (*parts[1], ","), depth=2), choice(after)]


def find(root: Path, files: list[str], finder: Path) -> list[Site]:
    sources = {file: (root / file).read_bytes() for file in files}
    sites, seen, ids = [], Counter(), {"00000000"}
    for row in subprocess.check_output([finder, *files], cwd=root, text=True).splitlines():
        file, operator, shape, declaration, *offsets = row.split("\t")
        whole, (start, end), *parts = zip(map(int, offsets[::2]), map(int, offsets[1::2]))
        before = sources[file][start:end].decode()
        # An id depends on no line number, so it survives changes to other declarations.
        key, name = (file, declaration, operator, shape, "".join(before.split())), "00000000"
        while name in ids:
            seen[key] += 1
            name = hashlib.sha256(json.dumps([key, seen[key]]).encode()).hexdigest()[:8]
        ids.add(name)
        line = sources[file].count(b"\n", 0, start) + 1
        ways = forms(f"0x{name}", shape, sources[file], start, end, parts)
        sites.append(Site(name, file, line, declaration, operator, before, start, end, whole, ways))
    return sites


def in_drawn_order(sites: list[Site], seed: int) -> list[Site]:
    return sorted(sites, key=lambda site: hashlib.sha256(f"{seed} {site.id}".encode()).digest())


def render(source: bytes, sites: list[Site]) -> tuple[bytes, list[tuple[int, int]]]:
    """Returns the text with all mutants in it, and the range of each mutant in that text."""
    edits = []
    for index, site in enumerate(sites):
        form, size = site.forms[0], site.end - site.start
        # At one offset, inner sites end before outer ones, and outer sites start before inner ones.
        edits.append((site.end, (0, size, -form.depth, -index), site.end, form.suffix, index))
        edits.append((site.start, (2, -size, form.depth, index), site.start, form.prefix, index))
        if form.inside:
            edits.append((form.inside[0], (1,), *form.inside[1:], index))
    text, copied, ranges = bytearray(), 0, {}
    for start, _, end, new, index in sorted(edits):
        text += source[copied:start]
        first = ranges.get(index, (len(text),))[0]
        text += new.encode()
        ranges[index], copied = (first, len(text)), end
    text += source[copied:]
    if b"\nimport Base\n" not in b"\n" + source:
        text += b"\nimport Base\n"
    return bytes(text), [ranges[index] for index in range(len(sites))]
