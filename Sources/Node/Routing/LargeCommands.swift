import Base
import Database
import RESP

/// Proposes a command of more than `unfragmentedBytesMax` in fragments, a few at a time. All commands of a node share one sequence,
/// so the node's other clients would otherwise wait for the whole command.
final class LargeCommands: NodeComponent {
    /// It keeps its connection alive: a command that was received whole is executed even if its client leaves.
    private struct LargeCommand {
        let connection: ClientConnection
        let arguments: Arguments
        /// The buffer that the arguments point into; nil if they are copies.
        let source: ByteBuffer?
        var item: CommandBatch.LargeItem
        /// Its length in the connection's input.
        var inputBytes: Int = 0
        /// The number of its last fragment so far.
        var lastNumber: UInt64 = 0
    }

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let clients: ClientTable
    private let subscribers: Subscribers
    /// The state machine reassembles one command per node at a time.
    private var current: LargeCommand?

    init(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ clients: ClientTable, _ subscribers: Subscribers) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.clients = clients
        self.subscribers = subscribers
    }

    var isBusy: Bool { current != nil }
    var hasUnstartedCommand: Bool { current?.lastNumber == 0 }
    func isSending(for connection: ClientConnection) -> Bool { current?.connection === connection }
    var leak: String? { isBusy ? "a large command" : nil }

    /// The error if a command of this size can't go through the log; otherwise nil. It is checked here because every node must
    /// buffer all fragments before it can check the memory budget.
    func refusal(ofBytes bytes: Int) -> String? {
        let budget: MemoryBudget = replica.budget
        if bytes <= budget.commandBytesMax { return nil }
        return ErrorText.commandTooLarge(bytes: bytes, limit: budget.commandBytesMax, on: budget.node)
    }

    /// - Parameter source: the buffer that will hold the bytes of the arguments, unless they are copies.
    func begin(_ item: CommandBatch.Item, _ arguments: Arguments, in source: ByteBuffer, of connection: ClientConnection) {
        check(!isBusy, "a node sends one large command at a time")
        let retained: Arguments = Arguments()
        if arguments.areCopied { retained.replace(with: arguments.copies) } else { retained.takeOffsets(of: arguments) }
        current = LargeCommand(
            connection: connection, arguments: retained, source: arguments.areCopied ? nil : source,
            item: CommandBatch.LargeItem(item, arguments))
    }

    /// How many bytes to drop from the input when the last fragment is proposed.
    func setInputLength(_ bytes: Int) { current?.inputBytes = bytes }

    /// Adds fragments while the window has space, and at least one if none is in flight.
    func proposeFragments() {
        guard current != nil, var command = current else { return }
        let (connection, limits): (ClientConnection, NodeLimits) = (command.connection, context.options.limits)
        if let source = command.source { command.arguments.rebase(source.view) }
        while !command.item.isComplete {
            if command.lastNumber > proposer.queue.appliedThrough && proposer.queue.bytes >= limits.fragmentWindowBytes { break }
            command.item.appendFragment(
                command.arguments, bytesMax: min(limits.fragmentBytesMax, limits.unfragmentedBytesMax),
                to: proposer.queue.openBuffer)
            command.lastNumber = proposer.queue.nextNumber
            proposer.itemAdded()
        }
        current = command.item.isComplete ? nil : command
        if !command.item.isComplete { return }
        connection.input.consume(command.inputBytes)
        if connection.input.isEmpty { connection.input.removeAll(keeping: 1024) }
        if clients[connection.id] == nil { subscribers.reportClosed(connection) } else { clients.resume(connection.id) }
    }
}

extension CommandBatch.Item {
    @inline(__always)
    func needsFragments(_ arguments: Arguments, _ limits: NodeLimits) -> Bool {
        arguments.byteCountBound > limits.unfragmentedBytesMax && arguments.byteCount > limits.unfragmentedBytesMax
            && kind != .internalCommand
    }
}

extension CommandBatch.LargeItem {
    init(_ item: CommandBatch.Item, _ arguments: Arguments) {
        self.init(
            item.kind, database: item.database, connection: item.connection, version: item.version, user: item.user,
            tracksAccess: item.tracksAccess, arguments: arguments)
    }
}
