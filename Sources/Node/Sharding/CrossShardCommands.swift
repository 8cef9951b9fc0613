import Base
import Database
import RESP

/// Starts the commands and MULTI blocks whose keys are in several shards (docs/internals/cross-shard-commands.md). The state machine of
/// the first key's shard coordinates them, so they don't depend on this node.
final class CrossShardCommands {
    private let context: NodeContext
    private let replica: Replica
    private let space: DiskSpace
    private let clients: ClientTable
    private let blocked: BlockedClients
    private let forwarder: Forwarder
    private let requests: ShardRequests
    private let sources: ScriptSources
    private let watches: ShardWatches
    private let reads: CrossShardReads
    private let bounced: BouncedCommands
    private let waits: CrossShardWaits

    init(
        _ context: NodeContext, _ replica: Replica, _ space: DiskSpace, _ clients: ClientTable, _ blocked: BlockedClients,
        _ forwarder: Forwarder, _ requests: ShardRequests, _ sources: ScriptSources, _ watches: ShardWatches,
        _ bounced: BouncedCommands,
        _ waits: CrossShardWaits
    ) {
        self.waits = waits
        (self.context, self.replica, self.space, self.clients, self.blocked) = (context, replica, space, clients, blocked)
        (self.forwarder, self.requests, self.sources, self.watches, self.bounced) = (
            forwarder, requests, sources, watches, bounced
        )
        reads = CrossShardReads(context, replica, clients, requests)
    }

    /// Takes a command of an idle connection.
    ///
    /// - Parameter scripts: the hashes of the scripts that it names.
    func take(
        _ command: Command, _ arguments: Arguments, in shards: [ShardID], scripts: [[UInt8]], from connection: ClientConnection
    )
        -> Dispatch
    {
        if let error = refusal(ofWaiting: command, arguments) { return clients.refuseInOrder(connection, error) }
        let split: CommandSplit? = CommandSplit(command, arguments, context.topology.slots)
        let isPlainRead: Bool = command.scope == .read && split != nil && arguments.count <= CrossShardParameters.keysMax + 1
        // Values that travel take disk space, even if the command only reads them.
        let error: String? = refusal(
            by: shards, arguments, bytes: arguments.byteCount, isWrite: !isPlainRead,
            mayGrow: space.mayGrow(command, arguments) || command.scope(of: arguments) == .read)
        if let error { return clients.refuseInOrder(connection, error) }
        if mustWait(for: shards) { return .noCapacity }
        requests.begin(command, arguments, from: connection)
        let words: [[UInt8]] = arguments.copies
        let start: (ClientConnection) -> Void = { [unowned self] in
            self.start(.command, words, command, scripts: scripts, watched: [], for: $0)
        }
        if isPlainRead, let split {
            reads.read(command, words[...], split, for: connection, otherwise: start)
        } else {
            start(connection)
        }
        return .taken
    }

    func refusal(ofWaiting command: Command, _ arguments: Arguments) -> String? {
        // It would store the reply of an attempt that got nothing.
        guard command.kind == .once, blocked.mayBlock(command, arguments) else { return nil }
        return ErrorText.needsOneShard("a blocking command in KV.ONCE needs all its keys in one shard")
    }

    /// The error if a transaction can't begin now; otherwise nil.
    func refusal(by shards: [ShardID], _ arguments: Arguments, bytes: Int, isWrite: Bool, mayGrow: Bool) -> String? {
        let limits: CrossShardParameters = replica.machine.execution.crossShard
        if bytes > limits.bytesMax { return limits.refusal(ofLarge: "arguments") }
        // A request has two arguments of its own, and a MULTI block a third.
        if arguments.count > CommandBatch.argumentsMax - 3 {
            return ErrorText.needsOneShard("a command across shards is limited to \(CommandBatch.argumentsMax - 3) arguments")
        }
        return requests.refusal(by: shards, bytes: bytes, isWrite: isWrite, mayGrow: mayGrow)
    }

    /// While a shard has no leader, a transaction would only keep the other shards' keys locked.
    func mustWait(for shards: [ShardID]) -> Bool { requests.mustWait(for: shards) }

    /// Takes a closed MULTI block.
    func execute(
        _ transaction: QueuedTransaction, _ exec: Command, _ arguments: Arguments, watched: [ShardID],
        from connection: ClientConnection
    ) {
        requests.begin(exec, arguments, from: connection)
        start(
            .transaction, transaction.commandArguments.copies, exec, scripts: transaction.sharding.orderedScripts,
            watched: watched,
            for: connection)
    }

    /// Nil unless one of the shards is short of memory, and all can read the limit.
    private func announcedLimit(for shards: [ShardID]) -> AnnouncedLimit? {
        let execution: Execution = replica.machine.execution
        let workBytes: Int = shards.reduce(execution.budget.workBytes) { min($0, forwarder[$1]?.leaderStatus?.workBytes ?? .max) }
        guard let limit = AnnouncedLimit(workBytes: workBytes, execution.crossShard), execution.clusterVersion >= .sixth,
            forwarder.sessions.allSatisfy(\.knowsNoTouch)
        else { return nil }
        return limit
    }

    /// Sends the request for a connection that waits for `ShardRequests`.
    func start(
        _ kind: CommandBatch.ItemKind, _ words: [[UInt8]], _ command: Command, scripts: [[UInt8]], watched: [ShardID],
        for connection: ClientConnection
    ) {
        if kind == .command && waits.begin(command, words, for: connection) { return }
        let (id, selected, arguments): (ConnectionID, Int, Arguments) = (connection.id, connection.database, Arguments())
        func encode(limit: AnnouncedLimit?) {
            arguments.replace(with: words)
            arguments.replace(
                with: TransactionRequest.words(
                    kind, arguments, connection: id.rawValue, watched: watched, context.topology.slots, replica.table,
                    limit: limit))
        }
        encode(limit: nil)
        guard let request = TransactionRequest(arguments, replica.table) else {
            unreachable("a node's own request is well-formed")
        }
        let plan: TransactionPlan
        do throws(TransactionPlan.Refusal) {
            plan = try TransactionPlan(request, database: selected, replica.table)
        } catch {
            watches.release(watched, of: id)
            return requests.finish(id) {
                $0.error(text: kind == .transaction ? TransactionNeeds.abortError(error.text) : error.text)
            }
        }
        if let limit = announcedLimit(for: plan.shards) { encode(limit: limit) }
        context.statistics.crossShardTransactions += 1
        for hash in scripts { hash.withView { sources.supply($0, to: plan.home) } }
        for session in plan.shards.compactMap({ forwarder[$0] }) { connection.shardRouting.noteWrite(in: session) }
        let mayOvertakeReplica: Bool = plan.home != context.id.shard && plan.shards.contains(context.id.shard)
        // Until the reply, `words` is kept for a retry, and another copy for the slow log.
        let charge: MemoryCharge = MemoryCharge(to: context.account, bytes: 2 * arguments.byteCount)
        requests.write(.internalCommand, command, arguments, in: plan.home, for: connection) { [unowned self] bytes in
            charge.bytes = 0
            if bytes.map(TransactionReply.isMoved) == true {
                return bounced.retry(kind, words, database: selected, watched: watched, of: id)
            }
            if mayOvertakeReplica { clients[id]?.shardRouting.transactionEndedAt = context.now.instant }
            // A message from the home could overtake the connection's next WATCH, so this node removes the watches.
            watches.release(watched, of: id)
            guard let (reply, database) = bytes.flatMap(TransactionReply.read) else { return requests.giveUp(on: id) }
            if let connection = clients.open(id.rawValue), waits.takesReply(reply, for: connection) { return }
            if let database, database != selected { clients[id]?.database = database }
            requests.finish(id) { $0.preformatted(reply) }
        }
    }
}
