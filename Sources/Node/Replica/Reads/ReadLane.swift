import Base
import Consensus
import Database

/// Batches of reads that are answered in order. Each is served when it has been granted an index and the state machine has
/// reached that index.
final class ReadLane {
    private let context: NodeContext
    private let replica: Replica
    private let scripts: ScriptSupervisor
    private let expiry: ExpiryBarrier
    private let busy: BusyKeepalive
    /// Added to the ids of this lane's requests, so that they differ from those of other lanes.
    private let firstID: UInt64
    private var queue: ReadQueue

    init(
        _ context: NodeContext, _ replica: Replica, _ scripts: ScriptSupervisor, _ expiry: ExpiryBarrier, _ busy: BusyKeepalive,
        firstID: UInt64
    ) {
        self.context = context
        self.replica = replica
        self.scripts = scripts
        self.expiry = expiry
        self.busy = busy
        self.firstID = firstID
        queue = ReadQueue(account: context.account)
    }

    /// The batch of this turn's reads, if there is one.
    var openBatch: ReadQueue.Batch? { queue.openBatch }
    var hasOpenBatch: Bool { queue.openBatch != nil }
    var isEmpty: Bool { queue.isEmpty }

    /// The batch of this turn's reads; begins one if necessary.
    func open() -> ReadQueue.Batch { queue.open(now: context.now.instant) }

    func dropOpenBatch() {
        if let batch = queue.openBatch.take() { queue.recycle(batch) }
    }

    func probe(_ confirmed: @escaping () -> Void) {
        let batch: ReadQueue.Batch = queue.probing(confirmed, now: context.now.instant)
        batch.consistency = .linearizable
        request(batch)
    }

    /// Requests an index again for the batches whose request failed.
    func retryFailed() {
        if !queue.failed.isEmpty, replica.leader != nil { for batch in queue.takeFailed() { request(batch) } }
    }

    /// Requests an index for this turn's batch.
    func requestIndex(_ consistency: ReadConsistency) {
        guard let batch = queue.close() else { return }
        batch.consistency = consistency
        if replica.leader == nil { return queue.fail(batch) }
        request(batch)
    }

    /// Closes this turn's batch, and leaves its request to `retryFailed`.
    func deferRequest(_ consistency: ReadConsistency) {
        guard let batch = queue.close() else { return }
        batch.consistency = consistency
        queue.fail(batch)
    }

    /// Grants this turn's batch an index without asking the leader.
    func grantLocally(index: LogIndex, wall: WallTime) {
        guard let batch = queue.close() else { return }
        (batch.consistency, batch.index, batch.wall) = (.local, index, wall)
        queue.grant(batch)
    }

    /// Puts the reads that `dispatch` takes into a batch of their own, which takes the place and the index of an earlier one.
    func reuse(_ confirmation: ReadQueue.Confirmation, for dispatch: () -> Void) {
        let others: ReadQueue.Batch? = queue.openBatch.take()
        defer { queue.openBatch = others }
        dispatch()
        // A task may be shared with commands that arrived later.
        if let batch = queue.openBatch, !batch.tasks.isEmpty || !batch.logins.isEmpty {
            context.isTurnWanted = true
            return deferRequest(.linearizable)
        }
        guard let batch = queue.close() else { return }
        batch.consistency = .linearizable
        batch.number = confirmation.batchNumber
        batch.since = confirmation.since
        batch.index = confirmation.index
        batch.wall = confirmation.wall
        queue.grant(batch)
    }

    private func request(_ batch: ReadQueue.Batch) {
        batch.id = firstID + queue.nextID()
        queue.requested.append(batch)
        replica.requestRead(id: batch.id, acceptsLease: batch.consistency == .lease)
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
            let applied: LogIndex = replica.appliedIndex
            if needed > applied { return markCoverage("readBeforeApply") }
            if awaitsExpiry(batch) { return }
            busy.enter()
            defer { busy.leave() }
            batch.runTasks(.confirmed(batch.wall))
            if !replica.sink.serve(batch) { return }
            queue.removeNext()
            batch.probe?()
            queue.recycle(batch)
        }
    }

    /// Logins and probes read no key. For local reads, the refresh has passed the barrier.
    @inline(__always) private func awaitsExpiry(_ batch: ReadQueue.Batch) -> Bool {
        batch.consistency != .local && (!batch.reads.isEmpty || !batch.tasks.isEmpty)
            && !expiry.admits(batch, at: batch.wall, since: batch.since)
    }

    // MARK: refusing

    /// Refuses the reads that have waited too long for a leader or for a script.
    func refuseOverdue() {
        if replica.leader == nil { while let batch = queue.takeOverdue(isOverdue) { refuse(batch, replica.refusal) } }
        // Without a leader, the entries up to a granted index can't arrive.
        while replica.leader == nil, replica.isRefusingCommands, let batch = queue.next,
            batch.index ?? .zero > replica.raft.commitIndex || !replica.holdsBackReads && awaitsExpiry(batch)
        {
            queue.removeNext()
            refuse(batch, replica.refusal)
        }
        while replica.holdsBackReads, scripts.refusesWaitingReads, let batch = queue.next {
            queue.removeNext()
            refuse(batch, scripts.refusalOfReads)
        }
    }

    var deadline: Instant {
        if queue.failed.isEmpty || replica.leader != nil { return .never }
        return queue.failed[0].since + context.options.noLeaderGrace
    }

    /// Refuses the overdue reads that only wait for entries.
    func refuseOverdueGranted() {
        while let batch = queue.next, isOverdue(batch) {
            queue.removeNext()
            refuse(batch, replica.refusal)
        }
    }

    private func isOverdue(_ batch: ReadQueue.Batch) -> Bool {
        batch.since + context.options.noLeaderGrace <= context.now.instant
    }

    private func refuse(_ batch: ReadQueue.Batch, _ error: String) {
        batch.runTasks(.refused(error))
        replica.sink.refuse(batch, error)
        queue.recycle(batch)
    }

    var hasWaitingBatches: Bool { !queue.requested.isEmpty || !queue.granted.isEmpty || !queue.failed.isEmpty }
}
