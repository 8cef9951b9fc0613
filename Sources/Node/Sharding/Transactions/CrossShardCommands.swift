import Base
import Database
import RESP

/// Starts the commands and MULTI blocks whose keys are in several shards (docs/internals/cross-shard-commands.md). The state machine of
/// one of their shards, the *home*, coordinates them, so they don't depend on this node.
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
    private let homes: HomeChooser
    private let sender: TransactionSender
    private let groups: WriteGroups
    private let relays: RelayBarrier
    private let lookups: OnceLookups

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, sources: ScriptSources,
        watches: ShardWatches, reads: CrossShardReads, waits: CrossShardWaits, homes: HomeChooser, sender: TransactionSender,
        groups: WriteGroups, lookups: OnceLookups
    ) {
        self.context = context
        replica = replication.replica
        space = replication.space
        self.clients = clients.table
        responder = clients.responder
        blocked = clients.blocked
        shards = clients.endpoints
        bounced = clients.bounced
        relays = clients.channelEvents.relays
        self.sources = sources
        self.watches = watches
        self.reads = reads
        self.waits = waits
        self.homes = homes
        self.sender = sender
        self.groups = groups
        self.lookups = lookups
    }

    /// Takes a request that no other of its connection precedes.
    ///
    /// - Parameter scripts: the hashes of the scripts that it names.
    func take(_ request: Request, in all: [ShardID], scripts: [[UInt8]], of connection: ClientConnection) throws(Refusal)
        -> Dispatch
    {
        check(connection.requests.count(before: request.stage) == 0, "a command across shards overtakes no request")
        let command: Command = request.command
        let block: SplitRead? = request.isBlock ? reads.split(block: request, from: connection) : nil
        let isSplit: Bool = CrossShardReads.isDivisibleRead(request)
        if let error = refusal(of: request, by: all, needsLocks: !isSplit && block == nil) { throw Refusal(error) }
        // While a shard has no leader, a transaction would only keep the other shards' keys locked.
        if shards.isCongested(all) { return .noCapacity }
        responder.beginWait(for: request, of: connection, copiesArguments: !isSplit)
        // A command may be of any size, so it is copied only once it has been admitted.
        if let read = isSplit ? reads.split(divisible: request) : block {
            reads.read(read, for: connection) { [unowned self] in transact($0, $1, scripts: [], for: $2) }
            return .taken
        }
        // The wait has copied a single command's arguments already.
        let words: [[UInt8]] = (request.isBlock ? nil : connection.requests.call?.words) ?? request.arguments.copies
        let stored: StoredRequest = StoredRequest(request.item, words, watched: request.watched, from: shards.own.shard)
        stored.copiesElements = request.bounced?.copiesElements == true || takesRareBranch("elementsCopied")
        if groups.suits(request, of: connection) && groups.hold(command, stored, in: all, of: connection) { return .taken }
        if !request.isBlock && waits.begin(command, stored, for: connection) { return .taken }
        if request.isNew && takesRareBranch("transactionRoutedAgain") {
            bounced.retry(stored, of: connection.id)
        } else {
            transact(command, stored, scripts: scripts, for: connection)
        }
        return .taken
    }

    private func refusal(of request: Request, by all: [ShardID], needsLocks: Bool) -> String? {
        // It would store the reply of an attempt that got nothing.
        if !request.isBlock && request.command.kind == .once && blocked.mayBlock(request.command, request.arguments) {
            let error: String = ErrorText.needsOneShard("a blocking command in KV.ONCE needs all its keys in one shard")
            return suggestingRule(in: error, for: StoredRequest(request, from: shards.own.shard))
        }
        // A `TransactionRequest` has two arguments of its own, and a MULTI block a third.
        if request.arguments.count - (request.isBlock ? 1 : 0) > CommandBatch.argumentsMax - 3 {
            return ErrorText.needsOneShard("a command across shards is limited to \(CommandBatch.argumentsMax - 3) arguments")
        }
        // Values that travel take disk space, even if the command only reads them.
        return shards.refusal(
            by: all, bytes: request.byteCount, isWrite: needsLocks, mayGrow: !request.isWrite || request.mayGrow(space))
    }

    // MARK: transactions

    /// Sends a waiting request to its home.
    ///
    /// - Parameter home: nil until the values that would travel have been measured.
    private func transact(
        _ command: Command, _ request: StoredRequest, scripts: [[UInt8]], at home: ShardID? = nil,
        for connection: ClientConnection
    ) {
        let (id, arguments): (ConnectionID, Arguments) = (connection.id, Arguments())
        // The limits depend on the shards, which only the plan tells.
        var options: TransactionOptions = TransactionOptions(workBytes: 0, home: home, allowsFragments: true)
        options.copiesElements = request.copiesElements
        sender.encode(request, options: options, into: arguments)
        let decoded: TransactionRequest = decode(arguments)
        let plan: TransactionPlan
        do throws(TransactionPlan.Refusal) {
            plan = try TransactionPlan(decoded, database: request.item.database, replica.table, context.topology.rules)
        } catch {
            return refuse(request, error.text, of: id)
        }
        // An older shard would fail its part alone, or get values that it can't store.
        if plan.version > sender.commonVersion(of: plan.shards) {
            let unknown: String? = plan.shards.lazy.compactMap { self.shards.session(of: $0)?.unknownVersionError }.first
            return refuse(request, unknown ?? ErrorText.upgradeNeeded, of: id)
        }
        // A shard may have failed while it was asked for sizes.
        if home != nil, let error = shards.refusal(by: plan.shards, isWrite: true) { return refuse(request, error, of: id) }
        let allowsFragments: Bool = plan.hasGatheredCommands || plan.hasClaims
        if home == nil && plan.hasGatheredCommands {
            let resume: (ShardID, ClientConnection) -> Void = { [unowned self] in
                transact(command, request, scripts: scripts, at: $0, for: $1)
            }
            if let rename = plan.soleRename(decoded) {
                if rename.target != plan.home {
                    return homes.choose(for: rename, otherwise: plan.home, item: request.item, for: connection, then: resume)
                }
            } else if case let measured = plan.keysToMeasure(decoded, source: sources.source), !measured.isEmpty {
                return homes.choose(among: measured, preferring: plan.home, item: request.item, for: connection, then: resume)
            }
        }
        let bytes: Int = sender.workBytes(of: plan.shards)
        options = TransactionOptions(workBytes: bytes, home: home, allowsFragments: allowsFragments)
        options.copiesElements = request.copiesElements
        options.allowsFilters = plan.hasGatheredCommands
        let limit: AnnouncedLimit? = AnnouncedLimit(workBytes: bytes, replica.crossShard)
        sender.encode(request, limit: limit, options: options, among: plan.shards, into: arguments)
        context.statistics.crossShardTransactions += 1
        sources.supply(scripts, to: shards[plan.home])
        let publishers: [ShardID] = plan.shardsThatMayPublishLate
        let sent: Request = Request(command: command, arguments: arguments, item: request.item)
        sender.send(sent, to: plan.home, among: plan.shards, for: connection) { [unowned self] outcome in
            switch outcome {
            case .moved: break
            case .retry(.otherReplies, _): request.awaitsMemory = true
            case .retry(.largeElements, let error):
                if exchange(&request.copiesElements, with: true) { return finish(request, .reply(error, database: nil), of: id) }
            case .reply, .unknown:
                if !publishers.isEmpty, case .reply(_, .some) = outcome, let client = clients.open(id.rawValue) {
                    relays.awaitReports(of: publishers, for: client)
                }
                return finish(request, outcome, of: id)
            }
            bounced.retry(request, of: id)
        }
    }

    /// Sends a run with writes as one transaction that waits for no lock.
    func tryTransaction(
        _ run: CommandRun, for connection: ClientConnection, then completion: @escaping (TransactionOutcome) -> Void
    ) {
        let (arguments, bytes): (Arguments, Int) = (Arguments(), sender.workBytes(of: run.shards))
        var item: CommandBatch.Item = run.item
        item.kind = .transaction
        sender.encode(
            StoredRequest(item, run.transactionWords, from: shards.own.shard),
            limit: AnnouncedLimit(workBytes: bytes, replica.crossShard),
            options: TransactionOptions(workBytes: bytes, isRun: true), among: run.shards, into: arguments)
        let request: Request = Request(command: run.entries[0].command, arguments: arguments, item: item)
        sender.send(request, to: run.entries[0].shard, among: run.shards, for: connection, then: completion)
    }

    private func finish(_ request: StoredRequest, _ outcome: TransactionOutcome, of id: ConnectionID) {
        // A message from the home could overtake the connection's next WATCH, so this node removes the watches.
        watches.release(request.watched, of: id)
        guard case .reply(let reply, let database) = outcome else { return responder.giveUp(on: id) }
        if let connection = clients.open(id.rawValue), waits.takesReply(reply, for: connection) { return }
        if let database, database != request.item.database { clients[id]?.database = database }
        // Only a refusal has no database.
        if database == nil && reply.count > 3, let connection = clients.open(id.rawValue) {
            let error: String = suggestingRule(in: reply.slice(1, reply.count - 3).text, for: request)
            return lookups.refuse(request, with: error, of: connection)
        }
        responder.endShardWait(of: id) {
            // The home has counted the reply against this node's allowance, so it must not be dropped.
            $0.raiseLimit(by: reply.count)
            $0.preformatted(reply)
        }
    }

    private func refuse(_ request: StoredRequest, _ reason: String, of id: ConnectionID) {
        watches.release(request.watched, of: id)
        let error: String = suggestingRule(in: reason, for: request)
        guard let connection = clients.open(id.rawValue) else { return }
        lookups.refuse(
            request, with: request.item.kind == .transaction ? TransactionNeeds.abortError(error) : error, of: connection)
    }

    private func suggestingRule(in error: String, for request: StoredRequest) -> String {
        func rule() -> String {
            let arguments: Arguments = Arguments()
            sender.encode(request, options: nil, into: arguments)
            return withExtendedLifetime(arguments) {
                context.topology.rules.command(joining: decode(arguments).keys(replica.table))
            }
        }
        return ErrorText.suggesting(rule: rule(), in: error)
    }

    private func decode(_ arguments: Arguments) -> TransactionRequest {
        guard let decoded = TransactionRequest(arguments, replica.table) else {
            unreachable("a node's own request is well-formed")
        }
        return decoded
    }
}
