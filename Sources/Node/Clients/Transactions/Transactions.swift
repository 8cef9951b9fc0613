import Base
import Database
import RESP

/// Handles the commands from MULTI to EXEC. They are checked and queued here, and EXEC proposes them as one item
/// (`TransactionItem`). A read-only transaction takes the read path instead.
final class Transactions: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let reads: ReadIndexQueue
    private let space: DiskSpace
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let pause: ClientPause
    private let subscribers: Subscribers
    private let writes: WriteSubmitter
    private let shardRouter: ShardRouter
    private var router: ShardRouter? { context.topology.isSharded ? shardRouter : nil }
    /// Bytes of all queued commands.
    private(set) var queuedBytes: Int = 0

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ reads: ReadIndexQueue, _ space: DiskSpace,
        _ clients: ClientTable,
        _ recorder: CommandRecorder, _ pause: ClientPause, _ subscribers: Subscribers, _ writes: WriteSubmitter,
        _ router: ShardRouter
    ) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.reads = reads
        self.space = space
        self.clients = clients
        self.recorder = recorder
        self.pause = pause
        self.subscribers = subscribers
        self.writes = writes
        shardRouter = router
    }

    /// MULTI outside of a transaction.
    func begin(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch {
        connection.beginReply()
        recorder.noteDispatched(command, arguments, from: connection)
        connection.transaction = QueuedTransaction(context.account)
        clients.replyInOrder(connection) { $0.ok() }
        return .taken
    }

    /// Takes a command after MULTI. Returns nil if the command has ended the transaction and is to run as a local command (QUIT, RESET).
    func take(
        _ resolution: CommandResolution, _ arguments: Arguments, in transaction: QueuedTransaction,
        of connection: ClientConnection
    ) -> Dispatch? {
        guard case .command(let command) = resolution else {
            return refuseMalformed(resolution, arguments, transaction, connection)
        }
        if pause.holds(command, arguments) { return pause.wait(connection) }
        switch context.traits.local(command) {
        case .exec where pause.delaysExec(of: transaction, connection): return .mustWait
        case .exec: return exec(command, arguments, transaction, connection)
        case .multi:
            connection.beginReply()
            replyError(connection, "ERR MULTI calls can not be nested")
        case .discard:
            connection.beginReply()
            recorder.noteDispatched(command, arguments, from: connection)
            drop(connection)
            unwatch(connection)
            clients.replyInOrder(connection) { $0.ok() }
        case .quit, .reset:
            if !connection.isIdle { return .mustWait }
            drop(connection)
            return nil
        default:
            if command.kind == .watch {
                connection.beginReply()
                replyError(connection, "ERR WATCH inside MULTI is not allowed")
            } else if Transactions.isExecOnce(command, arguments) {
                return execOnce(command, arguments, transaction, connection)
            } else {
                queue(command, arguments, transaction, connection)
            }
        }
        return .taken
    }

    /// Whether it is `KV.ONCE id EXEC`.
    static func isExecOnce(_ command: Command, _ arguments: Arguments) -> Bool {
        command.access == .once && arguments.count == 3 && arguments[2].equalsIgnoringCase("exec")
    }

    /// Forgets the queued commands.
    func drop(_ connection: ClientConnection) {
        guard let transaction = connection.transaction.take() else { return }
        queuedBytes -= transaction.bytes.count
        check(queuedBytes >= 0, "the count of queued transaction bytes is not negative")
    }

    func unwatch(_ connection: ClientConnection) {
        if let router { return router.unwatch(connection) }
        if connection.isWatching { proposer.propose(.unwatched, connection.id.rawValue) }
        connection.isWatching = false
    }

    var leak: String? {
        queuedBytes == clients.all.reduce(0) { $0 + ($1.transaction?.bytes.count ?? 0) } ? nil : "a wrong count of queued bytes"
    }

    // MARK: replies

    private func replyError(_ connection: ClientConnection, _ text: String) {
        context.statistics.countError(text)
        clients.replyInOrder(connection) { $0.error(text: text) }
    }

    /// Refuses a command between MULTI and EXEC, which makes EXEC fail.
    func refuseQueued(_ connection: ClientConnection, _ transaction: QueuedTransaction, _ text: String) {
        connection.beginReply()
        connection.lastCommandAt = context.now.instant
        queuedBytes -= transaction.bytes.count
        transaction.fail()
        replyError(connection, text)
    }

    /// Refuses EXEC, which ends the transaction.
    func abort(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection, because reason: String) -> Dispatch {
        abort(command, arguments, connection, error: TransactionNeeds.abortError(reason))
    }

    private func abort(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection, error: String) -> Dispatch {
        connection.beginReply()
        recorder.noteDispatched(command, arguments, from: connection)
        recorder.noteFailed(command.index)
        drop(connection)
        unwatch(connection)
        replyError(connection, error)
        return .taken
    }

    private func refuseMalformed(
        _ resolution: CommandResolution, _ arguments: Arguments, _ transaction: QueuedTransaction, _ connection: ClientConnection
    ) -> Dispatch {
        let reply = ByteBuffer()
        replica.table.replyError(resolution, arguments, ReplyWriter(reply))
        let text: String = reply.view.slice(1, reply.count - 3).text
        if case .wrongArgumentCount(let command) = resolution {
            recorder.noteRejected(command)
            if context.traits.local(command) == .exec { return abort(command, arguments, connection, error: text) }
        }
        refuseQueued(connection, transaction, text)
        return .taken
    }

    // MARK: queueing

    private func queue(
        _ command: Command, _ arguments: Arguments, _ transaction: QueuedTransaction, _ connection: ClientConnection
    ) {
        if command.flags.contains(.noMulti) || context.traits.local(command)?.repliesLater == true {
            recorder.noteRejected(command)
            return refuseQueued(connection, transaction, "ERR Command not allowed inside a transaction")
        }
        if !transaction.isFailed {
            if let error = prepare(command, arguments, transaction, connection) {
                return refuseQueued(connection, transaction, error)
            }
            if command.repliesWithStoredData(arguments) {
                transaction.expect(bytes: writes.expectedReplyBytes(arguments, database: connection.database))
            }
            transaction.append(arguments, command, changesNoData: replica.machine.changesNoData(command, arguments))
            if command.scope == .local && context.traits.local(command) != .select { transaction.hasLocalCommand = true }
            if space.mayGrow(command, arguments) { transaction.mayGrow = true }
            if context.traits.local(command) == .debugSleep { pause.queueSleep(arguments, in: transaction) }
            subscribers.noteCommand(command, of: connection)
            queuedBytes += arguments.byteCount
        }
        connection.beginReply()
        connection.lastCommandAt = context.now.instant
        connection.lastCommand = .passUnretained(command)
        clients.replyInOrder(connection) { $0.simple("QUEUED") }
    }

    /// Checks a command, and rewrites it into the form in which it is queued. Returns the error if it can't be queued.
    private func prepare(
        _ command: Command, _ arguments: Arguments, _ transaction: QueuedTransaction, _ connection: ClientConnection
    ) -> String? {
        if let error = router?.queue(command, arguments, in: transaction, of: connection) { return error }
        let staysHere: Bool = router?.mayStayHere(transaction) ?? true
        if staysHere, let error = space.refusal(of: command, arguments) { return error }
        if let error = limitExceeded(by: arguments, in: transaction) { return error }
        // As in Redis, check the memory limit when queueing. Skip this if commands in flight may still free memory; EXEC checks
        // again.
        if staysHere, connection.proposalsInFlight == 0, let error = replica.machine.execution.memoryRefusal(of: command) {
            return error
        }
        if context.traits.local(command) == .configSet, !rewriteClusterParameters(arguments) {
            return "ERR in a transaction, one CONFIG SET can't set both cluster-wide and per-node parameters"
        }
        // All arguments of a transaction go into the log.
        if context.traits.mayHoldSecrets(command.index), case .command(let queued) = replica.table.resolve(arguments),
            queued.scope != .write, !context.traits.secretArguments(queued.index, arguments).isEmpty
        {
            return "ERR Command not allowed inside a transaction: its password would be in the log"
        }
        return nil
    }

    private func limitExceeded(by arguments: Arguments, in transaction: QueuedTransaction) -> String? {
        let (bytes, commandBytesMax) = (arguments.byteCount, context.options.limits.commandBytesMax)
        if transaction.commandArguments.count + arguments.count >= CommandBatch.argumentsMax {
            return "ERR a transaction has at most \(CommandBatch.argumentsMax - 1) arguments; none of it was executed"
        }
        if transaction.bytes.count + bytes > commandBytesMax {
            return "ERR a transaction has at most \(commandBytesMax) bytes; none of it was executed"
        }
        if let error = writes.refusal(ofLargeCommand: transaction.bytes.count + bytes) { return error }
        if context.account.isLimited, case let memory = transaction.memory(adding: arguments), memory.bytes > memory.bytesMax {
            return ErrorText.transactionTooLarge(limit: memory.bytesMax, on: context.id)
        }
        if queuedBytes + bytes > context.options.limits.queuedBytesMax {
            return "ERR the transactions queued on this node use \(queuedBytes) bytes, and the limit is "
                + "\(context.options.limits.queuedBytesMax); none of this transaction was executed"
        }
        return nil
    }

    /// Turns a CONFIG SET of cluster parameters into the command that sets them through the log. Returns false if it also sets parameters of this
    /// node. An invalid one is left alone, and fails when it is executed.
    private func rewriteClusterParameters(_ arguments: Arguments) -> Bool {
        let configuration: ServerConfiguration = context.configuration
        var commandArguments: [[UInt8]] = [Array("KV.SET-PARAMETER".utf8)]
        var hasLocalParameter: Bool = false
        for index in stride(from: 2, to: arguments.count - 1, by: 2) {
            var value: String = ""
            guard let position = configuration.position(arguments[index].text),
                configuration.rejectionReason(to: arguments[index + 1], at: position, normalized: &value) == nil
            else { return true }
            if configuration.parameters[position].isReplicated {
                commandArguments += [Array(configuration.parameters[position].nameInLog.utf8), Array(value.utf8)]
            } else {
                hasLocalParameter = true
            }
        }
        if commandArguments.count == 1 || arguments.count % 2 != 0 { return true }
        if hasLocalParameter { return false }
        arguments.replace(with: commandArguments)
        return true
    }

    // MARK: EXEC

    private func execOnce(
        _ command: Command, _ arguments: Arguments, _ transaction: QueuedTransaction, _ connection: ClientConnection
    ) -> Dispatch {
        if let error = Execution.rejectionReason(toID: arguments[1]) {
            return abort(command, arguments, connection, because: "\(error)")
        }
        if transaction.hasLocalCommand {
            return abort(
                command, arguments, connection,
                because: "ERR it contains a node-local command, which KV.ONCE can't repeat")
        }
        return exec(command, arguments, transaction, connection, once: arguments[1])
    }

    private func exec(
        _ command: Command, _ arguments: Arguments, _ transaction: QueuedTransaction, _ connection: ClientConnection,
        once id: ByteView? = nil
    ) -> Dispatch {
        if transaction.isFailed {
            return abort(command, arguments, connection, error: "EXECABORT Transaction discarded because of previous errors.")
        }
        if transaction.hasWrites && pause.isActive { return pause.wait(connection) }
        switch router?.decide(on: transaction, of: connection, isOnce: id != nil) {
        case nil, .inOwnShard: break
        case .wait(let wait): return wait
        case .abort(let reason): return abort(command, arguments, connection, because: reason)
        case .acrossShards:
            let watched: [ShardID] = connection.watchedShards
            close(transaction, of: connection, once: id)
            router?.executeAcrossShards(transaction, command, arguments, watched: watched, of: connection)
            return .taken
        case .forward(let session):
            recorder.noteDispatched(command, arguments, from: connection)
            close(transaction, of: connection, once: id)
            router?.forward(transaction, command, of: connection, to: session)
            return .taken
        }
        let isLarge: Bool = transaction.bytes.count > context.options.limits.unfragmentedBytesMax
        // Watched keys and KV.ONCE ids are replicated state, and a read must see the connection's unanswered writes.
        let isRead: Bool =
            transaction.onlyReads && !connection.isWatching && id == nil && connection.proposalsInFlight == 0 && !isLarge
            && !connection.skipsNextReply
        if isRead ? reads.refuses(connection) : replica.isRefusingCommands {
            return abort(command, arguments, connection, because: replica.refusal)
        }
        if space.refused == .all && transaction.hasWrites || space.refused == .growing && transaction.mayGrow {
            return abort(command, arguments, connection, because: space.error)
        }
        if transaction.commands == 0 && !connection.isWatching && id == nil {
            connection.beginReply()
            recorder.noteDispatched(command, arguments, from: connection)
            drop(connection)
            clients.replyInOrder(connection) { $0.array(0) }
            return .taken
        }
        if isRead { return takeAsRead(command, transaction, connection) }
        if connection.readsInFlight > 0 && !writes.moveReadsIntoLog(of: connection) { return .mustWait }
        if connection.proposalsInFlight >= context.options.limits.clientProposalsMax { return .mustWait }
        if !writes.mayRunAhead(expectedBytes: transaction.expectedBytes, of: connection) { return .mustWait }
        if writes.isQueueFull || isLarge && writes.hasLargeCommand { return .noCapacity }
        recorder.noteTransactionDispatched(command, from: connection)
        close(transaction, of: connection, once: id)
        if isLarge {
            return writes.beginLarge(.transaction, transaction.commandArguments, in: transaction.bytes, for: connection)
        }
        writes.propose(.transaction, transaction.commandArguments, for: connection, database: connection.database)
        if connection.skipsNextReply { writes.skipLastReply(connection) }
        return .taken
    }

    private func close(_ transaction: QueuedTransaction, of connection: ClientConnection, once id: ByteView?) {
        drop(connection)
        transaction.close(watches: connection.isWatching, once: id)
        connection.isWatching = false
        if transaction.changesConnection { connection.awaitsOutcome = true }
    }

    private func takeAsRead(_ exec: Command, _ transaction: QueuedTransaction, _ connection: ClientConnection) -> Dispatch {
        if connection.readsInFlight >= context.options.limits.clientProposalsMax { return .mustWait }
        recorder.noteTransactionDispatched(exec, from: connection)
        recorder.noteBypassedLog()
        drop(connection)
        transaction.close(watches: false, once: nil)
        reads.open(for: connection).append(
            nil, transaction.commandArguments, connection: connection.id, database: connection.database)
        connection.readsInFlight += 1
        return .taken
    }
}
