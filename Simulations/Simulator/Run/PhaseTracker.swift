import Base

/// The phases of a run, in order.
enum Phase: Equatable {
    /// Faults are injected.
    case safety
    /// All faults have healed. Clients keep sending, and each must get its replies.
    case answering
    /// Clients have stopped sending, and keys with a TTL expire.
    case silent
    /// One client per node reads every key.
    case auditing
    /// There is no more input. The nodes must converge to the same state.
    case settling
    case over
}

/// The phase of a run, and whether the run still makes progress in it.
struct PhaseTracker {
    private(set) var current = Phase.safety
    let endOfSafety: Instant
    private var began = Instant(nanoseconds: 0)
    /// A count of the replies given and entries applied, and when it last changed.
    private var progress: UInt64 = 0
    private var progressedAt = Instant(nanoseconds: 0)
    /// A node waits until then before it retries something, as documented.
    private var retryAt: Instant = Instant(nanoseconds: 0)
    /// The replies and messages that clients have received, and the number of events when that or the phase last changed.
    private var received: (count: Int, events: Int)?

    init(endOfSafety: Instant) { self.endOfSafety = endOfSafety }

    mutating func enter(_ next: Phase, at time: Instant) { (current, began, progressedAt, received) = (next, time, time, nil) }

    mutating func note(progress count: UInt64, at time: Instant) {
        if count != progress { (progress, progressedAt) = (count, time) }
    }

    mutating func noteRetry(at time: Instant) { retryAt = max(retryAt, time) }

    /// The number of events since clients last received anything in this phase.
    mutating func eventsSince(received count: Int, events: Int) -> Int {
        if received?.count != count { received = (count, events) }
        return events - (received?.events ?? events)
    }

    func hasStalled(for bound: Nanoseconds, at time: Instant) -> Bool { time > max(progressedAt, retryAt) + bound }

    func hasLasted(_ bound: Nanoseconds, at time: Instant) -> Bool { time > began + bound }
}
