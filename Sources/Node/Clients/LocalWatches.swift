import Base
import Database
import RESP

/// Where a connection's watches are, while `ClientConnection.isWatching`.
enum WatchPlace {
    /// In the replicated state.
    case log
    /// Only on this node.
    case node
    /// They have gone into the log with a command that may come back, if the replicas need this node's knowledge.
    case handedOver
}

/// WATCH and UNWATCH without a log entry (docs/internals/transactions.md). They wait for a read index, and this node then follows the
/// keys' changes itself. EXEC hands the watches over to the replicated state, in its own entry.
///
/// All watches of a connection are in one place. Shards keep theirs in the log, so a local watch breaks when the cluster gets shards.
final class LocalWatches {
    /// Larger watches go into the log, which has their limits and counts their memory.
    private static let clientBytesMax: Int = 16 << 10
    private static let nodeBytesMax: Int = 4 << 20
    private static let overheadBytes: Int = 128
    private static let lookaheadBytes: Int = 4096
    private static let busyLogPeriod: Nanoseconds = .milliseconds(100)

    private let context: NodeContext
    private let replica: Replica
    private let reads: ReadIndexQueue
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let responder: Responder
    private let deliveries: DeliveryRouter
    private let own: OwnShard
    /// Until then, a WATCH whose EXEC would probably come back goes into the log at once.
    private var busyUntil: Instant = Instant(nanoseconds: 0)

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, clients: ClientTable, recorder: CommandRecorder,
        responder: Responder,
        deliveries: DeliveryRouter, own: OwnShard
    ) {
        self.context = context
        replica = replication.replica
        reads = replication.readIndex
        self.clients = clients
        self.recorder = recorder
        self.responder = responder
        self.deliveries = deliveries
        self.own = own
    }

    // MARK: WATCH and UNWATCH

    /// Nil if the command goes into the log.
    ///
    /// - Parameter following: the connection's input after it.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, following: ByteView) -> Dispatch? {
        if connection.watchPlace != .node {
            if connection.isWatching || context.topology.isSharded { return nil }
            if connection.isIdle { drop(connection) }
            // It shares the entry of another command.
            if !connection.requests.hasOnly(.read) || LocalWatches.hasExec(following) { return nil }
            if command.kind == .watch && isLikelyUndecided(arguments, in: connection.database) { return nil }
        }
        if !connection.isIdle { return .mustWait }
        if command.kind == .watch && !isBroken(connection)
            && (!fits(arguments, connection) || takesRareBranch("watchExceedsLocalLimit"))
        {
            return nil
        }
        if replica.isRefusingCommands { return responder.refuse(connection, replica.refusal) }
        recorder.noteDispatched(command, arguments, from: connection)
        recorder.noteBypassedLog()
        connection.requests.beginWait(for: .node)
        responder.remember(command.index, arguments, of: connection)
        reads.open().tasks.append { [unowned self, id = connection.id, words = arguments.copies] outcome in
            guard let connection = clients[id] else { return }
            switch outcome {
            case .refused(let error): responder.endWait(of: id) { $0.writer.error(text: error) }
            case .confirmed(let wall): execute(command, words, for: connection, at: wall)
            }
        }
        return .taken
    }

    private func execute(_ command: Command, _ words: [[UInt8]], for connection: ClientConnection, at wall: WallTime) {
        let (machine, arguments): (StateMachine, Arguments) = (replica.machine, Arguments())
        arguments.replace(with: words)
        if context.topology.isSharded { connection.shardRouting.watched = [own.shard] }
        // Only an entry advances the log's time. Without one, a key that is overdue would seem to expire after WATCH.
        if machine.mayObserveExpiry(command, arguments, database: connection.database, by: wall), !isBroken(connection),
            own.refusal(bytes: 0, isWrite: true, mayGrow: false) == nil, !connection.isClosing,
            !context.lifecycle.hasEndedIncarnation
        {
            if connection.watchPlace == .node { handOver(connection) }
            connection.isWatching = true
            return own.write(.command, words: words, for: connection)
        }
        responder.endWait(of: connection.id) { connection in
            let isAllowed: Bool = machine.executeLocally(
                command, arguments, for: context.reference(to: connection), database: connection.database,
                user: connection.login.user, readTime: wall, reply: connection.writer)
            if !machine.deliveries.list.isEmpty { deliveries.deliver() }
            if !isAllowed { return }
            connection.isWatching = command.kind == .watch
            connection.watchPlace = connection.isWatching ? .node : .log
        }
    }

    /// Only a guess, which decides between two correct ways.
    private static func hasExec(_ input: ByteView) -> Bool {
        let end: Int = min(input.count, lookaheadBytes) - 5
        return end > 0
            && (0..<end).contains {
                input[$0] == 0x0A && input[$0 + 5] == 0x0D && input.slice($0 + 1, 4).equalsIgnoringCase("exec")
            }
    }

    private func isLikelyUndecided(_ arguments: Arguments, in database: Int) -> Bool {
        context.now.instant < busyUntil
            && (1..<arguments.count).contains { replica.machine.lacksTellingVersion(arguments[$0], in: database) }
    }

    private func fits(_ arguments: Arguments, _ connection: ClientConnection) -> Bool {
        func total(with size: (keys: Int, bytes: Int)) -> Int {
            (size.keys + arguments.count - 1) * LocalWatches.overheadBytes + size.bytes + arguments.byteCount
        }
        return total(with: replica.machine.localWatchSize(of: context.reference(to: connection)) ?? (0, 0))
            <= LocalWatches.clientBytesMax && total(with: replica.machine.localWatchSize) <= LocalWatches.nodeBytesMax
    }

    // MARK: ending them

    /// Whether the connection has local watches, and its transaction is certain to abort.
    func isBroken(_ connection: ClientConnection) -> Bool {
        connection.watchPlace == .node
            && (context.topology.isSharded || replica.isDiverged
                || replica.machine.localWatchSize(of: context.reference(to: connection)) == nil)
    }

    /// Call just before the connection's EXEC or WATCH goes into the log. An EXEC that finds no watches there aborts.
    func handOver(_ connection: ClientConnection) {
        if isBroken(connection) { return }
        own.propose(words: replica.machine.watchHandover(of: context.reference(to: connection)))
        connection.watchPlace = .handedOver
        // No later command may end these watches or begin others, until the replicas have decided.
        connection.requests.hold()
    }

    /// Call before a connection's bounced commands are sent again. Supplies what the replicas could not decide.
    func decide(for connection: ClientConnection) {
        guard connection.watchPlace == .handedOver,
            let isIntact = replica.machine.stopWatchingLocally(context.reference(to: connection))
        else { return }
        busyUntil = context.now.instant + LocalWatches.busyLogPeriod
        if !isIntact || replica.isDiverged { own.propose(.unwatched, [connection.id.rawValue, 1]) }
    }

    /// Forgets the connection's local watches.
    func drop(_ connection: ClientConnection) {
        if connection.watchPlace == .log { return }
        if connection.watchPlace == .node { connection.isWatching = false }
        // Its EXEC may come back, and leave the watches in place.
        if connection.watchPlace == .handedOver && !connection.isIdle { own.noteState(of: connection) }
        connection.watchPlace = .log
        replica.machine.stopWatchingLocally(context.reference(to: connection))
    }
}
