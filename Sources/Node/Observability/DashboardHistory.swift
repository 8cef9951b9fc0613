import Base

/// The last two minutes of each node's command rate and latency, so that the dashboard's charts are full when the page loads.
struct DashboardHistory {
    static let secondsMax: Int = 120

    struct Point: Equatable {
        let node: NodeID
        let commandsPerSecond: UInt64
        let p99Microseconds: UInt64
    }

    /// One element per second, oldest first. It is empty for a second in which this node was paused.
    private var seconds: [[Point]] = []
    private var lastSecond: UInt64?

    /// When the next sample is due.
    private(set) var nextSampleAt: Instant = Instant(nanoseconds: 0)

    mutating func record(_ points: [Point], at now: Instant) {
        check(nextSampleAt <= now, "the history takes one sample per second")
        let second: UInt64 = now.nanoseconds / 1_000_000_000
        let missed: UInt64 = lastSecond.map { second - $0 - 1 } ?? 0
        seconds += Array(repeating: [], count: Int(min(missed, UInt64(DashboardHistory.secondsMax)))) + [points]
        seconds.removeFirst(max(0, seconds.count - DashboardHistory.secondsMax))
        lastSecond = second
        nextSampleAt = Instant(nanoseconds: (second + 1) * 1_000_000_000)
    }

    /// One node's samples, oldest first; nil where the node was unreachable.
    func points(of node: NodeID) -> [Point?] { seconds.map { points in points.first { $0.node == node } } }
}
