import Base

/// Limits this node's write runs while shards refuse them. On hot keys most runs meet each other's locks, and the rest delay the
/// commands that are sent one by one.
struct RunBackoff {
    private static let windowMax: Int = 256
    /// A window of this size shows that runs succeed again.
    private static let recoveredWindow: Int = 8
    private static let pauseMin: Nanoseconds = .milliseconds(100)
    private static let pauseMax: Nanoseconds = .milliseconds(1_600)

    /// How many runs may be in flight. A refusal halves it, and any other outcome adds one.
    private var window: Int = RunBackoff.windowMax
    private var inFlight: Int = 0
    private var nextPause: Nanoseconds = RunBackoff.pauseMin
    private var pauseEnd: Instant = Instant(nanoseconds: 0)

    /// Returns whether a run may begin. If so, `noteEnd` must follow.
    mutating func admitRun(at now: Instant) -> Bool {
        if inFlight >= window || now < pauseEnd { return false }
        inFlight += 1
        return true
    }

    mutating func noteEnd(isRefused: Bool, at now: Instant) {
        check(inFlight > 0, "only an admitted run ends")
        inFlight -= 1
        window = isRefused ? max(1, window / 2) : min(RunBackoff.windowMax, window + 1)
        if window >= RunBackoff.recoveredWindow { nextPause = RunBackoff.pauseMin }
        guard isRefused, window == 1, now >= pauseEnd else { return }
        pauseEnd = now + nextPause
        nextPause = min(RunBackoff.pauseMax, Nanoseconds(2 * nextPause.rawValue))
    }
}
