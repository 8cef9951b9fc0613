"""Combines the results of the simulator and the unit tests into rates and a list of survivors."""

from collections import Counter
from pathlib import Path

from trials import PENDING, Journal

VERDICTS = ("simulator", "tests", "survived", "pending", "equivalent")


def read_equivalent(path: Path) -> dict[str, str]:
    if not path.is_file():
        raise SystemExit(f"there is no file {path}")
    rows = [line.split(maxsplit=1) for line in path.read_text().splitlines() if line.strip() and not line.startswith("#")]
    for row in rows:
        if len(row) < 2:
            raise SystemExit(f"{path}: {row[0]} has no reason; write one mutant per line, as 'ID REASON'")
    return dict(rows)


def verdict(row: dict) -> str:
    # A mutant that fails a check changes behaviour, whatever the list of equivalent mutants says.
    for stage in ("simulator", "tests"):
        if row[stage] and row[stage]["state"] == "caught":
            return stage
    if row["reason"]:
        return "equivalent"
    is_finished = row["tests"] and PENDING not in (row["simulator"]["state"], row["tests"]["state"])
    return "survived" if is_finished else "pending"


def totals(rows: list[dict]) -> dict:
    counts = Counter(row["verdict"] for row in rows)
    relevant = len(rows) - counts["equivalent"]
    caught = {"simulatorRate": counts["simulator"], "combinedRate": counts["simulator"] + counts["tests"]}
    rates = {name: count / relevant if relevant else None for name, count in caught.items()}
    return {"mutants": len(rows)} | {name: counts[name] for name in VERDICTS} | rates


def summarize(mutants: list[dict], simulator: Journal, tests: Journal, equivalent: dict[str, str]) -> dict:
    rows = []
    for mutant in (mutant for mutant in mutants if mutant["id"] in simulator.mutants):
        name = mutant["id"]
        row = mutant | {"simulator": simulator.mutants[name], "tests": tests.mutants.get(name), "reason": equivalent.get(name)}
        rows.append(row | {"module": mutant["file"].split("/")[1], "verdict": verdict(row)})

    def grouped(field: str) -> dict:
        return {key: totals([row for row in rows if row[field] == key]) for key in sorted({row[field] for row in rows})}

    probes = [(journal.name, probe) for journal in (simulator, tests) for probe in journal.probes.values()]
    return {
        "total": totals(rows),
        "notMeasured": len(mutants) - len(rows),
        "byModule": grouped("module"),
        "byOperator": grouped("operator"),
        "caughtBy": dict(Counter(row["simulator"]["how"] for row in rows if row["verdict"] == "simulator").most_common()),
        "failsUnmutated": [f"{stage} {probe['name']}: {probe['message']}" for stage, probe in probes if "how" in probe],
        "mutants": rows,
    }


def describe(row: dict) -> str:
    def short(text: str) -> str:
        return text if len(text) <= 140 else text[:137] + "..."

    return f"{row['id']} {row['file'].removeprefix('Sources/')}:{row['line']}  {short(row['before'])}  ->  {short(row['after'])}"


def outcome(result: dict) -> str:
    if result["state"] == "caught":
        return f"caught by {result['by']} ({result['how']})"
    changed = f", {result['changed']} with another hash" if result["changed"] else ""
    return result["state"] + (f" ({result['runs']} runs{changed})" if result["runs"] else "")


def print_text(summary: dict, lists_all: bool) -> None:
    for kind in VERDICTS:
        rows = [row for row in summary["mutants"] if row["verdict"] == kind]
        if rows and (lists_all or kind != "simulator"):
            print(f"{kind}:")
            for row in sorted(rows, key=lambda row: (row["file"], row["line"])):
                notes = [f"{stage}: {outcome(row[stage])}" for stage in ("simulator", "tests") if row[stage]]
                notes += [f"listed as equivalent: {row['reason']}"] if row["reason"] else []
                print(f"  {describe(row)}\n      {'; '.join(notes)}")
            print()
    headings = ["mutants", *VERDICTS, "simulator %", "combined %"]
    print(" " * 20 + "".join(f"{heading:>12}" for heading in headings))
    for table in (summary["byModule"], summary["byOperator"], {"total": summary["total"]}):
        for name, numbers in table.items():
            cells = ("-" if n is None else f"{100 * n:.1f}" if isinstance(n, float) else n for n in numbers.values())
            print(f"{name:20}" + "".join(f"{cell:>12}" for cell in cells))
        print()
    print("The simulator's catches: " + (", ".join(f"{how} {count}" for how, count in summary["caughtBy"].items()) or "none"))
    if summary["notMeasured"]:
        print(f"{summary['notMeasured']} mutants have no result for this build and number of seeds.")
    for line in summary["failsUnmutated"]:
        print(f"Not used, because it fails without a mutant: {line}")
