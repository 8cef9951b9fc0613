import Base
import Consensus
import Database

/// Connects `MemoryGauge`, `MemoryGovernor` and `KeyUsage` to the node's peers, clients and log (docs/internals/memory.md).
final class MemoryManager: NodeComponent {
    /// How long reads are collected before they are reported to the peers.
    private static let readReportInterval: Nanoseconds = .milliseconds(5)
    /// A client that has sent no command for this long gives the spare capacity of its buffers back.
    private static let idleTime: Nanoseconds = .milliseconds(2000)

    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let proposer: Proposer
    private let entries: EntryBuilder
    private let scripts: ScriptSupervisor
    private let accountLimit: AccountLimit
    private let clients: ClientTable
    private let shardComponents: ShardComponents
    private var sharding: ShardComponents? { context.topology.hasLinks ? shardComponents : nil }
    private var gauge: MemoryGauge = MemoryGauge()
    /// The state machine's memory other than the data, at the last measurement.
    private var heldBytes: Int = 0
    /// The resident size without buffers, and the size of the data, when no view was open last.
    private var withoutViews: (resident: Int, data: Int)?
    /// How much more than its data the process has grown since.
    private var viewGrowthBytes: Int = 0
    private var allowance: AnnouncedAllowance = AnnouncedAllowance()
    /// `MemoryAccount.shareBytes` when the allowances were last checked; 0 after a measurement.
    private var followedShare: Int = 0
    /// The number of the last confirmation of replies that this node has proposed.
    private var confirmedThrough: UInt64 = 0
    private var releasedAt: Instant = Instant(nanoseconds: 0)
    private var idleCheckAt: Instant = Instant(nanoseconds: 0)
    /// As of the last measurement.
    private(set) var heapUsage: HeapUsage = HeapUsage()
    private var governor: MemoryGovernor = MemoryGovernor()
    /// The node that limits the data (`MemoryGovernor.limitingNode`).
    private var limitingNode: (node: NodeID, report: MemoryReport)?
    /// The applied index at which the governor last ran; nil after a new measurement.
    private var governedAt: LogIndex?
    private var readsSentAt: Instant = Instant(nanoseconds: 0)
    /// The last logged values of the two memory conditions, so that only changes are logged.
    private var isLow: Bool = false
    private var isRefusing: Bool = false
    /// A reused buffer for the eviction command.
    private let internalCommand: ByteBuffer = ByteBuffer(capacity: 16)

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ sharding: ShardComponents) {
        self.context = context
        transport = replication.transport
        replica = replication.replica
        proposer = replication.proposer
        entries = replication.entries
        scripts = replication.scripts
        accountLimit = replication.accountLimit
        self.clients = clients.table
        shardComponents = sharding
    }

    var report: MemoryReport { gauge.report }
    var account: MemoryAccount { context.account }

    /// How many bytes of state the background jobs must encode in this turn, because the old values that they hold are filling
    /// memory.
    var catchUpBytes: Int {
        if report.limitBytes == 0 { return 0 }
        let data: Int = replica.machine.dataBytes
        return report.catchUpBytes(held: max(replica.usedMemory - data, viewGrowthBytes), data: data)
    }

    func measured(_ sample: MemorySample) {
        let machine: StateMachine = replica.machine
        let linked: [Peer] = transport.connectedPeers
        if isLow || account.usedBytes > account.limitBytes / 8 || takesRareBranch("spareCapacityReleased") {
            releaseSpareCapacity()
        }
        if context.now.instant >= idleCheckAt { releaseIdleBuffers() }
        if report.limitBytes > 0 { context.payloads.unusedBytesMax = min(PayloadPool.unusedBytesCeiling, report.limitBytes / 64) }
        // The others have limits of their own, which follow from the node's size.
        var buffers: Int = account.usedBytes - machine.bytesChargedForViews
        buffers += proposer.queue.bytes + (sharding?.queuedBytes ?? 0) + replica.raft.log.cachedBytes
        buffers += context.payloads.overheadBytes + machine.memory.scriptBytes
        for link in transport.links.values { buffers += link.output.referencedBytes }
        let searchBytes: Int = machine.local.search.engine?.memoryBytes ?? 0
        buffers += searchBytes
        let data: Int = machine.dataBytes
        var nodesInPool: Int = 1
        if sample.pool != 0 {
            nodesInPool += linked.count { $0.health?.memory.pool == sample.pool }
            nodesInPool += sharding?.links.sum { $0.memoryPool == sample.pool ? 1 : 0 } ?? 0
        }
        // A view counts a changed collection in full, although the two share most pages. The resident size bounds that error.
        let excess: Int = sample.residentBytes == 0 ? 0 : buffers + machine.usedMemory - sample.residentBytes
        let countedTwice: Int = max(0, min(excess, machine.bytesHeldForViews - machine.bytesChargedForViews))
        gauge.take(sample, data: data, buffers: buffers + machine.usedMemory - data - countedTwice, nodesInPool: nodesInPool)
        heapUsage.dataBytes = data
        heapUsage.accountedBytes = buffers + machine.usedMemory - countedTwice
        heapUsage.isFreeing = machine.hasPendingFrees || machine.openViews > 0
        heapUsage.purges = context.statistics.memoryPurges
        let own: MemoryReport = gauge.report
        accountLimit.measured(own, data: data)
        // The indexes give way while the data still has room, so that they cause no eviction and no refused write.
        let searchLimit: Int = searchBytes + own.availableBytes(data: data) - own.reserveBytes / 2
        machine.local.search.engine?.limitMemory(to: own.limitBytes == 0 ? .max : max(0, searchLimit))
        heldBytes = machine.usedMemory - data
        measureViews(resident: sample.residentBytes - buffers, data: data)
        // The pages that changes to large collections copy for a view are not charged.
        if let free = own.measured?.freeBytes, free < min(own.reserveBytes / 4, max(machine.bytesHeldForViews, viewGrowthBytes)) {
            machine.abandonViews()
        }
        if machine.openViews > 0 && takesRareBranch("viewsAbandoned") { machine.abandonViews() }
        sharding?.links.ownResources.memoryPool = sample.pool
        sharding?.links.ownResources.replyBytes = account.limitBytes / 2
        // A peer that has not reported yet is assumed to be like this node.
        let reports: [(NodeID, MemoryReport)] = [(context.id, own)] + linked.map { ($0.id, $0.health?.memory ?? own) }
        limitingNode = MemoryGovernor.limitingNode(reports) { replica.raft.configuration.isQuorum($0) }
        governedAt = nil
        followedShare = 0
        logChanges(own, data: data)
    }

    /// A view that has reached a large collection keeps the pages that commands remove from it afterwards. No counter includes
    /// those, so only the growth of the process shows them.
    private func measureViews(resident: Int, data: Int) {
        guard replica.machine.openViews > 0, let before = withoutViews else {
            withoutViews = (resident, data)
            viewGrowthBytes = 0
            return
        }
        viewGrowthBytes = max(0, resident - before.resident - max(0, data - before.data))
    }

    /// Buffers keep their capacity for the next use, which is charged too.
    private func releaseSpareCapacity() {
        releasedAt = context.now.instant
        for client in clients.all {
            client.input.shrink()
            client.output.shrink()
        }
        for link in transport.links.values + (sharding?.links.transport.links.values ?? []) {
            link.input.shrink()
            link.output.buffer.shrink()
        }
    }

    private func releaseIdleBuffers() {
        let now: Instant = context.now.instant
        idleCheckAt = now + MemoryManager.idleTime
        for client in clients.all where client.output.isEmpty && now - client.activity.lastCommandAt >= MemoryManager.idleTime {
            client.output.shrink()
        }
        // A link is never idle, and growing again costs little at this interval.
        for link in transport.links.values + (sharding?.links.transport.links.values ?? []) {
            for buffer in [link.input, link.output.buffer] where buffer.isEmpty && buffer.capacity > 1 << 20 { buffer.shrink() }
        }
    }

    /// Tells the shards how much this node can spare for replies, while that is less than they assume.
    private func announceAllowances() {
        let machine: StateMachine = replica.machine
        guard !replica.isBelowFloor, context.lifecycle.isActive, !context.lifecycle.isStopping else { return }
        if let bytes = allowance.update(account, workBytes: machine.memory.budget.workBytes) {
            proposer.propose(.replyAllowance, bytes)
        }
        for session in sharding?.endpoints.sessions ?? [] { session.announceAllowance() }
    }

    /// Lets the shard produce further large replies for this node's clients (`UnconfirmedReplies`).
    private func confirmReplies() {
        guard proposer.queue.appliedThrough >= confirmedThrough, context.lifecycle.isActive,
            !context.lifecycle.hasEndedIncarnation, !clients.isBacklogged
        else { return }
        proposer.propose(.feedReceived, replica.appliedIndex.rawValue)
        confirmedThrough = proposer.lastNumber
    }

    /// Acts within the turn if the account has changed much, because a measurement may be 250 ms away.
    func prepareTurn() {
        // A state file may have been installed.
        accountLimit.followState()
        if replica.machine.hasUnconfirmedReplies(for: context.id) { confirmReplies() }
        if account.shareBytes >= followedShare / 4 * 3 && account.shareBytes <= followedShare + followedShare / 2
            && !account.isTight
        {
            return
        }
        if account.isTight && context.now.instant - releasedAt >= .milliseconds(1) { releaseSpareCapacity() }
        followedShare = account.shareBytes
        announceAllowances()
    }

    private func logChanges(_ own: MemoryReport, data: Int) {
        // Hysteresis, so that a node near the threshold does not flood its log output.
        let threshold: Int = own.limitBytes / 100 * (isLow ? 60 : 65)
        if (own.limitBytes != 0 && own.usedBytes(data: data) > threshold) != isLow {
            isLow.toggle()
            if isLow { context.log(.warning, usageText) } else { context.log(.notice, "memory is no longer low") }
        }
        if (replica.budget.nodeRemaining <= 0) != isRefusing {
            isRefusing.toggle()
            if isRefusing {
                context.log(.warning, warning)
            } else {
                context.log(.notice, "writes are accepted again: memory is available")
            }
        }
    }

    private var usageText: String {
        "memory is low: this node uses \(MemoryBudget.text(report.usedBytes(data: replica.machine.dataBytes))) of its "
            + "\(MemoryBudget.text(report.limitBytes)) limit; writes are refused when a quorum reaches 80 %"
    }

    /// The memory warning that `kvctl status` shows; empty if there is none.
    var warning: String {
        let budget: MemoryBudget = replica.budget
        if budget.nodeRemaining <= 0 {
            return "writes are refused: node \(budget.node) uses \(MemoryBudget.text(budget.nodeUsedBytes)) of its "
                + "\(MemoryBudget.text(budget.nodeLimitBytes)) memory limit. Delete data or add memory"
        }
        if budget.maxmemoryRemaining <= 0 { return "writes are refused: the data has reached maxmemory" }
        return isLow ? usageText : ""
    }

    func beforeProposing() {
        let isLeader: Bool = replica.raft.role == .leader
        if isLeader { govern() }
        if entries.writeWindow != nil || isLeader && replica.machine.memory.parameters.evicts { paceWrites() }
    }

    /// Makes writes wait that the budget would refuse although keys can be evicted.
    private func paceWrites() {
        let machine: StateMachine = replica.machine
        // SCRIPT KILL must not wait behind writes that wait for the script.
        let isPacing: Bool = replica.raft.role == .leader && !context.lifecycle.isStopping && !scripts.refusesWaitingReads
        let isRoundOpen: Bool = governedAt != machine.appliedIndex || proposer.queue.appliedThrough < governor.proposedThrough
        let window: Int? =
            isPacing ? governor.writeWindow(for: machine, limitingNode: limitingNode?.report, isRoundOpen: isRoundOpen) : nil
        if window == entries.writeWindow { return }
        entries.writeWindow = window
        proposer.limitQueue(to: window)
        if proposer.hasRoomForWaitingClients { clients.capacityIsFree(isScarce: proposer.isQueueLimited) }
    }

    /// On the leader: proposes a new budget and evictions if the applied state requires them.
    private func govern() {
        let machine: StateMachine = replica.machine
        guard governedAt != machine.appliedIndex, replica.canServe, !machine.isSuspended,
            proposer.queue.appliedThrough >= governor.proposedThrough, !context.lifecycle.isStopping
        else { return }
        governedAt = machine.appliedIndex
        let (data, term, parameters) = (machine.dataBytes, replica.raft.term.rawValue, machine.memory.parameters)
        // Deleted values free nothing while a view or the lazy-free queue holds them.
        var limitingNode: (node: NodeID, report: MemoryReport)? = limitingNode
        limitingNode?.report.measured?.dataBytes -= max(0, machine.usedMemory - data - heldBytes)
        if let budget = governor.budget(for: machine, data: data, limitingNode: limitingNode) {
            proposer.propose(.memoryBudget, [term, UInt64(parameters.limit), UInt64(parameters.policy.rawValue)] + budget.grant)
            governor.proposedThrough = proposer.lastNumber
        }
        // Expired keys go before any live one, and without pacing.
        if machine.isExpiryBehind && governor.isShortOfMemory(machine, limitingNode: limitingNode?.report) {
            proposer.propose(.expiryStep, UInt64(StateMachine.expiryStepsMax))
            governor.proposedThrough = proposer.lastNumber
            return
        }
        guard machine.memory.evicts else { return }
        internalCommand.append(byte: InternalCommand.evict.rawValue)
        internalCommand.append(integer: term)
        let head: Int = internalCommand.count
        governor.chooseEvictions(
            from: machine, data: machine.keyBytes, limitingNode: limitingNode?.report, at: max(context.now.wall, machine.time),
            random: &context.random,
            into: internalCommand)
        if internalCommand.count == head { return internalCommand.truncate(to: 0) }
        proposer.propose(internalCommand, argumentEnds: [1, head, internalCommand.count])
        governor.proposedThrough = proposer.lastNumber
    }

    var leak: String? {
        let machine: StateMachine = replica.machine
        let couldEvict: Bool =
            machine.keyBytes > machine.memory.parameters.limit && replica.raft.role == .leader
            && machine.memory.evictableCount > 0
        return couldEvict ? "data over maxmemory that it could evict" : nil
    }

    // MARK: key usage

    /// Reports this node's reads to all peers, so that any of them knows the hot keys when it becomes the leader.
    func afterProposing() {
        if replica.machine.memory.usage.queuedBytes == 0 { return }
        let usage: KeyUsage = replica.machine.memory.usage
        guard
            context.now.instant - readsSentAt >= MemoryManager.readReportInterval
                || usage.queuedBytes > KeyUsage.queueBytesMax / 4
        else { return }
        readsSentAt = context.now.instant
        usage.takeReads { reads in
            for peer in transport.peers {
                guard let link = transport.openLink(to: peer.id), link.output.count <= context.options.limits.proposalWindowBytes
                else { continue }
                transport.send(.keyUsage, on: link) { $0.append(reads) }
            }
        }
    }

    func receiveKeyUsage(_ payload: ByteView, on link: PeerLink) {
        if replica.machine.memory.mergeUsage(payload, at: max(context.now.wall, replica.time)) { return }
        transport.close(link, malformed: "key usage frame")
    }
}
