import Base
import Database

/// What the background jobs may do in this turn: state files, snapshot parts, digests, search indexes, freeing and slab compaction.
final class BackgroundBudget {
    private let context: NodeContext
    fileprivate var pace: BackgroundPace
    /// The bytes that each job may process; 0 for none.
    fileprivate(set) var slice: Int = 0
    /// The part of `slice` that no time limit applies to.
    fileprivate var urgentBytes: Int = 0
    /// Each job's time limit.
    fileprivate var time: Nanoseconds?
    /// When the node will have had no clients' commands for 50 ms.
    fileprivate var quietAt: Instant = Instant(nanoseconds: 0)

    init(_ context: NodeContext) {
        self.context = context
        pace = BackgroundPace(context.options.stateFiles, isTimed: context.options.scriptClock != nil)
    }

    /// Call when a job begins on a state of about this size.
    func begin(stateBytes: Int) { pace.begin(stateBytes: stateBytes) }
    func duration(stateBytes: Int) -> Nanoseconds { pace.duration(stateBytes: stateBytes) }

    func noteLogWrite(_ time: Nanoseconds) { pace.noteLogWrite(time, now: context.now.instant) }

    /// The part of the thread's time that a job may take now. A leader sizes the steps of replicated work by it. Such a step
    /// can't yield to a command, so a short pause is not enough for the whole thread.
    func share(debt: Double) -> Double { context.now.instant >= quietAt ? 1 : BackgroundPace.share(debt: debt) }

    /// Runs a job's slice, and returns the time that it took.
    ///
    /// - Parameter step: processes about that many bytes, and returns whether it could continue.
    @discardableResult func run(_ step: (Int) -> Bool) -> Nanoseconds {
        if slice == 0 { return Nanoseconds(0) }
        context.driverStatistics.backgroundSlices += 1
        guard let clock = context.options.scriptClock else {
            _ = step(slice)
            return Nanoseconds(0)
        }
        let start: Instant = clock()
        let stepBytes: Int = time == nil ? slice : max(urgentBytes, context.options.stateFiles.busyTurnBytes)
        var left: Int = slice
        while step(min(left, stepBytes)), left > stepBytes, let time, clock() - start < time { left -= stepBytes }
        let spent: Nanoseconds = clock() - start
        pace.charge(spent)
        return spent
    }
}

/// Sets the `BackgroundBudget` and the `WriteThrottle` for each turn, and asks for turns while a job has work.
final class BackgroundScheduler: NodeComponent {
    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let store: StateFileStore
    private let budget: BackgroundBudget
    private let digests: DigestCheck
    private let saver: StateFileSaver
    private let parts: SnapshotPartWriter
    private let memory: MemoryManager
    private let indexing: SearchIndexing
    /// The amount of client work that was counted by the end of the last turn.
    private var workCount: UInt64 = 0
    /// The part of it that is not from internal commands.
    private var clientCount: UInt64 = 0

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ snapshots: SnapshotComponents, _ files: FileComponents,
        _ memory: MemoryManager
    ) {
        self.context = context
        disk = replication.disk
        replica = replication.replica
        store = replication.store
        budget = replication.budget
        digests = replication.digests
        saver = files.saver
        parts = snapshots.parts
        self.memory = memory
        indexing = SearchIndexing(replication)
    }

    /// The number of jobs that could do work now.
    private var jobCount: UInt64 {
        var count: UInt64 = 0
        if saver.canAdvance { count += 1 }
        if digests.isComputing { count += 1 }
        if parts.canAdvance { count += 1 }
        let machine: StateMachine = replica.machine
        if machine.hasPendingFrees { count += 1 }
        if machine.hasSearchWork { count += 1 }
        return count
    }

    func prepareTurn() {
        guard store.writing != nil, store.logDebt > 1, !context.lifecycle.isStopping else { return context.throttle.end() }
        let (logBytes, now): (Int, Instant) = (disk.log.writtenBytes, context.now.instant)
        let fileBytes: Int = store.processedBytes
        context.throttle.limit(logBytes: logBytes, fileBytes: fileBytes, now: now)
    }

    func afterProposing() {
        let clients: UInt64 =
            context.statistics.commandsDispatched + context.statistics.clientCommandsApplied + context.statistics.readRequests
        if exchange(&clientCount, with: clients) != clients { budget.quietAt = context.now.instant + .milliseconds(50) }
        let count: UInt64 = clients + context.statistics.entriesApplied
        // CONFIG RESETSTAT may have lowered the counters.
        budget.pace.noteTurn(work: count < workCount ? 1 : count - workCount, now: context.now.instant)
        workCount = count
        budget.slice = 0
        let jobs: UInt64 = jobCount
        if jobs == 0 { return }
        if !parts.isIdle || store.isSavingOnRequest { budget.pace.endBackoff() }
        let slice: BackgroundPace.Slice = budget.pace.slice(debt: max(store.logDebt, store.replayDebt))
        budget.urgentBytes = replica.machine.openViews > 0 || store.writing != nil ? memory.catchUpBytes : 0
        budget.slice = max(slice.bytes, budget.urgentBytes)
        budget.time = slice.time.map { Nanoseconds($0.rawValue / jobs) }
        indexing.work()
    }

    var activeDeadline: Instant { jobCount > 0 ? budget.pace.nextSlice : .never }
}

/// Frees the values that FLUSHALL and UNLINK dropped, and compacts slabs. The end of each entry also takes a step, so writers pay
/// for what they drop.
final class IdleFreeing: NodeComponent {
    /// Freeing a key takes about as long as encoding this many bytes.
    private static let bytesPerKey: Int = 64

    private let replica: Replica
    private let budget: BackgroundBudget

    init(_ replication: ReplicaComponents) {
        replica = replication.replica
        budget = replication.budget
    }

    func afterProposing() {
        guard budget.slice > 0, replica.machine.hasPendingFrees else { return }
        budget.run { bytes in
            replica.machine.freePending(budget: min(1 + bytes / IdleFreeing.bytesPerKey, StateMachine.freedPerEntry))
            return replica.machine.hasPendingFrees
        }
    }

    var leak: String? { replica.machine.hasPendingFrees ? "dropped values that are not freed" : nil }
}
