import Base

/// The schedule of a fixed-rate load. Requests become due in groups, one millisecond apart.
package struct Pace: Equatable, Sendable {
    /// The time between two groups.
    package static let interval = Nanoseconds.milliseconds(1)
    private let requestsPerInterval: Double
    private let start: Instant
    /// The number of requests sent so far.
    package var sent: UInt64 = 0

    /// A load that begins at `start`.
    package init(requestsPerSecond: Double, start: Instant) {
        check(requestsPerSecond > 0, "the rate is positive")
        requestsPerInterval = requestsPerSecond * Double(Pace.interval.rawValue) / 1e9
        self.start = start
    }

    /// The total number of requests due by `now`.
    package func due(at now: Instant) -> UInt64 {
        let intervals = (now - start).rawValue / Pace.interval.rawValue
        return UInt64(Double(intervals) * requestsPerInterval)
    }

    /// When the request with this zero-based number is due.
    package func time(of request: UInt64) -> Instant {
        var interval = UInt64(Double(request + 1) / requestsPerInterval)
        // The division may be off by one either way.
        while UInt64(Double(interval) * requestsPerInterval) <= request { interval += 1 }
        while interval > 0 && UInt64(Double(interval - 1) * requestsPerInterval) > request { interval -= 1 }
        return start + Nanoseconds(interval * Pace.interval.rawValue)
    }
}
