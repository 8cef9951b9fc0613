import Base

/// Alternates between full and light load, to keep a run near a budget of events per simulated second.
///
/// With tiny limits, a run at full load can cost as much as ten others, and ten seeds find more bugs than one. Faults strike at the
/// same rate under both loads.
struct LoadPacer {
    static let eventsPerSecond: Int = 2_000
    /// The load is light from when the run is this far over its budget until it is half as far.
    static let excessEventsMax: Int = 10_000

    private let start: Instant
    private var isLight: Bool = false

    init(at start: Instant) { self.start = start }

    /// The mean pause of a client whose mean pause at full load is `usual`, once the run has had `events` events.
    mutating func pause(_ usual: Nanoseconds, events: Int, at time: Instant) -> Nanoseconds {
        let excess: Int = events - Int((time - start).rawValue / 1_000_000) * Self.eventsPerSecond / 1_000
        isLight = excess > (isLight ? Self.excessEventsMax / 2 : Self.excessEventsMax)
        return isLight ? max(usual, min(Nanoseconds(usual.rawValue * 20), .milliseconds(400))) : usual
    }
}
