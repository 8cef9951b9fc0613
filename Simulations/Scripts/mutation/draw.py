"""Draws mutants, replaces those that don't compile, and builds one copy of the tree with all of them."""

import hashlib
import re
import subprocess
import sys
from pathlib import Path

import sites
import tree
from sites import Site

# The mutated modules and their dependencies, lowest first.
MODULES = ["Base", "RESP", "HTTP", "Consensus", "DistributedSnapshot", "Storage", "Structures", "Database", "Node"]
TESTED = ("Commands", "Consensus", "Database", "DistributedSnapshot", "Node", "Restoring", "Scripting", "Storage")
TEST_TARGETS = [f"{module}Tests" for module in TESTED]
TEST_FOLDERS = [f"Tests/{name}" for name in (*TEST_TARGETS, "Support")] + ["docs/reference"]
SIMULATION_FOLDERS = [f"Simulations/{name}" for name in ("Differential", "Forms", "Scenarios")]
ERROR = re.compile(r"^(Sources/[^:\n]+):(\d+):(\d+): error: (.*)", re.MULTILINE)
# Both builds have the same options, so building the tests does not rebuild the product.
BUILD = ["swift", "build", "-c", "release", "-debug-info-format", "none", "-Xswiftc", "-enable-testing"]
# What each build makes, and the folders that its results depend on.
BUILDS = {
    "kvsim": (["--product", "kvsim"], ["Sources", "Simulations"]),
    "tests": (["--build-tests"], ["Sources", *SIMULATION_FOLDERS, *TEST_FOLDERS]),
}


def digest(root: Path, folders: list[str]) -> str:
    files = tree.read(root, *folders) | {"Package.swift": (root / "Package.swift").read_bytes()}
    return hashlib.sha256(repr(sorted(files.items())).encode()).hexdigest()


def product_digest(root: Path) -> str:
    """Changes whenever an earlier draw may no longer apply or compile."""
    return digest(root, [f"Sources/{module}" for module in MODULES])


def write_copy(root: Path, copy: Path, mutants: list[Site]) -> None:
    files = tree.read_package(root) | tree.read(root / tree.OVERLAY, "Sources")
    for file in {mutant.file for mutant in mutants}:
        files[file] = sites.render(files[file], [mutant for mutant in mutants if mutant.file == file])[0]
    files["Package.swift"] = tree.manifest(root, TEST_TARGETS, "")
    # Some tests compare the product with its documentation.
    tree.write(copy, files | tree.read(root, "docs"))


class CompileCheck:
    """Finds the mutants that don't compile, without the optimizer and without generating code."""

    def __init__(self, root: Path, directory: Path, candidates: list[Site]) -> None:
        self.root, self.copy, self.modules = root, directory / "tree", directory / "modules"
        self.candidates = candidates
        self.rejected: dict[str, str] = {}
        self.modules.mkdir(parents=True, exist_ok=True)
        write_copy(root, self.copy, [])
        for module in MODULES[:-1]:
            skip = "-experimental-skip-non-inlinable-function-bodies"
            self.compile(module, ["-emit-module", skip, "-o", f"{self.modules}/{module}.swiftmodule"], [])

    def compile(self, module: str, action: list[str], only: list[str]) -> list[tuple[str, ...]]:
        command = ["swiftc", "-frontend", *action, "-module-name", module, "-package-name", "tree", "-swift-version", "6"]
        command += ["-parse-as-library", "-suppress-warnings", "-diagnostic-style", "llvm", "-I", self.modules]
        command += ["-I", "Sources/CIntrinsics", "-Xllvm", "-sil-disable-pass=send-non-sendable"]
        for path in sorted((self.copy / "Sources" / module).rglob("*.swift")):
            file = str(path.relative_to(self.copy))
            command += ["-primary-file", file] if file in only else [file]
        result = subprocess.run(command, cwd=self.copy, capture_output=True, text=True, check=False)
        errors = ERROR.findall(result.stderr)
        if result.returncode and not (errors and only):
            sys.exit(f"{module} does not compile:\n{result.stderr[-4000:]}")
        return errors

    def valid(self) -> list[Site]:
        return [site for site in self.candidates if site.forms]

    def blame(self, file: str, line: int, column: int, message: str) -> Site:
        """The innermost mutant at an error, or else the nearest one in the same declaration."""
        mutants = [site for site in self.valid() if site.file == file]
        text, ranges = sites.render((self.root / file).read_bytes(), mutants)
        offset = sum(map(len, text.splitlines(keepends=True)[: line - 1])) + column - 1
        # These errors are reported where a dropped statement is missed, not where it was.
        is_missed = re.search("initializ|missing return|fall through", message) is not None
        suspects = []
        for site, (start, end) in zip(mutants, ranges):
            first, last = site.declaration_range
            growth = sum(b - a for other, (a, b) in zip(mutants, ranges) if other.declaration_range == (first, last))
            if start - (site.start - first) - growth <= offset <= end + (last - site.end) + growth:
                distance = max(start - offset, offset - end, 0)
                suspects.append(((is_missed and (site.operator != "drop", start > offset), distance, end - start), site))
        if not suspects:
            sys.exit(f"{self.copy}/{file}:{line}: no mutant explains this error: {message}")
        return min(suspects, key=lambda suspect: suspect[0])[1]

    def check(self, added: list[Site]) -> None:
        for module in MODULES:
            files = sorted({site.file for site in added if site.file.startswith(f"Sources/{module}/")})
            # Missing returns and uninitialized variables are found only after the type check has passed.
            for action in ("-typecheck", "-emit-sil"):
                pending = files
                while pending:
                    print(f"checking {len(pending)} files of {module} ({action})", file=sys.stderr)
                    write_copy(self.root, self.copy, self.valid())
                    outputs = ["-o", "/dev/null"] * len(pending) if action == "-emit-sil" else []
                    errors = self.compile(module, [action, *outputs], pending)
                    blamed = {}
                    for file, line, column, message in errors:
                        site = self.blame(file, int(line), int(column), message)
                        # Later errors of a declaration may follow from its first one.
                        blamed.setdefault((file, site.declaration_range), (site, message))
                    for site, message in blamed.values():
                        site.forms.pop(0)
                        if not site.forms:
                            self.rejected[site.id] = f"{site.file}:{site.line}: {site.operator}: {message}"
                    pending = sorted({file for file, _ in blamed})


def draw(root: Path, directory: Path, order: list[Site], count: int) -> tuple[list[Site], dict[str, str]]:
    """Returns the first `count` sites that compile, and the compiler's message for each site that was passed over."""
    checker = CompileCheck(root, directory, [])
    while (missing := count - len(checker.valid())) > 0 and len(checker.candidates) < len(order):
        # Some spare candidates usually save a second round.
        added = order[len(checker.candidates) :][: missing + missing // 10 + 5]
        checker.candidates += added
        checker.check(added)
    return checker.valid()[:count], checker.rejected


def built(copy: Path, name: str) -> str | None:
    """The digest of the copy's code, if the last build was of that code. Programs can differ although their code is the same."""
    stamp = copy / f".built-{name}"
    return stamp.read_text() if stamp.exists() and stamp.read_text() == digest(copy, BUILDS[name][1])[:12] else None


def forget(copy: Path, name: str) -> None:
    (copy / f".built-{name}").unlink(missing_ok=True)


def build(copy: Path, name: str) -> None:
    what, folders = BUILDS[name]
    forget(copy, name)
    with subprocess.Popen([*BUILD, *what], cwd=copy, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        for line in process.stdout:
            if line.startswith("[") or "error" in line:
                print(line, end="", file=sys.stderr)
    if process.returncode:
        sys.exit(f"the build in {copy} failed")
    (copy / f".built-{name}").write_text(digest(copy, folders)[:12])
