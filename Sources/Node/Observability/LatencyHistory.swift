import Base

/// The last five minutes of the requests that this shard's nodes have answered, for the dashboard. It holds only numbers.
struct LatencyHistory {
    static let secondsMax: Int = 300

    struct Point: Equatable {
        var commandsPerSecond: UInt64 = 0
        /// The requests that were answered since the previous point.
        var times: StageTimes = StageTimes()
    }

    /// One for each second, oldest first; nil for a second in which this node was paused.
    private(set) var points: [Point?] = []
    private var last: (second: UInt64, nodes: [(id: NodeID, health: NodeHealth)])?

    /// Call at most once per second.
    mutating func record(_ nodes: [(id: NodeID, health: NodeHealth)], at now: Instant) {
        var point: Point = Point()
        for (id, health) in nodes {
            point.commandsPerSecond &+= health.commandsPerSecond
            // A restart resets the sums.
            guard let before = last?.nodes.first(where: { $0.id == id })?.health, before.uptimeSeconds <= health.uptimeSeconds,
                before.times.requests <= health.times.requests
            else { continue }
            point.times = point.times.combined(with: health.times.combined(with: before.times) { $0 - min($0, $1) }, &+)
        }
        let second: UInt64 = now.nanoseconds / 1_000_000_000
        let missed: UInt64 = last.map { second - $0.second - 1 } ?? 0
        points += Array(repeating: nil, count: Int(min(missed, UInt64(LatencyHistory.secondsMax)))) + [point]
        points.removeFirst(max(0, points.count - LatencyHistory.secondsMax))
        last = (second, nodes)
    }

    /// Each point as JSON: the rate, and then the mean microseconds in each stage if any request was answered.
    var json: [String] {
        points.map { point in
            guard let point else { return "null" }
            let means: [UInt64] =
                point.times.requests == 0 ? [] : point.times.stages.map { $0.microseconds / point.times.requests }
            return "[" + ([point.commandsPerSecond] + means).map { "\($0)" }.joined(separator: ",") + "]"
        }
    }
}
