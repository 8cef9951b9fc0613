import Base
import Database
import RESP

/// Proposes a command of more than `unfragmentedBytesMax` in fragments, a few at a time. All commands of a node share one sequence,
/// so the node's other clients would otherwise wait for the whole command.
///
/// Small fragments cost a sync each, which pays only if another client gets its turn in between. While no other client is active,
/// fragments have `soloFragmentBytesMax`, and a command that fits into one is not split (docs/decisions/0090-solo-fragments.md).
final class LargeCommands: NodeComponent {
    /// A client counts as active if it has sent a command this long before the large one, or since.
    private static let activeTime: Nanoseconds = .milliseconds(50)

    /// It keeps its connection alive: a command that was received whole is executed even if its client leaves.
    private struct LargeCommand {
        let connection: ClientConnection
        let arguments: Arguments
        /// The buffer that the arguments point into; nil if they are copies.
        let source: ByteBuffer?
        let header: CommandBatch.Item
        let beganAt: Instant
        var item: CommandBatch.LargeItem
        /// No other client has been active so far.
        var isSolo: Bool = true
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
    /// The number of the last fragment of any command.
    private var lastNumber: UInt64 = 0

    init(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ clients: ClientTable, _ subscribers: Subscribers) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.clients = clients
        self.subscribers = subscribers
    }

    var isBusy: Bool { current != nil }
    var hasUnstartedCommand: Bool { current.map { $0.lastNumber == 0 && hasWindow(for: $0) } ?? false }
    func isSending(for connection: ClientConnection) -> Bool { current?.connection === connection }
    var leak: String? { isBusy ? "a large command" : nil }

    /// The error if a command of this size can't go through the log; otherwise nil. It is checked here because every node must
    /// buffer all fragments before it can check the memory budget.
    func refusal(ofBytes bytes: Int) -> String? {
        let budget: MemoryBudget = replica.budget
        if bytes <= budget.limits.commandBytes { return nil }
        return ErrorText.commandTooLarge(bytes: bytes, limit: budget.limits.commandBytes, on: budget.node)
    }

    /// - Parameter source: the buffer that will hold the bytes of the arguments, unless they are copies.
    func begin(_ item: CommandBatch.Item, _ arguments: Arguments, in source: ByteBuffer, of connection: ClientConnection) {
        check(!isBusy, "a node sends one large command at a time")
        let retained: Arguments = Arguments()
        if arguments.areCopied { retained.replace(with: arguments.copies) } else { retained.takeOffsets(of: arguments) }
        current = LargeCommand(
            connection: connection, arguments: retained, source: arguments.areCopied ? nil : source,
            header: item, beganAt: context.now.instant, item: CommandBatch.LargeItem(item, arguments))
        connection.largeCommandAt = connection.activity.lastCommandAt
    }

    /// How many bytes to drop from the input when the last fragment is proposed.
    func setInputLength(_ bytes: Int) { current?.inputBytes = bytes }

    /// Adds fragments while the window has space, and at least one if none is in flight.
    @inline(__always)
    func proposeFragments() { if current != nil { advance() } }

    @inline(never)
    private func advance() {
        guard var command = current else { return }
        if let source = command.source { command.arguments.rebase(source.view) }
        var isComplete: Bool = false
        while !isComplete && hasWindow(for: command) {
            if command.isSolo && isAnotherClientActive(beside: command) {
                command.isSolo = false
            } else {
                isComplete = proposeNext(of: &command)
            }
        }
        current = isComplete ? nil : command
        if isComplete { finish(command) }
    }

    private func hasWindow(for command: LargeCommand) -> Bool {
        let limits: NodeLimits = context.options.limits
        let (applied, queued): (UInt64, Int) = (proposer.queue.appliedThrough, proposer.queue.bytes)
        if !command.isSolo { return command.lastNumber <= applied || queued < limits.fragmentWindowBytes }
        // Earlier large commands count too, because a client that becomes active waits for all of them.
        let next: Int = min(command.item.total - command.item.written, limits.soloFragmentBytesMax)
        return lastNumber <= applied || queued + next <= max(limits.soloFragmentBytesMax, limits.fragmentWindowBytes)
    }

    /// Other large commands of this node don't count: they wait for the whole command in any case.
    private func isAnotherClientActive(beside command: LargeCommand) -> Bool {
        func isRecent(_ instant: Instant) -> Bool { instant + LargeCommands.activeTime > command.beganAt }
        if proposer.remoteWriteAt.map(isRecent) == true { return true }
        return clients.all.contains { (other: ClientConnection) -> Bool in
            if other === command.connection || other.largeCommandAt == other.activity.lastCommandAt { return false }
            if other.requests.count(.logged) > 0 { return true }
            guard isRecent(other.activity.lastCommandAt), let last = other.activity.lastCommand?.takeUnretainedValue() else {
                return false
            }
            return last.scope != .local || last.categories.contains(.transaction)
        }
    }

    /// Returns whether that was the command's last item.
    private func proposeNext(of command: inout LargeCommand) -> Bool {
        let (limits, header): (NodeLimits, CommandBatch.Item) = (context.options.limits, command.header)
        let bytesMax: Int = command.isSolo ? limits.soloFragmentBytesMax : limits.sharedFragmentBytesMax
        let isWhole: Bool = command.item.total <= bytesMax
        if isWhole {
            CommandBatch.appendItem(
                header.kind, database: header.database, connection: header.connection, version: header.version,
                user: header.user, tracksAccess: header.tracksAccess, arguments: command.arguments,
                to: proposer.queue.openBuffer)
        } else {
            command.item.appendFragment(command.arguments, bytesMax: bytesMax, to: proposer.queue.openBuffer)
        }
        lastNumber = proposer.queue.nextNumber
        command.lastNumber = lastNumber
        proposer.itemAdded()
        return isWhole || command.item.isComplete
    }

    private func finish(_ command: LargeCommand) {
        let connection: ClientConnection = command.connection
        connection.input.consume(command.inputBytes)
        if connection.input.isEmpty { connection.input.removeAll(keeping: 1024) }
        if clients[connection.id] == nil { subscribers.reportClosed(connection) } else { clients.resume(connection.id) }
    }
}

extension NodeLimits {
    /// The size of a fragment while other clients are active.
    var sharedFragmentBytesMax: Int { min(fragmentBytesMax, unfragmentedBytesMax) }

    /// The size of a fragment while no other client is active: as much as two unfragmented commands. The margin keeps the key
    /// of a value whose size is a power of two from needing another entry.
    var soloFragmentBytesMax: Int {
        max(sharedFragmentBytesMax, min(2 * unfragmentedBytesMax + unfragmentedBytesMax / 16, proposalWindowBytes))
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
