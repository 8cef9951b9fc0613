import Base
import Consensus
import Database
import RESP

/// Obtains the index at which reads are served, in the way that their consistency mode allows (docs/internals/read-path.md).
///
/// All reads of a turn that need the leader share one request, which accepts a lease only if all of them do. Local reads have a
/// lane of their own, so they don't wait behind reads that need the leader. A connection changes lanes only while it has no
/// read in an earlier batch, which keeps its replies in order.
final class ReadIndexQueue: NodeComponent {
    /// Request ids from these numbers on belong to the local lane and to refreshes.
    private static let firstLocalID: UInt64 = 1 << 62
    private static let firstRefreshID: UInt64 = 1 << 63

    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let expiry: ExpiryBarrier
    private let confirmedLane: ReadLane
    private let localLane: ReadLane
    /// The cluster's parameters as of the applied index.
    private var parameters: ReadParameters = ReadParameters()
    /// Whether a read in the confirmed lane's open batch does not accept a lease.
    private var needsRound: Bool = false
    /// The connections with reads in the local lane's open batch, and their staleness bounds.
    private var localReaders: [(connection: ClientConnection, bound: Nanoseconds)] = []
    /// Whether a local read of this turn has gone into the confirmed lane.
    private var hasFallback: Bool = false
    /// False while `localLane` and `freshness` have nothing to do, so that they cost nothing without local reads.
    private var hasLocalReads: Bool = false
    private var freshness: Freshness = Freshness()
    /// A rare branch. It is drawn with a refresh, so that reads make no call for it.
    private var endsNextBound: Bool = false
    private var lastRefreshID: UInt64 = ReadIndexQueue.firstRefreshID

    init(
        _ context: NodeContext, _ disk: Disk, _ replica: Replica, _ proposer: Proposer, _ scripts: ScriptSupervisor,
        _ busy: BusyKeepalive
    ) {
        self.context = context
        self.disk = disk
        self.replica = replica
        expiry = ExpiryBarrier(context, replica, proposer)
        confirmedLane = ReadLane(context, replica, scripts, expiry, busy, firstID: 0)
        localLane = ReadLane(context, replica, scripts, expiry, busy, firstID: ReadIndexQueue.firstLocalID)
    }

    /// The batch of this turn's reads that need the leader, if there is one.
    var openBatch: ReadQueue.Batch? { confirmedLane.openBatch }
    var hasOpenBatch: Bool { confirmedLane.hasOpenBatch || hasLocalReads && localLane.hasOpenBatch }
    var isEmpty: Bool { confirmedLane.isEmpty && localLane.isEmpty }

    // MARK: taking

    /// The batch for this turn's linearizable reads; begins one if necessary.
    @discardableResult func open() -> ReadQueue.Batch {
        needsRound = true
        return confirmedLane.open()
    }

    /// The same for reads that accept a lease.
    func openForLease() -> ReadQueue.Batch { confirmedLane.open() }

    /// The batch for a connection's next reads. Call it before they enter its `RequestQueue`.
    @inline(__always) func open(for connection: ClientConnection) -> ReadQueue.Batch {
        let consistency: ReadConsistency = connection.readMode.consistency ?? parameters.consistency
        if consistency == .linearizable && !connection.readMode.isQueuedLocally { return open() }
        return open(consistency, for: connection)
    }

    @inline(never)
    private func open(_ consistency: ReadConsistency, for connection: ClientConnection) -> ReadQueue.Batch {
        let bound: Nanoseconds = stalenessBound(of: connection)
        if consistency == .local {
            hasLocalReads = true
            freshness.noteLocalRead(bound: bound, at: context.now.instant)
        }
        if connection.isIdle { connection.readMode.isQueuedLocally = isFresh(within: bound) }
        if connection.readMode.isQueuedLocally {
            hasLocalReads = true
            if localReaders.last.map({ $0.connection !== connection || $0.bound != bound }) ?? true {
                localReaders.append((connection, bound))
            }
            return localLane.open()
        }
        if consistency == .lease { return confirmedLane.open() }
        if consistency == .local { hasFallback = true }
        return open()
    }

    /// Whether a connection's next read is refused. A local read needs no leader while the state is within its bound.
    @inline(__always) func refuses(_ connection: ClientConnection) -> Bool {
        replica.isRefusingCommands && (replica.shardFault != nil || !isFresh(within: stalenessBound(of: connection)))
    }

    /// 0 unless the connection's reads are local, and this node's state includes what it has written through other shards.
    private func stalenessBound(of connection: ClientConnection) -> Nanoseconds {
        let mode: ReadMode = connection.readMode
        guard mode.consistency ?? parameters.consistency == .local else { return Nanoseconds(0) }
        if let ended = connection.routing?.transactionEndedAt, !freshness.includes(ended) { return Nanoseconds(0) }
        if let learned = context.topology.learnedAt, !freshness.includes(learned) { return Nanoseconds(0) }
        return .milliseconds(UInt64(mode.stalenessMilliseconds ?? parameters.stalenessMilliseconds))
    }

    private func isFresh(within bound: Nanoseconds) -> Bool {
        freshness.isWithin(bound, at: context.now.instant) && isStateUsable
    }

    private var isStateUsable: Bool { replica.resync == nil && !replica.raft.isResyncing }

    /// Drops `openBatch`, whose reads have been moved into the log.
    func dropOpenBatch() {
        confirmedLane.dropOpenBatch()
        (needsRound, hasFallback) = (false, false)
    }

    /// Serves the reads that `dispatch` takes without another request. They must have arrived before the confirmation was
    /// requested, and be the first requests of their connection.
    func reuse(_ confirmation: ReadQueue.Confirmation, for dispatch: () -> Void) {
        let othersNeedRound: Bool = needsRound
        confirmedLane.reuse(confirmation, for: dispatch)
        needsRound = othersNeedRound
        confirmedLane.serveConfirmed()
    }

    // MARK: requesting

    /// Requests a read index without any read, and calls `confirmed` when a linearizable read would have been served.
    func probe(_ confirmed: @escaping () -> Void) { confirmedLane.probe(confirmed) }

    /// Requests an index for this turn's batches, and again for the batches whose request failed. Call it only at the end of a
    /// turn: leases and staleness bounds need a time that was read after the input (`NodeEvent.turnEnded`).
    func requestIndex() {
        followParameters()
        if hasLocalReads { grantLocalReads() }
        confirmedLane.retryFailed()
        confirmedLane.requestIndex(needsRound ? .linearizable : .lease)
        needsRound = false
        if hasLocalReads {
            localLane.retryFailed()
            refreshIfDue()
        }
        replica.settleLeases()
    }

    /// A batch that the turn's last round has opened takes no reads of the next turn, whose latency would count from this one.
    func finishTurn() {
        guard hasOpenBatch else { return }
        grantLocalReads()
        confirmedLane.deferRequest(needsRound ? .linearizable : .lease)
        needsRound = false
        context.isTurnWanted = true
    }

    private func followParameters() {
        parameters = replica.readParameters
        replica.setLeaseMilliseconds(parameters.leaseMilliseconds)
    }

    private func grantLocalReads() {
        let now: Instant = context.now.instant
        completeRefresh()
        if endsNextBound && !localReaders.isEmpty {
            endsNextBound = false
            localReaders[0].bound = Nanoseconds(0)
        }
        // Behind waiting batches, a moved read could overtake an earlier one of its connection.
        if !localLane.hasWaitingBatches, localReaders.contains(where: { !isFresh(within: $0.bound) }) { moveStaleReads() }
        if let bound = localReaders.lazy.map(\.bound).min() {
            if isStateUsable, let (index, wall) = freshness.grant(within: bound, at: now) {
                localLane.grantLocally(index: index, wall: wall)
                context.readEvents?.note(.grantedLocally(index: index, bound: bound))
                context.statistics.localReadBatches += 1
            } else {
                localLane.deferRequest(.linearizable)
                hasFallback = true
            }
        }
        if hasFallback { context.statistics.localReadFallbacks += 1 }
        hasFallback = false
        localReaders.removeAll(keepingCapacity: true)
    }

    /// Moves the reads whose bound has ended since their dispatch to the confirmed lane, where they delay no other local read.
    private func moveStaleReads() {
        guard let batch = localLane.openBatch else { unreachable("local readers have an open batch") }
        for reader in localReaders where !isFresh(within: reader.bound) { reader.connection.readMode.isQueuedLocally = false }
        let stale = Set(localReaders.lazy.filter { !$0.connection.readMode.isQueuedLocally }.map(\.connection.id))
        let (confirmed, arguments) = (open(), Arguments())
        for read in batch.reads where stale.contains(read.connection) {
            batch.select(read, into: arguments)
            confirmed.append(read.command, arguments, connection: read.connection, database: read.database, since: read.since)
        }
        batch.reads.removeAll { stale.contains($0.connection) }
        localReaders.removeAll { stale.contains($0.connection.id) }
        if localReaders.isEmpty { localLane.dropOpenBatch() }
        hasFallback = true
    }

    private func refreshIfDue() {
        let now: Instant = context.now.instant
        if refreshDeadline <= now {
            lastRefreshID += 1
            freshness.requested(at: now)
            if takesRareBranch("localReadTurnsStale") { endsNextBound = true }
            replica.requestRead(id: lastRefreshID, acceptsLease: false)
        }
        hasLocalReads = freshness.isInUse(at: now) || !localLane.isEmpty
    }

    /// A refresh is complete when a linearizable read that arrived with its request would be served.
    private func completeRefresh() {
        freshness.noteApplied(through: replica.appliedIndex) { wall, since in
            !replica.holdsBackReads && expiry.admits(nil, at: wall, since: since)
        }
    }

    private var refreshDeadline: Instant { replica.leader == nil ? .never : freshness.deadline }

    func granted(_ grant: RaftEffects.ReadGrant) {
        if grant.id < ReadIndexQueue.firstLocalID { return confirmedLane.granted(grant) }
        if grant.id < ReadIndexQueue.firstRefreshID { return localLane.granted(grant) }
        freshness.granted(grant, at: context.now.instant)
        completeRefresh()
    }

    func failed(_ id: UInt64) {
        if id < ReadIndexQueue.firstLocalID { return confirmedLane.failed(id) }
        if id < ReadIndexQueue.firstRefreshID { return localLane.failed(id) }
        freshness.failed()
    }

    /// Serves the granted batches whose index is applied.
    func serveConfirmed() {
        confirmedLane.serveConfirmed()
        if hasLocalReads { localLane.serveConfirmed() }
    }

    // MARK: refusing

    func afterProposing() {
        confirmedLane.refuseOverdue()
        if hasLocalReads { localLane.refuseOverdue() }
    }

    var activeDeadline: Instant {
        hasLocalReads ? min(confirmedLane.deadline, localLane.deadline, refreshDeadline) : confirmedLane.deadline
    }

    /// Refuses overdue reads while the disk is full, because the entries that they wait for can't be appended.
    func refuseOverdueIfDiskIsStuck() {
        if !disk.isStuck { return }
        confirmedLane.refuseOverdueGranted()
        localLane.refuseOverdueGranted()
    }

    var leak: String? { confirmedLane.hasWaitingBatches || localLane.hasWaitingBatches ? "reads" : nil }
}
