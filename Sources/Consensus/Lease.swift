import Base

/// One member's state for leader leases (`Raft+Lease`).
package struct Lease: Sendable {
    /// No member promises for longer. It is a constant, so a restarted member knows how long a forgotten promise can last,
    /// however it was configured before.
    package static let promiseMax: Nanoseconds = .milliseconds(200)
    /// The leader stops renewing this long after the last lease read, and failover is then as fast as without leases.
    static let idleMax: Nanoseconds = .milliseconds(1000)
    private static let renewalIntervalMin: Nanoseconds = .milliseconds(5)

    // MARK: On a voter
    /// Until this time, the member neither votes nor campaigns, except in a leadership transfer.
    package internal(set) var promisedUntil: Instant = Instant(nanoseconds: 0)
    /// The newest request of the leader of `term` that is not answered yet.
    var unanswered: (request: Message.LeaseRequest, term: Term)?

    // MARK: On the leader
    /// The length of the promises that the leader asks for; 0 if leases are off.
    var duration: Nanoseconds = Nanoseconds(0)
    /// When the leader next asks for promises.
    package internal(set) var renewAt: Instant = .never
    /// When a read last asked for the lease.
    var usedAt: Instant = Instant(nanoseconds: 0)
    /// The end of the log when the leader last told a voter to campaign. There is no lease until a later entry is committed.
    var suspendedThrough: LogIndex = .zero
    /// Whether `ReadQueue.waiting` may hold requests that accept a lease and have not tried it yet.
    var hasReads: Bool = false
    /// Requests that were granted under the lease, and requests that accepted a lease but needed a round.
    package internal(set) var hits: UInt64 = 0
    package internal(set) var misses: UInt64 = 0

    /// The part of a promise that the leader relies on. The rest lets a voter's clock run up to 25 % faster than the leader's.
    var trustedDuration: Nanoseconds { Nanoseconds(duration.rawValue / 5 * 4) }
    var renewalInterval: Nanoseconds { max(Nanoseconds(duration.rawValue / 4), Lease.renewalIntervalMin) }
}
