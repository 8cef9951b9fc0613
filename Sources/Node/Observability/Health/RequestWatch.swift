import Base
import Consensus
import Database

/// What `RequestWatch` remembers about a connection that waits for a reply.
struct WaitMark {
    /// One of the requests before this position has waited for at least `age`.
    fileprivate let position: UInt64
    fileprivate var age: Nanoseconds = Nanoseconds(0)
    /// How much of its input was dispatched at the last sample.
    fileprivate var consumedBytes: UInt64
    /// For how long none of its requests was answered.
    fileprivate var silence: StallTimer = StallTimer()
}

/// Measures what this node's clients experience, whatever the cause: how long requests wait, and how many are refused. It also
/// disconnects the clients whose commands a shard does not commit.
///
/// It takes samples about once a second, so it adds no work to a request.
final class RequestWatch {
    /// Refusals with no long pause between them.
    struct RefusalRun {
        fileprivate(set) var count: UInt64 = 0
        /// From the first to the last.
        fileprivate(set) var duration: Nanoseconds = Nanoseconds(0)
        fileprivate(set) var lastReason: String = ""
        fileprivate var quiet: Nanoseconds = Nanoseconds(0)
    }

    /// How long a command waits for a shard that has a leader and makes no progress.
    static let waitMax: Nanoseconds = .milliseconds(30_000)
    /// The most that a high `busy-reply-threshold` adds to that.
    private static let scriptWaitMax: Nanoseconds = .milliseconds(600_000)
    private static let copySamplesKept: Int = 5
    private static let refusalPauseMax: Nanoseconds = .milliseconds(5_000)

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let clients: ClientTable
    private let endpoints: ShardEndpoints
    private var clock: SampleClock
    /// For how long this node's shard has committed and applied nothing, whether or not anything waits for that.
    private var ownLog: StallTimer = StallTimer()
    /// By shard: for how long this node's commands there have made no progress. They count even if their clients have gone.
    private var queues: [StallTimer] = []
    private var counted: (refusals: UInt64, closes: UInt64, connections: UInt64) = (0, 0, 0)
    private(set) var refusals: RefusalRun?
    /// The longest wait of a request that is no command across shards, and the shard that it waits for, if that is known.
    private(set) var oldest: (age: Nanoseconds, shard: ShardID?) = (Nanoseconds(0), nil)
    /// The longest wait of a command across shards. A large value may explain it, which only the command's home knows.
    private(set) var oldestAcrossShards: Nanoseconds = Nanoseconds(0)
    /// The last samples of `copySeconds`. The other nodes' reports may still show the wait when the copy has ended.
    private var copyAges: [Int] = []

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientTable, _ endpoints: ShardEndpoints) {
        self.context = context
        replica = replication.replica
        proposer = replication.proposer
        self.clients = clients
        self.endpoints = endpoints
        clock = SampleClock(context.now.instant)
    }

    /// For how long this node's writes have waited for its own shard to commit anything.
    var commitWaitSeconds: Int { stall(of: context.id.shard).wholeSeconds }

    var longestWait: Nanoseconds { max(oldest.age, oldestAcrossShards) }

    /// For how long a transaction of this shard has been copying a large value. Its shard aborts a copy that makes no progress.
    var copySeconds: Int { copyAges.max() ?? 0 }

    func sample() {
        let step: Nanoseconds = clock.step(to: context.now.instant)
        oldest = (Nanoseconds(0), nil)
        oldestAcrossShards = Nanoseconds(0)
        sampleShards(step)
        sampleCopies()
        for connection in clients.all { sample(connection, step) }
        sampleRefusals(step)
    }

    // MARK: waiting

    /// A shard without a leader is left out, because its clients are disconnected or refused much sooner.
    private func sampleShards(_ step: Nanoseconds) {
        // Later entries wait for a running script, which has a limit of its own.
        let isWorking: Bool = replica.isSuspended && !replica.machine.awaitsScriptDecision
        let progress: UInt64? = isWorking ? nil : replica.raft.commitIndex.rawValue &+ replica.appliedIndex.rawValue
        ownLog.advance(by: step, position: progress)
        var positions: NumberMap<UInt64> = NumberMap()
        if !proposer.queue.isEmpty && !replica.isRefusingCommands { positions[UInt64(context.id.shard.rawValue)] = progress }
        for session in endpoints.sessions where !session.isRefusingCommands && !session.isBusy {
            // A shard that can't commit may still answer reads.
            positions[UInt64(session.shard.rawValue)] =
                session.queue.isEmpty ? session.reads.first.map { ~$0.number } : session.queue.appliedThrough
        }
        let count: Int = endpoints.sessions.reduce(context.id.shard.rawValue) { max($0, $1.shard.rawValue) } + 1
        while queues.count < count { queues.append(StallTimer()) }
        for shard in queues.indices {
            queues[shard].advance(by: step, position: positions[UInt64(shard)])
            if queues[shard].age > oldest.age { oldest = (queues[shard].age, ShardID(shard)) }
        }
    }

    private func sampleCopies() {
        let start: WallTime = replica.machine.oldestTransferStart ?? context.now.wall
        if copyAges.count == RequestWatch.copySamplesKept { copyAges.removeFirst() }
        copyAges.append(Int(max(0, context.now.wall.microseconds &- start.microseconds) / 1_000_000))
    }

    private func stall(of shard: ShardID) -> Nanoseconds {
        shard.rawValue < queues.count ? queues[shard.rawValue].age : Nanoseconds(0)
    }

    private func sample(_ connection: ClientConnection, _ step: Nanoseconds) {
        guard awaitsCluster(connection) else {
            connection.waitMark = nil
            return
        }
        let requests: RequestQueue = connection.requests
        let consumed: UInt64 = connection.bytesIn &- UInt64(connection.input.count)
        // A command that is answered on arrival has no position, and shows only as consumed input.
        var mark: WaitMark = WaitMark(position: max(requests.nextPosition, requests.answeredCount + 1), consumedBytes: consumed)
        if let old = connection.waitMark, requests.answeredCount < old.position,
            !connection.isIdle || consumed == old.consumedBytes
        {
            mark = old
            mark.age = Nanoseconds(old.age.rawValue + step.rawValue)
            mark.consumedBytes = consumed
        }
        mark.silence.advance(by: step, position: requests.answeredCount)
        connection.waitMark = mark
        if requests.wait == .shards {
            oldestAcrossShards = max(oldestAcrossShards, mark.age)
        } else if mark.age > oldest.age {
            oldest = (mark.age, requests.firstStage == .read ? context.id.shard : requests.currentShard)
        }
    }

    /// False if the connection has no unanswered command, or if the client or the operator has chosen its wait.
    private func awaitsCluster(_ connection: ClientConnection) -> Bool {
        let flow: FlowState = connection.flow
        if connection.isIdle && !flow.isStalled || connection.isClosing { return false }
        if let wait = connection.requests.wait { return !wait.isBlocking && wait != .node }
        if !connection.requests.hasOnly(.read) { return true }
        if flow.isSlowReader { return false }
        if !connection.isIdle { return true }
        // The delays after a wrong password and for DEBUG SLEEP are deliberate too.
        let isThrottled: Bool = connection.login.isWaiting && connection.login.requestedThrough == nil
        return !flow.awaitsReader && !flow.isPaused && !isThrottled && connection.transaction?.delayedUntil == nil
    }

    /// Closes the connections that have waited for `waitMax` for a shard without progress. An error reply would be wrong, because a
    /// write may still commit (docs/design.md, 4.5).
    func closeOverdue() {
        if longestWait < RequestWatch.waitMax { return }
        let overdue: [ClientConnection] = clients.ordered.filter(isOverdue)
        if overdue.isEmpty { return }
        for connection in overdue { clients.closeForUnknownOutcome(connection) }
        context.log(
            .warning,
            "closed \(overdue.count) client connections: their commands have made no progress for "
                + "\(RequestWatch.waitMax.wholeSeconds) s, and may still be executed; see 'kvctl health'")
    }

    private func isOverdue(_ connection: ClientConnection) -> Bool {
        guard let mark = connection.waitMark, mark.silence.age >= RequestWatch.waitMax else { return false }
        if connection.requests.firstStage == .read { return ownLog.age >= RequestWatch.waitMax }
        if let shard = connection.requests.currentShard { return hasStalled(shard) }
        // It waits for several shards, for capacity, or for its login to be confirmed.
        return queues.indices.contains { hasStalled(ShardID($0)) }
            || connection.login.isWaiting && ownLog.age >= RequestWatch.waitMax
    }

    /// Another shard reports a running script only after `busy-reply-threshold`. Until then it looks stalled.
    private func hasStalled(_ shard: ShardID) -> Bool {
        let age: Nanoseconds = stall(of: shard)
        if age < RequestWatch.waitMax { return false }
        let unreported: Nanoseconds = min(
            context.configuration.busyTime ?? RequestWatch.scriptWaitMax, RequestWatch.scriptWaitMax)
        return shard == context.id.shard || age.wholeSeconds >= unreported.wholeSeconds + 5
    }

    // MARK: refusals

    private func sampleRefusals(_ step: Nanoseconds) {
        let before: (refusals: UInt64, closes: UInt64, connections: UInt64) = counted
        counted = (
            context.statistics.refusals, context.statistics.clientsClosedForUnknownOutcome,
            context.driverStatistics.refusedClients
        )
        let added: UInt64 =
            (counted.refusals - before.refusals) + (counted.closes - before.closes) + (counted.connections - before.connections)
        if added == 0 && refusals == nil { return }
        var run: RefusalRun = refusals ?? RefusalRun()
        if run.count > 0 { run.quiet = Nanoseconds(run.quiet.rawValue + step.rawValue) }
        if added > 0 {
            run.count += added
            run.duration = Nanoseconds(run.duration.rawValue + exchange(&run.quiet, with: Nanoseconds(0)).rawValue)
            run.lastReason =
                counted.refusals > before.refusals
                ? context.statistics.lastRefusal : counted.closes > before.closes ? "a closed connection" : ClientReserve.reason
        }
        refusals = run.quiet < RequestWatch.refusalPauseMax ? run : nil
    }
}
