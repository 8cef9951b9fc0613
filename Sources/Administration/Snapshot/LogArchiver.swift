import Base
import Client
import Consensus
import Database
import Glibc
import Posix
import Restoring
import Synchronization

/// Copies one shard's committed log into its archive. It has a thread of its own, so that it keeps up while the schedule downloads and
/// verifies a snapshot. A failure is reported once and retried; it never stops the snapshots.
final class LogArchiver {
    /// What the schedule and the thread tell each other.
    struct Status {
        /// The last entry that is durable in the archive.
        var archivedIndex: LogIndex?
        /// The causal time of the entries that this process has archived.
        var archivedTime: WallTime?
        /// When the last attempt began that left nothing to fetch.
        var caughtUpAt: Instant?
        /// The same for the entries in sealed files.
        var sealedAt: Instant?
        /// Since when the shard's log contradicts the archive.
        var divergedAt: Instant?
        /// `ArchiveDirectory.identity`, once the archive is open.
        var identity: UInt64?
        let startedAt: Instant = monotonicNow()
        /// When the archive last had the whole log, as far as this process knows.
        var completeAt: Instant { caughtUpAt ?? startedAt }
        /// Why the archive does not advance.
        var problem: String?
        /// The archive has started or skipped entries, so no snapshot leads into its newest entries. Or the shards have changed.
        var needsSnapshot: Bool = false
        /// Free disk space that the archive leaves for snapshots.
        var reserveBytes: Int = LogArchiver.reserveBytesMin
        var hasStarted: Bool = false
        fileprivate var wantsNewFile: Bool = false
        fileprivate var isStopping: Bool = false
    }

    fileprivate final class Shared: Sendable {
        let status: Mutex<Status> = Mutex(Status())
    }

    private static let reserveBytesMin: Int = 64 << 20
    private let shared: Shared = Shared()
    private let thread: WorkerThread<Void>

    /// Starts archiving.
    init(_ cluster: ClusterFile, shard: ShardID, _ clusterID: ClusterID, in backups: String, isJSON: Bool)
        throws(Failure)
    {
        do throws(PosixError) {
            thread = try WorkerThread(name: "kvctl archive", capacity: 1) { [shared] in
                ArchiveLoop(cluster, shard, clusterID, backups, shared, isJSON: isJSON).run()
            }
        } catch { throw Failure("can't start archiving: \(error)") }
        _ = thread.post(())
    }

    var status: Status { shared.status.withLock { $0 } }

    /// Starts a new file, so that the log before this snapshot can be deleted separately. Returns whether the archive needs this
    /// snapshot.
    func snapshotBegins() -> Bool {
        shared.status.withLock { status in
            defer { (status.wantsNewFile, status.needsSnapshot) = (true, false) }
            return status.needsSnapshot
        }
    }

    /// Reads `status` from another thread.
    var statusReader: BackupReporter.ArchiveStatus { { [shared] in shared.status.withLock { $0 } } }

    /// Also seals the entries that lead past the snapshot, so that the remote gets them together with it.
    func snapshotStored(bytes: Int) {
        shared.status.withLock { status in
            status.reserveBytes = max(Self.reserveBytesMin, 2 * bytes)
            status.wantsNewFile = true
        }
    }

    /// Fetches once more, and ends the thread.
    func stop() {
        shared.status.withLock { $0.isStopping = true }
        thread.stop()
    }
}

/// The archiver's thread.
private final class ArchiveLoop {
    /// The pause when the archive has caught up. It bounds the lag and the number of fsyncs.
    private static let pollInterval: Nanoseconds = .milliseconds(100)
    /// The pause after a failure that was reported.
    private static let retryInterval: Nanoseconds = .milliseconds(1_000)
    /// A shorter failure, such as an election, is not reported.
    private static let reportDelay: Nanoseconds = .milliseconds(3_000)
    /// How long a leader's log may be shorter than the archive. A deposed leader steps down much sooner.
    private static let shortLogGrace: Nanoseconds = .milliseconds(30_000)
    /// A single shard that has lost entries learns that from the others within this time, and then refuses to serve its log.
    private static let rollbackGrace: Nanoseconds = .milliseconds(5_000)
    private static let diverged: Failure = Failure("the log does not continue the archive: it has lost committed entries")
    private static let newLogEnd: LogIndex = LogIndex(10_000)

    private let source: LogSource
    private let clusterID: ClusterID
    private let backups: String
    private let shared: LogArchiver.Shared
    private let isJSON: Bool
    private var writer: ArchiveWriter?
    /// Whether the archive's last entry was compared with the cluster's since the last failure.
    private var isCompared: Bool = false
    /// Those of the directory's snapshots, and the one that is being archived.
    private var histories: [HistoryID]
    private var shortSince: Instant?
    private var differentSince: Instant?
    private var failingSince: Instant?
    private var hasReported: Bool = false
    /// The number of shards, as the leader last reported it.
    private var shardCount: Int

    init(
        _ cluster: ClusterFile, _ shard: ShardID, _ clusterID: ClusterID, _ backups: String, _ shared: LogArchiver.Shared,
        isJSON: Bool
    ) {
        source = LogSource(cluster, shard: shard)
        histories = shard == .first ? (try? ScheduledSnapshot.all(in: backups, of: clusterID))?.compactMap(\.history) ?? [] : []
        shardCount = cluster.settledShards.count
        self.clusterID = clusterID
        self.backups = backups
        self.shared = shared
        self.isJSON = isJSON
    }

    private var status: LogArchiver.Status { shared.status.withLock { $0 } }

    func run() {
        while !status.isStopping {
            let pause: Nanoseconds = attempt()
            shared.status.withLock { $0.hasStarted = true }
            let deadline: Instant = monotonicNow() + pause
            while monotonicNow() < deadline && !status.isStopping { poll(nil, 0, 25) }
        }
        if source.isConnected { _ = attempt() }
        do throws(Failure) { try writer?.close() } catch { warn(error.message) }
    }

    /// Returns how long to wait before the next attempt.
    private func attempt() -> Nanoseconds {
        do throws(Failure) {
            let began: Instant = monotonicNow()
            let hasMore: Bool = try step()
            if !hasMore && isCompared { shared.status.withLock { $0.caughtUpAt = began } }
            if hasReported { inform("archiving the log again") }
            (failingSince, hasReported) = (nil, false)
            shared.status.withLock { [index = writer?.next?.previous] in ($0.archivedIndex, $0.problem) = (index, nil) }
            return hasMore ? Nanoseconds(0) : Self.pollInterval
        } catch {
            let since: Instant = failingSince ?? monotonicNow()
            failingSince = since
            isCompared = false
            if error != Self.diverged {
                shortSince = nil
                differentSince = nil
                shared.status.withLock { $0.divergedAt = nil }
            }
            // The cluster may be lost, so the remote needs the last entries now. `sealIfDue` reports it if this fails.
            try? writer?.seal()
            shared.status.withLock { $0.problem = error.message }
            if !hasReported && monotonicNow() - since >= Self.reportDelay {
                warn("can't archive the log, snapshots continue: \(error.message)")
                hasReported = true
            }
            return hasReported ? Self.retryInterval : Self.pollInterval
        }
    }

    /// Archives one reply. Returns whether more is waiting.
    private func step() throws(Failure) -> Bool {
        guard let writer else {
            // A cluster that can't serve its log gets no archive directory.
            let position: LogSource.Page = try source.position()
            let identity: UInt64 = position.identity
            if identity == 0 && source.shard != .first {
                throw Failure("node \(position.node) has not joined the sharded cluster yet")
            }
            if identity == 0 { try BackupDirectory.requireOneShard(in: backups, of: clusterID, node: position.node) }
            try requireSameHistory(position)
            writer = try ArchiveWriter(.init(clusterID: clusterID, shard: source.shard, identity: identity), in: backups)
            shared.status.withLock { $0.identity = identity }
            if let next = writer?.next { inform("archiving the log in '\(writer?.path ?? "")', resuming at entry \(next)") }
            return try step()
        }
        if writer.hasLostFile {
            warn("the newest file of '\(writer.path)' was deleted; fetching its entries again")
            self.writer = nil
            isCompared = false
            return true
        }
        if shared.status.withLock({ exchange(&$0.wantsNewFile, with: false) }) { try writer.seal() }
        try writer.sealIfDue(reserveBytes: status.reserveBytes)
        if exchange(&writer.hasLostSealedFile, with: false) { shared.status.withLock { $0.needsSnapshot = true } }
        if writer.isSealed { shared.status.withLock { $0.sealedAt = $0.caughtUpAt } }
        if let free = writer.freeBytes, free < status.reserveBytes {
            throw Failure(
                "the disk of '\(backups)' has \(byteSize(Int64(free))) free, below the \(byteSize(Int64(status.reserveBytes))) "
                    + "reserved for snapshots. Free disk space, or lower --keep")
        }
        guard let next = writer.next else {
            try restart(writer, at: start(of: try checked(source.position(), writer)))
            inform("archiving the log in '\(writer.path)' from entry \(writer.next ?? .zero)")
            return false
        }
        if !isCompared, let last = writer.last {
            let page: LogSource.Page = try checked(source.page(from: last.index), writer)
            if isDifferentLog(page, last: last) { return try reportDivergence(writer) }
            if page.entries.isEmpty && page.firstIndex <= last.index { return false }
        }
        let page: LogSource.Page = try checked(source.page(from: next), writer)
        if isShort(page, of: next.previous) { return try reportDivergence(writer) }
        isCompared = page.commitIndex >= next.previous
        if isCompared { shared.status.withLock { $0.divergedAt = nil } }
        if let last = page.entries.last {
            try writer.append(page.entries)
            if let time = page.entries.last(where: { $0.kind == .command })?.causalTime {
                shared.status.withLock { $0.archivedTime = max(time, $0.archivedTime ?? time) }
            }
            return last.index < page.commitIndex
        }
        if page.firstIndex <= next || page.appliedIndex < next { return false }
        try restart(writer, at: page.appliedIndex.next)
        warn(
            "gap in the log archive: entries \(next) to \(page.appliedIndex) are missing, because the nodes compacted their logs "
                + "before those were archived. No point in the gap can be restored; taking a snapshot now")
        return true
    }

    /// Rejects a reply from a shard with another identity. If that is the shard's current one, the next attempt opens its archive.
    private func checked(_ page: LogSource.Page, _ writer: ArchiveWriter) throws(Failure) -> LogSource.Page {
        try requireSameHistory(page)
        let isLeader: Bool = page.leader == page.node
        if isLeader && page.identity != 0 && page.shardCount != shardCount {
            shardCount = page.shardCount
            if source.shard == .first { shared.status.withLock { $0.needsSnapshot = true } }
        }
        if page.identity == writer.name.identity { return page }
        // A follower may not have applied yet the entry that gave the shard its identity.
        if isLeader || writer.name.identity == 0 {
            try writer.close()
            self.writer = nil
        }
        throw Failure("node \(page.node) does not have the log that '\(writer.path)' holds")
    }

    /// Where a new archive begins. A shard that was just added may already be in a snapshot, so its short log is taken whole.
    private func start(of page: LogSource.Page) -> LogIndex {
        let isNew: Bool = source.shard != .first && page.firstIndex == LogIndex(1) && page.appliedIndex < Self.newLogEnd
        return isNew ? page.firstIndex : page.appliedIndex.next
    }

    private func restart(_ writer: ArchiveWriter, at index: LogIndex) throws(Failure) {
        try writer.skip(to: index)
        shared.status.withLock { $0.needsSnapshot = true }
    }

    // MARK: a cluster that has lost committed entries

    private func isDifferentLog(_ page: LogSource.Page, last: Entry) -> Bool {
        page.entries.first.map { $0 != last } ?? isShort(page, of: last.index)
    }

    private func isShort(_ page: LogSource.Page, of index: LogIndex) -> Bool {
        shortSince = page.leader == page.node && page.commitIndex < index ? shortSince ?? monotonicNow() : nil
        return shortSince.map { monotonicNow() - $0 > Self.shortLogGrace } ?? false
    }

    private func requireSameHistory(_ page: LogSource.Page) throws(Failure) {
        // A node that resyncs has none yet. Another shard's new log gets an archive of its own.
        guard source.shard == .first, page.history.isNamed else { return }
        guard histories.allSatisfy(page.history.mayContinue) else { throw divergence(since: monotonicNow()) }
        histories = [page.history]
    }

    private func reportDivergence(_ writer: ArchiveWriter) throws(Failure) -> Bool {
        let since: Instant = differentSince ?? monotonicNow()
        differentSince = since
        if writer.name.identity != 0 && monotonicNow() - since < Self.rollbackGrace { return false }
        throw divergence(since: since)
    }

    /// Asks for a snapshot. Once that is verified, the schedule sets the earlier snapshots and all archives aside.
    private func divergence(since: Instant) -> Failure {
        shared.status.withLock { status in
            if status.divergedAt != nil { return }
            status.needsSnapshot = true
            status.divergedAt = since
        }
        return Self.diverged
    }

    // MARK: output

    private var prefix: String { shardCount > 1 || source.shard != .first ? "shard \(source.shard): " : "" }

    private func inform(_ line: String) { SnapshotSchedule.log(prefix + line, isJSON: isJSON) }
    private func warn(_ line: String) { SnapshotSchedule.warn(prefix + line) }
}
