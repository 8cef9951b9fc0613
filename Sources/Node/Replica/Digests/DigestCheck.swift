import Base
import Database
import RESP
import Structures

/// The state of the periodic comparison of replicas (docs/internals/divergence.md): when a round is due, this node's digest, and
/// the results.
///
/// The leader proposes `InternalCommand.digestRequested`. Each replica takes a point-in-time view after that entry, computes its
/// digest in slices and proposes `InternalCommand.digestComputed`. `CounterCheck` brings the next round forward.
final class DigestCheck {
    /// While nothing is written, rounds are this many intervals apart. They continue, because RAM can be corrupted without a
    /// write.
    private static let idleFactor: UInt64 = 6
    /// Regular rounds are at least this many times their cost apart. That keeps them below 2 % of the thread, with a margin.
    private static let costFactor: UInt64 = 60

    private let id: NodeID
    private let interval: Nanoseconds?
    private var tally: DigestTally
    private var counters: CounterCheck = CounterCheck()
    private var lastRoundAt: Instant
    private var changesAtLastRound: UInt64?
    /// The voters named by a request in the entry that is being applied.
    private var requestedVoters: [NodeID]?
    /// The point-in-time view whose digest is being computed.
    private var record: StateView?
    private var cost: PassCost = PassCost()
    private var findings: [DigestTally.Finding] = []

    /// Rounds in which a majority confirmed this node's digest, and the index of the latest.
    private(set) var confirmedCount: UInt64 = 0
    private(set) var confirmedIndex: LogIndex = .zero
    /// How many reported digests, of any node, differed from the majority's.
    private(set) var mismatchCount: UInt64 = 0
    /// When this node last found that it had diverged, and at which entry.
    var lastDivergence: (time: Instant, index: LogIndex)?

    /// - Parameter interval: nil if this node, as leader, begins no rounds.
    init(id: NodeID, interval: Nanoseconds?, now: Instant) {
        self.id = id
        self.interval = interval
        tally = DigestTally(id: id)
        lastRoundAt = now
    }

    var isComputing: Bool { record != nil }
    var isRequested: Bool { requestedVoters != nil }
    var hasFindings: Bool { !findings.isEmpty }
    var conflict: String? { tally.conflict ?? counters.conflict }

    /// Whether the leader must request a round now. If so, the next one is due an interval later.
    func takeDueRound(now: Instant, changes: UInt64, dataBytes: Int) -> Bool {
        guard let interval, !isComputing else { return false }
        let isIdle = changes == changesAtLastRound && conflict == nil
        let usual: UInt64 = interval.rawValue * (isIdle ? DigestCheck.idleFactor : 1)
        let affordable: UInt64 = cost.estimate(dataBytes: dataBytes).rawValue * DigestCheck.costFactor
        let isDue: Bool = now - lastRoundAt >= Nanoseconds(max(usual, affordable))
        if !isDue && (conflict == nil || !counters.takeDueRound(sinceLast: now - lastRoundAt)) { return false }
        lastRoundAt = now
        return true
    }

    /// Handles an applied `digestRequested` or `digestComputed`. Other internal commands, and malformed ones, are ignored.
    func observe(_ arguments: Arguments, from owner: NodeID) {
        guard arguments[0].count == 1, let internalCommand = InternalCommand(rawValue: arguments[0][0]),
            internalCommand == .digestRequested || internalCommand == .digestComputed,
            (1..<arguments.count).allSatisfy({ arguments[$0].count == 8 })
        else { return }
        let numbers = (1..<arguments.count).map { arguments[$0].integer(at: 0, as: UInt64.self) }
        if internalCommand == .digestRequested {
            requestedVoters = numbers.map { NodeID(UInt32(truncatingIfNeeded: $0)) }
        } else if numbers.count == 3, owner != id {
            // This node's own report may describe a state that it has replaced since, so its own digest is counted only in
            // `advance`.
            count(Digest(high: numbers[1], low: numbers[2]), of: owner, index: LogIndex(numbers[0]))
        }
    }

    /// Begins the requested round, after its entry is applied. A node that is still computing, or can't open a point-in-time
    /// view, only counts the digests of the others.
    func beginRound(of machine: StateMachine, now: Instant) {
        guard let voters = requestedVoters else { return }
        requestedVoters = nil
        (lastRoundAt, changesAtLastRound) = (now, machine.changes)
        tally.begin(index: machine.appliedIndex, voters: voters)
        if record != nil { return }
        record = machine.openView()
        if record != nil { cost = PassCost(dataBytes: machine.dataBytes) }
    }

    func noteComputing(_ time: Nanoseconds) { cost.add(time) }

    /// Digests about `budgetBytes` of the state. When the digest is complete, returns the arguments of
    /// `InternalCommand.digestComputed`.
    func advance(budgetBytes: Int) -> [UInt64]? {
        // The next round checks this node again.
        if record?.isAbandoned == true { record.take()?.cancel() }
        // The digest is a by-product of encoding; the bytes are not needed.
        guard let record, record.encode(into: ByteBuffer(capacity: budgetBytes), budgetBytes: budgetBytes),
            let digest = record.digest
        else { return nil }
        self.record = nil
        count(digest, of: id, index: record.appliedIndex)
        return [record.appliedIndex.rawValue, digest.high, digest.low]
    }

    func takeFindings() -> [DigestTally.Finding] {
        defer { findings = [] }
        return findings
    }

    /// Drops all rounds, because the state machine is being replaced.
    func reset() {
        record?.cancel()
        (record, requestedVoters, changesAtLastRound) = (nil, nil, nil)
        (tally, findings) = (DigestTally(id: id), [])
        counters = CounterCheck()
    }

    private func count(_ digest: Digest, of node: NodeID, index: LogIndex) {
        for finding in tally.report(digest, of: node, index: index) {
            switch finding {
            case .confirmed: (confirmedCount, confirmedIndex) = (confirmedCount + 1, max(confirmedIndex, index))
            case .diverged, .peerDiverged: mismatchCount += 1
            case .conflict: break
            }
            findings.append(finding)
        }
    }

    // MARK: counters

    /// Call after each entry.
    @inline(__always)
    func noteEntry(of machine: StateMachine) { if counters.beginsSecond(machine.time) { sampleCounters(of: machine) } }

    /// Call once for each round of keepalives, unless the node is resyncing.
    func sampleForKeepalives(of machine: StateMachine) -> CounterCheck.Sample {
        if counters.hasPaused(at: machine.appliedIndex) { sampleCounters(of: machine) }
        return counters.latest
    }

    func receive(_ sample: CounterCheck.Sample, of peer: NodeID) {
        let hadConflict: Bool = counters.hasConflict
        counters.receive(sample, of: peer)
        if !hadConflict, let text = counters.conflict { findings.append(.conflict("\(text) after entry \(sample.index)")) }
    }

    @inline(never)
    private func sampleCounters(of machine: StateMachine) {
        guard let checksum = machine.counterChecksum else { return }
        counters.add(CounterCheck.Sample(index: machine.appliedIndex.rawValue, checksum: checksum))
    }
}
