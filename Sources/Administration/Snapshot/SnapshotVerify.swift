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
        var text: String = ""
        for check in checks {
            text += "\(check.problems.isEmpty ? "ok    " : "FAILED") \(check.label) (\(check.count) \(check.items))\n"
            text += check.problems.map { "       \($0)\n" }.joined()
        }
        text += "snapshot \(snapshot.manifest.id) \(holds ? "passed" : "failed") verification\n"
        let list: [Fields] = checks.map { ["name": $0.name, "items": $0.items, "count": $0.count, "problems": $0.problems] }
        Report(["holds": holds, "checks": list], text: text).print(values)
        return holds ? 0 : 1
    }
}
