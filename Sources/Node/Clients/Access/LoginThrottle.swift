import Base

/// Slows down password guessing. It delays the next attempt, not the reply to the failed one: an attacker would not wait for a
/// late reply, and would open more connections.
struct LoginThrottle {
    /// Keyed by a hash of host and user name. Sources that share a slot share their delay, which keeps the table bounded.
    private var slots: [UInt64: (wait: Nanoseconds, until: Instant)] = [:]

    private static let slotCount: UInt64 = 4096
    private static let firstWait = Nanoseconds.milliseconds(10)
    private static let waitMax = Nanoseconds.milliseconds(250)
    /// The delay resets after this long without a failure.
    private static let resetAfter = Nanoseconds.milliseconds(10_000)

    var isEmpty: Bool { slots.isEmpty }

    /// The earliest time at which the next password from a source is checked.
    func nextAttempt(of source: UInt64) -> Instant? { slots[source % LoginThrottle.slotCount]?.until }

    mutating func failed(_ source: UInt64, at now: Instant) {
        var wait = LoginThrottle.firstWait
        if let last = slots[source % LoginThrottle.slotCount], now < last.until + LoginThrottle.resetAfter {
            wait = min(Nanoseconds(last.wait.rawValue * 2), LoginThrottle.waitMax)
        }
        slots[source % LoginThrottle.slotCount] = (wait, now + wait)
    }
}
