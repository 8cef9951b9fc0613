import Base
import Consensus
import Database
import RESP

/// Applies committed entries. Only the node to which a command's client is connected writes the reply; the other nodes discard
/// it.
final class Applier: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let entries: EntryBuilder
    private let proposer: Proposer
    private let scripts: ScriptSupervisor
    private let busy: BusyKeepalive
    private let digests: DigestCheck
    private let budget: BackgroundBudget
    private let store: StateFileStore
    private let accountLimit: AccountLimit
    private let upgrader: ClusterUpgrader
    private let absentNodes: AbsentNodeTracker
    private let snapshots: SnapshotCoordinator
    private let marker: ApplyMarker?
    /// Committed and not yet applied. The first entry may be in progress, with a suspended script.
    private(set) var committed: [Entry] = []
    private let discardingWriter: ReplyWriter = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ snapshots: SnapshotComponents, marker: ApplyMarker?) {
        self.context = context
        replica = replication.replica
        entries = replication.entries
        proposer = replication.proposer
        scripts = replication.scripts
        busy = replication.busyKeepalive
        digests = replication.digests
        budget = replication.budget
        store = replication.store
        accountLimit = replication.accountLimit
        upgrader = replication.upgrader
        absentNodes = replication.absentNodes
        self.snapshots = snapshots.coordinator
        self.marker = marker
    }

    func enqueue(_ entries: [Entry]) { for entry in entries { committed.append(entry) } }

    /// Drops the entries that an installed state file covers.
    func skip(through index: LogIndex) { committed.removeAll { $0.index <= index } }

    /// Whether there is something to apply or continue without waiting for another node.
    var canApply: Bool {
        if replica.resync != nil { return false }
        let machine: StateMachine = replica.machine
        if machine.awaitsScriptDecision { return committed.last?.index ?? .zero > machine.decisionsScannedThrough }
        return !committed.isEmpty || machine.isSuspended
    }

    /// Entries are usually applied one turn after their commit, so that the next append and log write start first.
    /// `ProposalRounds.prepareTurn` has the exception.
    func prepareTurn() { applyCommitted() }

    func applyCommitted() {
        let machine: StateMachine = replica.machine
        machine.scriptSlice = context.options.scriptSlice
        scripts.forgetFinishedScript()
        if machine.isSuspended && replica.sink.resumeRead() { return }
        if committed.isEmpty || replica.isOutdated || replica.resync != nil { return }
        busy.enter()
        defer { busy.leave() }
        machine.scanForScriptDecisions(among: committed)
        var batch: [Entry] = []
        swap(&batch, &committed)
        let sink: any ReplySink = replica.sink
        if !machine.isSuspended { sink.willApplyEntries() }
        let start: Instant? = context.options.scriptClock?()
        let count: Int = apply(batch, to: machine, sink)
        if let start, let end = context.options.scriptClock?() {
            store.noteApplying(end - start)
            context.requestTimes.noteExecution(from: start, to: end)
        }
        if count < batch.count {
            if count == 0 { swap(&batch, &committed) } else { committed = Array(batch[count...]) }
            return
        }
        sink.didApplyEntries()
        batch.clear()
        check(committed.isEmpty, "no entry is committed while a batch is being applied")
        swap(&batch, &committed)
    }

    /// Applies entries until a script is suspended; returns how many are applied.
    private func apply(_ batch: [Entry], to machine: StateMachine, _ sink: any ReplySink) -> Int {
        var count: Int = 0
        let sessionCount: Int = machine.sessionCount
        for entry in batch {
            let before: UInt64 = context.statistics.clientCommandsApplied
            if !apply(entry, to: machine, sink) { break }
            if machine.current.owner != context.id && context.statistics.clientCommandsApplied != before {
                proposer.remoteWriteAt = context.now.instant
            }
            if case .empty = entry.kind { upgrader.raiseVersionIfSupported() }
            if case .command = entry.kind { replica.stampedTerm = entry.term }
            count += 1
            accountLimit.followState()
            digests.noteEntry(of: machine)
            if digests.isRequested {
                digests.beginRound(of: machine, now: context.now.instant)
                budget.begin(stateBytes: machine.usedMemory)
            }
            snapshots.recordDeferredParts()
            entries.applied(through: entry.index)
        }
        context.statistics.entriesApplied += UInt64(count)
        replica.applied(through: machine.appliedIndex)
        if machine.sessionCount != sessionCount { absentNodes.trackRemovedNodes() }
        announceToWaitingNodes(machine.deliveries)
        proposer.followStateMachine()
        return count
    }

    /// On the leader: sends the commit index at once to nodes whose clients get a reply, message or invalidation from the applied
    /// entries.
    private func announceToWaitingNodes(_ deliveries: Deliveries) {
        if deliveries.nodesToNotify.isEmpty && deliveries.trackingNodes.isEmpty { return }
        for node in deliveries.nodesToNotify + deliveries.trackingNodes {
            replica.announceCommit(to: node)
        }
        deliveries.entriesApplied()
    }

    /// Applies or continues an entry. Returns false if a script is suspended, or if this release does not support the new cluster
    /// version.
    private func apply(_ entry: Entry, to machine: StateMachine, _ sink: any ReplySink) -> Bool {
        let (deliveries, discardingWriter): (Deliveries, ReplyWriter) = (machine.deliveries, discardingWriter)
        if !machine.isSuspended, let proposedAt = entries.proposalTime(of: entry.index) { proposer.noteContact(proposedAt) }
        let isApplied: Bool = machine.apply(entry, marker: marker, resuming: { sink.resumeItem(payload: $0) }) {
            context.statistics.commandsApplied += 1
            var mustDeliver: Bool = false
            if machine.current.owner == context.id && machine.current.incarnation == context.incarnation {
                mustDeliver = sink.executeOwn(machine.current, on: machine)
            } else {
                machine.executeForOtherNode(discarding: discardingWriter)
            }
            if machine.isSuspended { return true }
            if case .internalCommand = machine.current.kind {
                countIfHousekeeping(machine.arguments[0])
                if !replica.followClusterVersion() { return false }
                digests.observe(machine.arguments, from: machine.current.owner)
            }
            if mustDeliver || !deliveries.list.isEmpty { sink.deliver(after: machine.current) }
            return true
        }
        if isApplied && machine.isSharded { replica.followTopology() }
        if isApplied && !deliveries.isEmpty { sink.deliver(after: nil) }
        return isApplied
    }

    private func countIfHousekeeping(_ name: ByteView) {
        let command: InternalCommand? = name.count == 1 ? InternalCommand(rawValue: name[0]) : nil
        if command != .transactionRequested && command != .transactionMessage { context.statistics.housekeepingApplied += 1 }
    }

    var leak: String? { committed.isEmpty ? nil : "committed entries that are not applied" }
}
