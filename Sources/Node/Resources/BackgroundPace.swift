import Base

/// Limits how fast a node encodes each state file or snapshot part, so that clients are still served (docs/design.md, 7.6).
///
/// While the node serves clients, each file is rate-limited to leave them CPU and disk: a log write that queues behind a state
/// file delays a client. Once the node has been idle for a while, there is no limit. In between, the rate grows with the idle
/// time, because a short pause often means that another node is waiting for a CPU, and encoding at full speed would delay it
/// further.
struct BackgroundPace {
    /// The node counts as idle after this long without client work.
    static let idleAfter = Nanoseconds.milliseconds(50)
    /// The rate doubles each time the idle time grows by this much.
    static let doublesAfter = Nanoseconds.milliseconds(10)
    /// The smallest slice worth encoding, in bytes.
    static let sliceBytesMin = 4096
    /// The rate is raised so that a state of any size is encoded in about this many seconds, if the machine is fast enough.
    static let secondsMax = 60

    private let options: StateFileOptions
    private var workedAt: Instant?
    private var filledAt = Instant(nanoseconds: 0)
    /// The bytes that may be encoded now, as in a token bucket.
    private var allowance = 0.0
    private(set) var isBusy = false
    /// Bytes per second while the node serves clients.
    private var rate: Int

    init(_ options: StateFileOptions) {
        self.options = options
        rate = options.busyBytesPerSecond
    }

    /// Sets the rate for a state of about `stateBytes`.
    mutating func begin(stateBytes: Int) { rate = rate(stateBytes) }

    private func rate(_ stateBytes: Int) -> Int { max(options.busyBytesPerSecond, stateBytes / BackgroundPace.secondsMax) }

    /// How long encoding about `stateBytes` takes while the node serves clients, if the machine is fast enough.
    func duration(stateBytes: Int) -> Nanoseconds {
        Nanoseconds(UInt64(Double(stateBytes) / Double(rate(stateBytes)) * 1e9))
    }

    /// Call at the end of a turn that did work for clients.
    mutating func noteWork(_ now: Instant) { workedAt = now }

    /// The bytes that each file may encode in this turn; 0 for none.
    mutating func slice(now: Instant) -> Int {
        let pause = workedAt.map { now > $0 ? now - $0 : Nanoseconds(0) } ?? BackgroundPace.idleAfter
        isBusy = pause < BackgroundPace.idleAfter
        let elapsed = now > filledAt ? (now - filledAt).rawValue : 0
        filledAt = now
        guard isBusy else { return options.idleTurnBytes }
        let factor = 1 << Int(pause.rawValue / BackgroundPace.doublesAfter.rawValue)
        let most = max(options.busyTurnBytes, min(options.busyTurnBytes * factor, options.idleTurnBytes))
        // Capping the elapsed time at one second loses nothing, because one second already earns more than a slice.
        let earned = Double(rate * factor) * Double(min(elapsed, 1_000_000_000)) / 1e9
        allowance = min(Double(most), allowance + earned)
        let bytes = Int(allowance)
        check(bytes >= 0 && bytes <= most, "a slice in a busy turn is within its limit")
        if bytes < min(BackgroundPace.sliceBytesMin, options.busyTurnBytes) { return 0 }
        allowance -= Double(bytes)
        return bytes
    }

    /// When the next slice is due if no event comes first.
    var nextSlice: Instant { isBusy ? filledAt + .microseconds(500) : filledAt }
}
