import Base
import Database

/// Holds reads back while the state still has keys that should have expired (docs/internals/read-path.md).
///
/// The log's time decides whether a key exists, and it stands still while nothing commits: in an election, an outage or a pause
/// of the leader. A read index says nothing about that time. So the node proposes a command without effect, whose entry has the
/// leader's current time. Unlike a wait for a certain time, that also ends if the clocks are set back.
final class ExpiryBarrier {
    /// Under a working leader, a key expires as late as its entry takes to commit. Reads don't wait for that, or a steady
    /// stream of expiries would make them as slow as writes.
    private static let toleranceMicroseconds: Int64 = 100_000

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    /// The last command that was proposed to advance the time.
    private var proposal: (number: UInt64, at: Instant)?
    /// The state's next expiry time, as of an applied index.
    private var next: (index: LogIndex, time: WallTime?) = (.zero, nil)

    init(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
    }

    /// Whether the state may be read at the leader's time `wall`, by reads that arrived at `since`. If not, an entry is on its way.
    @inline(__always) func admits(at wall: WallTime, since: Instant) -> Bool {
        let machine: StateMachine = replica.machine
        // A leader's first entry has no time, so the log's time may be from before the election.
        let tolerance: Int64 = replica.stampedTerm == machine.appliedTerm ? ExpiryBarrier.toleranceMicroseconds : 0
        let needed: WallTime = WallTime(microseconds: wall.microseconds &- tolerance)
        if machine.time >= needed { return true }
        if next.index != machine.appliedIndex { next = (machine.appliedIndex, machine.nextExpiryTime) }
        guard let due = next.time, due <= needed else { return true }
        return hasAdvanced(since: since)
    }

    /// Whether an entry that was proposed since that instant is applied. Proposes one if necessary.
    @inline(never)
    private func hasAdvanced(since: Instant) -> Bool {
        if replica.clusterVersion < .distinctCommandTimes { return true }
        if let proposal {
            if proposer.queue.appliedThrough < proposal.number { return false }
            if since <= proposal.at { return true }
        }
        markCoverage("readBehindExpiry")
        proposer.propose(.readTime, 0)
        proposal = (proposer.lastNumber, context.now.instant)
        context.isTurnWanted = true
        return false
    }
}
