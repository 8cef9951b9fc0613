import Base
import Consensus
import Database

/// Checks that the log's time never goes back in one Raft group: across leaders, restarts and state files.
struct LogTimeChecker {
    /// The furthest state that any node has had.
    private var applied: (index: LogIndex, time: WallTime, causalTime: WallTime)?
    /// The last committed entry that has a timestamp.
    private var stamped: (index: LogIndex, term: Term, time: WallTime)?

    /// A new leader may not know the latest timestamp yet, but it knows its own.
    mutating func checkCommitted(_ entry: Entry) throws(Violation) {
        guard entry.index > stamped?.index ?? .zero, let time = entry.time else { return }
        if let stamped, stamped.term == entry.term, time < stamped.time {
            throw Violation(
                .expiry, "entry \(entry.index) has an earlier timestamp than entry \(stamped.index) of the same leader")
        }
        stamped = (entry.index, entry.term, time)
    }

    mutating func checkApplied(_ state: StateMachine, on node: NodeID) throws(Violation) {
        if let applied {
            if state.appliedIndex < applied.index { return }
            if state.time < applied.time || state.causalTime < applied.causalTime {
                throw Violation(
                    .expiry, "on node \(node), the log's time is earlier at entry \(state.appliedIndex) than at \(applied.index)")
            }
        }
        applied = (state.appliedIndex, state.time, state.causalTime)
    }
}
