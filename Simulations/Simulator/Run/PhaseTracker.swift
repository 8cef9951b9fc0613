import Base

/// What a run goes through.
enum Phase: Equatable {
    /// Anything may fail.
    case safety
    /// Everything has healed; clients go on, and every one must get answers.
    case answering
    /// Clients send nothing more; what they sent is answered, and keys with a time to live run out.
    case silent
    /// Every node is asked for all keys.
    case auditing
    /// Nothing comes any more: the nodes reach the same state.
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

    init(endOfSafety: Instant) { self.endOfSafety = endOfSafety }

    mutating func enter(_ next: Phase, at time: Instant) { (current, began, progressedAt) = (next, time, time) }

    mutating func note(progress count: UInt64, at time: Instant) {
        if count != progress { (progress, progressedAt) = (count, time) }
    }

    func hasStalled(for bound: Nanoseconds, at time: Instant) -> Bool { time > progressedAt + bound }

    func hasLasted(_ bound: Nanoseconds, at time: Instant) -> Bool { time > began + bound }
}
