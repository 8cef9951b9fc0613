import Base

/// Backpressure for a log that outruns the state file that would let the node trim it.
///
/// While it holds, a leader proposes no entry (`EntryBuilder`) and a follower acknowledges none (`LogWriter`). So a follower slows
/// the writers down only if the quorum needs it.
struct WriteThrottle {
    private typealias Limit = (nanosecondsPerByte: UInt64, holdMax: Nanoseconds)

    /// A file that advances ends the hold by catching up, so the log needs only 250 kB a second beyond that.
    private static let advancing: Limit = (4_000, .milliseconds(1_000))
    /// The log may grow by 4 MB a second, so that a file that is stuck doesn't stop the cluster.
    private static let stuck: Limit = (250, .milliseconds(250))

    /// `WriteAheadLog.writtenBytes` in the last turn; nil unless the log is ahead.
    private var logBytes: Int?
    /// `StateFileJob.processedBytes` in the last turn.
    private var fileBytes: Int?
    /// When the file counts as stuck, unless it advances.
    private var stuckAt: Instant?
    /// Nil while nothing is held.
    private(set) var holdsUntil: Instant?

    var isActive: Bool { logBytes != nil }

    /// Call in each turn in which the log is ahead.
    mutating func limit(logBytes current: Int, fileBytes processed: Int, now: Instant) {
        if let fileBytes, processed != fileBytes { stuckAt = now + WriteThrottle.advancing.holdMax }
        fileBytes = processed
        let limit: Limit = now < stuckAt ?? now ? WriteThrottle.advancing : WriteThrottle.stuck
        let growth: UInt64 = UInt64(current - (logBytes ?? current))
        let end: Instant = max(holdsUntil ?? now, now) + Nanoseconds(growth * limit.nanosecondsPerByte)
        logBytes = current
        holdsUntil = end > now ? min(end, now + limit.holdMax) : nil
    }

    mutating func end() { self = WriteThrottle() }
}
