import Base
import Consensus
import Storage

/// Writes the WAL records that a turn appended, and notifies Raft and the node's lifecycle when they are durable.
final class LogWriter: NodeComponent {
    private let context: NodeContext
    private let disk: Disk
    private let watch: DiskWatch
    private let replica: Replica
    private let rejoin: RejoinGuard
    private let peers: PeerRouter
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let budget: BackgroundBudget
    /// In a sharded cluster no write counts as durable while a strict snapshot holds replies. Otherwise a node without a part could
    /// acknowledge a write that the cut lacks, and its client could then write to a shard that has not recorded yet.
    private var snapshotHold: ReplyGate? { context.topology.isSharded ? gate : nil }
    private let gate: ReplyGate
    /// The last durable write that Raft has not been told of.
    private var heldSequence: UInt64?
    /// The log write in flight.
    private var write: (operation: UInt64, since: Instant)?
    /// Reused for each completion.
    private var durable: [WriteAheadLog.Durable] = []

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ peers: PeerComponents) {
        self.context = context
        disk = replication.disk
        watch = replication.diskWatch
        replica = replication.replica
        rejoin = replication.rejoin
        self.peers = peers.router
        self.clients = clients.table
        recorder = clients.recorder
        budget = replication.budget
        gate = clients.gate
    }

    /// Durable writes are reported to Raft at this time, or at once if it is nil. The throttle delays no election.
    private var holdEnd: Instant? {
        if snapshotHold?.isHolding == true { return .never }
        guard let end = context.throttle.holdsUntil, let leader = replica.raft.leader, leader != context.id else { return nil }
        return end
    }

    var deadline: Instant { heldSequence == nil ? .never : holdEnd ?? context.now.instant }

    func prepareTurn() {
        if heldSequence != nil, holdEnd == nil, let sequence = heldSequence.take() { replica.persisted(sequence) }
    }

    func finishTurn() {
        sealIfIdle()
        if let operation = disk.log.flush(into: &context.effects.disk) { write = (operation, context.now.instant) }
    }

    /// Without a seal, damage to the last frame of an idle log would look like a torn write (docs/internals/log-format.md).
    private func sealIfIdle() {
        guard let since = disk.appendedAt, context.now.instant - since > .milliseconds(1000), disk.log.isIdle else { return }
        disk.seal(commitIndex: replica.raft.commitIndex)
    }

    /// Takes every completion that no other component has taken.
    func diskCompleted(_ operation: UInt64) -> Bool {
        if let write, write.operation == operation {
            recorder.noteLatency("log-write", context.now.instant - write.since)
            budget.noteLogWrite(context.now.instant - write.since)
            context.requestTimes.noteLogWrite(from: write.since, to: context.now.instant)
            self.write = nil
        }
        watch.noteCompleted(operation)
        durable.clear()
        disk.log.completed(number: operation, durable: &durable)
        for item in durable {
            switch item {
            case .persist(let group, let sequence):
                check(group == replica.id, "a write belongs to a group of this node")
                heldSequence = holdEnd != nil ? sequence : nil
                if heldSequence == nil { replica.persisted(sequence) }
            case .incarnation(let started):
                if rejoin.needsNewIncarnation {
                    context.effects.exit = 1
                    return true
                }
                check(started == context.incarnation, "a start record belongs to the current incarnation")
                context.lifecycle.isIncarnationDurable = true
                activate()
            case .resyncState:
                check(context.lifecycle.awaitedRecords > 0, "only an awaited record is reported")
                context.lifecycle.awaitedRecords -= 1
                if !rejoin.needsNewIncarnation && context.lifecycle.awaitedRecords == 0 { activate() }
            case .resyncEnd: rejoin.resyncEndIsDurable()
            }
        }
        return true
    }

    /// Processes the input that arrived while the node was not allowed to answer.
    private func activate() {
        context.isTurnWanted = true
        clients.resumeAll()
        peers.resumeLinks()
    }
}
