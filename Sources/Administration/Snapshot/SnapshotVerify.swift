import ArgumentParsing
import Base
import Client
import Consensus
import DistributedSnapshot
import Node
import Restoring

/// `kvctl snapshot verify DIR`: checks the files and the invariants of a consistent cut, or the log archive of a backup directory.
enum SnapshotVerify {
    static func verify(_ values: Values) throws(Failure) -> Int32 {
        let archives = try ArchiveDirectory.all(at: values[Tool.snapshotDirectory])
        if !archives.isEmpty { return try ArchiveSummary.verify(archives, isJSON: values[Tool.json]) }
        let snapshot = try SnapshotDirectory(values[Tool.snapshotDirectory], isQuiet: values[Tool.json], toleratesDamage: true)
        let result = CutVerification(snapshot.manifest, snapshot.parts, damaged: snapshot.damaged)
        if values[Tool.json] {
            Console.output(json(result) + "\n")
            return result.holds ? 0 : 1
        }
        for check in result.checks {
            Console.output("\(check.problems.isEmpty ? "ok    " : "FAILED") \(check.label) (\(check.count) \(check.items))\n")
            for problem in check.problems { Console.output("       \(problem)\n") }
        }
        let verdict: String = result.holds ? "passed verification" : "failed verification"
        Console.output("snapshot \(snapshot.manifest.id) \(verdict)\n")
        return result.holds ? 0 : 1
    }

    private static func json(_ result: CutVerification) -> String {
        let checks = result.checks.map { check in
            JSON.object([
                ("name", JSON.string(check.name)), ("items", JSON.string(check.items)), ("count", "\(check.count)"),
                ("problems", "[" + check.problems.map { JSON.string($0) }.joined(separator: ",") + "]"),
            ])
        }
        return JSON.object([("holds", "\(result.holds)"), ("checks", "[" + checks.joined(separator: ",") + "]")])
    }
}
