import Base
import Database

/// On the leader: works off the expired keys that the entries' own quotas leave, as after a bulk load with one TTL
/// (docs/internals/expiry.md). Its steps only join entries that are proposed anyway.
final class ExpiryPacer: NodeComponent {
    /// The nominal cost of removing a key.
    private static let nanosecondsPerStep: Double = 1_000
    /// Expiry gets its largest share of the thread when it is this far behind.
    private static let lagMaxMicroseconds: Double = 60_000_000
    private static let intervalMin: Nanoseconds = .milliseconds(1)

    private let context: NodeContext
    private let replica: Replica
    private let entries: EntryBuilder
    private let proposer: Proposer
    private let budget: BackgroundBudget
    private var lastProposal: UInt64 = 0
    /// The time since then has earned the next step; nil while expiry is not behind.
    private var earningSince: Instant?

    init(_ context: NodeContext, _ replica: Replica, _ entries: EntryBuilder, _ proposer: Proposer, _ budget: BackgroundBudget) {
        self.context = context
        self.replica = replica
        self.entries = entries
        self.proposer = proposer
        self.budget = budget
    }

    func beforeProposing() {
        guard replica.machine.isExpiryBehind, replica.canServe, !context.lifecycle.isStopping else {
            earningSince = nil
            return
        }
        let now: Instant = context.now.instant
        guard let since = earningSince else {
            earningSince = now
            return
        }
        guard now - since >= ExpiryPacer.intervalMin, proposer.queue.appliedThrough >= lastProposal,
            proposer.queue.hasOpenBatch || entries.isEntryDue, let due = replica.machine.nextExpiryTime
        else { return }
        let lag: Double = Double(replica.machine.time.microseconds) - Double(due.microseconds)
        let share: Double = budget.share(debt: max(0, lag) / ExpiryPacer.lagMaxMicroseconds)
        let steps: Double = Double((now - since).rawValue) * share / ExpiryPacer.nanosecondsPerStep
        proposer.propose(.expiryStep, UInt64(min(steps, Double(StateMachine.expiryStepsMax))))
        lastProposal = proposer.lastNumber
        earningSince = now
    }
}
