import Base
import Database
import RESP

/// Parses clients' input and authorizes each command. The node answers a *local* command itself, and `Router` sends the others to
/// their shards.
///
/// Replies must leave in the order of the commands (`RequestQueue`). A local command that doesn't depend on earlier ones, such as
/// PING or SELECT, runs at once, and its reply is queued. A command that could overtake an earlier one waits in the input until the
/// connection is idle. The connection is then *stalled*.
final class Dispatcher {
    /// A larger local command waits, because queueing its reply would copy it twice.
    private static let queuedCommandBytesMax: Int = 64 << 10

    private let context: NodeContext
    private let replica: Replica
    private let reads: ReadIndexQueue
    private let scripts: ScriptSupervisor
    private let clients: ClientTable
    private let monitors: MonitorFeed
    private let recorder: CommandRecorder
    private let log: CommandLog
    private let pause: ClientPause
    private let subscribers: Subscribers
    private let volatileChannels: VolatileChannels
    private let describer: ClientDescriber
    private let authenticator: Authenticator
    private let admission: CommandAdmission
    private let busyScript: BusyScriptCommands
    private let httpFilter: HTTPRequestFilter
    private let transactions: Transactions
    private let local: LocalCommands
    private let shortPath: ShortPath
    private let responder: Responder
    private let large: LargeCommands
    private let router: Router
    private let runs: PipelineRuns
    private let watches: ShardWatches
    private let localWatches: LocalWatches
    private let blocked: BlockedClients
    private let upgrader: ClusterUpgrader
    /// The input after the command that takes the general path.
    private var following: ByteView = .empty
    /// The command that is being dispatched.
    private let arguments: Arguments = Arguments()

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ sharding: ShardComponents,
        admission: CommandAdmission, busyScript: BusyScriptCommands, httpFilter: HTTPRequestFilter, transactions: Transactions,
        local: LocalCommands, shortPath: ShortPath
    ) {
        self.context = context
        replica = replication.replica
        reads = replication.readIndex
        scripts = replication.scripts
        self.clients = clients.table
        monitors = clients.monitors
        recorder = clients.recorder
        log = clients.profiler.log
        pause = clients.pause
        subscribers = clients.subscribers
        volatileChannels = clients.volatileChannels
        describer = clients.describer
        authenticator = clients.authenticator
        self.admission = admission
        self.busyScript = busyScript
        self.httpFilter = httpFilter
        self.transactions = transactions
        self.local = local
        self.shortPath = shortPath
        responder = clients.responder
        large = clients.large
        router = sharding.router
        runs = sharding.runs
        watches = sharding.watches
        localWatches = clients.localWatches
        blocked = clients.blocked
        upgrader = replication.upgrader
    }

    func bytesArrived(_ id: ConnectionID, _ bytes: ByteView) {
        guard let connection = clients[id], !connection.isClosing else { return }
        guard let missing = connection.bytesToComplete(from: bytes) else { return receive(bytes, from: connection) }
        receive(bytes.slice(0, missing), from: connection)
        if !connection.isClosing { receive(bytes.dropFirst(missing), from: connection) }
    }

    private func receive(_ bytes: ByteView, from connection: ClientConnection) {
        connection.bytesIn += UInt64(bytes.count)
        context.statistics.bytesIn += UInt64(bytes.count)
        if connection.bytesIn == UInt64(bytes.count) && httpFilter.closes(connection, forFirstBytes: bytes) { return }
        if connection.flow.isStalled || clients.isDispatchSuspended {
            connection.input.append(bytes)
        } else if connection.input.isEmpty {
            let consumed: Int = dispatchCommands(connection, bytes)
            if !connection.isClosing { connection.input.append(bytes.dropFirst(consumed)) }
        } else {
            connection.growInput(adding: bytes.count, account: context.account)
            connection.input.append(bytes)
            dispatchBufferedCommands(connection)
        }
        clients.regulateReading(connection)
    }

    /// Continues the stalled connections whose wait is over.
    func resumeClients() {
        if !clients.hasResumable { return }
        for id in clients.takeResumable() {
            guard let connection = clients[id], connection.flow.isStalled, !connection.isClosing,
                !large.isSending(for: connection)
            else { continue }
            clients.endStall(connection)
            // The reads that arrived with a login share its read index.
            if let confirmation = connection.login.confirmation.take(), connection.bytesIn == connection.login.confirmed {
                reads.reuse(confirmation) { dispatchBufferedCommands(connection) }
            } else {
                dispatchBufferedCommands(connection)
            }
            clients.regulateReading(connection)
        }
    }

    private func dispatchBufferedCommands(_ connection: ClientConnection) {
        let consumed: Int = dispatchCommands(connection, connection.input.view)
        if connection.isClosing { return connection.input.removeAll(keeping: 16) }
        connection.input.consume(consumed)
        if connection.input.isEmpty { connection.input.removeAll(keeping: 1024) }
    }

    /// Takes commands from the front of `input` until one must wait or is incomplete; returns the number of bytes taken.
    private func dispatchCommands(_ connection: ClientConnection, _ input: ByteView) -> Int {
        if connection.runs.isExpected && runs.begin(in: input, of: connection) {
            clients.stall(connection, .mustWait)
            return 0
        }
        // The table changes only when an entry is applied.
        let table: CommandTable = replica.table
        var offset: Int = 0
        var run: ShortPath.Run = shortPath.beginRun(of: connection)
        while offset < input.count && !connection.isClosing {
            switch connection.parser.next(in: input.dropFirst(offset), arguments: arguments) {
            case .command(let consumed):
                let isLarge: Bool = consumed > context.configuration.ordinaryRequestBytesMax
                let command: Unmanaged<Command>? = table.command(for: arguments.views)
                let outcome: Dispatch
                if !isLarge,
                    let taken = command?._withUnsafeGuaranteedRef({ shortPath.take($0, arguments, from: connection, in: &run) })
                {
                    outcome = taken
                } else {
                    following = input.dropFirst(offset &+ consumed)
                    outcome =
                        isLarge
                        ? dispatchLarge(command, connection, bytes: consumed, rest: input.count &- offset)
                        : dispatch(command, connection, rest: input.count - offset)
                    run = shortPath.beginRun(of: connection)
                }
                if outcome == .taken {
                    offset += consumed
                    continue
                }
                if outcome == .inFragments { large.setInputLength(consumed) }
                clients.stall(connection, outcome)
                return offset
            case .empty(let consumed): offset += consumed
            case .incomplete(let need):
                connection.expectInput(need)
                return offset
            case .failure(let error):
                if !connection.isIdle || authenticator.retriesParsing(connection, after: error, rest: input.count - offset) {
                    clients.stall(connection, .mustWait)
                    return offset
                }
                clients.close(connection, withError: error.text)
            }
        }
        return offset
    }

    /// The general path for the command in `arguments`, which begins `rest` bytes before the end of the input.
    @inline(never)
    private func dispatch(_ found: Unmanaged<Command>?, _ connection: ClientConnection, rest: Int) -> Dispatch {
        if !connection.prepareForNextCommand(passesHold: blocked.mayFollowPop(found, arguments, of: connection)) {
            return .mustWait
        }
        guard let command = found?.takeUnretainedValue() else {
            return dispatchMalformed(replica.table.resolve(arguments), connection, rest: rest)
        }
        if connection.login.needsAccessCheck || context.traits.needsAdmission(command.index),
            let outcome = admit(.command(command), connection, rest: rest)
        {
            return outcome
        }
        if scripts.runningSince != nil, let outcome = busyScript.take(command, arguments, from: connection) { return outcome }
        if connection.flow.isSlowReader && mustWaitForReader(connection, .command(command)) { return .mustWaitForClientRead }
        // RESET removes the client from the state machine, including its pending deliveries, so those must be sent first.
        if !connection.deliveries.isEmpty, context.traits.local(command) == .reset { return .mustWaitForClientRead }
        if let transaction = connection.transaction {
            if router.awaitsRedirection(command, arguments, from: connection) { return .noCapacity }
            if isReplyQueueFull(connection) { return .mustWait }
            return transactions.take(.command(command), arguments, in: transaction, of: connection)
                ?? runLocal(command, connection)
        }
        if connection.maySubscribe, let outcome = refuseWhileSubscribed(command, connection) { return outcome }
        if connection.flow.isAbandoned && command.scope(of: arguments) == .read { return .taken }
        if pause.holds(command, arguments) { return pause.wait(connection) }
        if command.scope == .local { return dispatchLocal(command, connection, rest: rest) }
        if command.flags.contains(.pubsub) || command.flags.contains(.admin), let outcome = takeOutsideLog(command, connection) {
            return outcome
        }
        if command.categories.contains(.transaction),
            let outcome = localWatches.take(command, arguments, from: connection, following: following)
        {
            return outcome
        }
        do throws(Refusal) {
            let outcome: Dispatch = try router.submit(
                Request(command: command, arguments: arguments, item: connection.item(.command)), of: connection)
            if command.placement != .firstKey && outcome == .taken { replica.noteKeys(of: command, arguments) }
            return outcome
        } catch {
            return responder.refuse(connection, error.text, rejected: error.isRejection ? command : nil)
        }
    }

    @inline(never)
    private func dispatchLarge(_ found: Unmanaged<Command>?, _ connection: ClientConnection, bytes: Int, rest: Int) -> Dispatch {
        let outcome: Dispatch =
            bytes > context.options.limits.commandBytesMax
            ? refuseOversized(connection, bytes) : dispatch(found, connection, rest: rest)
        if outcome == .taken || outcome == .inFragments, bytes >= context.configuration.largeRequestBytes, let found {
            log.note(.largeRequest, bytes, found.takeUnretainedValue().index, arguments, of: connection)
        }
        return outcome
    }

    /// Nil if the command goes to a shard.
    private func takeOutsideLog(_ command: Command, _ connection: ClientConnection) -> Dispatch? {
        if command.placement != .blockedClient { return volatileChannels.take(command, arguments, from: connection) }
        guard let id = parseInteger(arguments[2]), let error = describer.errorForRemoteClient(UInt64(bitPattern: id)) else {
            return nil
        }
        return responder.refuse(connection, error)
    }

    private func dispatchLocal(_ command: Command, _ connection: ClientConnection, rest: Int) -> Dispatch {
        if let error = router.refusal(ofLocal: command, arguments, from: connection) {
            return responder.refuse(connection, error, rejected: command)
        }
        let kind: LocalCommand? = context.traits.local(command)
        if isReplyQueueFull(connection) { return .mustWait }
        if kind == .multi { return transactions.begin(command, arguments, from: connection) }
        if kind == .configGet && context.configuration.hasClusterParameter(matching: arguments)
            || kind == .sync && connection.wantsRDBFile
        {
            if !connection.isIdle { return .mustWait }
            return admission.awaitCurrentState(command, arguments, from: connection, rest: rest) ?? runLocal(command, connection)
        }
        return connection.isIdle || mayRunAhead(command, kind) ? runLocal(command, connection) : .mustWait
    }

    /// Whether the local command in `arguments` can run while earlier commands of its connection are in flight.
    private func mayRunAhead(_ command: Command, _ kind: LocalCommand?) -> Bool {
        if arguments.byteCount > Dispatcher.queuedCommandBytesMax { return false }
        if kind == .wait || kind == .waitaof {
            // Its reply follows those of the earlier writes, and an answered write is on a quorum.
            return parseInteger(arguments[arguments.count - 2]) ?? 0 <= replica.raft.configuration.voters.count / 2
        }
        return kind?.mayRunAhead == true || command.kind == .help || command.containerKind == .cluster
            || command.containerKind == .sentinel
    }

    /// Nil if the command may proceed.
    private func admit(_ resolution: CommandResolution, _ connection: ClientConnection, rest: Int) -> Dispatch? {
        if connection.flow.isSlowReader {
            // An unauthenticated client may not accumulate output.
            if !authenticator.isOrWouldBeAccepted(connection) {
                clients.close(connection, .atOnce)
                return .taken
            }
            if mustWaitForReader(connection, resolution) { return .mustWaitForClientRead }
        }
        switch resolution {
        case .command(let command): return admission.admit(command, arguments, from: connection, rest: rest)
        case .unknownSubcommand(let container) where container.definition.hidesSubcommands:
            return admission.admit(container, arguments, from: connection, rest: rest)
        default: return nil
        }
    }

    /// Whether a slow reader's command waits until it has read its replies.
    private func mustWaitForReader(_ connection: ClientConnection, _ resolution: CommandResolution) -> Bool {
        let bytesMax: Int = min(
            context.options.limits.clientOutputBytesMax, clients.outputBytesMax(of: connection, wasExecuted: false))
        if connection.output.count > bytesMax { return true }
        guard case .command(let command) = resolution, command.scope(of: arguments) == .write else { return true }
        return command.repliesWithStoredData(arguments)
    }

    private func isReplyQueueFull(_ connection: ClientConnection) -> Bool {
        connection.requests.replyBytes > context.aheadBytesMax
    }

    private func runLocal(_ command: Command, _ connection: ClientConnection) -> Dispatch {
        recorder.noteSeen(command, from: connection)
        recorder.noteBypassedLog()
        let outcome: Dispatch = responder.answer(command, arguments, of: connection) {
            local.run(command, arguments, for: connection)
        }
        // Count and show the command after it ran: CONFIG RESETSTAT counts itself, and a monitor does not see its own RESET.
        recorder.count(command)
        if monitors.isActive { monitors.show(command, arguments, from: connection) }
        if let tracking = connection.tracking {
            tracking.applyCaching(at: connection.requests.nextPosition, answered: connection.requests.answeredCount)
            if command.containerKind != .client { tracking.noteCommand() }
        }
        return outcome
    }

    // MARK: errors

    /// An unknown command or subcommand, or a wrong number of arguments.
    private func dispatchMalformed(_ resolution: CommandResolution, _ connection: ClientConnection, rest: Int) -> Dispatch {
        if connection.login.needsAccessCheck, let outcome = admit(resolution, connection, rest: rest) { return outcome }
        if !connection.login.isAccepted, let outcome = awaitCurrentVersion(for: connection, rest: rest) { return outcome }
        if connection.flow.isSlowReader { return .mustWaitForClientRead }
        if isReplyQueueFull(connection) { return .mustWait }
        if case .unknownCommand = resolution, httpFilter.closes(connection, forCommand: arguments[0]) { return .taken }
        if let transaction = connection.transaction {
            return transactions.take(resolution, arguments, in: transaction, of: connection) ?? .taken
        }
        recorder.noteSeen(nil, from: connection)
        if case .wrongArgumentCount(let command) = resolution {
            recorder.noteRejected(command)
            if context.traits.local(command) == .exec { watches.unwatch(connection) }
        }
        connection.noteUnexecutedCommand()
        if let error = router.refusalOfSlotChange(resolution, arguments) ?? upgrader.refusal(ofUnknown: arguments) {
            return responder.reply(to: connection, error: error)
        }
        return responder.reply(to: connection) { replica.table.replyError(resolution, arguments, $0) }
    }

    /// A node that has just started has an old cluster version until it has caught up, which only a login waits for. The operator's
    /// local commands don't wait, because they must answer without a quorum.
    private func awaitCurrentVersion(for connection: ClientConnection, rest: Int) -> Dispatch? {
        guard let command = upgrader.laterCommand(in: arguments)?.command,
            command.scope != .local || command.containerKind == .cluster
        else { return nil }
        return admission.awaitCurrentState(command, arguments, from: connection, rest: rest)
    }

    private func refuseOversized(_ connection: ClientConnection, _ bytes: Int) -> Dispatch {
        if !connection.prepareForNextCommand() { return .mustWait }
        let limit: Int = context.options.limits.commandBytesMax
        let error: String = "ERR the command has \(bytes) bytes, over the limit of \(limit); it was not executed"
        guard let transaction = connection.transaction, connection.isIdle else { return responder.refuse(connection, error) }
        return transactions.refuseQueued(connection, transaction, error)
    }

    /// A RESP2 subscriber may send only a few commands. Nil if this one may proceed.
    private func refuseWhileSubscribed(_ command: Command, _ connection: ClientConnection) -> Dispatch? {
        guard connection.version == .two, !command.changesSubscriptions else { return nil }
        // Its subscriptions are known only when it is idle.
        if !connection.isIdle { return .mustWait }
        if !subscribers.isSubscribed(connection) {
            connection.maySubscribe = false
            return nil
        }
        let local: LocalCommand? = context.traits.local(command)
        if local == .ping || local == .quit || local == .reset { return nil }
        if local == .exec { watches.unwatch(connection) }
        let prefix: String = local == .exec ? "EXECABORT Transaction discarded because of:" : "ERR"
        return responder.refuse(
            connection,
            "\(prefix) Can't execute '\(command.fullName)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
            rejected: command)
    }
}
