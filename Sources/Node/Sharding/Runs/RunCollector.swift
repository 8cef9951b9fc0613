import Base
import Database
import RESP

/// A connection's state for runs.
struct RunState {
    /// KV.PIPELINE; nil follows `pipeline-order`.
    var order: PipelineOrder?
    /// A command has had to wait for another shard, and no search for a run has failed since. Other connections pay for no search.
    var isExpected: Bool = false
    /// The commands that begin before this position in the input stream are sent one by one.
    var resumesAt: UInt64 = 0
    /// In strict order, a run that begins before this position has only reads or only writes.
    var mixesFrom: UInt64 = 0

    /// Call when a run with writes is not sent as a transaction. The reads of a mixed one may still form runs of their own.
    ///
    /// - Parameter start: its position in the input stream.
    mutating func giveUp(_ run: CommandRun, at start: UInt64) {
        let end: UInt64 = start + UInt64(run.inputBytes)
        if run.isMixed { mixesFrom = end } else { resumesAt = end }
    }
}

/// Finds the run at the front of a connection's input. It ends before any command that would not simply be sent to its shard, so
/// `Dispatcher` produces every refusal.
final class RunCollector {
    /// A run may need a second round, so it pays only if it saves more than one.
    private static let readChangesMin: Int = 2

    private let context: NodeContext
    private let replica: Replica
    private let scripts: ScriptSupervisor
    private let pause: ClientPause
    private let monitors: MonitorFeed
    private let shards: ShardEndpoints
    private let destinations: Destinations
    private let arguments: Arguments = Arguments()

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ destinations: Destinations) {
        self.context = context
        replica = replication.replica
        scripts = replication.scripts
        pause = clients.pause
        monitors = clients.monitors
        shards = clients.endpoints
        self.destinations = destinations
    }

    /// Whether nothing about the connection or the node needs its commands one at a time.
    func allowsRun(of connection: ClientConnection) -> Bool {
        connection.isIdle && connection.login.isAccepted && (connection.listener == .ordinary || connection.listener == .unix)
            && connection.transaction == nil && connection.tracking == nil && !connection.maySubscribe
            && !connection.replyMode.discards && !connection.flow.isSlowReader && connection.recentReply.bytes == 0
            && scripts.runningSince == nil && !pause.isActive && !monitors.isActive
    }

    /// Nil if the first commands are better sent one by one.
    ///
    /// - Parameter input: all of the connection's input that has not been dispatched.
    func collect(from input: ByteView, of connection: ClientConnection, _ order: PipelineOrder) -> CommandRun? {
        let start: UInt64 = connection.bytesIn - UInt64(input.count)
        let mayMix: Bool = order == .perSlot || start >= connection.runs.mixesFrom
        var run: CommandRun = search(input, of: connection, Search(order: order, mayMix: mayMix))
        if order == .strict && run.isMixed {
            replica.noteMixedPipeline(reads: run.entries.count(where: \.isRead))
            if suitsTransaction(mixed: run) { return run }
            connection.runs.giveUp(run, at: start)
            run = search(input, of: connection, Search(order: order, mayMix: false))
        }
        let changesMin: Int =
            order == .perSlot ? 1 : run.isRead ? RunCollector.readChangesMin : context.options.limits.writeRunChangesMin
        if run.shardChanges >= changesMin { return run }
        connection.runs.isExpected = false
        connection.runs.resumesAt = start + UInt64(run.inputBytes)
        return nil
    }

    /// A few writes among many reads are better sent alone, because read runs take no locks. A shard that is only read must
    /// take the writes to its log too.
    private func suitsTransaction(mixed run: CommandRun) -> Bool {
        min(run.shardChanges, run.waitCount) >= context.options.limits.writeRunChangesMin
            && run.shards.allSatisfy { isReady($0, forWrites: true) }
    }

    /// The longest run at the front of the input.
    private func search(_ input: ByteView, of connection: ClientConnection, _ initial: Search) -> CommandRun {
        let limits: NodeLimits = context.options.limits
        let bytesMax: Int = min(CommandRun.bytesMax, limits.commandBytesMax, context.account.shareBytes / 4)
        let run: CommandRun = CommandRun(connection.item(.command), context)
        var parser: RequestParser = RequestParser(limits: connection.parser.limits)
        var rest: ByteView = input.slice(0, min(input.count, bytesMax))
        var state: Search = initial
        if state.order == .perSlot { connection.shardRouting.window.beginRound(sizeMin: limits.forwardingWindowMin) }
        while run.count < min(CommandRun.commandsMax, limits.clientProposalsMax),
            case .command(let consumed) = parser.next(in: rest, arguments: arguments),
            let command = replica.table.command(for: arguments.views)?.takeUnretainedValue(),
            add(command, inputBytes: consumed, to: run, &state, of: connection)
        {
            rest = rest.dropFirst(consumed)
        }
        return run
    }

    private struct Search {
        let order: PipelineOrder
        /// Whether the run may have both reads and writes.
        let mayMix: Bool
        /// How many commands reply with stored data.
        var dataReplies: Int = 0
        /// The shards that are known to take reads, and writes.
        var readable: [Int] = []
        var writable: [Int] = []
    }

    /// Adds the command in `arguments`. Returns false if it ends the run instead.
    private func add(
        _ command: Command, inputBytes: Int, to run: CommandRun, _ search: inout Search, of connection: ClientConnection
    ) -> Bool {
        guard isSuitable(command, in: search.order), isPermitted(command, for: connection),
            case .shard(let shard) = destinations.of(command, arguments, from: connection)
        else { return false }
        let isRead: Bool = !command.runsScript && command.scope(of: arguments) == .read
        let returnsData: Bool = command.repliesWithStoredData(arguments)
        if search.order == .strict {
            if !search.mayMix && run.count > 0 && isRead != run.isRead || !isRead && returnsData { return false }
        } else if !isRead || !run.isRead {
            // A shard can't stop in the middle of its log, so the number of replies must bound their size.
            if !connection.shardRouting.window.admits(search.dataReplies) { return false }
        }
        if !(isRead ? search.readable : search.writable).contains(shard.rawValue) {
            if !isReady(shard, forWrites: !isRead) { return false }
            if isRead { search.readable.append(shard.rawValue) } else { search.writable.append(shard.rawValue) }
        }
        if returnsData { search.dataReplies += 1 }
        run.append(command, arguments, in: shard, isRead: isRead, inputBytes: inputBytes)
        return true
    }

    /// Scripts and KV.ONCE behave differently in a transaction.
    private func isSuitable(_ command: Command, in order: PipelineOrder) -> Bool {
        if command.kind != .once { return command.suitsRun && (order == .perSlot || !command.runsScript) }
        return order == .perSlot && destinations.unwrapped(command, arguments)?.command.suitsRun == true
    }

    private func isPermitted(_ command: Command, for connection: ClientConnection) -> Bool {
        if !connection.login.needsAccessCheck { return true }
        guard let user = replica.users[id: connection.login.user] else { return false }
        return user.denial(of: command, arguments, replica.table) == nil
    }

    /// A shard that is down or slow must not hold up the commands before its first, or keep their keys locked.
    private func isReady(_ shard: ShardID, forWrites isWrite: Bool) -> Bool {
        guard shards.session(of: shard).map({ !$0.expectsTooMuch }) ?? (replica.leader != nil) else { return false }
        return !shards[shard].isCongested(forBytes: 0) && shards[shard].refusal(bytes: 0, isWrite: isWrite, mayGrow: true) == nil
    }
}
