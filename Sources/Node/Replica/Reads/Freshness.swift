import Base
import Consensus

/// Bounds how stale this node's state is, for local reads.
///
/// Once the node has applied a read index, its state includes every write that was acknowledged before it requested that index.
/// So while there are local reads, the node requests an index in the background (a *refresh*), one at a time.
struct Freshness {
    /// The time between two refreshes, unless a read's bound needs them more often.
    static let refreshInterval: Nanoseconds = .milliseconds(100)
    /// Refreshing stops this long after the last local read.
    static let idleMax: Nanoseconds = .milliseconds(60_000)

    private struct Refresh {
        let requestedAt: Instant
        let grantedAt: Instant
        let grant: RaftEffects.ReadGrant
    }

    /// The newest refresh whose index is applied, and a newer one whose index is not.
    private var applied: Refresh?
    private var unapplied: Refresh?
    private var isRequested: Bool = false
    private var requestedAt: Instant = Instant(nanoseconds: 0)
    private var refreshAt: Instant = Instant(nanoseconds: 0)
    private var wantedUntil: Instant = Instant(nanoseconds: 0)

    /// Whether the state is known to include every write that was acknowledged at least `bound` ago.
    func isWithin(_ bound: Nanoseconds, at now: Instant) -> Bool { applied.map { now - $0.requestedAt < bound } ?? false }

    /// Whether the state is known to include everything that was committed by that instant.
    func includes(_ instant: Instant) -> Bool { applied.map { $0.requestedAt > instant } ?? false }

    /// The index and time for local reads; nil if the state may be too stale. The time is the leader's, so TTLs don't depend on
    /// this node's wall clock.
    func grant(within bound: Nanoseconds, at now: Instant) -> (index: LogIndex, wall: WallTime)? {
        guard let applied, isWithin(bound, at: now) else { return nil }
        let elapsed: Int64 = Int64((now - applied.grantedAt).rawValue / 1000)
        return (applied.grant.index, WallTime(microseconds: applied.grant.wall.microseconds &+ elapsed))
    }

    mutating func noteLocalRead(bound: Nanoseconds, at now: Instant) {
        wantedUntil = now + Freshness.idleMax
        refreshAt = min(refreshAt, requestedAt + Nanoseconds(bound.rawValue / 2))
    }

    /// Whether there was a local read recently, or a refresh is unfinished.
    func isInUse(at now: Instant) -> Bool { now < wantedUntil || isRequested || unapplied != nil }

    /// When the next refresh is due.
    var deadline: Instant { isRequested || unapplied != nil || refreshAt >= wantedUntil ? .never : refreshAt }

    mutating func requested(at now: Instant) {
        (isRequested, requestedAt, refreshAt) = (true, now, now + Freshness.refreshInterval)
    }

    mutating func granted(_ grant: RaftEffects.ReadGrant, at now: Instant) {
        check(isRequested, "a refresh is granted once, and only if it was requested")
        isRequested = false
        unapplied = Refresh(requestedAt: requestedAt, grantedAt: now, grant: grant)
    }

    mutating func failed() { isRequested = false }

    mutating func noteApplied(through index: LogIndex, isReadable: (WallTime, Instant) -> Bool = { _, _ in true }) {
        guard let refresh = unapplied, refresh.grant.index <= index else { return }
        if isReadable(refresh.grant.wall, refresh.requestedAt) { applied = unapplied.take() }
    }
}
