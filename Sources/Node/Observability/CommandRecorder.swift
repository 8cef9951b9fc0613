import Base
import Database
import RESP

/// What a connection has done, for CLIENT LIST and KV.TOP.
struct CommandActivity {
    fileprivate(set) var lastCommandAt: Instant
    /// The command table keeps it alive.
    fileprivate(set) var lastCommand: Unmanaged<Command>?
    /// Its commands that never entered the `RequestQueue`.
    var answeredOnArrival: UInt64 = 0
    /// Its counts at the start of each of `LoadSampler.windows`.
    var marks: (first: LoadSampler.Counts, current: LoadSampler.Counts) = (LoadSampler.Counts(), LoadSampler.Counts())

    init(since: Instant) { lastCommandAt = since }
}

/// Counts commands and their latencies, for INFO and LATENCY. A latency runs from the turn that dispatched a command to the turn that
/// answered it, so it includes queueing and replication. `Profiler` has the execution times.
final class CommandRecorder: NodeComponent {
    /// Consecutive calls of one command with the same latency, which is typical of a batch. They are added to the histograms
    /// together.
    private struct Run {
        var index: Int = -1
        var latency: Nanoseconds = Nanoseconds(0)
        var count: UInt64 = 0
        /// Each call needs `beginRun`: for LATENCY, or because even a small reply may belong in the command log.
        var isExceptional: Bool = false
    }

    /// A reply of this size always ends a run. It is a power of two, and above every `Command.index`.
    private static var checkedReplyBytes: Int { 1 << 14 }

    private let context: NodeContext
    private let replica: Replica
    private let monitors: MonitorFeed
    private let entries: EntryBuilder
    private let log: CommandLog
    private var run: Run = Run()
    private(set) var latencies: LatencyMonitor = LatencyMonitor()
    private(set) var recentTimes: RecentTimes = RecentTimes()
    private var activity: ActivityMonitor = ActivityMonitor()
    /// When a command that bypasses the log was last dispatched.
    private(set) var bypassedLogAt: Instant = Instant(nanoseconds: 0)
    private let scratch: Arguments = Arguments()

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ monitors: MonitorFeed, _ log: CommandLog) {
        self.context = context
        replica = replication.replica
        entries = replication.entries
        self.log = log
        self.monitors = monitors
    }

    // MARK: counts

    @inline(__always)
    func noteDispatched(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) {
        notePlainDispatched(command, from: connection)
        connection.tracking?.noteCommand()
        if monitors.isActive { monitors.show(command, arguments, from: connection) }
    }

    /// Counts an EXEC. Monitors see it when the transaction executes.
    @inline(__always)
    func noteTransactionDispatched(_ exec: Command, from connection: ClientConnection) {
        notePlainDispatched(exec, from: connection)
        connection.tracking?.noteCommand()
    }

    /// The part of `noteDispatched` that applies without monitors and tracking.
    @inline(__always)
    func notePlainDispatched(_ command: Command, from connection: ClientConnection) {
        noteSeen(command, from: connection)
        count(command)
    }

    /// Notes that a connection is active, without counting a call. `command` is nil for one that CLIENT LIST does not show.
    @inline(__always)
    func noteSeen(_ command: Command?, from connection: ClientConnection) {
        connection.activity.lastCommandAt = context.now.instant
        if let command { connection.activity.lastCommand = .passUnretained(command) }
    }

    func noteForwarded() {
        noteBypassedLog()
        context.statistics.commandsForwardedToShards += 1
    }

    @inline(__always)
    func count(_ command: Command) {
        context.statistics.commandsDispatched += 1
        context.statistics.commandCounts[command.index].calls += 1
    }

    /// Counts a command of a transaction when it is executed, and shows it to monitors. Its client may have selected another database since.
    func noteExecutedInTransaction(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection, database: Int) {
        count(command)
        if monitors.isActive { monitors.show(command, arguments, from: connection, database: database) }
    }

    /// Shows the calls of a script in a transaction, before the transaction's next command.
    ///
    /// - Parameter first: the index of the script's first delivery.
    func showScriptCalls(in deliveries: Deliveries, from first: Int) {
        if !monitors.isActive { return }
        for case .called(_, let database, _, let line) in deliveries.list.dropFirst(first) where !line.isEmpty {
            monitors.showScriptCall(deliveries.bytes.view.slice(line.lowerBound, line.count), database: database)
        }
    }

    /// Monitors see EXEC after the transaction's commands.
    func noteTransactionEnded(_ connection: ClientConnection, database: Int) {
        guard monitors.isActive, let exec = replica.table.find(ByteView("exec")) else { return }
        scratch.replace(with: [Array("exec".utf8)])
        monitors.show(exec, scratch, from: connection, database: database)
    }

    func noteBypassedLog() { bypassedLogAt = context.now.instant }
    func noteFailed(_ index: Int) { context.statistics.commandCounts[index].failed += 1 }
    func noteRejected(_ command: Command) { context.statistics.commandCounts[command.index].rejected += 1 }

    /// Counts a command that a script called.
    ///
    /// - Parameter commandArguments: the call, formatted for MONITOR; empty if there are no monitors.
    func noteScriptCall(_ index: Int, database: Int, hasFailed: Bool, _ commandArguments: ByteView) {
        context.statistics.commandCounts[index].calls += 1
        if hasFailed { noteFailed(index) }
        if !commandArguments.isEmpty { monitors.showScriptCall(commandArguments, database: database) }
    }

    /// Counts a script's call that monitors don't see.
    func noteScriptCall(_ command: Command, _ outcome: Deliveries.CallOutcome) {
        if outcome == .rejected { return noteRejected(command) }
        noteScriptCall(command.index, database: 0, hasFailed: outcome == .failed, .empty)
    }

    // MARK: latencies

    @inline(__always)
    func noteAnswered(_ index: Int, _ arguments: Arguments, _ connection: ClientConnection, taken: Instant, replyBytes: Int = 0) {
        let latency: Nanoseconds = context.now.instant - taken
        // Every SET and GET passes here, so one comparison covers both the command and the size of its reply.
        if run.index == index &+ (replyBytes & (0 &- CommandRecorder.checkedReplyBytes)) && run.latency == latency
            && !run.isExceptional
        {
            run.count += 1
        } else {
            beginRun(index, arguments, connection, latency, replyBytes: replyBytes)
        }
    }

    /// Whether a reply goes into the command log, which then needs the command's arguments.
    @inline(__always)
    func isLarge(replyBytes: Int) -> Bool { replyBytes >= context.configuration.largeReplyBytes }

    @inline(never)
    private func beginRun(
        _ index: Int, _ arguments: Arguments, _ connection: ClientConnection, _ latency: Nanoseconds, replyBytes: Int
    ) {
        flush()
        let isDelayed: Bool = context.configuration.latencyThreshold.map { latency >= $0 } ?? false
        let logsSmallReplies: Bool = isLarge(replyBytes: CommandRecorder.checkedReplyBytes - 1)
        run = Run(index: index, latency: latency, count: 1, isExceptional: isDelayed || logsSmallReplies)
        if isLarge(replyBytes: replyBytes) { log.note(.largeReply, replyBytes, index, arguments, of: connection) }
        if !context.requestTimes.isInBatch(latency: latency, at: context.now.instant, isLocal: context.traits.isLocal(index)) {
            context.requestTimes.beginBatch(latency: latency, at: context.now.instant, path: path(index, of: connection))
        }
        noteLatency("command", latency)
    }

    /// The way that the connection's first request has taken.
    private func path(_ index: Int, of connection: ClientConnection) -> RequestTimes.Path {
        if context.traits.isLocal(index) { return .local }
        switch connection.requests.firstStage {
        case .read?: return .read
        case .logged? where connection.requests.shard.rawValue == context.id.shard.rawValue:
            return .log(proposedAt: entries.proposalTime(of: replica.machine.appliedIndex.next))
        default: return connection.requests.wait?.isBlocking == true || !context.topology.isSharded ? .local : .otherShards
        }
    }

    func noteAnswered(_ index: Int, words: [[UInt8]], _ connection: ClientConnection, taken: Instant, replyBytes: Int) {
        // Only the command log reads the arguments.
        if !isLarge(replyBytes: replyBytes) { return noteAnswered(index, scratch, connection, taken: taken) }
        scratch.replace(with: words)
        noteAnswered(index, scratch, connection, taken: taken, replyBytes: replyBytes)
        // This frees the copy of a large command.
        scratch.replace(with: [])
    }

    /// Moves the current run into the histograms. Call before reading them.
    func flush() {
        if run.count > 0 { recentTimes.record(run.latency, count: run.count, at: context.now.instant) }
        if run.count > 0 && context.configuration.tracksLatency {
            if context.statistics.commandCounts[run.index].times == nil {
                context.statistics.commandCounts[run.index].times = DurationHistogram()
            }
            context.statistics.commandCounts[run.index].times?.record(run.latency, count: run.count)
        }
        context.requestTimes.count(run.count)
        (run.count, run.index) = (0, -1)
    }

    /// Keeps a delay for LATENCY if it reaches the threshold.
    func noteLatency(_ event: StaticString, _ latency: Nanoseconds) {
        guard let threshold = context.configuration.latencyThreshold, latency >= threshold else { return }
        latencies.note(event, latency, seconds: context.now.wall.milliseconds / 1000)
    }

    func rotateRecentTimes() { recentTimes.turn(context.now.instant) }
    func resetLatencies(_ events: [ByteView]) -> Int { latencies.reset(events) }

    // MARK: rates

    private var sums: ActivityMonitor.Sums {
        ActivityMonitor.Sums(
            commands: context.statistics.commandsDispatched, bytesIn: context.statistics.bytesIn,
            bytesOut: context.driverStatistics.bytesWritten, errors: context.statistics.errorReplies,
            writes: context.statistics.clientCommandsApplied, reads: context.statistics.reads)
    }

    var rates: ActivityMonitor.Rates { activity.rates(sums, at: context.now.instant) }
    var memoryPeak: Int { activity.memoryPeak }

    func sampleActivity() { activity.note(sums, memory: replica.usedMemory, at: context.now.instant) }

    func finishTurn() {
        context.statistics.turns += 1
        if activity.isDue(context.now.instant) { sampleActivity() }
    }
}
