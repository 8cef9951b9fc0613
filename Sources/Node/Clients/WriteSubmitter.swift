import Base
import Database
import RESP

/// Puts clients' commands into the proposal queue, with backpressure.
///
/// A command larger than `unfragmentedBytesMax` is proposed in fragments, a few at a time. All commands of a node share one
/// sequence, so the node's other clients would otherwise wait for the whole command.
final class WriteSubmitter: NodeComponent {
    /// The command that is going into the log in fragments. It keeps its connection alive: a command that was received whole is executed even if
    /// its client leaves.
    private struct LargeCommand {
        let connection: ClientConnection
        let arguments: Arguments
        /// The buffer that the arguments point into: the connection's input, or a queued transaction.
        let source: ByteBuffer
        var item: CommandBatch.LargeItem
        /// Its length in the connection's input.
        var inputBytes: Int = 0
        let skipsReply: Bool
        /// The number of its last fragment so far.
        var lastNumber: UInt64 = 0
    }

    /// A connection may have this many commands in flight before their expected reply sizes are checked.
    private static let uncheckedMax: Int = 16
    /// A turn's reads are not moved into the log if their total size exceeds this.
    private static let movedReadBytesMax: Int = 1 << 20

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let reads: ReadIndexQueue
    private let space: DiskSpace
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let subscribers: Subscribers
    private let blocked: BlockedClients
    private var large: LargeCommand?
    private let scratch: Arguments = Arguments()

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ reads: ReadIndexQueue, _ space: DiskSpace,
        _ clients: ClientTable, _ recorder: CommandRecorder, _ subscribers: Subscribers, _ blocked: BlockedClients
    ) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.reads = reads
        self.space = space
        self.clients = clients
        self.recorder = recorder
        self.subscribers = subscribers
        self.blocked = blocked
    }

    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch {
        if replica.isRefusingCommands { return clients.refuseInOrder(connection, replica.refusal) }
        if space.refused != .nothing, let error = space.refusal(of: command, arguments) {
            return clients.refuseInOrder(connection, error)
        }
        // After the refusals, because a log that takes no writes would hold the reads up.
        if connection.readsInFlight > 0 && !moveReadsIntoLog(of: connection) {
            markCoverage("writeBehindReads")
            return .mustWait
        }
        if let wait = backpressure(command, arguments, on: connection) { return wait }
        subscribers.noteCommand(command, of: connection)
        let unfragmentedBytesMax: Int = context.options.limits.unfragmentedBytesMax
        if arguments.byteCountBound > unfragmentedBytesMax, arguments.byteCount > unfragmentedBytesMax, !arguments.areCopied {
            return takeLarge(command, arguments, from: connection)
        }
        noteDispatched(command, arguments, from: connection)
        propose(.command, arguments, for: connection, database: connection.database)
        if connection.skipsNextReply { skipLastReply(connection) }
        return .taken
    }

    /// `take` for a command on the `ShortPath`.
    @inline(__always)
    func takePlain(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch {
        if connection.readsInFlight > 0 || arguments.byteCountBound > context.options.limits.unfragmentedBytesMax {
            return take(command, arguments, from: connection)
        }
        if let wait = backpressure(command, arguments, on: connection) { return wait }
        recorder.notePlainDispatched(command, from: connection)
        propose(.command, arguments, for: connection, database: connection.database)
        return .taken
    }

    /// Nil if the command may go into the log now.
    @inline(__always)
    private func backpressure(_ command: Command, _ arguments: Arguments, on connection: ClientConnection) -> Dispatch? {
        if connection.proposalsInFlight >= context.options.limits.clientProposalsMax { return .mustWait }
        if !mayRunAhead(command, arguments, of: connection) { return .mustWait }
        return isQueueFull ? .noCapacity : nil
    }

    @inline(__always) var isQueueFull: Bool { proposer.queue.bytes > context.options.limits.proposalBytesMax }

    @inline(__always)
    private func noteDispatched(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) {
        recorder.noteDispatched(command, arguments, from: connection)
        if command.categories.contains(.transaction) { connection.isWatching = command.kind == .watch }
        if command.flags.contains(.blocking) { blocked.noteCommand(command, arguments, of: connection) }
    }

    /// Adds an item to this turn's batch.
    func propose(_ kind: CommandBatch.ItemKind, _ arguments: Arguments, for connection: ClientConnection, database: Int) {
        check(connection.login.isAccepted, "only an authenticated client writes")
        proposer.announceReadTime()
        proposer.queue.unretainedOpenBuffer._withUnsafeGuaranteedRef {
            CommandBatch.appendItem(
                kind, database: database, connection: connection.id.rawValue, version: connection.version,
                user: connection.login.user, tracksAccess: tracksAccess(connection), arguments: arguments, to: $0)
        }
        proposer.itemAdded()
        connection.proposalsInFlight += 1
    }

    /// Only cluster version 6 has a mark for CLIENT NO-TOUCH in the log.
    @inline(__always)
    private func tracksAccess(_ connection: ClientConnection) -> Bool {
        !connection.isNoTouch || replica.machine.clusterVersion < .sixth
    }

    /// Proposes an item on behalf of a local command, whose reply then comes from the log.
    func propose(_ kind: CommandBatch.ItemKind, arguments: [[UInt8]], for connection: ClientConnection, database: Int) {
        scratch.replace(with: arguments)
        propose(kind, scratch, for: connection, database: database)
        if connection.skipsReply { connection.skippedProposal = proposer.lastNumber }
    }

    /// Proposes a bounced item, which still counts as in flight. No large command may be under way if it is large itself.
    func proposeAgain(_ item: CommandBatch.Item, _ arguments: Arguments) {
        var item: CommandBatch.Item = item
        if replica.machine.clusterVersion < .sixth { item.tracksAccess = true }
        proposer.announceReadTime()
        item.append(arguments, limits: context.options.limits, to: { proposer.queue.openBuffer }, didAppend: proposer.itemAdded)
    }

    /// Applies CLIENT REPLY SKIP to the item that was just proposed.
    func skipLastReply(_ connection: ClientConnection) {
        connection.skipsNextReply = false
        connection.skippedProposal = proposer.lastNumber
    }

    // MARK: running ahead of replies

    /// Whether a command may go into the log while earlier ones are unanswered. Its reply is buffered even if the client does not
    /// read, so the expected replies must stay small.
    @inline(__always)
    private func mayRunAhead(_ command: Command, _ arguments: Arguments, of connection: ClientConnection) -> Bool {
        if connection.proposalsInFlight == 0 || isUnchecked(connection.proposalsInFlight, connection) { return true }
        return !command.repliesWithStoredData(arguments)
            || expect(expectedReplyBytes(arguments, database: connection.database), from: connection)
    }

    /// The same for a transaction that is expected to reply with this much stored data; nil for none.
    func mayRunAhead(expectedBytes: Int?, of connection: ClientConnection) -> Bool {
        guard let expectedBytes, connection.proposalsInFlight > 0 else { return true }
        return isUnchecked(connection.proposalsInFlight, connection) || expect(expectedBytes, from: connection)
    }

    @inline(__always)
    private func isUnchecked(_ count: Int, _ connection: ClientConnection) -> Bool {
        count < WriteSubmitter.uncheckedMax && connection.recentReplyBytesMax == 0
    }

    /// Counts an expected reply, and returns whether it still fits. The connection's recent replies reveal commands that return many elements.
    private func expect(_ bytes: Int, from connection: ClientConnection) -> Bool {
        connection.expectedBytes += max(bytes, connection.recentReplyBytesMax)
        return connection.expectedBytes <= clients.aheadBytesMax
    }

    /// The length of the string, or of an average element, at a command's first key.
    func expectedReplyBytes(_ arguments: Arguments, database: Int) -> Int {
        arguments.count > 1 ? replica.machine.estimatedReplyBytes(of: arguments[1], in: database) : 0
    }

    /// Moves a connection's reads of this turn into the log, so that they keep their place before a write that follows. Returns false if some are
    /// from an earlier turn, one is a script, or their replies may be large; then they must be served first.
    func moveReadsIntoLog(of connection: ClientConnection) -> Bool {
        guard let batch = reads.openBatch, batch.bytes.count <= WriteSubmitter.movedReadBytesMax,
            connection.scriptBatch != batch.number
        else { return false }
        // A connection's reads are usually the last ones. A search from the front would pass those of all other clients.
        var (start, missing) = (batch.reads.count, connection.readsInFlight)
        while start > 0 && missing > 0 {
            start -= 1
            if batch.reads[start].connection == connection.id { missing -= 1 }
        }
        let own: [ReadQueue.Read] = batch.reads[start...].filter { $0.connection == connection.id }
        if own.count != connection.readsInFlight { return false }
        let fits: Bool =
            isUnchecked(own.count, connection)
            || own.allSatisfy { read in
                // The estimate covers only one key.
                if read.isTransaction { return false }
                batch.select(read, into: scratch)
                return expect(expectedReplyBytes(scratch, database: read.database), from: connection)
            }
        if !fits { return false }
        for read in own {
            batch.select(read, into: scratch)
            propose(read.isTransaction ? .transaction : .command, scratch, for: connection, database: read.database)
        }
        let others: [ReadQueue.Read] = batch.reads[start...].filter { $0.connection != connection.id }
        batch.reads.replaceSubrange(start..., with: others)
        connection.readsInFlight = 0
        if batch.reads.isEmpty && batch.logins.isEmpty && batch.tasks.isEmpty { reads.dropOpenBatch() }
        return true
    }

    // MARK: large commands

    var hasLargeCommand: Bool { large != nil }
    var hasUnstartedLargeCommand: Bool { large?.lastNumber == 0 }
    func isSendingLargeCommand(of connection: ClientConnection) -> Bool { large?.connection === connection }
    var leak: String? { large == nil ? nil : "a large command" }

    /// The error if a command of this size can't go through the log; otherwise nil. It is checked here because every node must
    /// buffer all fragments before it can check the memory budget.
    func refusal(ofLargeCommand bytes: Int) -> String? {
        let budget: MemoryBudget = replica.machine.execution.budget
        if bytes <= budget.commandBytesMax { return nil }
        return ErrorText.commandTooLarge(bytes: bytes, limit: budget.commandBytesMax, on: budget.node)
    }

    private func takeLarge(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch {
        if let error = refusal(ofLargeCommand: arguments.byteCount) { return clients.refuseInOrder(connection, error) }
        // The state machine reassembles one command per node at a time.
        if large != nil { return .noCapacity }
        noteDispatched(command, arguments, from: connection)
        return beginLarge(.command, arguments, in: connection.input, for: connection)
    }

    func beginLarge(
        _ kind: CommandBatch.ItemKind, _ arguments: Arguments, in source: ByteBuffer, for connection: ClientConnection
    ) -> Dispatch {
        proposer.announceReadTime()
        let retained = Arguments()
        retained.takeOffsets(of: arguments)
        let item = CommandBatch.LargeItem(
            kind, database: connection.database, connection: connection.id.rawValue, version: connection.version,
            user: connection.login.user, tracksAccess: tracksAccess(connection), arguments: arguments)
        large = LargeCommand(
            connection: connection, arguments: retained, source: source, item: item, skipsReply: connection.skipsNextReply)
        connection.skipsNextReply = false
        connection.proposalsInFlight += 1
        return .inFragments
    }

    /// How many bytes to drop from the input when the last fragment is proposed.
    func setLargeCommandLength(_ bytes: Int) { large?.inputBytes = bytes }

    /// Adds fragments while the window has space, and at least one if none is in flight.
    func continueLargeCommand() {
        guard large != nil, var command = large else { return }
        let (connection, limits) = (command.connection, context.options.limits)
        command.arguments.rebase(command.source.view)
        while !command.item.isComplete {
            if command.lastNumber > proposer.queue.appliedThrough && proposer.queue.bytes >= limits.fragmentWindowBytes { break }
            command.item.appendFragment(
                command.arguments, bytesMax: min(limits.fragmentBytesMax, limits.unfragmentedBytesMax),
                to: proposer.queue.openBuffer)
            command.lastNumber = proposer.queue.nextNumber
            proposer.itemAdded()
        }
        large = command.item.isComplete ? nil : command
        if !command.item.isComplete { return }
        if command.skipsReply { connection.skippedProposal = command.lastNumber }
        connection.input.consume(command.inputBytes)
        if connection.input.isEmpty { connection.input.removeAll(keeping: 1024) }
        if clients[connection.id] == nil { subscribers.reportClosed(connection) } else { clients.resume(connection.id) }
    }
}
