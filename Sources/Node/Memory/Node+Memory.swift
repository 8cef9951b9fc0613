import Base
import Database
import RESP

/// What a node knows about memory: its own, the quorum's, and as leader what to do about it.
struct NodeMemory {
    var gauge: MemoryGauge = MemoryGauge()
    var governor: MemoryGovernor = MemoryGovernor()
    /// The node that limits the data (`MemoryGovernor.tightest`).
    var tightest: (node: NodeID, report: MemoryReport)?
    /// The largest reply that this node builds, and the most input that it buffers for one client.
    private(set) var clientBytesMax: Int = MemoryBudget.unlimited
    /// The same at the last measurement, and the output that slow clients have built up since: many may ask for a large reply at once.
    private var measuredBytesMax: Int = MemoryBudget.unlimited
    private var unsent: [ConnectionID: Int] = [:]
    private var unsentBytes: Int = 0
    /// The state that the governor last looked at; nil after a new measurement.
    var governedAt: LogIndex?
    var readsSentAt: Instant = Instant(nanoseconds: 0)
    /// What the log has said.
    var isLow: Bool = false
    var isRefusing: Bool = false
    let notice: ByteBuffer = ByteBuffer(capacity: 16)

    mutating func measured(clientBytesMax bytes: Int) {
        (measuredBytesMax, clientBytesMax, unsentBytes) = (bytes, bytes, 0)
        unsent.removeAll()
    }

    /// Notes how much output waits for a client; nil once it has left.
    mutating func noteUnsent(_ bytes: Int?, of client: ConnectionID) {
        unsentBytes += (bytes ?? 0) - (unsent[client] ?? 0)
        unsent[client] = bytes
        clientBytesMax = max(MemoryReport.workBytesMin, measuredBytesMax - unsentBytes / 2)
    }
}

/// Connects `MemoryGauge`, `MemoryGovernor` and `KeyUsage` to the node's peers, clients and log.
extension Node {
    /// How long reads are collected before they are reported to the peers.
    private static let readReportInterval: Nanoseconds = .milliseconds(5)

    func noteMemory(_ sample: MemorySample) {
        let machine: StateMachine = group.machine
        let linked: [PeerState] = peers.filter { openLink(to: $0.id) != nil }
        var buffers: Int = group.proposals.bytes + queuedBytes + group.raft.log.cachedBytes
        buffers += machine.execution.scriptRunner?.bytesUsed ?? 0
        for client in clients.values {
            if memory.isLow && client.output.isEmpty && client.isIdle { client.output.removeAll() }
            buffers += client.input.count + client.output.count
        }
        for link in links.values { buffers += link.output.count }
        let data: Int = machine.dataBytes
        memory.gauge.take(
            sample, data: data, buffers: buffers + machine.usedMemory - data,
            nodesInPool: 1 + linked.count { sample.pool != 0 && $0.vitals?.memory.pool == sample.pool })
        let own: MemoryReport = memory.gauge.report
        memory.measured(clientBytesMax: own.limitBytes == 0 ? MemoryBudget.unlimited : own.workBytes(data: data))
        // A peer that has not reported yet is assumed to be like this node.
        let reports = [(id, own)] + linked.map { ($0.id, $0.vitals?.memory ?? own) }
        memory.tightest = MemoryGovernor.tightest(reports) { group.raft.configuration.isQuorum($0) }
        memory.governedAt = nil
        logMemory(own, data: data)
    }

    private func logMemory(_ own: MemoryReport, data: Int) {
        // Hysteresis: a node at the threshold must not fill its log.
        let threshold: Int = own.limitBytes / 100 * (memory.isLow ? 60 : 65)
        let isLow: Bool = own.limitBytes != 0 && own.usedBytes(data: data) > threshold
        if isLow != memory.isLow {
            memory.isLow = isLow
            if isLow { log(.warning, memoryUsageText) } else { log(.notice, "memory is no longer low") }
        }
        let budget: MemoryBudget = group.machine.execution.budget
        if (budget.nodeRemaining <= 0) != memory.isRefusing {
            memory.isRefusing.toggle()
            if memory.isRefusing {
                log(.warning, memoryWarning)
            } else {
                log(.notice, "writes are accepted again: memory is available")
            }
        }
    }

    private var memoryUsageText: String {
        let own: MemoryReport = memory.gauge.report
        return "memory is low: this node uses \(MemoryBudget.text(own.usedBytes(data: group.machine.dataBytes))) of its "
            + "\(MemoryBudget.text(own.limitBytes)) limit; writes are refused when a quorum reaches 80 %"
    }

    /// What `kvctl status` shows; empty when all is well.
    var memoryWarning: String {
        let budget: MemoryBudget = group.machine.execution.budget
        if budget.nodeRemaining <= 0 {
            return "writes are refused: node \(budget.node) uses \(MemoryBudget.text(budget.nodeUsedBytes)) of its "
                + "\(MemoryBudget.text(budget.nodeLimitBytes)) memory limit. Delete data or add memory"
        }
        if budget.maxmemoryRemaining <= 0 { return "writes are refused: the data has reached maxmemory" }
        return memory.isLow ? memoryUsageText : ""
    }

    /// On the leader: proposes a new budget and evictions where the applied state calls for them.
    func governMemory() {
        let machine: StateMachine = group.machine
        guard memory.governedAt != machine.appliedIndex, group.canServe, machine.clusterVersion >= .fourth,
            !machine.isSuspended, group.proposals.appliedThrough >= memory.governor.proposedThrough, shutdown == nil
        else { return }
        memory.governedAt = machine.appliedIndex
        let (data, term, parameters) = (machine.dataBytes, group.raft.term.rawValue, machine.execution.memory)
        if let budget = memory.governor.budget(for: machine, data: data, tightest: memory.tightest) {
            group.tell(.memoryBudget, [term, UInt64(parameters.limit), UInt64(parameters.policy.rawValue)] + budget.grant)
            memory.governor.proposedThrough = group.proposals.nextNumber - 1
        }
        // As in Redis, a pause of writes also pauses eviction.
        guard parameters.evicts, pause.map({ $0.until <= now.instant }) ?? true else { return }
        let notice: ByteBuffer = memory.notice
        notice.append(byte: Notice.evict.rawValue)
        notice.append(integer: term)
        let head: Int = notice.count
        let tightest: MemoryReport? = memory.tightest?.report
        memory.governor.chooseEvictions(
            from: machine, data: data, tightest: tightest, at: max(now.wall, machine.time), random: &random, into: notice)
        if notice.count == head { return notice.truncate(to: 0) }
        var ends: [Int] = [1, head, notice.count]
        group.tell(notice, &ends)
        memory.governor.proposedThrough = group.proposals.nextNumber - 1
    }

    // MARK: key usage

    /// Reports this node's reads to all peers, so that any of them knows the hot keys when it becomes the leader.
    func reportReads() {
        let usage: KeyUsage = group.machine.execution.usage
        guard usage.queuedBytes > 0,
            now.instant - memory.readsSentAt >= Node.readReportInterval || usage.queuedBytes > KeyUsage.queueBytesMax / 4
        else { return }
        memory.readsSentAt = now.instant
        usage.takeReads { reads in
            for peer in peers {
                guard let link = openLink(to: peer.id), link.output.count <= options.limits.proposalWindowBytes else { continue }
                let start = PeerFrame.begin(.keyUsage, group: group.id, colour: .none, in: link.output)
                link.output.append(reads)
                PeerFrame.end(start, in: link.output)
                listForOutput(link)
            }
        }
    }

    func takeReads(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        let execution: Execution = group.machine.execution
        if execution.usage.merge(payload, into: execution, at: max(now.wall, group.machine.time)) { return }
        log(.warning, "closed the link with node \(peer): a key usage frame is malformed")
        closeLink(link)
    }

    // MARK: clients

    /// Limits the reply that is written next. `finishReply` follows.
    @inline(__always)
    func limitReply(_ connection: ClientConnection) { connection.output.limitGrowth(to: memory.clientBytesMax) }

    /// Replaces a reply that did not fit with an error.
    @inline(__always)
    func finishReply(_ connection: ClientConnection, from start: Int, wasExecuted: Bool) {
        if connection.output.endLimit() { refuseReply(connection, from: start, wasExecuted: wasExecuted) }
    }

    @inline(never)
    private func refuseReply(_ connection: ClientConnection, from start: Int, wasExecuted: Bool) {
        connection.output.truncate(to: start)
        connection.output.shrink()
        connection.writer.error(text: Execution.replyTooLarge(limit: memory.clientBytesMax, wasExecuted: wasExecuted))
    }

    /// Why a command of this size can't go through the log: every node holds its fragments before it can check the budget.
    func refusal(ofLargeCommand bytes: Int) -> String? {
        let budget: MemoryBudget = group.machine.execution.budget
        if bytes <= budget.workBytes { return nil }
        return "OOM the command has \(MemoryBudget.text(bytes)), and node \(budget.node) can spare "
            + "\(MemoryBudget.text(budget.workBytes)) of memory for it; it was not executed"
    }
}
