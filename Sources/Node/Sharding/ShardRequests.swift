import Base
import Database
import RESP

/// Sends commands to any shard, this node's own included, and passes their replies to a callback instead of a connection. The
/// connection is idle when the first is sent, and its later commands wait until `finish`.
final class ShardRequests: NodeComponent {
    /// Gets the reply, or nil if the outcome is unknown.
    typealias Completion = (ByteView?) -> Void

    /// A write in this node's own shard. Its item names a connection that does not exist, so that the reply comes here.
    private final class OwnWrite {
        let number: UInt64
        let reply: ByteBuffer = ByteBuffer(capacity: 64)
        let completion: Completion
        /// The last `Replica.generation` in which it is known not to have been answered.
        var generation: UInt64
        /// The entry in which it was last executed.
        var entry: LogIndex = .zero

        init(number: UInt64, generation: UInt64, _ completion: @escaping Completion) {
            (self.number, self.generation, self.completion) = (number, generation, completion)
        }
    }

    private static let ownWriteMark: UInt64 = 1 << 62

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let space: DiskSpace
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let writes: WriteSubmitter
    private let forwarder: Forwarder
    private let reads: GuestReads
    private var ownWrites: NumberMap<OwnWrite> = NumberMap()
    /// Writes whose reply may still be being written. A transaction's request is executed twice: at its start, and for its reply.
    private var executed: [OwnWrite] = []
    private var generation: UInt64 = 0

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ space: DiskSpace, _ clients: ClientTable,
        _ recorder: CommandRecorder, _ writes: WriteSubmitter, _ forwarder: Forwarder, _ reads: GuestReads
    ) {
        (self.context, self.replica, self.proposer, self.space, self.clients) = (context, replica, proposer, space, clients)
        (self.recorder, self.writes, self.forwarder, self.reads) = (recorder, writes, forwarder, reads)
    }

    // MARK: beginning

    /// The error if one of the shards can't take a command now; otherwise nil.
    func refusal(by shards: [ShardID], bytes: Int, isWrite: Bool, mayGrow: Bool) -> String? {
        shards.lazy.compactMap { [self] shard in
            if let session = forwarder[shard] {
                return forwarder.refusal(by: session, bytes: bytes, isWrite: isWrite, mayGrow: mayGrow)
            }
            if replica.isRefusingCommands { return replica.refusal }
            if isWrite, let error = writes.refusal(ofLargeCommand: bytes) { return error }
            return isWrite && (space.refused == .all || space.refused == .growing && mayGrow) ? space.error : nil
        }.first
    }

    /// Whether a shard has no leader at the moment, or too many commands in flight. `ClientTable.capacityIsFree` ends the wait.
    func mustWait(for shards: [ShardID]) -> Bool {
        shards.contains { shard in
            forwarder[shard].map { $0.unavailableSince != nil || forwarder.isFull($0) } ?? writes.isQueueFull
        }
    }

    func begin(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) {
        connection.beginReply()
        recorder.noteDispatched(command, arguments, from: connection)
        recorder.deferReply(command.index, arguments, connection)
        connection.waiting = .shards
    }

    // MARK: sending

    /// The reply is in RESP2.
    func read(
        _ command: Command, _ arguments: Arguments, in shard: ShardID, for connection: ClientConnection,
        options: GuestReadOptions = [], _ completion: @escaping Completion
    ) {
        if let session = forwarder[shard] {
            return session.addRead(
                arguments, request(command, connection, completion), of: connection, version: .two, options: options)
        }
        let item: ByteBuffer = ByteBuffer(capacity: 64)
        GuestReads.appendItem(arguments, of: connection, version: .two, options: options, to: item)
        let request: GuestReads.Request = GuestReads.Request(
            items: withExtendedLifetime(item) { item.view.array }, replyBytesMax: .max, unsentBytes: { 0 },
            answer: { reply, _ in completion(reply.dropFirst(4)) })
        reads.submit(request, of: context.id)
    }

    func write(
        _ kind: CommandBatch.ItemKind, _ command: Command, _ arguments: Arguments, in shard: ShardID,
        for connection: ClientConnection, _ completion: @escaping Completion
    ) {
        // The home of a transaction passes the mark on to the other shards.
        let tracksAccess: Bool =
            !connection.isNoTouch || replica.machine.clusterVersion < .sixth || !forwarder.sessions.allSatisfy(\.knowsNoTouch)
        if let session = forwarder[shard] {
            return session.addWrite(
                kind, arguments, request(command, connection, completion), of: connection, tracksAccess: tracksAccess)
        }
        CommandBatch.appendItem(
            kind, database: connection.database, connection: connection.id.rawValue | ShardRequests.ownWriteMark,
            version: connection.version, user: connection.login.user, tracksAccess: tracksAccess, arguments: arguments,
            to: proposer.queue.openBuffer)
        proposer.itemAdded()
        let write: OwnWrite = OwnWrite(number: proposer.lastNumber, generation: replica.generation, completion)
        write.reply.charge(to: context.account)
        ownWrites[write.number] = write
    }

    private func request(_ command: Command, _ connection: ClientConnection, _ completion: @escaping Completion)
        -> ShardSession.Request
    {
        var request: ShardSession.Request = ShardSession.Request(
            connection: connection.id, command: command, taken: context.now.instant)
        request.completion = completion
        return request
    }

    // MARK: writes in this shard

    var hasOwnWrites: Bool { !ownWrites.isEmpty }

    /// The writer for an item of this node, if it is one of `ownWrites`.
    func writer(for item: StateMachine.Item, on machine: StateMachine) -> ReplyWriter? {
        guard let write = ownWrites[item.number] else { return nil }
        // A script of the replaced state may have written a part of a reply.
        if write.generation != replica.generation { write.reply.removeAll() }
        (write.generation, write.entry) = (replica.generation, machine.appliedIndex.next)
        executed.append(write)
        return ReplyWriter(write.reply, version: item.version)
    }

    func beforeProposing() {
        if generation != replica.generation { followNewState() }
        if executed.isEmpty { return }
        let applied: LogIndex = replica.machine.appliedIndex
        for write in exchange(&executed, with: []) where write.generation == generation {
            if applied < write.entry {
                executed.append(write)
            } else if !write.reply.isEmpty {
                withExtendedLifetime(write) { ownWrites.removeValue(forKey: write.number)?.completion(write.reply.view) }
            }
        }
    }

    /// A state file has replaced the entries in which writes may have been answered.
    private func followNewState() {
        generation = replica.generation
        let last: (incarnation: Incarnation, number: UInt64)? = replica.machine.lastApplied(of: context.id)
        let applied: UInt64 = last?.incarnation == context.incarnation ? last?.number ?? 0 : 0
        for write in orderedWrites where write.generation != generation {
            if write.number <= applied { ownWrites.removeValue(forKey: write.number)?.completion(nil) }
            executed.removeAll { $0 === write }
            write.reply.removeAll()
            write.generation = generation
        }
    }

    private var orderedWrites: [OwnWrite] { ownWrites.values.ordered { $0.number < $1.number } }

    func afterProposing() {
        if !ownWrites.isEmpty && replica.isRefusingCommands {
            for write in orderedWrites { ownWrites.removeValue(forKey: write.number)?.completion(nil) }
        }
    }

    // MARK: finishing

    /// - Parameter isRead: the command has changed nothing, so the client can repeat it if there is no memory for the reply.
    func finish(_ id: ConnectionID, isRead: Bool = false, _ reply: (ReplyWriter) -> Void) {
        guard let connection = clients.open(id.rawValue) else { return }
        let start: Int = connection.output.count
        clients.limitReply(connection, wasExecuted: !isRead)
        reply(connection.writer)
        clients.endReplyLimit(connection, from: start, wasExecuted: !isRead)
        clients.countIfError(connection, from: start)
        recorder.noteDeferredReply(connection, from: start)
        if connection.routing?.closesAfterReply == true { clients.closeAfterReply(connection) }
        clients.endWait(connection)
        guard let queue = connection.routing?.bounces, exchange(&queue.isDeferred, with: false) else {
            connection.answeredCount &+= 1
            return
        }
        connection.proposalsInFlight -= 1
        clients.didAnswer(connection)
    }

    func giveUp(on id: ConnectionID) {
        guard let connection = clients.open(id.rawValue) else { return }
        context.log(.warning, "closed client \(connection.address): it is unknown whether all shards have executed its command")
        clients.closeForUnknownOutcome(connection)
    }

    var leak: String? {
        if !ownWrites.isEmpty { return "commands for several shards" }
        return replica.machine.shard?.transactions.isIdle == false ? "a lock, a parked command or an open transaction" : nil
    }
}
