import Base

/// Measures the time between samples. It leaves out most of a time in which the node did not run, because the replies and disk
/// completions of that time may still wait for their turn.
struct SampleClock {
    private static let stepMax: Nanoseconds = .milliseconds(2_000)

    private var sampledAt: Instant

    init(_ start: Instant) { sampledAt = start }

    mutating func step(to now: Instant) -> Nanoseconds { min(now - exchange(&sampledAt, with: now), SampleClock.stepMax) }
}

/// For how long some work has made no progress.
struct StallTimer {
    private var position: UInt64?
    private(set) var age: Nanoseconds = Nanoseconds(0)

    /// - Parameter current: a number that changes with any progress; nil if there is no work.
    mutating func advance(by step: Nanoseconds, position current: UInt64?) {
        age = Nanoseconds(current != nil && current == position ? age.rawValue + step.rawValue : 0)
        position = current
    }
}

extension Nanoseconds {
    var wholeSeconds: Int { Int(rawValue / 1_000_000_000) }
}
