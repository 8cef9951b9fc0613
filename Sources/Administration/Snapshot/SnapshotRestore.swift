import ArgumentParsing
import Base
import Client
import Consensus
import Database
import DistributedSnapshot
import Node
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
        let isQuiet = values[Tool.json]
        let target = try RestoreTarget(values[Tool.data])
        let snapshot = try SnapshotDirectory(path)
        let clusterID = try ClusterUp.generateClusterID()
        var cluster: ClusterFile?
        var across: CrossShardVerification = CrossShardVerification()
        var shards: [RestoreReport.Shard] = []
        for shard in snapshot.manifest.shards {
            let parts: SnapshotParts = try snapshot.parts(of: shard, isQuiet: isQuiet, toleratesDamage: true)
            let layout: ClusterFile = if let cluster { cluster } else { try newCluster(like: parts, clusterID, values) }
            cluster = layout
            let restoration: Restoration = try parts.restore(allowsMissing: values[Tool.allowPartial])
            across.add(restoration.machine)
            // The size of the state in the source part is an estimate for each new state file.
            let source: StoredPart? = parts.files.first { $0.part.nodeIncarnation.node == restoration.source }
            let bytes: Int = try target.writeShard(
                restoration.machine, of: layout, clusterID: clusterID,
                stateBytes: Int(clamping: source?.part.summary.stateBytes ?? 0), isQuiet: isQuiet)
            shards.append(RestoreReport.Shard(restoration, bytes: bytes))
        }
        guard let cluster else { unreachable("a snapshot has at least one shard") }
        do throws(RestorationError) { try across.require() } catch { throw Failure("can't restore '\(snapshot.path)': \(error)") }
        try target.finish(cluster)
        let report: RestoreReport = RestoreReport(
            snapshot: snapshot, shards: shards, cluster: cluster, path: values[Tool.data], account: target.account,
            startHint: target.startHint)
        Console.output(isQuiet ? report.json : report.text)
        return 0
    }

    /// By default, every shard gets as many nodes as the first one had voters.
    private static func newCluster(like parts: SnapshotParts, _ id: ClusterID, _ values: Values) throws(Failure) -> ClusterFile {
        let request: ClusterFile.Request = ClusterFile.Request(
            nodes: values[ifGiven: Tool.restoredNodes] ?? parts.files.first?.header.configuration.voters.count,
            shards: parts.directory.manifest.shardCount, clientPort: values[ifGiven: Tool.clientPort],
            peerPort: values[ifGiven: Tool.peerPort])
        return try ClusterFile(request, clusterID: id)
    }
}
