import Base
import Client
import Database
import Glibc

/// The schedule's `LogArchiver` for each shard. An unsharded cluster has one.
final class ShardArchivers {
    /// How long the schedule waits for the archivers when it starts and when it stops.
    private static let waitMax: Nanoseconds = .milliseconds(2_000)

    private let clusterID: ClusterID
    private let backups: String
    private let isJSON: Bool
    /// By shard.
    private var archivers: [LogArchiver] = []
    /// The last snapshot had a shard that was not discovered in time, and so has no archiver.
    private(set) var lacksShard: Bool = false

    init(_ clusterID: ClusterID, in backups: String, isJSON: Bool) {
        self.clusterID = clusterID
        self.backups = backups
        self.isJSON = isJSON
    }

    var statuses: [(shard: ShardID, status: LogArchiver.Status)] { archivers.enumerated().map { (ShardID($0), $1.status) } }

    var statusReaders: [BackupReporter.ArchiveStatus] { archivers.map(\.statusReader) }

    var needsSnapshot: Bool { archivers.contains(where: \.status.needsSnapshot) }

    /// The identity under which each shard is being archived, where that is known.
    var identities: [ShardID: UInt64] {
        Dictionary(uniqueKeysWithValues: statuses.compactMap { shard, status in status.identity.map { (shard, $0) } })
    }

    /// Starts the missing archivers, and waits briefly for their first attempts, so that the next snapshot lies within the archives.
    func start(for cluster: ClusterFile) throws(Failure) {
        for shard in cluster.settledShards.dropFirst(archivers.count) {
            archivers.append(try LogArchiver(cluster, shard: shard, clusterID, in: backups, isJSON: isJSON))
        }
        wait { $0.hasStarted }
    }

    /// Returns whether an archive needs this snapshot.
    func snapshotBegins() -> Bool { archivers.map { $0.snapshotBegins() }.contains(true) }

    /// Only a verified snapshot proves that a shard was removed.
    func snapshotStored(bytes: Int, shardCount: Int) {
        lacksShard = archivers.count < shardCount
        while archivers.count > shardCount { archivers.removeLast().stop() }
        for archiver in archivers { archiver.snapshotStored(bytes: bytes) }
    }

    /// First lets every archive pass the newest archived entry, so that `--until latest` includes all writes so far.
    func stop() {
        if archivers.count > 1 {
            let now: Instant = monotonicNow()
            wait { $0.problem != nil || $0.caughtUpAt.map { $0 > now } ?? false }
            let newest: WallTime? = statuses.compactMap(\.status.archivedTime).max()
            wait { $0.problem != nil || $0.archivedTime?.microseconds ?? 0 > newest?.microseconds ?? 0 }
        }
        for archiver in exchange(&archivers, with: []) { archiver.stop() }
    }

    private func wait(until isDone: (LogArchiver.Status) -> Bool) {
        let deadline: Instant = monotonicNow() + Self.waitMax
        while !archivers.allSatisfy({ isDone($0.status) }) && monotonicNow() < deadline { poll(nil, 0, 5) }
    }
}
