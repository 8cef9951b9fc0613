import Base
import Consensus
import Database
import RESP
import Storage

/// Tracks free disk space and decides which writes to refuse.
///
/// A node reserves the space for its next state file, because only that lets it shorten its log. When no quorum has its reserve, writes that may
/// grow the data are refused; reads, deletes and expiry continue. Writes resume by themselves when there is space (`SpaceReclaimer`).
final class DiskSpace: NodeComponent {
    private static let checkInterval: Nanoseconds = .milliseconds(1_000)
    private static let reserveMin: UInt64 = 1 << 20
    /// The most bytes that may wait for a new log segment. Above this, the node exits.
    private static let pendingBytesMax: Int = 256 << 20

    private let context: NodeContext
    private let disk: Disk
    private let transport: PeerTransport
    private let replica: Replica
    private let store: StateFileStore
    private let archive: SnapshotArchive
    private let otherShards: ShardLinks?
    /// The reserves of other shards' nodes on this node's file system, at the last measurement.
    private var otherShardsReserve: UInt64 = 0
    /// This node's free space and reserve.
    private(set) var own: DiskSpaceReport = DiskSpaceReport()
    private(set) var refused: RefusedWrites = .nothing
    /// Why writes are refused. A node that it names may have disconnected since.
    private var refusalReason: String = ""
    /// The log's next segment could not be created.
    private var lacksSegment: Bool = false
    private var checkAt: Instant?
    /// `WriteAheadLog.writtenBytes` at the last measurement.
    private var writtenAtMeasurement: Int = 0
    /// The `WriteAheadLog.writtenBytes` at which the last measurement is out of date.
    private var writtenAtExpiry: Int = .max
    /// `WriteAheadLog.diskBytes` at the last measurement.
    private var logBytesAtMeasurement: Int = 0
    /// `WriteAheadLog.writtenBytes` when the log ran out of segments; nil while it has one.
    private var writtenAtStall: Int?
    private var hasLoggedExhaustion: Bool = false
    private let innerArguments: Arguments = Arguments()

    init(
        _ context: NodeContext, _ disk: Disk, _ transport: PeerTransport, _ replica: Replica, _ store: StateFileStore,
        _ archive: SnapshotArchive, otherShards: ShardLinks? = nil
    ) {
        self.context = context
        self.disk = disk
        self.transport = transport
        self.replica = replica
        self.store = store
        self.archive = archive
        self.otherShards = otherShards
    }

    var deadline: Instant { checkAt ?? .never }

    /// Whether the next periodic measurement would come too late: a burst of writes can fill a small disk before it.
    var wantsMeasurement: Bool { disk.log.writtenBytes >= writtenAtExpiry }

    /// Takes the driver's measurement of free space. There are several per second.
    func measured(free: UInt64, fileSystem: UInt64) {
        (own.free, own.fileSystem) = (free + UInt64(archive.noteMeasurement()), fileSystem)
        logBytesAtMeasurement = disk.log.diskBytes
        let segmentBytes: Int = context.options.log.segmentBytes
        // Writes before the next measurement need space both in the log and in the state file.
        let growth: Int = disk.log.writtenBytes - writtenAtMeasurement
        writtenAtMeasurement = disk.log.writtenBytes
        own.needed = DiskSpace.reserveMin + UInt64(stateFileReserve + min(replica.usedMemory, segmentBytes) + 4 * growth)
        otherShards?.ownResources.disk = own
        otherShardsReserve = UInt64(
            clamping: otherShards?.sum { $0.disk.fileSystem == fileSystem ? Int(clamping: $0.disk.needed) : 0 } ?? 0)
        if lacksSegment && free > own.needed + UInt64(segmentBytes) { checkAt = context.now.instant }
        dropSnapshotPartsForReserve()
        writtenAtExpiry = disk.log.writtenBytes + max(Int(DiskSpace.reserveMin), spareBytes / 8)
        store.logAllowance = logAllowance
        store.logSpaceBytes = spareBytes + disk.log.diskBytes - replica.usedMemory
        evaluate()
    }

    /// The log holds up to three intervals: between the two files, after the newer one, and while the next is written. Each gets half
    /// the size of the state, or down to a quarter if a snapshot part would not fit otherwise, or if the log, three files and a
    /// part would exceed five times the state (docs/guides/sizing.md).
    private var logAllowance: Int {
        let state: Int = replica.usedMemory
        let parts: Int = archive.jobs.reduce(archive.partBytes) { $0 + $1.writer.byteCount }
        let segments: Int = context.options.log.recycledSegmentsMax + 2
        let fixed: Int = 6 * context.options.stateFiles.logBytesMin + segments * context.options.log.segmentBytes
        let available: Int = spareBytes + disk.log.diskBytes + parts - state - fixed
        let withinRule: Int = 5 * state - 4 * max(store.newest?.byteCount ?? 0, store.writingBytes)
        return min(state / 2, max(state / 4, min(available, withinRule) / 3))
    }

    /// This node's share of the free space that no reserve needs; negative if that is short.
    private var spareBytes: Int { (Int(min(own.free, 1 << 60)) - Int(min(deniedToSnapshots, 1 << 60))) / nodesOnDisk }

    private var nodesOnDisk: Int { 1 + transport.peers.count { $0.diskSpace.fileSystem == own.fileSystem } }

    /// Whether the node can afford to keep an old file and its log for a peer until the next file is complete.
    var hasRoomForTransfers: Bool { own.fileSystem != 0 && spareBytes > 2 * store.logGrowthMax + store.displacedBytes }

    /// Whether new state files would free enough space to be worth writing the whole state.
    var gainsFromStateFile: Bool {
        if own.level == .exhausted || store.files.count < 2 || store.mayShrink { return true }
        let closed: Int = disk.log.closedSegmentBytes
        return closed > 0 && closed >= min(replica.usedMemory / 8, -spareBytes)
    }

    /// The disk space reserved for state files. Two are kept besides the one being written, and the log can't be compacted
    /// without them.
    private var stateFileReserve: Int {
        let state: Int = replica.usedMemory
        if store.files.count < 2 { return max(state, state * (3 - store.files.count) - store.writingBytes) }
        // The file after the one that is being written gets the space of the oldest.
        let forNext: Int = max(0, state - store.files[0].byteCount)
        return min(state, max(0, state - store.writingBytes - store.displacedBytes) + forNext)
    }

    /// The sum of the reserves of all nodes on a file system.
    func reserve(on report: DiskSpaceReport) -> UInt64 {
        ([own] + transport.peers.map(\.diskSpace)).reduce(report.fileSystem == own.fileSystem ? otherShardsReserve : 0) {
            $0 + ($1.fileSystem == report.fileSystem ? $1.needed : 0)
        }
    }

    /// Handles the failure to create a log segment. Returns false if the operation was something else.
    func segmentRefused(_ operation: UInt64, _ reason: String) -> Bool {
        guard disk.log.segmentRefused(operation) else { return false }
        if !context.lifecycle.isIncarnationDurable { exitForLackOfSpace(reason) }
        // If dropping snapshot parts may help, the log tries once more before the node counts as low on space.
        let partBytes: Int = archive.partBytes
        dropSnapshotPartsForReserve()
        if archive.partBytes == partBytes { lacksSegment = true }
        checkAt = context.now.instant + DiskSpace.checkInterval
        evaluate()
        return true
    }

    private func exitForLackOfSpace(_ reason: String) {
        context.log(
            .error,
            "no space left: \(reason); the node stops so that nothing acknowledged is lost; free space and start it again")
        context.effects.exit = Node.diskFailed
    }

    /// Runs the periodic check if it is due. Returns whether the node should try to reclaim space now.
    func runDueCheck() -> Bool {
        guard let due = checkAt, due <= context.now.instant else { return false }
        checkAt = own.level == .sufficient && refused == .nothing ? nil : context.now.instant + DiskSpace.checkInterval
        disk.log.allowNewSegments()
        if disk.log.isSpareReady { lacksSegment = false }
        if disk.log.pendingBytes > DiskSpace.pendingBytesMax {
            exitForLackOfSpace("\(disk.log.pendingBytes) bytes are waiting to be written to the log")
            return false
        }
        evaluate()
        if own.level == .exhausted && !hasLoggedExhaustion {
            hasLoggedExhaustion = true
            context.log(
                .error,
                "no space left for the next log segment: the node is stalled until space is freed. Free space, or delete data"
            )
        }
        return own.level != .sufficient
    }

    /// The free space without the segments that were created since it was measured. Otherwise each evaluation would give the log the
    /// same space again, and a log that fills the disk can't write the records that compact it.
    private var remainingBytes: UInt64 { own.free - min(own.free, UInt64(max(0, disk.log.diskBytes - logBytesAtMeasurement))) }

    /// Recomputes this node's disk space level, and which writes are refused.
    func evaluate() {
        let (before, shared, log) = (own.level, reserve(on: own), disk.log)
        let remaining: UInt64 = remainingBytes
        // With enough space, the log asks for the segment that it lacks at the end of this turn.
        let isOutOfSegments: Bool = log.isOutOfSegments && (before != .sufficient || lacksSegment)
        // Another attempt to create a segment does not end a stall until it has succeeded.
        let isBlocked: Bool = isOutOfSegments || writtenAtStall == log.writtenBytes && !log.isSpareReady
        writtenAtStall = isBlocked ? log.writtenBytes : nil
        disk.noteLog(isBlocked: isBlocked)
        if isBlocked {
            own.level = .exhausted
        } else {
            // Hysteresis: a disk that was low needs 25 % more than the reserve to count as sufficient again.
            let wanted: UInt64 = before == .sufficient ? shared : shared + shared / 4
            own.level = own.fileSystem != 0 && remaining < wanted || lacksSegment ? .low : .sufficient
        }
        log.keepsFewSpares = own.level != .sufficient
        // The log must not take the space of the next state file. If that file does not fit anyway, the log may have the rest, so that
        // clients can delete data.
        let free: Int = Int(clamping: remaining)
        let forLog: Int = free >= replica.usedMemory - store.writingBytes ? max(0, free - stateFileReserve) : free
        log.segmentsAllowed = own.level == .sufficient || own.fileSystem == 0 ? nil : forLog / context.options.log.segmentBytes
        if own.level != before {
            checkAt = checkAt ?? context.now.instant
            context.isTurnWanted = true
            let numbers: String = "\(remaining >> 20) MiB are free, the reserve is \((shared >> 20) + 1) MiB, and \(usageText)"
            if own.level == .sufficient {
                hasLoggedExhaustion = false
                context.log(.notice, "the disk has enough free space again: \(numbers)")
            } else if before == .sufficient {
                context.log(.warning, "the disk is nearly full: \(numbers). Free space, or delete data")
            }
        }
        evaluateCluster()
    }

    /// Refuses writes only if no quorum has enough disk space, so a minority with full disks does not stop the cluster.
    private func evaluateCluster() {
        let worst: DiskSpaceReport.Level = transport.connectedPeers.reduce(own.level) { max($0, $1.diskSpace.level) }
        var wanted: RefusedWrites = .nothing
        if worst != .sufficient, !hasQuorum(atWorst: .sufficient) { wanted = .growing }
        if worst == .exhausted, !hasQuorum(atWorst: .low) { wanted = .all }
        if wanted != .nothing { refusalReason = shortageText }
        if wanted == refused { return }
        refused = wanted
        checkAt = checkAt ?? context.now.instant
        switch refused {
        case .nothing: context.log(.notice, "all writes are accepted again: a quorum has enough free disk space")
        case .growing: context.log(.warning, "writes that may grow the data are refused: \(shortageText)")
        case .all: context.log(.warning, "writes are refused: \(shortageText)")
        }
    }

    private func hasQuorum(atWorst level: DiskSpaceReport.Level) -> Bool {
        let peers: [Peer] = transport.connectedPeers
        return replica.raft.configuration.isQuorum { member in
            member == context.id ? own.level <= level : peers.contains { $0.id == member && $0.diskSpace.level <= level }
        }
    }

    // MARK: snapshots

    /// The free space that snapshot parts must leave: the reserve, the margin at which writes resume, and the log's next segment
    /// if the log needs one. So parts are dropped before a write is refused.
    var deniedToSnapshots: UInt64 {
        let reserve: UInt64 = reserve(on: own)
        // The reserve shrinks while a state file fills it, but the margin is needed again afterwards.
        let margin: UInt64 = max(reserve, UInt64(replica.usedMemory)) / 4
        return reserve + margin + UInt64(disk.log.isSpareReady ? 0 : context.options.log.segmentBytes)
    }

    /// Drops stored parts, oldest first, until the disk has the space that snapshots must leave free. False if that is not enough.
    @discardableResult func dropSnapshotPartsForReserve() -> Bool {
        if own.fileSystem == 0 { return true }
        // Nodes that share a disk write their parts at the same time.
        let writers: Int = nodesOnDisk
        while own.free < deniedToSnapshots + UInt64(archive.space.writtenBytes * writers) {
            guard let (id, bytes) = archive.dropOldestPart() else { return false }
            own.free += UInt64(bytes)
            context.isTurnWanted = true
            context.channelEvents?.append(.partDropped(id))
            context.log(.notice, "snapshot \(id): dropped this node's part of \(bytes >> 10) KiB to keep the disk reserve free")
        }
        return true
    }

    // MARK: admission of commands

    /// The error for a command that is refused because disks are full; nil if it is admitted.
    func refusal(of command: Command, _ arguments: Arguments) -> String? {
        guard refused != .nothing, command.scope(of: arguments) == .write else { return nil }
        return refused == .growing && !mayGrow(command, arguments) ? nil : error
    }

    func mayGrow(_ command: Command, _ arguments: Arguments) -> Bool {
        var (command, arguments) = (command, arguments)
        if command.kind == .once {
            guard let inner = replica.table.wrappedCommand(arguments, into: innerArguments) else { return false }
            (command, arguments) = (inner, innerArguments)
        }
        if command.drains { return false }
        return command.flags.contains(.denyOOM)
            || command.categories.contains(.scripting) && replica.machine.scriptMayGrow(command, arguments)
    }

    // MARK: texts

    var error: String {
        ErrorText.disksFull(shortage: refusalReason, usage: usageText)
    }

    /// How much space this node's files take.
    var usageText: String {
        let stateFiles: Int = store.files.reduce(store.writingBytes) { $0 + $1.byteCount }
        let parts: Int = archive.jobs.reduce(archive.partBytes) { $0 + $1.writer.byteCount }
        return "node \(context.id) uses \(disk.log.diskBytes >> 20) MiB for its log, \(stateFiles >> 20) MiB for state files and "
            + "\(parts >> 20) MiB for snapshot parts"
    }

    /// Which nodes are low on space.
    private var shortageText: String {
        let reports: [(NodeID, DiskSpaceReport)] = transport.connectedPeers.map { ($0.id, $0.diskSpace) } + [(context.id, own)]
        let low: [(NodeID, DiskSpaceReport)] = reports.filter { $0.1.level != .sufficient }
        return low.ordered { $0.0 < $1.0 }.map { node, report in
            "node \(node) has \(report.free >> 20) MiB of disk free and needs a reserve of \((reserve(on: report) >> 20) + 1) MiB"
        }.joined(separator: ", ")
    }
}
