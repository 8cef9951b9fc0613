import Base

/// Backpressure for a log that outruns the state file that would let the node trim it.
///
/// While it holds, a leader proposes no entry (`EntryBuilder`) and a follower acknowledges none (`LogWriter`). So a follower slows
/// the writers down only if the quorum needs it.
struct WriteThrottle {
    /// The log may always grow by 4 MB a second, so that a file that is stuck doesn't stop the cluster.
    private static let nanosecondsPerByte: UInt64 = 250
    private static let holdMax: Nanoseconds = .milliseconds(250)

    /// `WriteAheadLog.writtenBytes` in the last turn; nil unless the log is ahead.
    private var logBytes: Int?
    /// Nil while nothing is held.
    private(set) var holdsUntil: Instant?

    var isActive: Bool { logBytes != nil }

    /// Call in each turn in which the log is ahead.
    mutating func limit(logBytes current: Int, now: Instant) {
        let growth: UInt64 = UInt64(current - (logBytes ?? current))
        let end: Instant = max(holdsUntil ?? now, now) + Nanoseconds(growth * WriteThrottle.nanosecondsPerByte)
        logBytes = current
        holdsUntil = end > now ? min(end, now + WriteThrottle.holdMax) : nil
    }

    mutating func end() { self = WriteThrottle() }
}
