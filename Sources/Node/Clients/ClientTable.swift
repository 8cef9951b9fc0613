import Base
import Database
import RESP

/// This node's client connections: their output, their flow control and the lists of stalled ones. Every close goes through here.
///
/// A node buffers about `clientAheadBytesMax` of replies per client. A client with more unsent output is a *slow reader* until
/// all of it is sent. Its reads wait until then, and so do its writes that reply with stored data. Writes with short replies
/// continue up to the output limit, because applications send millions of those without reading. A command that is in the log is
/// always executed and answered.
final class ClientTable: NodeComponent {
    enum Closing {
        case atOnce
        /// Once the output has been sent.
        case afterOutput
    }

    /// A client that holds no more than this is never closed for lack of memory.
    static let harmlessBytes: Int = 64 << 10

    private let context: NodeContext
    private let account: MemoryAccount
    private var connections: NumberMap<ClientConnection> = NumberMap()
    /// Stalled connections that can continue, in order.
    private var resumable: [ConnectionID] = []
    /// Connections that wait for capacity in the proposal queue.
    private var waitingForCapacity: [ConnectionID] = []
    /// Connections for which the driver must report when their output has been sent.
    private var awaitedOutput: [ConnectionID] = []
    /// The sequence number up to which `Subscribers` has written all messages to the open connections.
    var messagesWrittenThrough: UInt64 = 0

    init(_ context: NodeContext) {
        self.context = context
        account = context.account
    }

    @inline(__always) subscript(number: UInt64) -> ClientConnection? { connections[number] }
    @inline(__always) subscript(id: ConnectionID) -> ClientConnection? { connections[id.rawValue] }
    /// The connection without reference counting. It stays alive until the driver reports `clientClosed`.
    @inline(__always) func unretained(_ number: UInt64) -> Unmanaged<ClientConnection>? {
        connections.position(of: number).map { .passUnretained(connections.values[$0]) }
    }
    var count: Int { connections.count }
    var all: [ClientConnection] { connections.values }
    var ordered: [ClientConnection] { connections.values.ordered { $0.id < $1.id } }

    /// The connection, unless it is gone or closing.
    func open(_ number: UInt64) -> ClientConnection? { connections[number].flatMap { $0.isClosing ? nil : $0 } }

    /// The connection for a message or an invalidation, unless it is gone or closing. A closing one misses the push, so it gets
    /// no further replies: they would suggest that it has all earlier pushes.
    func recipient(_ number: UInt64) -> ClientConnection? {
        guard let connection = connections[number] else { return nil }
        if !connection.isClosing { return connection }
        closeForUnknownOutcome(connection)
        return nil
    }

    func add(_ connection: ClientConnection) {
        check(connections[connection.id.rawValue] == nil, "a connection's number is used once")
        connections[connection.id.rawValue] = connection
        connection.input.charge(to: account)
        connection.output.charge(to: account)
    }

    func remove(_ id: ConnectionID) -> ClientConnection? { connections.removeValue(forKey: id.rawValue) }

    func close(_ connection: ClientConnection, _ closing: Closing) {
        if !connection.isClosing { connection.openThrough = messagesWrittenThrough }
        connection.isClosing = true
        context.effects.closeClients.append((connection.id, afterOutput: closing == .afterOutput))
    }

    /// Sends the reply that was just written, and closes.
    func closeAfterReply(_ connection: ClientConnection) {
        close(connection, .afterOutput)
        didReply(connection)
    }

    /// Closes a connection whose next command may have been executed, although its reply will never be known.
    func closeForUnknownOutcome(_ connection: ClientConnection) {
        // The client would mistake later replies for the missing one, also while its connection is closing.
        connection.repliesAreOff = true
        (connection.queuedReplies, connection.hasQueuedReplies) = (nil, false)
        if connection.isClosing { return }
        close(connection, .afterOutput)
        context.statistics.clientsClosedForUnknownOutcome += 1
    }

    /// Closes a connection whose unsent output is over a limit, and drops that output.
    func closeForOutputLimit(_ connection: ClientConnection) {
        context.statistics.clientsClosedForOutputLimit += 1
        connection.output.removeAll()
        close(connection, .atOnce)
        closeForUnknownOutcome(connection)
    }

    // MARK: replies

    /// Call after writing to the connection's output. Schedules the output for sending, and detects a slow reader.
    @inline(__always)
    func didReply(_ connection: ClientConnection) {
        if !connection.isListedForOutput {
            connection.isListedForOutput = true
            context.effects.clientOutput.append(connection.id)
        }
        if connection.output.count > aheadBytesMax && !connection.isSlowReader { markSlow(connection) }
    }

    /// How far the node may work ahead of a client.
    @inline(__always) var aheadBytesMax: Int { min(context.options.limits.clientAheadBytesMax, account.shareBytes) }

    /// Writes an error and counts it.
    func replyError(_ connection: ClientConnection, _ text: String) {
        connection.writer.error(text: text)
        context.statistics.countError(text)
        didReply(connection)
    }

    /// Refuses the next command, as soon as all earlier ones are answered.
    func refuseInOrder(_ connection: ClientConnection, _ text: @autoclosure () -> String) -> Dispatch {
        if !connection.isIdle { return .mustWait }
        connection.beginReply()
        connection.noteUnexecutedCommand()
        replyError(connection, text())
        return .taken
    }

    /// Whether the reply that begins at `start` of the output is an error; counts it if so.
    @inline(__always) @discardableResult
    func countIfError(_ connection: ClientConnection, from start: Int) -> Bool {
        let output: ByteView = connection.output.view
        guard output.count - start > 1, output[start] == UInt8(ascii: "-") else { return false }
        countError(output.dropFirst(start))
        return true
    }

    private func countError(_ reply: ByteView) {
        let line: ByteView = reply.slice(1, (reply.firstIndex(of: 0x0D) ?? reply.count) - 1)
        context.statistics.countError(line.slice(0, line.firstIndex(of: 0x20) ?? line.count).text)
    }

    /// Writes a reply that is known now. It is queued if earlier commands of the connection are in flight.
    func replyInOrder(_ connection: ClientConnection, _ write: (ReplyWriter) -> Void) {
        let start: Int = connection.output.count
        write(connection.writer)
        sendInOrder(connection, from: start)
    }

    /// The same for a reply that was just written, and begins at `start` in the output.
    func sendInOrder(_ connection: ClientConnection, from start: Int) {
        if connection.isIdle { didReply(connection) } else { queueReply(connection, from: start) }
    }

    /// Takes the reply that begins at `start` out of the output, until the commands in flight are answered.
    func queueReply(_ connection: ClientConnection, from start: Int) {
        let queue: QueuedReplies = connection.queuedReplies ?? QueuedReplies(account)
        connection.queuedReplies = queue
        queue.append(connection.output.view.dropFirst(start), at: connection.nextPosition)
        connection.hasQueuedReplies = queue.byteCount > 0
        connection.output.truncate(to: start)
    }

    /// A proposed command or a read has been answered, and is no longer counted as in flight.
    @inline(__always)
    func didAnswer(_ connection: ClientConnection) {
        connection.answeredCount &+= 1
        if connection.hasQueuedReplies { releaseQueuedReplies(connection) }
        resumeIfIdle(connection)
    }

    private func releaseQueuedReplies(_ connection: ClientConnection) {
        guard let queue = connection.queuedReplies else { return }
        queue.release(through: connection.answeredCount, to: connection.output)
        connection.hasQueuedReplies = queue.byteCount > 0
        check(!connection.hasQueuedReplies || !connection.isIdle, "a queued reply follows a command in flight")
        didReply(connection)
    }

    // MARK: memory

    /// Whether there is memory to add a message, or a reply from another shard, to the client's unsent output.
    ///
    /// - Parameter wasExecuted: it answers an executed write, and so may use the account's overdraft.
    @inline(__always)
    func hasMemory(for bytes: Int, in connection: ClientConnection, wasExecuted: Bool) -> Bool {
        let total: Int = connection.output.count + bytes
        return total <= connection.output.capacity || total <= outputBytesMax(of: connection, wasExecuted: wasExecuted)
    }

    /// The most unsent output that the account has room for.
    func outputBytesMax(of connection: ClientConnection, wasExecuted: Bool) -> Int {
        let held: Int = connection.output.chargedBytes
        return wasExecuted ? account.overdraftShareBytes(holding: held) : account.shareBytes(holding: held)
    }

    /// Limits the reply that is written next. `endReplyLimit` must follow.
    @inline(__always)
    func limitReply(_ connection: ClientConnection, wasExecuted: Bool) {
        connection.output.limitGrowth(to: wasExecuted ? account.overdraftShareBytes : account.shareBytes)
    }

    /// Call when a suspended script has written its reply. Its writer does not know if the client has missed output since.
    func dropReplyAfterGap(_ connection: ClientConnection, from start: Int) {
        if connection.hasOutputGap { connection.output.truncate(to: min(start, connection.output.count)) }
    }

    /// Replaces a reply that did not fit with an error.
    @inline(__always)
    func endReplyLimit(_ connection: ClientConnection, from start: Int, wasExecuted: Bool) {
        if connection.output.endLimit() { replaceLargeReply(connection, from: start, wasExecuted: wasExecuted) }
    }

    @inline(never)
    private func replaceLargeReply(_ connection: ClientConnection, from start: Int, wasExecuted: Bool) {
        connection.output.truncate(to: start)
        connection.output.shrink()
        let limit: Int = wasExecuted ? account.overdraftShareBytes : account.shareBytes
        connection.writer.error(text: ErrorText.replyTooLarge(limit: limit, wasExecuted: wasExecuted))
    }

    // MARK: flow control

    private func markSlow(_ connection: ClientConnection) {
        connection.isSlowReader = true
        awaitOutput(of: connection.id)
        regulateReading(connection)
    }

    func markCaughtUp(_ connection: ClientConnection) { connection.isSlowReader = false }

    /// Asks the driver for `NodeEvent.clientOutputSent`.
    func awaitOutput(of id: ConnectionID) { awaitedOutput.append(id) }

    /// Whether all input waits, because the node is starting or stopping.
    var isDispatchSuspended: Bool { context.lifecycle.isStopping || !context.lifecycle.isActive }

    /// Pauses reading from a client that has more than `clientWaitingBytesMax` of input buffered, if its wait ends without any
    /// action by the client. Such a client waits for earlier replies, capacity, the end of a pause, or the node's start.
    ///
    /// A wait that only the client can end never pauses reading. An incomplete command needs more bytes. Most libraries send a whole pipeline
    /// before they read a reply, so a slow reader must be allowed to finish. A blocked command may wait forever, and the client's close would go
    /// unnoticed. In those cases the input limit applies.
    func regulateReading(_ connection: ClientConnection) {
        let limit: Int = min(context.options.limits.clientWaitingBytesMax, account.shareBytes)
        if connection.input.count <= limit && !connection.isReadingPaused || connection.isClosing { return }
        let mayNeverEnd: Bool = connection.isInBlockingCommand
        let endsByItself: Bool = connection.isStalled && !connection.isSlowReader && !mayNeverEnd || isDispatchSuspended
        let isPaused: Bool = endsByItself && connection.input.count > limit
        if isPaused != connection.isReadingPaused {
            connection.isReadingPaused = isPaused
            context.effects.reading.append((connection.id, enabled: !isPaused))
        }
        if !endsByItself { enforceInputLimit(connection) }
    }

    private func enforceInputLimit(_ connection: ClientConnection) {
        let configured: Int = context.options.limits.clientInputBytesMax
        let share: Int = account.shareBytes(holding: connection.input.chargedBytes)
        let bytesMax: Int = min(configured, max(share, ClientTable.harmlessBytes))
        if connection.input.count <= bytesMax { return }
        if bytesMax < configured && connection.isIdle && !connection.isSlowReader {
            replyError(connection, ErrorText.inputTooLarge(limit: bytesMax, on: context.id))
            connection.input.removeAll(keeping: 16)
            return closeAfterReply(connection)
        }
        let reason: String =
            connection.isSlowReader
            ? "and it does not read its replies"
            : connection.isBlocked ? "queued after a blocking command" : "and contain no complete command"
        context.log(
            .warning,
            "closed client \(connection.address): \(connection.input.count) bytes of input are over the limit of \(bytesMax), \(reason)"
        )
        close(connection, .atOnce)
    }

    // MARK: waiting

    /// Lets a stalled connection continue at the end of this round, or in the next turn.
    func resume(_ id: ConnectionID) { resumable.append(id) }

    @inline(__always)
    func resumeIfIdle(_ connection: ClientConnection) {
        if connection.isStalled && !connection.awaitsReader && connection.isIdle && !connection.isPaused { resume(connection.id) }
    }

    /// Call after writing the deferred reply of a local command.
    func endWait(_ connection: ClientConnection) {
        connection.waiting = nil
        didReply(connection)
        resumeIfIdle(connection)
    }

    /// The node has become active: the clients that connected before can continue.
    func resumeAll() {
        for connection in ordered where !connection.input.isEmpty {
            connection.isStalled = true
            resume(connection.id)
        }
    }

    func waitForCapacity(_ id: ConnectionID) { waitingForCapacity.append(id) }

    func capacityIsFree() {
        if waitingForCapacity.isEmpty { return }
        resumable.append(contentsOf: waitingForCapacity)
        waitingForCapacity.removeAll(keepingCapacity: true)
    }

    var hasResumable: Bool { !resumable.isEmpty && !context.lifecycle.isStopping }
    var activeDeadline: Instant { hasResumable ? context.now.instant : .never }

    func takeResumable() -> [ConnectionID] {
        defer { resumable.removeAll(keepingCapacity: true) }
        return resumable
    }

    // MARK: the end of a turn

    /// Adds the requests for `NodeEvent.clientOutputSent` to the effects.
    func requestOutputReports() {
        if awaitedOutput.isEmpty { return }
        for id in awaitedOutput {
            guard let connection = self[id] else { continue }
            context.effects.awaitOutput.append((id, through: connection.pendingDeliveries.first?.end ?? .max))
            if connection.hasUnrecoverableDelivery { context.effects.awaitArrival.append(id) }
        }
        awaitedOutput.removeAll(keepingCapacity: true)
    }

    func finishTurn() {
        for (id, afterOutput) in context.effects.closeClients where afterOutput { self[id]?.isLeaving = true }
        for id in context.effects.clientOutput { self[id]?.isListedForOutput = false }
    }

    var leak: String? {
        if !waitingForCapacity.isEmpty || !resumable.isEmpty { return "clients that wait to continue" }
        return all.contains { !$0.isIdle || !$0.pendingDeliveries.isEmpty } ? "a client that is owed something" : nil
    }
}

/// The outcome of dispatching a command.
enum Dispatch {
    /// It is answered, or in flight.
    case taken
    /// It must wait for earlier commands of its connection; nothing was done.
    case mustWait
    /// It must wait because the proposal queue is full.
    case noCapacity
    /// It must wait until the client has read its replies.
    case mustWaitForClientRead
    /// It goes into the log in fragments. Its bytes stay in the input until the last one is proposed.
    case inFragments
}
