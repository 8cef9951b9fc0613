import Base

/// Compares `StateMachine.counterChecksum` with the peers', through keepalives (docs/internals/divergence.md).
///
/// All replicas take samples at the same entries without agreeing on them: at the first of each second of log time, and at the
/// last before a pause. Equal counters don't prove equal states, so only digests can outvote a replica.
struct CounterCheck {
    struct Sample: Equatable {
        /// Of the entry; 0 for no sample.
        var index: UInt64 = 0
        var checksum: UInt64 = 0
    }

    /// Earlier samples are kept for lagging peers.
    private static let samplesMax: Int = 256
    private static let firstRoundDelay: Nanoseconds = .milliseconds(500)

    private var samples: [Sample] = []
    /// The result of the last comparison with each connected peer.
    private var differs: [NodeID: Bool] = [:]
    private var second: Int64 = 0
    private var indexAtKeepalive: LogIndex = .zero
    private var delay: Nanoseconds = CounterCheck.firstRoundDelay

    var latest: Sample { samples.last ?? Sample() }
    var hasConflict: Bool { differs.values.contains(true) }

    var conflict: String? {
        if !hasConflict { return nil }
        let peers: String = differs.filter(\.value).keys.ordered().map { "node \($0)" }.joined(separator: " and ")
        return "replicas disagree: this node's counters differ from those of \(peers)"
    }

    // MARK: sampling

    /// Call after each entry, with the log time. 2^20 µs are close enough to a second.
    @inline(__always)
    mutating func beginsSecond(_ time: WallTime) -> Bool { exchange(&second, with: time.microseconds >> 20) != second }

    /// Call once for each round of keepalives.
    mutating func hasPaused(at index: LogIndex) -> Bool {
        exchange(&indexAtKeepalive, with: index) == index && index.rawValue > latest.index
    }

    mutating func add(_ sample: Sample) {
        if samples.count == CounterCheck.samplesMax { samples.removeFirst() }
        samples.append(sample)
    }

    // MARK: comparing

    /// A sample that is ahead of this node is ignored: its sender compares this node's instead.
    mutating func receive(_ sample: Sample, of peer: NodeID) {
        if sample.index == 0 { differs[peer] = nil }
        guard let own = samples.last(where: { $0.index == sample.index }) else { return }
        let isDifferent: Bool = own.checksum != sample.checksum
        // A peer that has returned may complete a majority.
        if differs.updateValue(isDifferent, forKey: peer) != isDifferent { delay = CounterCheck.firstRoundDelay }
    }

    /// Call during a conflict: whether a round of digests is due. Rounds that don't resolve it get further and further apart.
    mutating func takeDueRound(sinceLast elapsed: Nanoseconds) -> Bool {
        if elapsed < delay { return false }
        delay = Nanoseconds(delay.rawValue * 2)
        return true
    }
}
