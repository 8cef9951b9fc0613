import Base
import Database
import RESP

/// Hosts a transaction of this node's client while the state machine executes it: answers its local commands, counts its
/// commands, and shows them to monitors.
final class RunningTransaction: TransactionHost {
    private struct State {
        let connection: ClientConnection
        /// When its EXEC was dispatched.
        let taken: Instant?
        /// Where the current command's reply begins in the output, and where its deliveries begin.
        var replyStart: Int
        var deliveryStart: Int = 0
        /// The node has answered the current command with an error, and has counted that.
        var isErrorCounted: Bool = false
        var database: Int
    }

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let tracker: KeyTracker
    private let local: LocalCommands
    private var state: State?
    private let arguments: Arguments = Arguments()

    init(
        _ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ recorder: CommandRecorder,
        _ tracker: KeyTracker, _ local: LocalCommands
    ) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.recorder = recorder
        self.tracker = tracker
        self.local = local
    }

    func begin(_ connection: ClientConnection, database: Int, taken: Instant?, discards: Bool) {
        // The replies of local commands are skipped with the others.
        connection.skipsReply = discards
        state = State(connection: connection, taken: taken, replyStart: connection.output.count, database: database)
    }

    func end() {
        guard let ended = state.take() else { unreachable("a transaction that ends has begun") }
        ended.connection.skipsReply = false
        recorder.noteTransactionEnded(ended.connection, database: ended.database)
    }

    /// Stops hosting the transaction. Returns whether one was running.
    @discardableResult func abandon() -> Bool { state.take() != nil }

    /// The reply so far has moved in the output while a script was suspended.
    func moveReply(by offset: Int) { state?.replyStart += offset }

    func answer(_ command: Command, _ commandArguments: Arguments, _ reply: ReplyWriter) -> ReplyWriter {
        guard let connection = state?.connection else { unreachable("a node answers only in its own clients' transactions") }
        arguments.take(commandArguments.views, from: 0, count: commandArguments.count)
        let errors: UInt64 = context.statistics.errorReplies
        if context.traits.local(command) == .monitor {
            clients.replyError(connection, "ERR MONITOR isn't allowed for DENY BLOCKING client")
        } else if context.traits.local(command) == .debugSleep && ClientPause.sleepDuration(arguments) != nil {
            // EXEC has already waited.
            connection.writer.ok()
        } else {
            local.run(command, arguments, for: connection, inTransaction: true)
        }
        state?.isErrorCounted = context.statistics.errorReplies > errors
        // Within a transaction, CLIENT CACHING applies to all the commands that follow.
        connection.tracking?.applyCaching(at: connection.answeredCount, answered: connection.answeredCount)
        connection.tracking?.noteCommand()
        check(!connection.hasDeferredReply, "within a transaction a node answers at once")
        return connection.writer
    }

    func didReplyWithoutExecuting() {
        guard let current = state else { unreachable("a node counts only its own clients' transactions") }
        clients.countIfError(current.connection, from: current.replyStart)
        state?.replyStart = current.connection.output.count
    }

    func didExecute(_ command: Command, _ commandArguments: Arguments) {
        guard let current = state else { unreachable("a node counts only its own clients' transactions") }
        let connection: ClientConnection = current.connection
        let database: Int = replica.machine.execution.database
        // Update the database only for SELECT. Without a SELECT in the transaction, later commands are not held back and may
        // already have selected another database.
        if command.kind == .select { connection.database = database }
        state?.database = database
        recorder.noteExecutedInTransaction(command, commandArguments, connection, database: database)
        recorder.showScriptCalls(in: replica.machine.execution.deliveries, from: current.deliveryStart)
        if connection.tracking != nil {
            tracker.noteRead(command, commandArguments, by: connection, inTransaction: true)
            tracker.noteFinished(command, by: connection, from: current.deliveryStart)
        }
        if current.isErrorCounted || clients.countIfError(connection, from: current.replyStart) {
            recorder.noteFailed(command.index)
        }
        state?.isErrorCounted = false
        if var taken = current.taken {
            // DEBUG SLEEP waited before EXEC was dispatched, so add that time to its latency.
            if context.traits.local(command) == .debugSleep {
                taken.nanoseconds -= min(taken.nanoseconds, ClientPause.sleepDuration(commandArguments)?.rawValue ?? 0)
            }
            recorder.noteAnswered(command.index, commandArguments, connection, taken: taken)
        }
        state?.replyStart = connection.output.count
        state?.deliveryStart = replica.machine.execution.deliveries.list.count
    }
}
