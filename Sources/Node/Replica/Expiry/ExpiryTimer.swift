import Base
import Database

/// On the leader: decides when expiry needs an entry of its own. Each costs a sync on every node, so expiries that no client
/// observes are batched (docs/internals/expiry.md).
struct ExpiryTimer {
    /// Half of the lateness at which `ExpiryBarrier` holds back all reads.
    static let interval: Nanoseconds = .milliseconds(50)

    /// The last entry that was proposed for a due expiry, until it is applied.
    private var entry: LogIndex?
    /// Until this time only an observed or urgent expiry gets an entry.
    private var batchEnd: Instant = Instant(nanoseconds: 0)
    /// `nextUrgentExpiryTime` until `batchEnd`, as of an applied index.
    private var urgent: (index: LogIndex, time: WallTime?)?

    /// When an entry is needed, or when to ask again.
    mutating func deadline(for machine: StateMachine, now: Now) -> Instant {
        guard entry == nil, let due = machine.nextExpiryTime else { return .never }
        if due > now.wall || batchEnd <= now.instant || now.wall < machine.expiryObservedUntil { return instant(of: due, now) }
        if urgent?.index != machine.appliedIndex {
            let end: WallTime = WallTime(microseconds: now.wall.microseconds + Int64((batchEnd - now.instant).rawValue / 1000))
            urgent = (machine.appliedIndex, machine.nextUrgentExpiryTime(upTo: end))
        }
        guard let time = urgent?.time else { return batchEnd }
        return min(batchEnd, instant(of: time, now))
    }

    private func instant(of time: WallTime, _ now: Now) -> Instant {
        if time <= now.wall { return now.instant }
        // A distant expiry time would overflow a duration, so check again after an hour.
        return now.instant + .microseconds(UInt64(min(time.microseconds - now.wall.microseconds, 3_600_000_000)))
    }

    /// Call for every entry. One with commands advances the log's time as well as an empty one.
    mutating func proposed(_ index: LogIndex, for machine: StateMachine, now: Now) {
        guard entry == nil, let due = machine.nextExpiryTime, due <= now.wall else { return }
        entry = index
        batchEnd = now.instant + ExpiryTimer.interval
    }

    mutating func applied(through index: LogIndex) {
        if let entry, entry <= index { self.entry = nil }
    }
}
