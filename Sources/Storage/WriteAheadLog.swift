import Base
import Consensus

/// A node's write-ahead log, shared by its groups.
///
/// The caller appends records and calls `flush` at the end of each turn (event loop iteration). A flush emits at most one frame,
/// and none while the previous frame is still being written. Records appended meanwhile are batched into the next frame (group
/// commit). The caller passes each finished operation to `completed`, which reports what became durable.
package final class WriteAheadLog {
    /// An event that reports an append as durable. Events come in append order.
    package enum Durable: Equatable, Sendable {
        /// The `Persist` of `group` with this sequence number is completely durable.
        case persist(group: GroupID, sequence: UInt64)
        /// The start of this incarnation.
        case incarnation(Incarnation)
        /// A peer state or data loss flag that must be durable before the node sends messages.
        case resyncState
        /// The record that the node has finished resyncing.
        case resyncEnd
    }

    /// The owner of the log.
    package let identity: NodeIdentity
    let options: LogOptions
    let secret: LogSecret

    /// Ascending by group.
    var groups: [GroupLog] = []
    /// The incarnation that was appended last.
    var incarnation: Incarnation?
    /// The last known states of the peers, by ascending id.
    var knownPeers: [KnownPeerState] = []
    /// This node lost data and has not finished resyncing.
    package internal(set) var isResyncing = false
    /// This node's state differs from the majority's, so its state files must not be used or served.
    package internal(set) var isDiverged: Bool = false

    /// The number of the next disk operation in this incarnation.
    var nextOperation: UInt64 = 1
    /// The sequence number of the next frame.
    var nextSequence: UInt64 = 1
    /// The frame that new records are appended to, if any.
    var building: PendingFrame?
    /// Full frames that wait to be written, oldest first. All come before `building`.
    var waiting: [PendingFrame] = []
    /// The frame that is being written.
    var writing: (frame: PendingFrame, operation: UInt64)?
    /// Frames for reuse.
    var pool: [PendingFrame] = []
    /// Whether the newest frame, begun here or read by recovery, is a seal (see `seal`). Also true if the log has no frames.
    var endsInSeal = true

    /// The segments in use, ascending. New frames go into the last one.
    var segments: [LogSegment] = []
    /// Where in the last segment the next frame goes, in bytes.
    var position = 0
    /// Segments through this number are abandoned because part of them is unreadable. They get no more frames and are not
    /// recycled.
    var abandonedThrough: UInt64 = 0
    /// The pending operations that remove abandoned segments.
    var removals: [UInt64] = []
    /// The bytes of all frames written in this incarnation.
    package private(set) var writtenBytes = 0
    /// Zeroed or recycled files that hold no frame under their current number.
    var spares: [SpareSegment] = []
    /// The disk was too full for another segment. No more are requested until `allowNewSegments`.
    var isDiskFull = false
    /// Disk space is low, so only the minimum of spare segments is kept, and a compaction is written before other pending records.
    package var keepsFewSpares = false {
        didSet { if keepsFewSpares && !oldValue && isCompactionPending { moveCompactionToFront() } }
    }
    /// How many more segments may be created while disk space is reserved for the state file that will compact this log. Nil
    /// means no limit.
    package var segmentsAllowed: Int?
    /// Number for the next file that is created or renamed.
    var nextSegment: UInt64 = 1
    /// Segments that are no longer part of the log and wait to be recycled or removed, oldest first.
    var retired: [LogSegment] = []
    /// Operations from recovery that the first `flush` emits before all others.
    var recoveryOperations: [DiskOperation.Action] = []
    /// Reads in progress.
    var reads: [PendingRead] = []

    /// An empty log. `recover` fills it.
    init(identity: NodeIdentity, options: LogOptions) {
        options.checkInvariants()
        self.identity = identity
        self.options = options
        secret = LogSecret(salt: identity.salt)
    }

    // MARK: Appending

    /// Appends one write of a group. `persist.entries` start at most one past the group's last entry. If they start earlier, they
    /// replace the log from there on.
    package func append(_ persist: RaftEffects.Persist, group: GroupID) {
        let slot = slot(of: group)
        var wrote = false
        if let state = persist.hardState {
            appendHardState(state, slot: slot)
            wrote = true
        }
        if let first = persist.entries.first {
            truncateBefore(for: first.index, slot: slot)
            for entry in persist.entries { append(entry, slot: slot) }
            wrote = true
        }
        if persist.commitHint > groups[slot].commitHint || !wrote {
            // An otherwise empty persist still needs a record, so that it completes in order.
            groups[slot].commitHint = max(persist.commitHint, groups[slot].commitHint)
            appendRecord(RecordHeader(type: .commitHint, group: group, index: groups[slot].commitHint.rawValue))
        }
        acknowledge(.persist(group: group, sequence: persist.sequence))
    }

    /// Appends the commit index if it has advanced. Normally the next write carries it, but an idle node has no next write.
    package func append(commitHint: LogIndex, group: GroupID) {
        let slot = slot(of: group)
        if commitHint <= groups[slot].commitHint { return }
        groups[slot].commitHint = commitHint
        appendRecord(RecordHeader(type: .commitHint, group: group, index: commitHint.rawValue))
    }

    /// Appends the start of this incarnation. The node must not use the incarnation in messages until it is durable.
    package func append(incarnation: Incarnation) {
        check(self.incarnation.map { $0 < incarnation } ?? true, "incarnations only grow")
        self.incarnation = incarnation
        appendRecord(RecordHeader(type: .incarnation, index: incarnation.rawValue))
        acknowledge(.incarnation(incarnation))
    }

    /// Appends an empty frame, unless the log already ends in one. A corrupt last frame looks like a torn write, so the seal
    /// makes later corruption of the last records detectable. The node calls this when it is idle or about to stop.
    package func seal() {
        if endsInSeal { return }
        closeBuilding()
        waiting.append(openFrame(capacity: LogFormat.blockBytes))
        endsInSeal = true
    }

    /// Bytes that are appended but not yet durable. The node applies backpressure when there are too many.
    package var pendingBytes: Int {
        var bytes = (building?.totalBytes ?? 0) + (writing?.frame.totalBytes ?? 0)
        for frame in waiting { bytes += frame.totalBytes }
        return bytes
    }

    /// Whether a frame is being written.
    package var isWriting: Bool { writing != nil }

    /// Whether everything appended is durable.
    package var isIdle: Bool { building == nil && waiting.isEmpty && writing == nil }

    func appendHardState(_ state: HardState, slot: Int) {
        if let before = groups[slot].hardState {
            check(state.term >= before.term, "a node's term only grows")
            check(
                state.term > before.term || before.vote == nil || before.vote == state.vote,
                "a vote is given at most once in a term")
        }
        groups[slot].hardState = state
        appendRecord(
            RecordHeader(
                type: .hardState, group: groups[slot].group, index: UInt64(state.vote?.rawValue ?? 0), term: state.term.rawValue))
    }

    /// Truncates the group's log so that the entry at `index` comes next.
    private func truncateBefore(for index: LogIndex, slot: Int) {
        check(index > groups[slot].base, "entries that a state file covers are never replaced")
        check(index <= groups[slot].last.next, "a group's entries are contiguous")
        guard index <= groups[slot].last else { return }
        groups[slot].locations.truncate(from: index.rawValue)
        groups[slot].last = index.previous
        forgetPending(slot: slot) { $0 >= index.rawValue }
        for read in reads.indices where reads[read].group == groups[slot].group {
            reads[read].truncate(from: index.rawValue)
        }
    }

    /// Removes the locations of the matching entries from the pending frames, because those entries are no longer part of the
    /// log.
    func forgetPending(slot: Int, where condition: (UInt64) -> Bool) {
        let group = groups[slot].group
        for frame in waiting { frame.entries.removeAll { $0.group == group && condition($0.index) } }
        building?.entries.removeAll { $0.group == group && condition($0.index) }
        writing?.frame.entries.removeAll { $0.group == group && condition($0.index) }
    }

    private func append(_ entry: Entry, slot: Int) {
        check(entry.index == groups[slot].last.next, "a group's entries are contiguous")
        check(entry.payload.count <= LogOptions.entryBytesMax, "an entry is within the size limit")
        groups[slot].last = entry.index
        let header = RecordHeader(
            type: .entry, kind: entry.kind.rawValue, group: groups[slot].group, index: entry.index.rawValue,
            term: entry.term.rawValue, payloadBytes: entry.payload.count)
        entry.payload.withView { appendRecord(header, payload: $0, shared: entry.payload.shared) }
    }

    /// Appends a record to the frame being built, or to a new one when it does not fit there.
    func appendRecord(_ header: RecordHeader, payload: ByteView = .empty, shared: SharedPayload? = nil) {
        let bytes = header.totalBytes
        if let frame = building, LogFormat.blocks(frame.block.buffer.count + bytes) > frameBytesLimit { closeBuilding() }
        let frame = building ?? openFrame(capacity: LogFormat.blocks(LogFormat.frameHeaderBytes + (shared == nil ? bytes : 0)))
        building = frame
        endsInSeal = false
        frame.append(header, payload: payload, shared: shared)
    }

    /// The size limit of a frame in bytes. Only a frame with a single record may exceed it.
    private var frameBytesLimit: Int { min(options.frameBytesMax, options.segmentBytes - LogFormat.blockBytes) }

    /// Reports `event` once everything appended so far is durable.
    func acknowledge(_ event: Durable) {
        guard let frame = building else { unreachable("acknowledged frames were written") }
        frame.durable.append(event)
    }

    private func openFrame(capacity: Int) -> PendingFrame {
        let pooled = capacity <= PendingFrame.keptBytes ? pool.popLast() : nil
        let frame = pooled ?? PendingFrame(capacity: max(capacity, 1 << 16), secret: secret)
        frame.begin(sequence: nextSequence)
        nextSequence += 1
        return frame
    }

    func closeBuilding() {
        guard let frame = building else { return }
        waiting.append(frame)
        building = nil
    }

    /// The position of `group` in `groups`. Adds the group if it is new.
    func slot(of group: GroupID) -> Int {
        var slot = 0
        while slot < groups.count, groups[slot].group < group { slot += 1 }
        if slot == groups.count || groups[slot].group != group { groups.insert(GroupLog(group: group), at: slot) }
        return slot
    }

    // MARK: Writing

    /// Emits the disk operations that are ready: one frame with the records appended since the last frame, and housekeeping
    /// (creating, recycling and removing segments). Call it at the end of each turn and after each `completed`.
    ///
    /// - Returns: the number of the operation whose completion makes the frame durable; nil when no frame was emitted
    ///   (nothing is pending, a frame is being written, or the next segment is not ready yet).
    package func flush(into operations: inout [DiskOperation]) -> UInt64? {
        if !recoveryOperations.isEmpty {
            for action in recoveryOperations { _ = emit(action, into: &operations) }
            recoveryOperations.removeAll()
        }
        renumberSpares(into: &operations)
        let written = writeFrame(into: &operations)
        recycle(into: &operations)
        ensureSpares(into: &operations)
        return written
    }

    private func writeFrame(into operations: inout [DiskOperation]) -> UInt64? {
        if writing != nil { return nil }
        // A frame that waits for a segment stays open and takes more records.
        guard let frame = waiting.first ?? building, ensureSpace(for: frame, into: &operations) else { return nil }
        if waiting.isEmpty { building = nil } else { waiting.removeFirst() }
        let segment = segments[segments.count - 1]
        frame.close(segment: segment.number, offset: position)
        let number = emit(.write(name: segment.name, offset: position, block: frame.block), into: &operations)
        position += frame.block.buffer.count
        writtenBytes += frame.block.buffer.count
        check(position <= segment.byteCount, "a frame lies in one segment")
        writing = (frame, number)
        return number
    }

    /// Numbers an operation and appends it. All of a node's disk operations are numbered here, including those on state files.
    package func emit(_ action: DiskOperation.Action, into operations: inout [DiskOperation]) -> UInt64 {
        let number = nextOperation
        nextOperation += 1
        operations.append(DiskOperation(number: number, action: action))
        return number
    }

    /// Handles the completion of an operation other than `read`, and appends what became durable to `durable`. Ignores operations
    /// that are not the log's own.
    package func completed(number: UInt64, durable: inout [Durable]) {
        check(number > 0 && number < nextOperation, "only an emitted operation completes")
        if let current = writing, current.operation == number {
            writing = nil
            completed(current.frame, durable: &durable)
        } else {
            spareCompleted(operation: number)
            removals.removeAll { $0 == number }
        }
    }

    private func completed(_ frame: PendingFrame, durable: inout [Durable]) {
        let segment = segments[segments.count - 1].number
        let start = position - frame.block.buffer.count
        for place in frame.entries {
            let location = LocationIndex.Location(
                segment: segment, offset: start + place.offset, payloadBytes: place.payloadBytes)
            groups[slot(of: place.group)].locations.append(place.index, at: location)
        }
        for event in frame.durable { durable.append(event) }
        if !frame.retiredSegments.isEmpty { retired.append(contentsOf: frame.retiredSegments) }
        frame.releasePayload()
        if pool.count < 3, frame.block.buffer.capacity <= PendingFrame.keptBytes { pool.append(frame) }
    }
}
