import Base
import Database

/// How many bytes each background job (state file, snapshot part, digest) may encode in this turn.
final class BackgroundBudget {
    fileprivate var pace: BackgroundPace
    fileprivate(set) var slice: Int = 0

    init(_ options: StateFileOptions) { pace = BackgroundPace(options) }

    /// Call when a job begins on a state of about this size.
    func begin(stateBytes: Int) { pace.begin(stateBytes: stateBytes) }
    func duration(stateBytes: Int) -> Nanoseconds { pace.duration(stateBytes: stateBytes) }
}

/// Sets the `BackgroundBudget` for each turn, and asks for turns while a job has work.
final class BackgroundScheduler: NodeComponent {
    private let context: NodeContext
    private let budget: BackgroundBudget
    private let digests: DigestCheck
    private let saver: StateFileSaver
    private let parts: SnapshotPartWriter
    private let memory: MemoryManager
    /// The amount of client work that was counted by the end of the last turn.
    private var workCount: UInt64 = 0

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ snapshots: SnapshotComponents, _ files: FileComponents,
        _ memory: MemoryManager
    ) {
        self.context = context
        budget = replication.budget
        digests = replication.digests
        saver = files.saver
        parts = snapshots.parts
        self.memory = memory
    }

    private var hasWork: Bool { saver.canAdvance || digests.isComputing || parts.canAdvance }

    func afterProposing() {
        let count: UInt64 =
            context.statistics.commandsDispatched + context.statistics.entriesApplied + context.statistics.readRequests
        if count != workCount { budget.pace.noteWork(context.now.instant) }
        workCount = count
        budget.slice = hasWork ? max(budget.pace.slice(now: context.now.instant), memory.catchUpBytes) : 0
    }

    var activeDeadline: Instant { hasWork ? budget.pace.nextSlice : .never }
}

/// Frees the values that FLUSHALL and UNLINK dropped while the node is idle. Under load, the end of each entry does that.
final class IdleFreeing: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let rounds: ProposalRounds

    init(_ context: NodeContext, _ replica: Replica, _ rounds: ProposalRounds) {
        self.context = context
        self.replica = replica
        self.rounds = rounds
    }

    func afterProposing() {
        if context.isTurnWanted || !replica.machine.hasPendingFrees || rounds.hasWork { return }
        replica.machine.freePending()
        context.isTurnWanted = replica.machine.hasPendingFrees
    }

    var leak: String? { replica.machine.hasPendingFrees ? "dropped values that are not freed" : nil }
}
