import Base
import Database
import RESP

/// Starts the commands and MULTI blocks whose keys are in several shards (docs/internals/cross-shard-commands.md). The state machine of
/// the first key's shard, the *home*, coordinates them, so they don't depend on this node.
final class CrossShardCommands {
    private let context: NodeContext
    private let replica: Replica
    private let space: DiskSpace
    private let clients: ClientTable
    private let responder: Responder
    private let blocked: BlockedClients
    private let shards: ShardEndpoints
    private let bounced: BouncedCommands
    private let sources: ScriptSources
    private let watches: ShardWatches
    private let reads: CrossShardReads
    private let waits: CrossShardWaits

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, sources: ScriptSources,
        watches: ShardWatches, reads: CrossShardReads, waits: CrossShardWaits
    ) {
        self.context = context
        replica = replication.replica
        space = replication.space
        self.clients = clients.table
        responder = clients.responder
        blocked = clients.blocked
        shards = clients.endpoints
        bounced = clients.bounced
        self.sources = sources
        self.watches = watches
        self.reads = reads
        self.waits = waits
    }

    /// Takes a request that no other of its connection precedes.
    ///
    /// - Parameter scripts: the hashes of the scripts that it names.
    func take(_ request: Request, in all: [ShardID], scripts: [[UInt8]], of connection: ClientConnection) throws(Refusal)
        -> Dispatch
    {
        let (command, split): (Command, CommandSplit?) = (request.command, splitRead(request))
        if let error = refusal(of: request, by: all, needsLocks: split == nil) { throw Refusal(error) }
        // While a shard has no leader, a transaction would only keep the other shards' keys locked.
        if shards.isCongested(all) { return .noCapacity }
        responder.beginWait(for: request, of: connection)
        let stored: StoredRequest = StoredRequest(request, from: shards.own.shard)
        if let split {
            reads.read(command, stored, split, for: connection) { [unowned self] in
                transact(command, stored, scripts: [], for: $0)
            }
        } else if request.isBlock || !waits.begin(command, stored, for: connection) {
            transact(command, stored, scripts: scripts, for: connection)
        }
        return .taken
    }

    /// The parts of a new read that needs no locks; nil for other requests. A bounced read has already met a moving slot.
    func splitRead(_ request: Request) -> CommandSplit? {
        guard request.isNew, request.command.scope == .read, request.arguments.count <= CrossShardParameters.keysMax + 1 else {
            return nil
        }
        return CommandSplit(request.command, request.arguments, context.topology.slots, context.topology.rules)
    }

    private func refusal(of request: Request, by all: [ShardID], needsLocks: Bool) -> String? {
        // It would store the reply of an attempt that got nothing.
        if !request.isBlock && request.command.kind == .once && blocked.mayBlock(request.command, request.arguments) {
            return ErrorText.needsOneShard("a blocking command in KV.ONCE needs all its keys in one shard")
        }
        let (limits, bytes): (CrossShardParameters, Int) = (replica.crossShard, request.byteCount)
        if bytes > limits.bytesMax { return limits.refusal(ofLarge: "arguments") }
        // A `TransactionRequest` has two arguments of its own, and a MULTI block a third.
        if request.arguments.count - (request.isBlock ? 1 : 0) > CommandBatch.argumentsMax - 3 {
            return ErrorText.needsOneShard("a command across shards is limited to \(CommandBatch.argumentsMax - 3) arguments")
        }
        // Values that travel take disk space, even if the command only reads them.
        return shards.refusal(by: all, bytes: bytes, isWrite: needsLocks, mayGrow: !request.isWrite || request.mayGrow(space))
    }

    // MARK: transactions

    /// Sends a waiting request to its home.
    private func transact(_ command: Command, _ request: StoredRequest, scripts: [[UInt8]], for connection: ClientConnection) {
        let (id, arguments): (ConnectionID, Arguments) = (connection.id, Arguments())
        encode(request, limit: nil, into: arguments)
        guard let decoded = TransactionRequest(arguments, replica.table) else {
            unreachable("a node's own request is well-formed")
        }
        let plan: TransactionPlan
        do throws(TransactionPlan.Refusal) {
            plan = try TransactionPlan(decoded, database: request.item.database, replica.table, context.topology.rules)
        } catch {
            watches.release(request.watched, of: id)
            return responder.endShardWait(of: id) {
                $0.error(text: request.item.kind == .transaction ? TransactionNeeds.abortError(error.text) : error.text)
            }
        }
        if let limit = announcedLimit(for: plan.shards) { encode(request, limit: limit, into: arguments) }
        context.statistics.crossShardTransactions += 1
        sources.supply(scripts, to: shards[plan.home])
        for session in plan.shards.compactMap(shards.session) { connection.shardRouting.noteWrite(in: session) }
        var item: CommandBatch.Item = request.item
        item.kind = .internalCommand
        // The home passes the mark of CLIENT NO-TOUCH on to the other shards.
        if !item.tracksAccess && !allShardsHaveVersion6 { item.tracksAccess = true }
        let mayOvertakeReplica: Bool = plan.home != context.id.shard && plan.shards.contains(context.id.shard)
        // Until the reply, the request is kept for a retry, and another copy for the slow log.
        let charge: MemoryCharge = MemoryCharge(to: context.account, bytes: 2 * arguments.byteCount)
        shards[plan.home].write(Request(command: command, arguments: arguments, item: item), of: connection) {
            [unowned self] reply in
            charge.bytes = 0
            let outcome: TransactionOutcome = if case .reply(let bytes) = reply { TransactionOutcome(bytes) } else { .unknown }
            if case .moved = outcome { return bounced.retry(request, of: id) }
            if mayOvertakeReplica { clients[id]?.shardRouting.transactionEndedAt = context.now.instant }
            finish(request, outcome, of: id)
        }
    }

    private func finish(_ request: StoredRequest, _ outcome: TransactionOutcome, of id: ConnectionID) {
        // A message from the home could overtake the connection's next WATCH, so this node removes the watches.
        watches.release(request.watched, of: id)
        guard case .reply(let reply, let database) = outcome else { return responder.giveUp(on: id) }
        if let connection = clients.open(id.rawValue), waits.takesReply(reply, for: connection) { return }
        if let database, database != request.item.database { clients[id]?.database = database }
        responder.endShardWait(of: id) { $0.preformatted(reply) }
    }

    private func encode(_ request: StoredRequest, limit: AnnouncedLimit?, into arguments: Arguments) {
        arguments.replace(with: request.words)
        arguments.replace(
            with: TransactionRequest.words(
                request.item.kind, arguments, connection: request.item.connection, watched: request.watched,
                context.topology.slots, replica.table, context.topology.rules, limit: limit))
    }

    /// Nil unless one of the shards is short of memory, and all can read the limit.
    private func announcedLimit(for all: [ShardID]) -> AnnouncedLimit? {
        let execution: Execution = replica.machine.execution
        let workBytes: Int = all.reduce(execution.budget.workBytes) {
            min($0, shards.session(of: $1)?.leaderStatus?.workBytes ?? .max)
        }
        return AnnouncedLimit(workBytes: workBytes, execution.crossShard).flatMap { allShardsHaveVersion6 ? $0 : nil }
    }

    private var allShardsHaveVersion6: Bool { replica.clusterVersion >= .sixth && shards.sessions.allSatisfy(\.hasVersion6) }
}
