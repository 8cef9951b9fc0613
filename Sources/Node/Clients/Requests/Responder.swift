import Base
import Database
import RESP

/// Finishes every reply. Other components write a reply to the connection's output, and this type puts it in order, counts it and
/// schedules it for sending.
///
/// A command is either answered on arrival (`answer`, `reply`, `refuse`), or becomes a request that ends in `complete`.
final class Responder {
    private let context: NodeContext
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let profiler: Profiler

    init(_ context: NodeContext, _ clients: ClientTable, _ recorder: CommandRecorder, _ profiler: Profiler) {
        self.context = context
        self.clients = clients
        self.recorder = recorder
        self.profiler = profiler
    }

    // MARK: requests

    /// Completes the connection's first request, whose reply begins at `start` in the output.
    ///
    /// - Parameter commandIndex: the command that has failed if the reply is an error.
    @inline(__always)
    func complete(_ stage: RequestQueue.Stage, of connection: ClientConnection, from start: Int, commandIndex: Int? = nil) {
        // A closing connection may have requests that are never answered.
        check(connection.requests.firstStage == stage || connection.isClosing, "requests are answered in order")
        if connection.amendReply != nil { amendReply(of: connection, from: start) }
        countIfError(connection, from: start, commandIndex: commandIndex)
        connection.recentReply.note(connection.output.count - start)
        connection.replyMode.commandEnded()
        connection.requests.removeFirst(stage, releasingRepliesTo: connection.output)
        if connection.login.isRevoked && !connection.isClosing { clients.close(connection, .afterOutput) }
        clients.didReply(connection)
        clients.resumeIfIdle(connection)
    }

    @inline(never)
    private func amendReply(of connection: ClientConnection, from start: Int) { connection.amendReply.take()?(connection, start) }

    /// Completes the first request with an error of this node. The request was not executed.
    func fail(_ stage: RequestQueue.Stage, of connection: ClientConnection, _ error: String) {
        let start: Int = connection.output.count
        clients.replyError(connection, error)
        complete(stage, of: connection, from: start)
    }

    // MARK: waiting requests

    /// Makes a request wait for several shards. No other request may precede it.
    ///
    /// - Parameter copiesArguments: false if they may be large. The command log then gets only the command's name, unless the
    ///   caller supplies them later.
    func beginWait(for request: Request, of connection: ClientConnection, copiesArguments: Bool = true) {
        if request.isNew { recorder.noteDispatched(request.command, request.clientArguments, from: connection) }
        connection.requests.beginWait(for: .shards, after: request.stage)
        let words: [[UInt8]] = copiesArguments ? request.clientArguments.copies : [request.clientArguments[0].array]
        connection.requests.remember(
            RequestQueue.Call(commandIndex: request.command.index, words: words, takenAt: context.now.instant))
    }

    /// Keeps a waiting command for the statistics and the command log.
    func remember(_ commandIndex: Int, _ arguments: Arguments, of connection: ClientConnection) {
        connection.requests.remember(
            RequestQueue.Call(commandIndex: commandIndex, words: arguments.copies, takenAt: context.now.instant))
    }

    /// Completes a waiting request with the reply that `write` writes, unless `write` passes the request on instead.
    func endWait(of id: ConnectionID, _ write: (ClientConnection) -> Void) {
        guard let connection = clients[id] else { return }
        guard let wait = connection.requests.wait else { unreachable("a request is answered once") }
        let (start, call): (Int, RequestQueue.Call?) = (connection.output.count, connection.requests.call)
        write(connection)
        if let call, connection.requests.wait == wait || connection.requests.wait == nil {
            let takenAt: Instant = wait.isBlocking ? context.now.instant : call.takenAt
            // `write` may have supplied the arguments.
            let words: [[UInt8]] = connection.requests.call?.words ?? call.words
            recorder.noteAnswered(
                call.commandIndex, words: words, connection, taken: takenAt, replyBytes: connection.output.count - start)
            if context.traits.isLocal(call.commandIndex) { noteLocalWait(call, of: connection, context.now.instant - takenAt) }
        }
        if connection.requests.wait == wait { complete(.waiting, of: connection, from: start, commandIndex: call?.commandIndex) }
    }

    /// Commands such as SAVE and DEBUG SLEEP take this long to execute in Redis.
    private func noteLocalWait(_ call: RequestQueue.Call, of connection: ClientConnection, _ duration: Nanoseconds) {
        if !profiler.isSlow(duration) { return }
        let arguments: Arguments = Arguments()
        arguments.replace(with: call.words)
        profiler.noteLocal(call.commandIndex, arguments, of: connection, duration)
    }

    /// `endWait` for a reply from several shards, which may be too large for the free memory.
    ///
    /// - Parameter isRead: the command has changed nothing, so the client can repeat it.
    func endShardWait(of id: ConnectionID, isRead: Bool = false, _ write: (ReplyWriter) -> Void) {
        if clients.open(id.rawValue) == nil { return }
        endWait(of: id) { connection in
            let start: Int = connection.output.count
            clients.limitReply(connection, wasExecuted: !isRead)
            write(connection.writer)
            clients.endReplyLimit(connection, from: start, wasExecuted: !isRead)
        }
    }

    /// Ends a wait for several shards without a reply.
    func giveUp(on id: ConnectionID) {
        guard let connection = clients.open(id.rawValue) else { return }
        context.log(.warning, "closed client \(connection.address): it is unknown whether all shards have executed its command")
        clients.closeForUnknownOutcome(connection)
    }

    // MARK: commands that are answered on arrival

    /// Runs a command on this node, and records its latency. Instead of replying, `run` may make it a request.
    func answer(_ command: Command, _ arguments: Arguments, of connection: ClientConnection, _ run: () -> Void) -> Dispatch {
        let (start, position): (Int, UInt64) = (connection.output.count, connection.requests.nextPosition)
        let duration: Nanoseconds = profiler.time(command, run)
        if connection.requests.wait != nil {
            remember(command.index, arguments, of: connection)
        } else {
            recorder.noteAnswered(
                command.index, arguments, connection, taken: context.now.instant, replyBytes: connection.output.count - start)
            if command.scope == .local { profiler.noteLocal(command.index, arguments, of: connection, duration) }
        }
        if connection.requests.nextPosition == position { sendInOrder(connection, from: start, commandIndex: command.index) }
        return .taken
    }

    /// Answers a command of a run with the reply from its shard.
    func answer(
        _ command: Command, _ arguments: Arguments, of connection: ClientConnection, with reply: ByteView, isRead: Bool,
        takenAt: Instant
    ) {
        let start: Int = connection.output.count
        clients.appendReply(
            reply, to: connection, wasExecuted: !isRead, isOnlyCopy: !isRead && command.mayRemoveWhatItReturns(inBlocks: true))
        connection.recentReply.note(reply.count)
        recorder.noteAnswered(command.index, arguments, connection, taken: takenAt, replyBytes: reply.count)
        sendInOrder(connection, from: start, commandIndex: command.index)
    }

    /// Answers a command that has no latency of its own, such as MULTI or one that is queued.
    func reply(to connection: ClientConnection, _ write: (ReplyWriter) -> Void) -> Dispatch {
        let start: Int = connection.output.count
        write(connection.writer)
        sendInOrder(connection, from: start, commandIndex: nil)
        return .taken
    }

    func reply(to connection: ClientConnection, error: String) -> Dispatch {
        reply(to: connection) { _ in clients.replyError(connection, error) }
    }

    /// Refuses a command once the earlier ones are answered. The reason may be gone by then.
    ///
    /// - Parameter rejected: the command, if it counts as rejected in INFO. One that only the cluster's state rules out does not.
    func refuse(_ connection: ClientConnection, _ error: @autoclosure () -> String, rejected: Command? = nil) -> Dispatch {
        if !connection.isIdle { return .mustWait }
        if let rejected {
            recorder.noteSeen(nil, from: connection)
            recorder.noteRejected(rejected)
        }
        connection.noteUnexecutedCommand()
        return reply(to: connection, error: error())
    }

    private func sendInOrder(_ connection: ClientConnection, from start: Int, commandIndex: Int?) {
        connection.activity.answeredOnArrival &+= 1
        countIfError(connection, from: start, commandIndex: commandIndex)
        connection.replyMode.commandEnded()
        if connection.isIdle { return clients.didReply(connection) }
        connection.requests.append(reply: connection.output.view.dropFirst(start), context.account)
        connection.output.truncate(to: start)
    }

    // MARK: errors

    /// Counts the reply that begins at `start` if it is an error. Call it directly only for a command within a transaction.
    @inline(__always)
    func countIfError(_ connection: ClientConnection, from start: Int, commandIndex: Int?) {
        let output: ByteView = connection.output.view
        if output.count - start > 1 && output[start] == UInt8(ascii: "-") { countError(output.dropFirst(start), commandIndex) }
    }

    @inline(never)
    private func countError(_ reply: ByteView, _ commandIndex: Int?) {
        let line: ByteView = reply.slice(1, (reply.firstIndex(of: 0x0D) ?? reply.count) - 1)
        context.statistics.countError(line.slice(0, line.firstIndex(of: 0x20) ?? line.count).text)
        if line.rawBuffer.starts(with: TransactionItem.abortPrefix.utf8) {
            context.statistics.countIfRefusal(line.dropFirst(TransactionItem.abortPrefix.utf8.count).text)
        }
        if let commandIndex { recorder.noteFailed(commandIndex) }
    }
}

/// The outcome of dispatching a command. Unless it is taken, the connection is *stalled*, and the command stays in its input.
enum Dispatch {
    /// It is answered, or is a request now.
    case taken
    /// It must wait for earlier requests of its connection; nothing was done.
    case mustWait
    /// It must wait because a shard's queue is full, or the shard has no leader.
    case noCapacity
    /// It must wait until the client has read its replies.
    case mustWaitForClientRead
    /// It goes into the log in fragments. Its bytes stay in the input until the last one is proposed.
    case inFragments
}
