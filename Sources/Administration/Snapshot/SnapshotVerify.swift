import ArgumentParsing
import Base
import Client
import Consensus
import DistributedSnapshot
import Node
import Restoring

/// `kvctl snapshot verify DIR`: checks the files and the invariants of a consistent cut, or the log archive of a backup directory.
enum SnapshotVerify {
    static let deep: Flag = Flag(
        "deep", help: "Also load every node's database and compare its digest. Needs the RAM of a restore.")

    static func verify(_ values: Values) throws(Failure) -> Int32 {
        let backups = try ClusterBackup.all(at: values[Tool.snapshotDirectory])
        if !backups.isEmpty && values[deep] { throw .usage("--deep verifies one snapshot; name one of the subdirectories") }
        if !backups.isEmpty { return try ArchiveSummary.verify(backups, isJSON: values[Tool.json]) }
        let snapshot = try SnapshotDirectory(values[Tool.snapshotDirectory])
        let checks: [CutVerification.Check] = try SnapshotVerification(
            snapshot: snapshot, isDeep: values[deep], allowsLaggingShards: true, isQuiet: values[Tool.json]
        ).checks()
        let holds: Bool = checks.allSatisfy(\.problems.isEmpty)
        if values[Tool.json] {
            Console.output(json(checks, holds: holds) + "\n")
            return holds ? 0 : 1
        }
        for check in checks {
            Console.output("\(check.problems.isEmpty ? "ok    " : "FAILED") \(check.label) (\(check.count) \(check.items))\n")
            for problem in check.problems { Console.output("       \(problem)\n") }
        }
        let verdict: String = holds ? "passed verification" : "failed verification"
        Console.output("snapshot \(snapshot.manifest.id) \(verdict)\n")
        return holds ? 0 : 1
    }

    private static func json(_ results: [CutVerification.Check], holds: Bool) -> String {
        let checks = results.map { check in
            JSON.object([
                ("name", JSON.string(check.name)), ("items", JSON.string(check.items)), ("count", "\(check.count)"),
                ("problems", "[" + check.problems.map { JSON.string($0) }.joined(separator: ",") + "]"),
            ])
        }
        return JSON.object([("holds", "\(holds)"), ("checks", "[" + checks.joined(separator: ",") + "]")])
    }
}
