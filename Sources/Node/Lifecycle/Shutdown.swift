import Base
import Consensus
import Storage

/// A graceful shutdown: the node transfers its leadership and answers the commands in flight before the process exits.
final class Shutdown: NodeComponent {
    private static let grace: Nanoseconds = .milliseconds(2_000)
    /// The time limit when a damaged log segment or state file must be replaced first, because the next start would fail without that.
    /// It starts again whenever the new state file advances.
    private static let repairGrace: Nanoseconds = .milliseconds(8_000)

    private let context: NodeContext
    private let disk: Disk
    private let transport: PeerTransport
    private let replica: Replica
    private let proposer: Proposer
    private let reads: ReadIndexQueue
    private let store: StateFileStore
    private let clients: ClientTable
    private let gate: ReplyGate
    private let subscribers: Subscribers
    private let view: NodeView
    private let shardComponents: ShardComponents
    private let large: LargeCommands
    private var sharding: ShardComponents? { context.topology.hasLinks ? shardComponents : nil }
    /// When the node stops waiting for commands in flight and exits.
    private(set) var activeDeadline: Instant = .never
    private var hasSealedLog: Bool = false
    private var waits: Bool = true
    /// The furthest that the successor of a state file has got. A retry must pass that, so a failing disk can't prevent the exit.
    private var repairMark: (after: LogIndex, bytes: Int) = (.zero, 0)
    /// When a repair last extended the time limit.
    private(set) var advancedAt: Instant?

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ sharding: ShardComponents,
        _ view: NodeView
    ) {
        self.context = context
        disk = replication.disk
        transport = replication.transport
        replica = replication.replica
        proposer = replication.proposer
        reads = replication.readIndex
        store = replication.store
        self.clients = clients.table
        gate = clients.gate
        subscribers = clients.subscribers
        self.view = view
        shardComponents = sharding
        large = clients.large
    }

    func begin(waits: Bool = true) {
        if context.lifecycle.isStopping { return }
        context.lifecycle.isStopping = true
        context.lifecycle.crashHistory?.noteShutdown()
        self.waits = waits
        let now: Instant = context.now.instant
        activeDeadline = waits ? now + (store.isStateOnlyInMemory ? Shutdown.repairGrace : Shutdown.grace) : now
        // The retry delay after a failed state file write may be longer than the grace period.
        if store.isStateOnlyInMemory { store.endPause() }
        context.log(.notice, "stopping: refusing new commands and finishing those in flight")
        if replica.raft.role == .leader, !transport.connectedPeers.isEmpty,
            case .started(let successor) = replica.transferLeadership(to: nil)
        {
            context.log(.info, "transferring leadership to node \(successor)")
        }
        context.isTurnWanted = true
    }

    /// Exits when nothing is in flight any more, or when the time is up.
    func afterProposing() {
        guard context.lifecycle.isStopping else { return }
        if !context.lifecycle.hasEndedIncarnation { endIncarnation() }
        followRepair()
        if context.now.instant < activeDeadline {
            if !isAllAnswered || store.isStateOnlyInMemory || store.savesBeforeExit || !disk.log.isIdle { return }
            if !hasSealedLog {
                hasSealedLog = true
                return disk.log.seal()
            }
        }
        for connection in clients.ordered where !connection.isClosing { clients.close(connection, .afterOutput) }
        if store.isStateOnlyInMemory {
            context.log(.error, "stopping without a state file to restart from: \(view.storageWarning)")
        }
        context.effects.exit = 0
    }

    @inline(never)
    private func followRepair() {
        guard waits, store.isStateOnlyInMemory, let job = store.writing else { return }
        if (store.newestIndex, job.processedBytes) <= repairMark { return }
        if advancedAt == nil {
            context.log(.warning, "the exit waits for a new state file, because this node can't restart from its damaged files")
        }
        repairMark = (store.newestIndex, job.processedBytes)
        advancedAt = context.now.instant
        activeDeadline = context.now.instant + Shutdown.repairGrace
    }

    /// Tells the state machine that this node's connections are closing, so that it pops no more elements for them. Pending
    /// deliveries get time to be sent first, and so does an EXEC that still needs its watches.
    /// A poll that misses may block, so it must reach the log first too.
    private func endIncarnation() {
        // A command that is going into the log in fragments could subscribe or block after the end.
        if large.isBusy { return }
        if context.now.instant + .milliseconds(1_000) < activeDeadline,
            clients.all.contains(where: {
                !$0.deliveries.isEmpty || $0.hasPolls || $0.needsShardWatches || $0.watchPlace == .handedOver && !$0.isIdle
            })
        {
            return
        }
        // Without its watches, the EXEC could return nil although no key has changed.
        for connection in clients.ordered where connection.needsShardWatches { clients.close(connection, .afterOutput) }
        subscribers.reportProgress(atOnce: true)
        context.lifecycle.hasEndedIncarnation = true
        // The leader and the other shards are told in the next turn.
        context.isTurnWanted = true
        if clients.all.contains(where: \.hasReplicatedState) { proposer.propose(.incarnationEnds) }
    }

    /// Whether all commands are executed, their replies are sent, and the other nodes can continue without this one.
    private var isAllAnswered: Bool {
        if !context.lifecycle.hasEndedIncarnation { return false }
        if !proposer.queue.isEmpty || large.isBusy || gate.isHolding || sharding?.isDrained == false { return false }
        if clients.all.contains(where: { ($0.flow.isSlowReader || $0.hasPolls) && !$0.isClosing }) { return false }
        // A command that waits for locks or other shards is in no queue.
        if sharding != nil && clients.all.contains(where: \.awaitsExecution) { return false }
        return replica.raft.role == .leader ? transport.peers.isEmpty : reads.isEmpty
    }
}
