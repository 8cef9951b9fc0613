import Consensus
import Base

/// A failed check. Checkers throw it.
package struct Violation: Error, Equatable, Sendable, CustomStringConvertible {
    /// The guarantee that was violated.
    package enum Kind: String, Sendable, CaseIterable {
        /// At most one leader in a term (paper, Figure 3).
        case electionSafety
        /// Logs with an entry of the same index and term are equal up to it (Figure 3).
        case logMatching
        /// A committed entry is in the logs of all leaders of later terms (Figure 3).
        case leaderCompleteness
        /// A committed entry never changes (state machine safety, Figure 3).
        case committedEntryChanged
        /// Nodes that have applied the same log have the same state.
        case stateDigest
        /// A node's term, commit index and applied index never decrease within an incarnation, and only committed entries are
        /// applied.
        case progress
        /// What a node counts as durable, on its own disk or a peer's, was really written there.
        case durability
        /// A vote goes to a log that is at least as up to date, and a leader has the durable votes of a majority of the members.
        case vote
        /// A read sees everything that was committed when it arrived.
        case readIndex
        /// The history of a key has an order that a single machine could have produced (Herlihy and Wing, 1990).
        case linearizability
        /// A local read is within its staleness bound, and sees what its connection has read or written.
        case staleness
        /// No other leader is elected while a leader holds a lease.
        case lease
        /// Every acknowledged increment or append happened once, every one of unknown outcome at most once.
        case exactlyOnce
        /// Every reply and delivery is the one that the reference model gives for the committed log.
        case model
        /// A transaction is atomic, and executes only if its watched keys are unchanged.
        case transaction
        /// A write that is answered without the log has the reply and the effects that the log would give it.
        case poll
        /// A subscriber gets all messages of its channel, in log order.
        case channel
        /// A tracking client gets an invalidation when a key that it cached changes.
        case caching
        /// An acknowledged ACL change is in effect on every node.
        case access
        /// A key expires when its TTL is over, and not earlier.
        case expiry
        /// Keys are evicted and writes are refused when, and only when, a memory limit requires it.
        case memory
        /// A scan returns every element that exists throughout, and none that was removed before it started (Redis, SCAN).
        case scan
        /// A healthy node drops no connection.
        case droppedConnection
        /// Replies are well formed and in the order of the commands.
        case reply
        /// After everything has healed, every command is answered within the bound.
        case liveness
        /// A node sends what it could send, and does no unnecessary work.
        case throughput
        /// Without faults, no reply waits for a timer or for a slow minority.
        case latency
        /// After the faults have healed and the clients have stopped, all nodes reach the same state.
        case convergence
        /// A node uses its disk only as the contract allows.
        case diskContract
        /// A node recovers from any crash, and refuses to start only if its disk is really damaged.
        case recovery
        /// A distributed snapshot is consistent and exact, and its manifest is correct (Chandy and Lamport, 1985).
        case cut
        /// A restored cluster has every write acknowledged before the cut and none sent after it, and keeps working.
        case restoration
        /// INFO, the metrics and the node-local commands describe the node as it is.
        case inspection
        /// The health verdict agrees with what clients experience.
        case health
        /// The commands on all shards' keys have one order that agrees with real time and with each connection's order.
        case serializability
        /// A popped element reaches a client or is requeued, and is duplicated only as documented.
        case delivery
        /// Every key is in the shard that owns its slot, and redirections name that shard.
        case placement
        /// An acknowledged change of a setting is in effect in every shard.
        case settings
        /// Clients notice neither a failover, nor the outage of a shard that they don't use.
        case availability
        /// Each step of an operator's task has its documented result.
        case procedure
        /// A node of the previous release gets nothing that it can't read.
        case compatibility
        /// A node follows the driver contract.
        case driverContract
    }

    package var kind: Kind
    /// A description of what was observed.
    package var message: String

    package init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }

    package var description: String { "\(kind.rawValue): \(message)" }
}

extension Violation {
    /// Converts a violation that a checker in `Consensus` found.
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
