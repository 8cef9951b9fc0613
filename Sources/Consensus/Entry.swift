import Base

/// One entry of a group's log.
package struct Entry: Equatable, Sendable {
    /// The kind of a log entry.
    package enum Kind: UInt8, Sendable {
        /// A batch of commands for the state machine.
        case command = 0
        /// The no-op entry that a new leader appends first. Committing it commits all earlier entries (paper, sections 5.4.2 and
        /// 8).
        case empty = 1
        /// A change of the group's configuration (thesis, chapter 4). The payload is an encoded `Configuration`.
        case configuration = 2
    }
    package var term: Term
    package var index: LogIndex
    package var kind: Kind
    /// Opaque to consensus. The same value goes to the disk, to the peers and to the state machine.
    package var payload: Payload

    @_disfavoredOverload
    package init(term: Term, index: LogIndex, kind: Kind, payload: [UInt8]) {
        self.init(term: term, index: index, kind: kind, payload: Payload(payload))
    }

    package init(term: Term, index: LogIndex, kind: Kind, payload: Payload) {
        self.term = term
        self.index = index
        self.kind = kind
        self.payload = payload
    }
}

/// The persistent state other than the log (paper, Figure 2). It must be durable before a node sends messages that rely on it.
package struct HardState: Equatable, Sendable {
    package var term: Term
    /// The candidate that this node voted for in `term`.
    package var vote: NodeID?
    package init(term: Term = .zero, vote: NodeID? = nil) {
        self.term = term
        self.vote = vote
    }
}
