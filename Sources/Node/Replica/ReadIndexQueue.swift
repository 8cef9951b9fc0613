import Base
import Consensus
import Database

/// Obtains read indexes for linearizable reads (docs/design.md, section 3). All reads of a turn share one request. They are
/// served when the index is granted and the state machine has reached it.
final class ReadIndexQueue: NodeComponent {
    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let scripts: ScriptSupervisor
    private var queue: ReadQueue = ReadQueue()

    init(_ context: NodeContext, _ disk: Disk, _ replica: Replica, _ scripts: ScriptSupervisor) {
        self.context = context
        self.disk = disk
        self.replica = replica
        self.scripts = scripts
    }

    /// The batch of this turn's reads, if there is one.
    var openBatch: ReadQueue.Batch? { queue.openBatch }
    var hasOpenBatch: Bool { queue.openBatch != nil }
    var isEmpty: Bool { queue.isEmpty }

    /// The batch of this turn's reads; begins one if necessary.
    @discardableResult func open() -> ReadQueue.Batch { queue.open(now: context.now.instant) }

    /// Drops this turn's batch, whose reads have been moved into the log.
    func dropOpenBatch() {
        guard let batch = queue.openBatch else { return }
        queue.openBatch = nil
        queue.recycle(batch)
    }

    /// Requests a read index without any read, and calls `confirmed` when a read would have been served.
    func probe(_ confirmed: @escaping () -> Void) { request(queue.probing(confirmed, now: context.now.instant)) }

    /// Requests an index for this turn's batch, and again for the batches whose request failed.
    func requestIndex() {
        if replica.leader != nil { for batch in queue.takeFailed() { request(batch) } }
        guard let batch = queue.openBatch else { return }
        queue.openBatch = nil
        if replica.leader == nil { return queue.fail(batch) }
        request(batch)
    }

    /// A batch that the turn's last round has opened takes no reads of the next turn, whose latency would count from this one.
    func finishTurn() {
        guard let batch = queue.openBatch.take() else { return }
        queue.fail(batch)
        context.isTurnWanted = true
    }

    private func request(_ batch: ReadQueue.Batch) {
        batch.id = queue.nextID()
        queue.requested.append(batch)
        replica.requestRead(id: batch.id)
        context.statistics.readRequests += 1
    }

    func granted(_ grant: RaftEffects.ReadGrant) {
        guard let position = queue.requested.firstIndex(where: { $0.id == grant.id }) else {
            unreachable("a read is granted once, and only if it was requested")
        }
        let batch: ReadQueue.Batch = queue.requested.remove(at: position)
        batch.index = grant.index
        batch.wall = grant.wall
        queue.grant(batch)
    }

    func failed(_ id: UInt64) {
        guard let position = queue.requested.firstIndex(where: { $0.id == id }) else { return }
        queue.fail(queue.requested.remove(at: position))
    }

    /// Serves the granted batches whose index is applied. No read sees the state in the middle of a script.
    func serveConfirmed() {
        while let batch = queue.next, !replica.holdsBackReads, let needed = batch.index {
            let applied: LogIndex = replica.machine.appliedIndex
            if needed > applied { return markCoverage("readBeforeApply") }
            if !replica.sink.serve(batch) { return }
            queue.removeNext()
            batch.probe?()
            queue.recycle(batch)
        }
    }

    // MARK: refusing

    /// Refuses the reads that have waited too long for a leader or for a script.
    func afterProposing() {
        if replica.leader == nil { while let batch = queue.takeOverdue(isOverdue) { refuse(batch, replica.refusal) } }
        // Without a leader, the entries up to a granted index can't arrive.
        while replica.leader == nil, replica.isRefusingCommands, let batch = queue.next,
            batch.index ?? .zero > replica.raft.commitIndex
        {
            queue.removeNext()
            refuse(batch, replica.refusal)
        }
        while replica.holdsBackReads, scripts.refusesWaitingReads, let batch = queue.next {
            queue.removeNext()
            refuse(batch, scripts.refusalOfReads)
        }
    }

    var activeDeadline: Instant {
        if queue.failed.isEmpty || replica.leader != nil { return .never }
        return queue.failed[0].since + context.options.noLeaderGrace
    }

    /// Refuses overdue reads while the disk is full, because the entries that they wait for can't be appended.
    func refuseOverdueIfDiskIsStuck() {
        if !disk.isStuck { return }
        while let batch = queue.next, isOverdue(batch) {
            queue.removeNext()
            refuse(batch, replica.refusal)
        }
    }

    private func isOverdue(_ batch: ReadQueue.Batch) -> Bool {
        batch.since + context.options.noLeaderGrace <= context.now.instant
    }

    private func refuse(_ batch: ReadQueue.Batch, _ error: String) {
        replica.sink.refuse(batch, error)
        queue.recycle(batch)
    }

    var leak: String? { queue.requested.isEmpty && queue.granted.isEmpty && queue.failed.isEmpty ? nil : "reads" }
}
