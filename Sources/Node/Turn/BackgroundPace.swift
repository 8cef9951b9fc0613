import Base

/// Decides how much background work a turn may do (docs/internals/background-work.md).
///
/// An idle node works without a pause. On a busy one, two token buckets apply: bytes, because a log write that queues behind a
/// file delays a client, and time, because clients wait for the thread. Both fill faster with the *debt*, which is 0 for work that
/// is on schedule and 1 for work at its limit.
struct BackgroundPace {
    /// What one turn may do.
    struct Slice {
        /// For each job; 0 for no work.
        var bytes: Int = 0
        /// For all jobs together; nil for no limit.
        var time: Nanoseconds?
    }

    /// Each command keeps the node busy for this long, on top of `StateFileOptions.idleDelay` for its turn. A loaded node often
    /// waits for a disk or a peer, and full speed in those pauses would take their CPU and disk.
    private static let commandTime: Nanoseconds = .microseconds(20)
    private static let busyTimeMax: Nanoseconds = .milliseconds(10)
    /// A node is *loaded* while its commands claim more than a fifth of the time. It then stays busy in their pauses, because a
    /// backlog that builds up during full speed takes long to drain.
    private static let loadFactor: UInt64 = 5
    /// The excess that makes a node loaded, and the most that it may have. A follower gets no commands while another disk stalls.
    private static let loadTime: Nanoseconds = .milliseconds(100)
    private static let loadTimeMax: Nanoseconds = .milliseconds(600)
    /// A log write has stalled if it took this long, and `stallFactor` times as long as usual.
    private static let stallTimeMin: Nanoseconds = .milliseconds(20)
    private static let stallFactor: UInt64 = 4
    /// After a stall, a node with clients stays busy for this multiple of it, so that stalls take under 1 % of the time.
    private static let backoffFactor: UInt64 = 128
    private static let backoffMax: Nanoseconds = .milliseconds(30_000)
    /// The time between slices on a busy node without events. On an idle node, slices double in size at this interval.
    private static let interval: Nanoseconds = .microseconds(500)
    /// A longer turn earns no longer slice.
    private static let turnTimeMax: Nanoseconds = .milliseconds(50)
    private static let sliceBytesMin: Int = 4096
    /// The rate is raised so that a state of any size is encoded in about this many seconds, if its share of the time allows.
    private static let secondsMax: Int = 60

    /// The part of a busy thread's time that background work may take. Up to a half, clients' latency at most doubles.
    static func share(debt: Double) -> Double { 0.2 + 0.3 * min(max(debt, 0), 1) }

    private let options: StateFileOptions
    /// Whether the time of the work is measured. If not, only its size bounds a slice.
    private let isTimed: Bool
    private var idleAt: Instant = Instant(nanoseconds: 0)
    /// The end of the time that commands have claimed, and of `loadFactor` times that.
    private var claimedUntil: Instant = Instant(nanoseconds: 0)
    private var loadedUntil: Instant = Instant(nanoseconds: 0)
    private var backoffUntil: Instant = Instant(nanoseconds: 0)
    /// A moving average.
    private var logWriteTime: Nanoseconds = Nanoseconds(0)
    private var turnAt: Instant = Instant(nanoseconds: 0)
    private var turnTime: Nanoseconds = Nanoseconds(0)
    private var filledAt: Instant = Instant(nanoseconds: 0)
    private var byteCredit: Double = 0
    /// In nanoseconds. It is negative after a slice that took too long.
    private var timeCredit: Double = 0
    /// Bytes per second on a busy node without debt.
    private var rate: Int

    init(_ options: StateFileOptions, isTimed: Bool) {
        self.options = options
        self.isTimed = isTimed
        rate = options.busyBytesPerSecond
    }

    /// Sets the rate for a state of about `stateBytes`.
    mutating func begin(stateBytes: Int) { rate = rate(stateBytes) }

    private func rate(_ stateBytes: Int) -> Int { max(options.busyBytesPerSecond, stateBytes / BackgroundPace.secondsMax) }

    /// How long encoding about `stateBytes` takes on a busy node, if the machine is fast enough.
    func duration(stateBytes: Int) -> Nanoseconds {
        Nanoseconds(UInt64(Double(stateBytes) / Double(rate(stateBytes)) * 1e9))
    }

    /// Call in every turn, with the number of commands, entries and read requests that it has handled.
    mutating func noteTurn(work: UInt64, now: Instant) {
        turnTime = now - turnAt
        turnAt = now
        if work == 0 { return }
        let claimed: Nanoseconds = Nanoseconds(options.idleDelay.rawValue + work * BackgroundPace.commandTime.rawValue)
        claimedUntil = min(max(claimedUntil, now) + claimed, now + max(options.idleDelay, BackgroundPace.busyTimeMax))
        let window: UInt64 = BackgroundPace.loadTime.rawValue
        let load: Nanoseconds = Nanoseconds(BackgroundPace.loadFactor * min(claimed, BackgroundPace.busyTimeMax).rawValue)
        loadedUntil = min(max(loadedUntil, now) + load, now + BackgroundPace.loadTimeMax)
        let loadEnd: Instant = Instant(nanoseconds: max(loadedUntil.nanoseconds, window) - window)
        idleAt = max(claimedUntil, loadEnd, min(backoffUntil, now + BackgroundPace.loadTime))
    }

    /// Call with the duration of each log write. A disk that is saturated or throttled stalls them.
    mutating func noteLogWrite(_ time: Nanoseconds, now: Instant) {
        let usual: UInt64 = logWriteTime.rawValue
        logWriteTime = Nanoseconds(usual - usual / 64 + time.rawValue / 64)
        if time < BackgroundPace.stallTimeMin || time.rawValue < BackgroundPace.stallFactor * usual { return }
        let backoff: Nanoseconds = Nanoseconds(BackgroundPace.backoffFactor * time.rawValue)
        backoffUntil = max(backoffUntil, now + min(backoff, BackgroundPace.backoffMax))
    }

    /// Call while a client waits for the work.
    mutating func endBackoff() { backoffUntil = Instant(nanoseconds: 0) }

    /// Takes the current turn's slice.
    mutating func slice(debt: Double) -> Slice {
        let elapsed: Double = Double(min(turnAt - filledAt, .milliseconds(1_000)).rawValue)
        filledAt = turnAt
        if turnAt >= idleAt {
            timeCredit = 0
            // The sooner after a command, the likelier the next one has to wait for this slice.
            let doublings: UInt64 = min((turnAt - idleAt).rawValue / BackgroundPace.interval.rawValue, 16)
            return Slice(bytes: min(options.busyTurnBytes << doublings, options.idleTurnBytes))
        }
        let factor: Double = Double(1 << Int(8 * min(max(debt, 0), 1)))
        let bytesPerSecond: Double = Double(rate) * factor
        let share: Double = BackgroundPace.share(debt: debt)
        // The buckets hold about what one turn earns, so a slice is long only where clients wait for long turns anyway.
        let turn: Double = Double(min(max(turnTime, BackgroundPace.interval), BackgroundPace.turnTimeMax).rawValue)
        let bytesMax: Double = max(Double(options.busyTurnBytes) * factor, isTimed ? bytesPerSecond * turn / 1e9 : 0)
        byteCredit = min(bytesMax, byteCredit + bytesPerSecond * elapsed / 1e9)
        timeCredit = min(share * turn, timeCredit + share * elapsed)
        let bytes: Int = Int(byteCredit)
        if timeCredit < 0 || bytes < min(BackgroundPace.sliceBytesMin, options.busyTurnBytes) { return Slice() }
        byteCredit -= Double(bytes)
        return Slice(bytes: bytes, time: Nanoseconds(UInt64(timeCredit)))
    }

    /// Takes the time that a job has used. The charge is capped, because the process may have been paused.
    mutating func charge(_ time: Nanoseconds) {
        timeCredit = max(timeCredit - Double(time.rawValue), -Double(BackgroundPace.busyTimeMax.rawValue))
    }

    /// When the next slice is due if no event comes first.
    var nextSlice: Instant { max(filledAt, min(idleAt, filledAt + BackgroundPace.interval)) }
}
