import Base

/// A member's role (paper, Figure 4; the pre-candidate is from thesis, section 9.6).
package enum Role: UInt8, Sendable {
    case follower = 0
    /// Asks whether it would win, without raising its term.
    case preCandidate = 1
    case candidate = 2
    case leader = 3

    /// In other modules, the default operator would call generic code.
    package static func == (a: Role, b: Role) -> Bool { a.rawValue == b.rawValue }
}

/// The result of a proposal.
package enum ProposeOutcome: Equatable, Sendable {
    /// The entry is in the leader's log, but a leader change may still lose it. It is committed if the entry that commits at this
    /// index has this term.
    case appended(index: LogIndex, term: Term)
    /// Not appended: this member is not the leader. The hint is the leader that it knows.
    case notLeader(hint: NodeID?)
    /// Not appended: too many bytes are uncommitted, or not durable on this member (`RaftOptions.uncommittedBytesMax`).
    case overloaded
    /// Not appended: a leadership transfer is in progress. Retry shortly.
    case transferring
}

/// The result of requesting a leadership transfer.
package enum TransferOutcome: Equatable, Sendable {
    /// The transfer to this member has started. It ends when the leader sees a new term, or after an election timeout.
    case started(NodeID)
    case notLeader(hint: NodeID?)
    /// No voter, or not the requested one, is connected and was heard recently.
    case noCandidate
    case alreadyInProgress
}

/// A run of log entries of one term: from `first` to the next run's first, or to the end of the log.
package struct TermRun: Equatable, Sendable {
    package var first: LogIndex
    package var term: Term
    package init(first: LogIndex, term: Term) {
        self.first = first
        self.term = term
    }
}

/// What recovery found on disk for a group.
package struct RecoveredState: Sendable {
    package var hardState = HardState()
    /// The index and term just before the first entry of the log, which a state file covers. Zero without a state file.
    package var baseIndex = LogIndex.zero
    package var baseTerm = Term.zero
    /// The whole log's terms, ascending; empty when the log has no entry after the base.
    package var termRuns: [TermRun] = []
    /// The last entry on disk; `baseIndex` for an empty log.
    package var lastIndex = LogIndex.zero
    /// The newest entries, contiguous up to `lastIndex`. Must reach back to `appliedIndex + 1` at least.
    package var tail: [Entry] = []
    /// The newest commit hint on disk. Entries up to it are committed.
    package var commitHint = LogIndex.zero
    /// The last index that the state machine has already applied.
    package var appliedIndex = LogIndex.zero
    /// The configurations in the log and in the state file before it, ascending.
    package var configurations: [LoggedConfiguration] = []
    /// The member lost data, in this or an earlier incarnation, and has not finished resyncing.
    package var isResyncing = false
    package init() {}
}

/// One peer as its leader sees it, for status output.
package struct PeerStatus: Equatable, Sendable {
    package var peer: NodeID
    package var state: Progress.State
    /// The log through this index is durable on the peer and equal to the leader's log.
    package var matchIndex: LogIndex
    /// The next entry to send.
    package var nextIndex: LogIndex
    /// The peer is connected and was heard within the last election timeout.
    package var recentActive: Bool
    /// The peer lost data, and counts toward no quorum until it has resynced.
    package var isResyncing = false
    /// The highest commit index that this leader ever sent to the peer, whether or not it arrived. The peer cannot have applied
    /// later entries of this leader's term.
    package var highestCommitSent = LogIndex.zero
}
