import Base
import Consensus
import Database

/// On the leader: combines the command batches of all nodes into log entries (docs/design.md, sections 3 and 5).
final class EntryBuilder: NodeComponent {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    /// The next entry: a header and batches. Its time and seed are filled in when it is proposed.
    private let payload: ByteBuffer = ByteBuffer(capacity: 1 << 16)
    /// The other nodes that have batches in `payload`, and when its first batch arrived.
    private var payloadOwners: [NodeID] = []
    private var payloadSince: Instant = Instant(nanoseconds: 0)
    /// Batches that did not fit into `payload`, in order.
    private var waitingBatches: RingBuffer<[UInt8]> = RingBuffer()
    /// Uncommitted entries of this term that hold commands of other nodes.
    private var proposedFor: RingBuffer<(index: LogIndex, node: NodeID)> = RingBuffer()
    /// Entries that are proposed and not yet applied.
    private var proposedAt: RingBuffer<(index: LogIndex, instant: Instant)> = RingBuffer()
    /// For each node, its highest command number in an entry of this term.
    private(set) var proposedThrough: [(node: NodeID, incarnation: Incarnation, number: UInt64)] = []
    /// The entry that advances the log's time to a due expiry, until it is applied.
    private var expiryEntry: LogIndex?
    /// The latest timestamp that this node has given to an entry.
    private(set) var lastStamp: WallTime = WallTime(microseconds: 0)
    /// The next entry is held back, because it could not be sent yet anyway.
    private(set) var isHeldBack: Bool = false
    private var wantsEmptyEntry: Bool = false

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica) {
        self.context = context
        self.transport = transport
        self.replica = replica
    }

    /// Drops the state of an earlier leadership. The nodes that own the dropped batches propose them again.
    func leaderChanged() {
        dropBatches()
        proposedThrough.removeAll()
        proposedFor.removeAll()
        expiryEntry = nil
        proposedAt.removeAll()
    }

    private func dropBatches() {
        payload.removeAll()
        payloadOwners.removeAll()
        waitingBatches.removeAll()
    }

    // MARK: batches

    /// Takes a batch of this node's own commands.
    func add(_ batch: [UInt8]) {
        if fits(batch.count) { batch.withView { addToPayload($0) } } else { waitingBatches.append(batch) }
    }

    /// Takes a frame in which a follower forwards a batch to the leader of a term.
    func receiveForwarded(_ frame: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(frame)
        guard let term = reader.integer(UInt64.self), let batch = reader.bytes(reader.remaining),
            CommandBatch.validateBatch(batch), let header = header(of: batch), header.owner == peer, header.count > 0
        else { return transport.close(link, because: "a frame of commands is malformed") }
        // The sender will learn of the current leader and send the batch again.
        guard replica.raft.role == .leader, replica.raft.term.rawValue == term else { return markCoverage("proposedToOldLeader") }
        let last: UInt64 = header.first + UInt64(header.count) - 1
        let known: Int? = proposedThrough.firstIndex { $0.node == peer }
        if let known, proposedThrough[known].incarnation == header.incarnation {
            // The batch was sent again on a new link, and is already in an entry of this term.
            if last <= proposedThrough[known].number { return markCoverage("proposedAgain") }
            // A gap is fine: an earlier leader's entries had those commands, and the sender has seen them applied.
            proposedThrough[known].number = last
        } else if let known {
            if header.incarnation < proposedThrough[known].incarnation { return }
            proposedThrough[known] = (peer, header.incarnation, last)
        } else {
            proposedThrough.append((peer, header.incarnation, last))
        }
        if fits(batch.count) { addToPayload(batch) } else { waitingBatches.append(batch.array) }
    }

    /// An entry takes one batch of any size, or several up to its size limit.
    private func fits(_ bytes: Int) -> Bool {
        waitingBatches.isEmpty && (payload.isEmpty || payload.count + bytes <= context.options.limits.entryBytesMax)
    }

    private func addToPayload(_ batch: ByteView) {
        if payload.isEmpty { beginPayload() }
        if let owner = header(of: batch)?.owner, owner != context.id, !payloadOwners.contains(owner) {
            payloadOwners.append(owner)
        }
        payload.append(batch)
    }

    private func beginPayload() {
        CommandBatch.beginPayload(time: WallTime(microseconds: 0), seed: 0, to: payload)
        payloadSince = context.now.instant
    }

    private func header(of batch: ByteView) -> CommandBatch.BatchHeader? {
        var reader = ByteReader(batch)
        return CommandBatch.batchHeader(&reader)
    }

    // MARK: entries

    /// Makes the next `propose` create an entry even if there are no commands.
    func requestEmptyEntry() { wantsEmptyEntry = true }
    func dropEmptyEntryRequest() { wantsEmptyEntry = false }

    /// Proposes the collected batches, usually as one entry.
    func propose(isLeading: Bool) {
        // Reset this first: a former leader that stayed held back would request turns forever.
        isHeldBack = false
        guard isLeading else { return }
        if payload.isEmpty && (isExpiryDue || wantsEmptyEntry) { beginPayload() }
        wantsEmptyEntry = false
        isHeldBack = !payload.isEmpty && shouldKeepBatching
        if isHeldBack { return }
        while !payload.isEmpty && proposePayload() {
            while let next = waitingBatches.first,
                payload.isEmpty || payload.count + next.count <= context.options.limits.entryBytesMax
            {
                next.withView { addToPayload($0) }
                _ = waitingBatches.popFirst()
            }
        }
    }

    /// While the replication window is full, the entry could not be sent anyway, so it keeps collecting commands.
    private var shouldKeepBatching: Bool { payload.count < context.options.limits.entryBytesMax && replica.isWindowFull }

    /// Whether the entry that was held back can be proposed now.
    var canRelease: Bool { isHeldBack && !shouldKeepBatching }

    /// Returns false if Raft does not take the entry now.
    private func proposePayload() -> Bool {
        let stamp: WallTime = max(context.now.wall, max(replica.machine.time, lastStamp))
        CommandBatch.stamp(time: stamp, seed: context.random.next(), in: payload)
        let bytes: Int = payload.count
        switch replica.propose(payload.view.array) {
        case .appended(let index, _):
            lastStamp = stamp
            if isExpiryDue { expiryEntry = index }
            payload.removeAll(keeping: 1 << 20)
            for node in payloadOwners { proposedFor.append((index, node)) }
            payloadOwners.removeAll(keepingCapacity: true)
            context.statistics.queueTime.record(context.now.instant - payloadSince)
            proposedAt.append((index, context.now.instant))
            context.statistics.entriesProposed += 1
            context.statistics.entryBytesProposed += UInt64(bytes)
            return true
        case .overloaded, .transferring:
            // The batches stay for a later entry.
            return false
        case .notLeader:
            dropBatches()
            return false
        }
    }

    /// Adds to `nodes` the owners of the commands in the entries that were just committed.
    func committed(through index: LogIndex, owners nodes: inout [NodeID]) {
        while let proposed = proposedFor.first, proposed.index <= index {
            if !nodes.contains(proposed.node) { nodes.append(proposed.node) }
            _ = proposedFor.popFirst()
        }
    }

    /// When this node proposed the next entry to be applied; nil if another leader did.
    func proposalTime(of index: LogIndex) -> Instant? { proposedAt.first.flatMap { $0.index == index ? $0.instant : nil } }

    func applied(through index: LogIndex) {
        while let oldest = proposedAt.first, oldest.index <= index {
            context.statistics.replicationTime.record(context.now.instant - oldest.instant)
            _ = proposedAt.popFirst()
        }
        if let expiry = expiryEntry, expiry <= index { expiryEntry = nil }
    }

    func stateFileInstalled(through index: LogIndex) {
        expiryEntry = nil
        while let oldest = proposedAt.first, oldest.index <= index { _ = proposedAt.popFirst() }
    }

    // MARK: expiry (docs/design.md, 4.7)

    /// Whether an expiry time has passed, and no entry that advances the log's time is in flight.
    private var isExpiryDue: Bool {
        guard replica.canServe, expiryEntry == nil, let deadline = replica.machine.nextExpiryTime else { return false }
        return deadline <= context.now.wall
    }

    /// When the next expiry needs an entry. An entry that is already waiting will advance the time by itself.
    var activeDeadline: Instant {
        guard replica.canServe, expiryEntry == nil, payload.isEmpty, let deadline = replica.machine.nextExpiryTime else {
            return .never
        }
        let now: Now = context.now
        if deadline <= now.wall { return now.instant }
        // A distant expiry time would overflow a duration, so check again after an hour.
        return now.instant + .microseconds(UInt64(min(deadline.microseconds - now.wall.microseconds, 3_600_000_000)))
    }

    var leak: String? {
        !waitingBatches.isEmpty
            ? "waiting batches" : !proposedAt.isEmpty || !proposedFor.isEmpty ? "notes on proposed entries" : nil
    }
}
