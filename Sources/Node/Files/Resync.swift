import Base
import Consensus
import Database

/// The period in which the state machine can't be used, until a state file replaces it (docs/internals/state-files.md).
///
/// The Raft log is intact, so the node still votes and acknowledges entries. It does not apply entries, serve reads or open
/// point-in-time views.
struct Resync {
    /// Committed entries wait in memory. Above this size the node ignores further appends, like a follower with a slow link.
    static let backlogBytesMax: Int = 8 << 20
    /// Between requests for a state file, and between leadership transfers.
    static let retryInterval: Nanoseconds = .milliseconds(250)

    /// Why the state is wrong. Nil if it was correct and was only freed to make room for the state file.
    private(set) var divergence: String?
    /// Whether the keys have been freed.
    private(set) var isFreed: Bool = false
    private var requestAt: Instant = Instant(nanoseconds: 0)

    mutating func markDiverged(_ reason: String) { divergence = reason }

    mutating func freeKeys(of machine: StateMachine) {
        if !isFreed { machine.abandonKeys() }
        isFreed = true
    }

    /// Whether to ask the leader for a state file now. The request is repeated, because the leader may have to write one first.
    mutating func takeDueRequest(now: Instant) -> Bool {
        if now < requestAt { return false }
        requestAt = now + Resync.retryInterval
        return true
    }
}
