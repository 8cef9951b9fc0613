import Base
import Consensus
import Database
import RESP

/// Batches this node's commands and sends them to the leader, which may be this node. After a change of leader or link it resends
/// all commands that are not applied yet. The state machine skips duplicates by their numbers.
final class Proposer: NodeComponent {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let entries: EntryBuilder
    private(set) var queue: ProposalQueue
    /// The leader and term that `queue.sentThrough` refers to.
    private var sentTo: (leader: NodeID, term: Term)?
    /// The last term in which this node sent its commands to itself.
    private var ledTerm: Term?
    private(set) var lease: DeliveryLease = DeliveryLease()
    /// When an applied entry last ended with a command of another node's client (`LargeCommands`).
    var remoteWriteAt: Instant?
    private var confirmations: DeferredConfirmations = DeferredConfirmations()
    /// Clients' commands wait while the queue has more bytes.
    private(set) var queueBytesMax: Int

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ entries: EntryBuilder) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.entries = entries
        queue = ProposalQueue(owner: context.id, incarnation: context.incarnation, buffer: entries.ownBuffer)
        queueBytesMax = context.options.limits.proposalBytesMax
    }

    /// - Parameter window: `MemoryGovernor.writeWindow`.
    func limitQueue(to window: Int?) { queueBytesMax = min(context.options.limits.proposalBytesMax, (window ?? .max) - 1) }

    var isQueueLimited: Bool { queueBytesMax < context.options.limits.proposalBytesMax }
    var hasRoomForWaitingClients: Bool { queue.bytes <= min(queueBytesMax, context.options.limits.proposalBytesMax / 2) }

    /// The number of the command that was added last.
    var lastNumber: UInt64 { queue.nextNumber - 1 }

    // MARK: adding commands

    /// Counts the item that was just appended to `queue.openBuffer`, and closes the batch if it is large.
    @inline(__always)
    func itemAdded() {
        _ = queue.noteAppended()
        if queue.openBytes >= context.options.limits.batchBytesMax { queue.seal(now: context.now.instant) }
    }

    /// Proposes an internal command. It is numbered like a client's command, and no client waits for it.
    func propose(_ internalCommand: InternalCommand, _ numbers: UInt64...) { propose(internalCommand, numbers) }

    /// Proposes an internal command, given all its arguments.
    func propose(words: [[UInt8]]) {
        let bytes: ByteBuffer = ByteBuffer()
        let ends: [Int] = words.map { word in
            bytes.append(word)
            return bytes.count
        }
        propose(bytes, argumentEnds: ends)
    }

    func propose(_ internalCommand: InternalCommand, _ numbers: [UInt64]) {
        let bytes = ByteBuffer(capacity: 64)
        bytes.append(byte: internalCommand.rawValue)
        for number in numbers { bytes.append(integer: number) }
        propose(bytes, argumentEnds: (0...numbers.count).map { 1 + $0 * 8 })
    }

    /// Proposes the internal command in `bytes`, whose first argument is the `InternalCommand`, and empties `bytes`.
    func propose(_ bytes: ByteBuffer, argumentEnds: [Int]) {
        if confirmations.mustPrecede(bytes.view[0]) { proposeConfirmations() }
        let arguments = Arguments()
        arguments.removeAll(over: bytes.view)
        var start: Int = 0
        for end in argumentEnds {
            arguments.append(offset: start, count: end - start)
            start = end
        }
        CommandBatch.appendItem(.internalCommand, database: 0, connection: 0, arguments: arguments, to: queue.openBuffer)
        itemAdded()
        bytes.removeAll()
    }

    func confirm(deliveries: [UInt64]) {
        confirmations.add(deliveries, now: context.now.instant)
        if confirmations.isFull || context.lifecycle.hasEndedIncarnation { proposeConfirmations() }
    }

    private func proposeConfirmations() { propose(.deliveriesConfirmed, confirmations.take()) }

    @inline(never)
    private func proposeConfirmationsIfDue() {
        let isFree: Bool = queue.hasOpenBatch || sendsToItself && entries.isEntryDue
        if isFree || confirmations.due <= context.now.instant || context.lifecycle.hasEndedIncarnation { proposeConfirmations() }
    }

    var activeDeadline: Instant { confirmations.due }

    /// Lets the commands added so far be sent even if the window to the leader is full.
    func bypassWindow() { queue.bypassWindow() }

    /// Ensures that the commands that this node proposes next see a later TIME than the reads that it has answered.
    @inline(__always)
    func announceReadTime() {
        if replica.machine.clock.hasUnannouncedRead { proposeReadTime() }
    }

    @inline(never)
    private func proposeReadTime() {
        propose(.readTime, replica.machine.clock.announceReads())
    }

    // MARK: sending

    /// Whether this node is the leader that its own commands go to.
    var sendsToItself: Bool { replica.raft.role == .leader && sentTo?.leader == context.id && sentTo?.term == replica.raft.term }

    /// Closes this turn's batch and sends the unsent batches.
    func sendToLeader() {
        if !confirmations.isEmpty { proposeConfirmationsIfDue() }
        queue.seal(now: context.now.instant)
        if replica.knownLeader != context.id { entries.ownBuffer.finishCurrent() }
        let term: Term = replica.raft.term
        guard let leader = replica.knownLeader else {
            sentTo = nil
            return
        }
        if sentTo?.leader != leader || sentTo?.term != term {
            if leader != context.id && transport.openLink(to: leader) == nil { return }
            sentTo = (leader, term)
            lease.interrupt(after: lastNumber)
            if replica.sink.hasBlockedClients { propose(.nodeReturned) }
            // A leader that has resynced within its term still has the batches that it took before.
            if ledTerm != term { queue.leaderChanged() }
            if leader == context.id { ledTerm = term }
            entries.enter(term)
        }
        let windowBytes: Int = context.options.limits.proposalWindowBytes
        if leader == context.id {
            queue.takeUnsent(windowBytes: windowBytes) { entries.add($0.slice) }
        } else if let link = transport.openLink(to: leader) {
            queue.takeUnsent(windowBytes: windowBytes) { batch in
                transport.sendCounted(.proposals, to: leader, on: link) { output in
                    output.append(integer: term.rawValue)
                    link.output.append(batch.slice)
                }
                context.statistics.proposalsForwarded += UInt64(batch.count)
            }
        }
    }

    /// If the link to the leader changed, resends the unapplied commands: frames on the previous link may be lost.
    func linkChanged(to peer: NodeID) {
        if sentTo?.leader == peer { sentTo = nil }
    }

    // MARK: progress

    /// When a command was dispatched. Call it with ascending numbers.
    func takenAt(_ number: UInt64) -> Instant? { queue.takenAt(number) }

    /// Removes the commands that the state machine has applied from the queue.
    func followStateMachine() {
        let machine: StateMachine = replica.machine
        guard var last = machine.lastApplied(of: context.id) else { return }
        if last.incarnation < context.incarnation {
            // The first command of an incarnation ends the previous one and requeues its pending deliveries. Don't wait for a client to send one.
            if queue.nextNumber == 1 && machine.hasClients(of: context.id, before: context.incarnation) { propose(.nodeReturned) }
            return
        }
        // The state machine already counts a suspended command.
        if replica.sink.hasSuspendedItem { last.number -= 1 }
        if last.number > queue.appliedThrough {
            queue.applied(through: last.number)
            replica.sink.proposalQueueShrank()
        }
    }

    @inline(__always)
    func noteContact(_ instant: Instant) { lease.renew(from: instant) }

    var holdsDeliveryLease: Bool {
        guard let last = replica.machine.lastApplied(of: context.id), last.incarnation == context.incarnation else {
            return false
        }
        return lease.isHeld(appliedThrough: last.number, context)
    }

    var leak: String? {
        if !queue.isEmpty || queue.bytes != 0 { return "commands in flight" }
        let isCurrent: Bool = replica.machine.lastApplied(of: context.id)?.incarnation == context.incarnation
        return isCurrent && replica.machine.hasFragments(of: context.id)
            ? "fragments of a command that no client is sending" : nil
    }
}
