import Base

/// The time of this node as the log needs it: no minority of clocks moves it, it never goes back, and it never stands still
/// (docs/decisions/0054-majority-time.md).
///
/// The node's own wall clock counts while a majority of the voters' clocks agree with it. Otherwise time goes on by the monotonic clock, within what
/// their clocks allow.
///
/// The log's time never goes back, so that what has expired stays so. After a majority of clocks was ahead it would stand still until they have caught up:
/// no lock would run out. So while the clocks are behind the log, time goes on from there a sixteenth slower, until both agree again.
struct ClusterClock {
    /// What a wall clock shows, as its distance from this node's monotonic clock in microseconds. A range: nobody knows how long the frame that told it took.
    struct Reading {
        var offsets: ClosedRange<Int64>
        var takenAt: Instant

        /// A reading says less as it ages: the monotonic clock drifts.
        func offsets(at instant: Instant, margin: Int64 = 0) -> ClosedRange<Int64> {
            let margin = margin + Int64((instant - takenAt).rawValue / 16_000)
            return (offsets.lowerBound - margin)...(offsets.upperBound + margin)
        }
    }

    /// The clocks that count.
    struct Voters {
        var others: [Reading] = []
        var includesOwn = true
        var quorum = Int.max
    }

    /// Microseconds by which clocks that agree may differ.
    private let tolerance: Int64
    private(set) var voters = Voters()
    /// The own clock's offset when it was judged last.
    private var judgedOffset: Int64 = 0
    /// The offset that the clocks of a majority allowed last.
    private var agreed: Reading?
    /// What counts instead of the own clock's offset; nil while that is believed.
    private var replacement: Int64?
    /// A time of the log, and when it was noticed.
    private var base = WallTime(microseconds: 0)
    private var since = Instant(nanoseconds: 0)
    /// What the own clock showed last.
    private(set) var own = WallTime(microseconds: 0)
    /// How far the cluster's time is ahead of the own clock, in microseconds; negative where it is behind.
    private(set) var ahead: Int64 = 0

    /// A clock that has heard of no other one yet.
    init(tolerance: Nanoseconds) { self.tolerance = Int64(tolerance.rawValue / 1000) }

    /// Whether the clocks of the others speak against this node's.
    var isOutvoted: Bool { replacement != nil && abs(ahead) > tolerance }

    /// The distance of a wall clock from the monotonic one.
    static func offset(_ wall: WallTime, at instant: Instant) -> Int64 { wall.microseconds - Int64(instant.nanoseconds / 1000) }

    /// The time now.
    ///
    /// - Parameter log: the newest time that the log is known to have.
    mutating func time(_ now: Now, log: WallTime) -> WallTime {
        own = now.wall
        let offset = ClusterClock.offset(now.wall, at: now.instant)
        // A clock that was just set is judged before anything is stamped with it.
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

    /// Takes what is known of the voters' clocks at the moment of the last `time`.
    mutating func compare(with voters: Voters, at instant: Instant) {
        check(voters.quorum > 0, "a majority is somebody")
        self.voters = voters
        judge(at: instant)
    }

    private mutating func judge(at instant: Instant) {
        let offset = ClusterClock.offset(own, at: instant)
        judgedOffset = offset
        let ownReading = Reading(offsets: offset...offset, takenAt: instant)
        let readings = voters.others + (voters.includesOwn ? [ownReading] : [])
        if readings.count(where: { agrees($0, with: offset, at: instant) }) >= voters.quorum {
            (agreed, replacement) = (ownReading, nil)
        } else if readings.count >= voters.quorum {
            // A majority holds a right clock: the true time is not before what a majority has reached, nor after what a majority has not.
            let earliest = readings.map(\.offsets.lowerBound).sorted()[readings.count - voters.quorum]
            let latest = readings.map(\.offsets.upperBound).sorted()[voters.quorum - 1]
            check(earliest <= latest, "two majorities share a clock")
            let kept = max(agreed?.offsets.lowerBound ?? .min, ClusterClock.offset(base, at: since))
            let allowed = min(max(kept, earliest), latest)
            (agreed, replacement) = (Reading(offsets: allowed...allowed, takenAt: instant), allowed)
        } else if let agreed, !agrees(agreed, with: offset, at: instant) {
            replacement = agreed.offsets.lowerBound
        } else {
            replacement = nil
        }
    }

    private func agrees(_ reading: Reading, with offset: Int64, at instant: Instant) -> Bool {
        reading.offsets(at: instant, margin: tolerance).contains(offset)
    }
}
