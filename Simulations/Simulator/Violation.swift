import Consensus
import Base

/// A promise that a run broke: what a checker throws.
package struct Violation: Error, Equatable, Sendable, CustomStringConvertible {
    /// Which promise.
    package enum Kind: String, Sendable, CaseIterable {
        /// At most one leader in a term (paper, Figure 3).
        case electionSafety
        /// Logs with an entry of the same index and term are equal up to it (Figure 3).
        case logMatching
        /// A committed entry is in the logs of all leaders of later terms (Figure 3).
        case leaderCompleteness
        /// What was committed once at an index is what is committed there for ever (state machine safety, Figure 3).
        case committedEntryChanged
        /// Nodes that have applied the same log have the same state.
        case stateDigest
        /// A node's term, commit index and applied index never go back in a run, and what is applied is committed.
        case progress
        /// What a node counts as durable, on its own disk or on others, has been there.
        case durability
        /// A vote goes to a log that is at least as up to date, and a leader has the durable votes of a majority of the members.
        case vote
        /// A read is served from a state that has all that was committed when it came.
        case readIndex
        /// The history of a key has an order that a single machine could have produced (Herlihy and Wing, 1990).
        case linearizability
        /// Every acknowledged increment or append happened once, every one of unknown outcome at most once.
        case exactlyOnce
        /// A transaction is carried out as a whole, at one moment, and only if what it depends on is as it was.
        case transaction
        /// Who listens to a channel gets all of its messages, in the order of the log.
        case channel
        /// Who keeps what it has read is told when that changes.
        case caching
        /// A change of the users that was acknowledged holds at every node.
        case access
        /// A key with a time to live is gone when its time is over, and only then.
        case expiry
        /// A scan returns what is there from its beginning to its end, and nothing that was gone before (Redis, SCAN).
        case scan
        /// A connection to a node that lives is not dropped.
        case droppedConnection
        /// Replies come in the order of the commands and look as they should.
        case reply
        /// After everything has healed, every command is answered within the bound.
        case liveness
        /// What could be on its way is, and no work is done for nothing.
        case throughput
        /// Where nothing fails, nobody waits for a timer or for a slow minority.
        case latency
        /// After everything has healed and the clients are silent, all nodes reach the same state.
        case convergence
        /// A node asks its disk only for what the contract allows.
        case diskContract
        /// A node starts from what a crash left, and refuses only what is really damaged.
        case recovery
        /// A distributed snapshot is consistent, exact, and what it says of itself (Chandy and Lamport, 1985).
        case cut
        /// A cluster that is restored from a cut holds what was acknowledged before it, nothing that came later, and goes on from there.
        case restoration
        /// A node does what the drivers' contract says.
        case driverContract
    }

    package var kind: Kind
    /// What was seen, in words.
    package var message: String

    package init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }

    package var description: String { "\(kind.rawValue): \(message)" }
}

extension Violation {
    /// Of what holds between the members of a group.
    init(_ violation: InvariantViolation) {
        let kind: Kind =
            switch violation.kind {
            case .electionSafety: .electionSafety
            case .logMatching: .logMatching
            case .leaderCompleteness: .leaderCompleteness
            case .stateMachineSafety: .committedEntryChanged
            case .membership: .vote
            }
        self.init(kind, violation.text)
    }
}
