import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Restoring
import Storage

/// `kvctl snapshot restore DIR`: creates the data directory of a new cluster from a snapshot.
enum SnapshotRestore {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        if values[RemoteRestore.flag] { return try RemoteRestore.run(values) }
        let path: String = values[Tool.snapshotDirectory]
        Remote.warnIfMeant(by: path, advice: "For a remote, add --from-remote")
        if let point = try ArchiveRestore.point(values) { return try ArchiveRestore.run(path, values, to: point) }
        if try !ArchiveDirectory.all(at: path).isEmpty {
            throw Failure(
                "'\(path)' is not a snapshot, but holds scheduled ones. Add '--until latest' to restore every archived write, or "
                    + "'--until TIME', or name one of its snapshots")
        }
        return try restore(path, values)
    }

    static func restore(_ path: String, _ values: Values) throws(Failure) -> Int32 {
        if values[ifGiven: Tool.shard] != nil {
            throw .usage("all shards are restored together; use --shard only with --until-index")
        }
        let isQuiet: Bool = values[Tool.json]
        var cluster: RestoredCluster = try RestoredCluster(values)
        let snapshot: SnapshotDirectory = try SnapshotDirectory(path)
        var shards: [RestoreReport.Shard] = []
        var audit: ChannelAudit = ChannelAudit()
        for shard in snapshot.manifest.shards {
            let parts: SnapshotParts = try snapshot.parts(of: shard, isQuiet: isQuiet, toleratesDamage: true)
            parts.add(to: &audit)
            if let problem = audit.contradictions.first {
                throw Failure("can't restore '\(snapshot.path)': \(RestorationError.inconsistentCut(problem))")
            }
            let restoration: Restoration = try parts.restore(allowsMissing: values[Tool.allowPartial])
            // The size of the state in the source part is an estimate for each new state file.
            let source: StoredPart? = parts.files.first { $0.part.nodeIncarnation.node == restoration.source }
            try cluster.add(
                restoration.machine, voters: parts.files.first?.header.configuration.voters.count,
                shardCount: snapshot.manifest.shardCount, stateBytes: Int(clamping: source?.part.summary.stateBytes ?? 0))
            shards.append(RestoreReport.Shard(restoration))
        }
        do throws(RestorationError) { try cluster.verification.require() } catch {
            throw Failure("can't restore '\(snapshot.path)': \(error)")
        }
        try cluster.finish()
        RestoreReport(snapshot: snapshot, shards: shards, cluster: cluster).report.print(values)
        return 0
    }
}
