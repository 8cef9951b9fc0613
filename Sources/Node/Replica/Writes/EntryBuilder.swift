import Base
import Consensus
import Database

/// On the leader: combines the command batches of all nodes into log entries (docs/design.md, sections 3 and 5).
final class EntryBuilder: NodeComponent {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    /// The buffer in which the `Proposer` builds this node's batches.
    let ownBuffer: BatchBuffer
    /// The term that the batches and notes below belong to.
    private var term: Term = .zero
    /// This node's batches for the next entry, in order, and their size. They stay where they are until the entry is proposed.
    private var ownBatches: [BatchBuffer.Slice] = []
    private var ownBytes: Int = 0
    /// The other nodes' batches for the next entry.
    private let forwarded: BatchBuffer
    /// The size of the next entry with its header; 0 if none is begun.
    private var payloadBytes: Int = 0
    /// The other nodes that have batches in the next entry, and when its first batch arrived.
    private var payloadOwners: [NodeID] = []
    private var payloadSince: Instant = Instant(nanoseconds: 0)
    /// Batches that did not fit into the next entry, in order.
    private var waitingBatches: RingBuffer<(owner: NodeID, batch: BatchBuffer.Slice)> = RingBuffer()
    /// `MemoryGovernor.writeWindow`, the other nodes' batches beyond it, and the size of their unapplied batches within it.
    var writeWindow: Int?
    private var held: HeldBatches = HeldBatches()
    private var forwardedBytes: Int = 0
    /// Uncommitted entries of this term that hold commands of other nodes.
    private var proposedFor: RingBuffer<(index: LogIndex, node: NodeID)> = RingBuffer()
    /// Entries that are proposed and not yet applied.
    private var proposedAt: RingBuffer<(index: LogIndex, instant: Instant, forwardedBytes: Int)> = RingBuffer()
    /// For each node, its highest command number in an entry of this term.
    private(set) var proposedThrough: [(node: NodeID, incarnation: Incarnation, number: UInt64)] = []
    private var expiry: ExpiryTimer = ExpiryTimer()
    /// The latest timestamp that this node has given to an entry.
    private(set) var lastStamp: WallTime = WallTime(microseconds: 0)
    /// The next entry is held back, because it could not be sent yet anyway, for the commit delay or by the `WriteThrottle`.
    private(set) var isHeldBack: Bool = false
    private var delay: CommitDelay = CommitDelay()
    private var wantsEmptyEntry: Bool = false

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica) {
        self.context = context
        self.transport = transport
        self.replica = replica
        ownBuffer = BatchBuffer(pool: context.payloads, limits: context.options.limits)
        forwarded = BatchBuffer(pool: context.payloads, limits: context.options.limits)
    }

    /// Batches are dropped only for a new term, because their owners would not send them again in the same one.
    func enter(_ current: Term) {
        if exchange(&term, with: current) != current { leaderChanged() }
    }

    /// Drops the state of an earlier leadership. The nodes that own the dropped batches propose them again.
    func leaderChanged() {
        dropBatches()
        proposedThrough.removeAll()
        proposedFor.removeAll()
        expiry = ExpiryTimer()
        proposedAt.removeAll()
        forwardedBytes = 0
    }

    private func dropBatches() {
        clearPayload()
        forwarded.removeAll()
        payloadOwners.removeAll()
        waitingBatches.removeAll()
        held = HeldBatches()
        forwardedBytes = (0..<proposedAt.count).reduce(0) { $0 + proposedAt[$1].forwardedBytes }
        delay = CommitDelay()
    }

    // MARK: batches

    /// Takes a batch of this node's own commands.
    func add(_ batch: BatchBuffer.Slice) {
        batch.withView { delay.add(batch: $0) }
        if waitingBatches.isEmpty && fits(batch.count) { addOwn(batch) } else { waitingBatches.append((context.id, batch)) }
    }

    /// Takes a frame in which a follower forwards a batch to the leader of a term.
    func receiveForwarded(_ frame: ByteView, from peer: NodeID, on link: PeerLink) {
        guard let batch = ForwardedBatch(frame), batch.header.owner == peer else {
            return transport.close(link, malformed: "frame of commands")
        }
        add(batch)
    }

    /// Takes a batch of a follower or a guest.
    func add(_ received: ForwardedBatch) {
        let (header, batch, peer) = (received.header, received.bytes, received.header.owner)
        // The sender will learn of the current leader and send the batch again.
        guard replica.raft.role == .leader, replica.raft.term == received.term else { return markCoverage("proposedToOldLeader") }
        // A diverged leader collects batches before its `Proposer` sends any.
        enter(received.term)
        let last: UInt64 = received.lastNumber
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
        if held.isEmpty && batch.count <= windowRemaining { accept(batch, from: peer) } else { held.append(received) }
    }

    private var windowRemaining: Int { (writeWindow ?? .max) - forwardedBytes }

    private func accept(_ batch: ByteView, from peer: NodeID) {
        forwardedBytes += batch.count
        delay.add(batch: batch)
        if waitingBatches.isEmpty && fits(batch.count) { return addForwarded(batch, from: peer) }
        waitingBatches.append((peer, forwarded.detachedCopy(of: batch)))
    }

    /// An entry takes one batch of any size, or several up to its size limit. It also ends with a full draft of `ownBuffer`, so
    /// that it can be built in place.
    private func fits(_ bytes: Int) -> Bool {
        payloadBytes == 0
            || payloadBytes + bytes <= context.options.limits.entryBytesMax
                && CommandBatch.payloadHeaderBytes + ownBytes <= ownBuffer.draftBytesMax
    }

    private func addOwn(_ batch: BatchBuffer.Slice) {
        if payloadBytes == 0 { beginPayload() }
        ownBatches.append(batch)
        ownBytes += batch.count
        payloadBytes += batch.count
    }

    private func addForwarded(_ batch: ByteView, from owner: NodeID) {
        if payloadBytes == 0 { beginPayload() }
        if !payloadOwners.contains(owner) { payloadOwners.append(owner) }
        forwarded.append(batch)
        payloadBytes += batch.count
    }

    private func beginPayload() {
        payloadBytes = CommandBatch.payloadHeaderBytes
        payloadSince = context.now.instant
    }

    /// Joins this node's batches and the forwarded ones, by copying the smaller part to the end of the larger.
    private func buildPayload(time: WallTime, mark: WallTime?, seed: UInt64) -> Payload {
        defer { clearPayload() }
        if let mark { forwarded.append(mark: mark) }
        if ownBytes >= forwarded.batchBytes && ownBuffer.isWholeDraft(ownBatches, byteCount: ownBytes) {
            return ownBuffer.finishEntry(ownBatches[0].draft, taking: forwarded, time: time, seed: seed)
        }
        for batch in ownBatches { batch.withView { forwarded.append($0) } }
        if let last = ownBatches.last { ownBuffer.finish(last.draft) }
        return forwarded.finishEntry(time: time, seed: seed)
    }

    private func clearPayload() {
        ownBatches.clear()
        (ownBytes, payloadBytes) = (0, 0)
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
        while !held.isEmpty && windowRemaining > 0 { held.takeNext(bytes: windowRemaining) { accept($0, from: $1) } }
        if payloadBytes == 0 && (isExpiryDue || wantsEmptyEntry) { beginPayload() }
        wantsEmptyEntry = false
        if delay.awaitsWindow && !replica.isWindowFull {
            // Overlapping entries are spaced already, and their clients return a whole round trip later.
            let limit: Nanoseconds = replica.needsDistantVoter ? Nanoseconds(0) : context.configuration.commitDelay
            delay.windowOpened(at: context.now.instant, limit: limit)
        }
        isHeldBack = payloadBytes > 0 && shouldKeepBatching
        if isHeldBack { return }
        while payloadBytes > 0 && proposePayload() {
            while let (owner, batch) = waitingBatches.first, fits(batch.count) {
                if owner == context.id { addOwn(batch) } else { batch.withView { addForwarded($0, from: owner) } }
                _ = waitingBatches.popFirst()
            }
            // The log write of this entry starts a hold, and its completion brings a turn.
            if context.throttle.isActive { break }
        }
    }

    /// While the replication window is full, the entry could not be sent anyway, so it keeps collecting commands.
    private var shouldKeepBatching: Bool {
        if context.throttle.holdsUntil != nil { return true }
        return payloadBytes < context.options.limits.entryBytesMax && (replica.isWindowFull || delayEnd != nil)
    }

    /// An entry that can't grow is not delayed.
    private var delayEnd: Instant? { waitingBatches.isEmpty ? delay.end(after: context.now.instant) : nil }

    /// Whether no entry is being built, and no other node waits for a commit.
    var isIdle: Bool { payloadBytes == 0 && proposedFor.isEmpty && held.isEmpty }

    /// Whether the entry that was held back can be proposed now.
    var canRelease: Bool { isHeldBack && !shouldKeepBatching }

    /// Returns false if Raft does not take the entry now.
    private func proposePayload() -> Bool {
        let stamp: WallTime = max(context.now.wall, max(replica.time, lastStamp))
        let mark: WallTime? = context.causalClock.mark(forEntryAt: stamp, of: replica.machine)
        let bytes: Int = payloadBytes + (mark == nil ? 0 : CommandBatch.batchHeaderBytes)
        let seed: UInt64 = context.random.next()
        let forwardedPart: Int = forwarded.batchBytes
        switch replica.propose(byteCount: bytes, { buildPayload(time: stamp, mark: mark, seed: seed) }) {
        case .appended(let index, _):
            lastStamp = stamp
            if replica.machine.keepsCausalTime { context.causalClock.raise(to: mark ?? stamp) }
            delay.proposed(at: context.now.instant)
            if replica.canServe { expiry.proposed(index, for: replica.machine, now: context.now) }
            for node in payloadOwners { proposedFor.append((index, node)) }
            payloadOwners.clear()
            context.statistics.queueTime.record(context.now.instant - payloadSince)
            proposedAt.append((index, context.now.instant, forwardedPart))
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
            forwardedBytes -= oldest.forwardedBytes
            _ = proposedAt.popFirst()
        }
        expiry.applied(through: index)
    }

    func stateFileInstalled(through index: LogIndex) {
        expiry = ExpiryTimer()
        while let oldest = proposedAt.first, oldest.index <= index {
            forwardedBytes -= oldest.forwardedBytes
            _ = proposedAt.popFirst()
        }
    }

    // MARK: expiry (docs/design.md, 4.7)

    private var isExpiryDue: Bool { expiryDeadline <= context.now.instant }

    /// Whether an entry is about to be proposed, so that a further command costs no sync.
    var isEntryDue: Bool { payloadBytes > 0 || isExpiryDue }

    var activeDeadline: Instant { isHeldBack ? context.throttle.holdsUntil ?? delayEnd ?? .never : expiryDeadline }

    /// When the next expiry needs an entry. An entry that is already waiting will advance the time by itself.
    private var expiryDeadline: Instant {
        replica.canServe && payloadBytes == 0 ? expiry.deadline(for: replica.machine, now: context.now) : .never
    }

    var leak: String? {
        !waitingBatches.isEmpty || !held.isEmpty
            ? "waiting batches" : !proposedAt.isEmpty || !proposedFor.isEmpty ? "notes on proposed entries" : nil
    }
}
