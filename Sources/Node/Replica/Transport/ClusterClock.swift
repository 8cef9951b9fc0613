import Base

/// The time that this node uses for the log. A minority of wrong clocks can't move it, and it never goes backwards or stops
/// (docs/decisions/0054-majority-time.md).
///
/// The node uses its own wall clock while a majority of the voters' clocks agree with it. Otherwise time advances with the
/// monotonic clock, within the range that the voters' clocks allow.
///
/// Log time never goes backwards, so that expired keys stay expired. If a majority of clocks was ahead and is then corrected, log
/// time would stop until they caught up, and no lock would expire. So while the clocks are behind the log, time advances from the
/// log's time at 15/16 speed until the two agree again.
struct ClusterClock {
    /// A wall clock reading, as its offset from this node's monotonic clock in microseconds. It is a range, because the network
    /// delay of the frame that carried it is unknown.
    struct Reading {
        var offsets: ClosedRange<Int64>
        var takenAt: Instant

        /// The range widens as the reading ages, because the monotonic clock drifts.
        func offsets(at instant: Instant, margin: Int64 = 0) -> ClosedRange<Int64> {
            let margin = margin + Int64((instant - takenAt).rawValue / 16_000)
            return (offsets.lowerBound - margin)...(offsets.upperBound + margin)
        }
    }

    /// The clocks of the voters.
    struct Voters {
        var others: [Reading] = []
        var includesOwn = true
        var quorum = Int.max
    }

    /// The most microseconds by which two clocks may differ and still agree.
    private let tolerance: Int64
    private(set) var voters = Voters()
    /// This node's wall clock offset at the last `judge`.
    private var judgedOffset: Int64 = 0
    /// The last offset that a majority of the clocks allowed.
    private var agreed: Reading?
    /// The offset to use instead of this node's own; nil while its own clock is trusted.
    private var replacement: Int64?
    /// A log time, and the instant at which this node saw it.
    private var base = WallTime(microseconds: 0)
    private var since = Instant(nanoseconds: 0)
    /// The last reading of this node's wall clock.
    private(set) var own = WallTime(microseconds: 0)
    /// How far cluster time is ahead of this node's wall clock, in microseconds; negative if it is behind.
    private(set) var ahead: Int64 = 0

    /// Starts without readings of other clocks.
    init(tolerance: Nanoseconds) { self.tolerance = Int64(tolerance.rawValue / 1000) }

    /// Whether this node's wall clock is overruled by the other voters' clocks.
    var isOutvoted: Bool { replacement != nil && abs(ahead) > tolerance }

    /// The offset of a wall clock from the monotonic clock, in microseconds.
    static func offset(_ wall: WallTime, at instant: Instant) -> Int64 { wall.microseconds - Int64(instant.nanoseconds / 1000) }

    /// The current cluster time.
    ///
    /// - Parameter log: the newest timestamp known to be in the log.
    mutating func time(_ now: Now, log: WallTime) -> WallTime {
        own = now.wall
        let offset = ClusterClock.offset(now.wall, at: now.instant)
        // If the wall clock has jumped, compare it with the others before using it for a timestamp.
        if abs(offset - judgedOffset) > tolerance / 16 { judge(at: now.instant) }
        let elapsed = Int64((now.instant - since).rawValue / 1000)
        var least = WallTime(microseconds: base.microseconds + elapsed - elapsed / 16)
        if log > least {
            least = log
            (base, since) = (log, now.instant)
        }
        let time = max(least, WallTime(microseconds: now.wall.microseconds + (replacement ?? offset) - offset))
        ahead = time.microseconds - now.wall.microseconds
        return time
    }

    /// Updates the readings of the voters' clocks, as of the last call to `time`.
    mutating func compare(with voters: Voters, at instant: Instant) {
        check(voters.quorum > 0, "a quorum is not empty")
        self.voters = voters
        judge(at: instant)
    }

    /// Decides whether to trust this node's wall clock, and chooses a replacement offset if not.
    private mutating func judge(at instant: Instant) {
        let offset = ClusterClock.offset(own, at: instant)
        judgedOffset = offset
        let ownReading = Reading(offsets: offset...offset, takenAt: instant)
        let readings = voters.others + (voters.includesOwn ? [ownReading] : [])
        if readings.count(where: { agrees($0, with: offset, at: instant) }) >= voters.quorum {
            (agreed, replacement) = (ownReading, nil)
        } else if readings.count >= voters.quorum {
            // Every majority includes a correct clock. So the true time is not before a time that a majority has reached, and not
            // after a time that a majority has not reached.
            let earliest = readings.map(\.offsets.lowerBound).sorted()[readings.count - voters.quorum]
            let latest = readings.map(\.offsets.upperBound).sorted()[voters.quorum - 1]
            check(earliest <= latest, "two majorities share a clock")
            let kept = max(agreed?.offsets.lowerBound ?? .min, ClusterClock.offset(base, at: since))
            let allowed = min(max(kept, earliest), latest)
            (agreed, replacement) = (Reading(offsets: allowed...allowed, takenAt: instant), allowed)
        } else if let agreed, !agrees(agreed, with: offset, at: replacement == nil ? instant : agreed.takenAt) {
            // A reading widens with its age, but a long pause is no reason to trust a clock that was outvoted.
            replacement = agreed.offsets.lowerBound
        } else {
            replacement = nil
        }
    }

    private func agrees(_ reading: Reading, with offset: Int64, at instant: Instant) -> Bool {
        reading.offsets(at: instant, margin: tolerance).contains(offset)
    }
}
