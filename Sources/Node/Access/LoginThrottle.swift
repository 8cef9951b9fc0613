import Base

/// Makes wrong passwords cost time. The next attempt waits, not the reply to the last one: a guesser would not wait for a reply that is late, and would
/// open more connections.
struct LoginThrottle {
    /// By a hash of host and name. Sources that share a slot share their waits, and the table does not grow.
    private var slots: [UInt64: (wait: Nanoseconds, until: Instant)] = [:]

    private static let slotCount: UInt64 = 4096
    private static let firstWait = Nanoseconds.milliseconds(10)
    private static let waitMax = Nanoseconds.milliseconds(250)
    /// After this long without a failure the waits begin anew.
    private static let memory = Nanoseconds.milliseconds(10_000)

    /// Before when no password of a source is looked at.
    func nextAttempt(of source: UInt64) -> Instant? { slots[source % LoginThrottle.slotCount]?.until }

    mutating func failed(_ source: UInt64, at now: Instant) {
        var wait = LoginThrottle.firstWait
        if let last = slots[source % LoginThrottle.slotCount], now < last.until + LoginThrottle.memory {
            wait = min(Nanoseconds(last.wait.rawValue * 2), LoginThrottle.waitMax)
        }
        slots[source % LoginThrottle.slotCount] = (wait, now + wait)
    }
}
