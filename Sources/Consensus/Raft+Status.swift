import Base

/// Read-only state for the caller.
extension Raft {
    package var lastIndex: LogIndex { log.lastIndex }
    /// The index just before the first entry of the log.
    package var baseIndex: LogIndex { log.baseIndex }
    package var lastTerm: Term { log.lastTerm }
    /// The oldest entry in memory; `lastIndex + 1` when there is none.
    package var firstCachedIndex: LogIndex { log.firstCachedIndex }
    /// The term of the entry at `index`; nil when it is not in the log (zero for index zero).
    package func term(at index: LogIndex) -> Term? { log.term(at: index) }
    /// Whether the next `drain` emits committed entries.
    package var hasNewCommits: Bool { emittedIndex < commitIndex }
    /// Whether proposals wait for this member's disk. The followers can commit without it, but an entry stays in memory until it
    /// is durable here.
    package var waitsForOwnDisk: Bool { log.cachedBytes > options.uncommittedBytesMax && log.firstCachedIndex > durableIndex }

    /// The entries `first ... last`, or nil when they are not all in memory.
    package func entries(from first: LogIndex, through last: LogIndex) -> [Entry]? {
        log.entries(from: first, through: last)
    }

    /// The peers as the leader sees them, by id; empty on other members.
    package var peers: [PeerStatus] {
        guard role == .leader else { return [] }
        return progress.map {
            PeerStatus(
                peer: $0.peer, state: $0.state, matchIndex: $0.matchIndex, nextIndex: $0.nextIndex,
                recentActive: isActive($0), isResyncing: $0.isResyncing, highestCommitSent: $0.highestCommitSent)
        }
    }

    /// When the caller must next call `tick` and `drain`. One such pair handles everything that is due.
    package var nextDeadline: Instant {
        guard role == .leader else {
            return withheldIndex == nil ? electionDeadline : min(electionDeadline, acknowledgementsWithheldUntil)
        }
        var deadline = min(leaderCheckAt, lease.renewAt)
        if let transfer { deadline = min(deadline, transfer.deadline) }
        if reads.isRoundInFlight, !reads.askedAll { deadline = min(deadline, reads.askAllAt) }
        if reads.isRoundInFlight, !reads.waiting.isEmpty, case let due = nextReadRoundAt, due > clock {
            deadline = min(deadline, due)
        }
        // By position, because a loop over the elements would copy each one.
        for position in progress.indices {
            if let due = batchDeadline(position) { deadline = min(deadline, due) }
            // Also without unsent entries, because the caller may be holding one back.
            if case let due = nextAppendAt(position), due > clock { deadline = min(deadline, due) }
            // Once this peer is overdue, the leader uses another voter for the quorum. Until then, the caller may delay new
            // entries while this peer's send window is full.
            let overdueAt: Instant = progress[position].overdueAt
            if options.thrifty, progress[position].isNeeded, overdueAt > clock { deadline = min(deadline, overdueAt) }
        }
        return deadline
    }
}
