import Base
import Database
import RESP

/// Sends each command of a sharded node to its destination. `Dispatcher` and `Transactions` continue with those that stay in this
/// shard.
final class ShardRouter {
    /// What happens to a transaction at EXEC.
    enum Execution {
        case inOwnShard
        case wait(Dispatch)
        case abort(reason: String)
        case forward(ShardSession)
        case acrossShards
    }

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let channels: SubscriptionRequests
    private let writes: WriteSubmitter
    private let destinations: Destinations
    private let forwarder: Forwarder
    private let clusterWide: ClusterWideCommands
    private let crossShard: CrossShardCommands
    private let watches: ShardWatches
    private let sources: ScriptSources
    private let kills: ScriptKillSender
    private let waits: CrossShardWaits
    private let interests: RemoteInterests
    private let own: ShardID

    init(
        _ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ recorder: CommandRecorder,
        _ channels: SubscriptionRequests,
        _ writes: WriteSubmitter, _ destinations: Destinations, _ forwarder: Forwarder, _ clusterWide: ClusterWideCommands,
        _ crossShard: CrossShardCommands, _ watches: ShardWatches, _ sources: ScriptSources, _ kills: ScriptKillSender,
        _ waits: CrossShardWaits, _ interests: RemoteInterests
    ) {
        (self.waits, self.interests) = (waits, interests)
        (self.context, self.replica, self.clients, self.recorder) = (context, replica, clients, recorder)
        (self.channels, self.writes, self.destinations, self.forwarder) = (channels, writes, destinations, forwarder)
        (self.clusterWide, self.sources, self.kills, own) = (clusterWide, sources, kills, context.id.shard)
        (self.crossShard, self.watches) = (crossShard, watches)
    }

    /// Brings what the connections have in shards up to date.
    func followTopology(hasBecomeSharded: Bool, hasLostShard: Bool) {
        if !context.topology.isSharded || !hasBecomeSharded && !hasLostShard { return }
        for connection in clients.ordered where connection.isWatching {
            connection.hasReplicatedState = true
            connection.shardRouting.watched =
                hasBecomeSharded ? [own] : watches.replacingRemoved(connection.watchedShards, of: connection)
        }
    }

    // MARK: single commands

    /// Nil if the command is for this shard or this node, and may proceed.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        if SubscriptionRequests.handles(command, of: connection) { return channels.take(command, arguments, from: connection) }
        var shard: ShardID = own
        if command.placement == .unwatch && !prepareUnwatch(connection) { return .mustWait }
        if command.placement == .blockedClient, let outcome = waits.unblock(command, arguments, from: connection) {
            return outcome
        }
        switch destinations.of(command, arguments, from: connection) {
        case .refused(let error): return refuse(command, connection, error)
        case .cluster: return clusterWide.take(command, arguments, from: connection)
        case .acrossShards(let shards): return takeAcross(shards, command, arguments, from: connection)
        case .shard(let owner): shard = owner
        case .anyShard:
            if command.scope == .local { return nil }
            // A Cluster client sends these to every shard itself.
            if command.kind == .scriptKill || command.kind == .functionKill, connection.listener != .cluster {
                return kills.take(command, arguments, from: connection)
            }
        }
        let session: ShardSession? = forwarder[shard]
        if connection.routing?.session !== session {
            if !connection.isIdle { return .mustWait }
            connection.routing?.session = nil
        }
        if command.placement != .firstKey, let outcome = prepare(command, arguments, from: connection, in: shard) {
            return outcome
        }
        guard let session else { return nil }
        let outcome: Dispatch = forwarder.take(command, arguments, from: connection, to: session)
        if connection.tracking != nil && outcome == .taken && !connection.isIdle {
            let position: UInt64 = connection.answeredCount + UInt64(connection.proposalsInFlight) - 1
            interests.noteSent(command, arguments, by: connection, at: position, isTransaction: false)
        }
        return outcome
    }

    private func takeAcross(_ shards: [ShardID], _ command: Command, _ arguments: Arguments, from connection: ClientConnection)
        -> Dispatch
    {
        if !connection.isIdle { return .mustWait }
        if command.placement == .watch { return watches.watch(command, arguments, in: shards, from: connection) }
        let scripts: [[UInt8]] = noteScript(command, arguments, from: connection).map { [$0] } ?? []
        let outcome: Dispatch = crossShard.take(command, arguments, in: shards, scripts: scripts, from: connection)
        if connection.tracking != nil && !connection.isIdle {
            let isPlainRead: Bool = command.scope == .read && CommandSplit(command, arguments, context.topology.slots) != nil
            interests.noteSent(command, arguments, by: connection, at: connection.answeredCount, isTransaction: !isPlainRead)
        }
        return outcome
    }

    /// Remembers the source of an EVAL, and returns the hash of an EVALSHA.
    private func noteScript(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> [UInt8]? {
        guard connection.listener != .cluster, let (inner, words) = destinations.unwrapped(command, arguments) else { return nil }
        if inner.kind == .eval { sources.remember(words) }
        return destinations.scriptHash(command, arguments)
    }

    /// A better error than "unknown subcommand" for the commands with which Redis Cluster's tools move slots; nil for others.
    func refusalOfSlotChange(_ resolution: CommandResolution, _ arguments: Arguments) -> String? {
        let names: [StaticString] = ["setslot", "addslots", "addslotsrange", "delslots", "delslotsrange", "flushslots", "meet"]
        guard case .unknownSubcommand(let container) = resolution, container.name == "cluster",
            names.contains(where: { arguments[1].equalsIgnoringCase($0) })
        else { return nil }
        return "ERR slots move and shards are added with 'kvctl shard'; nothing was executed"
    }

    /// Whether a Cluster client's command waits, because this node has just started and can't redirect it yet.
    func awaitsRedirection(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Bool {
        connection.listener == .cluster && forwarder.isStarting
            && destinations.of(command, arguments, from: connection).lacksClusterPort
    }

    /// Whether the command is forwarded, redirected or refused, whatever the state of this shard.
    func avoidsOwnShard(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Bool {
        switch destinations.of(command, arguments, from: connection) {
        case .refused: true
        case .shard(let shard): shard != own
        case .acrossShards(let shards): !shards.contains(own)
        case .anyShard, .cluster: false
        }
    }

    /// Removes the watches without a reply, unless they are all in one shard that can answer: UNWATCH can't fail. Returns false if
    /// it must wait.
    private func prepareUnwatch(_ connection: ClientConnection) -> Bool {
        let watched: [ShardID] = connection.watchedShards
        if watched.count <= 1 && watched.first.flatMap({ forwarder[$0]?.unavailableSince }) == nil { return true }
        if !connection.isIdle { return false }
        unwatch(connection)
        return true
    }

    func unwatch(_ connection: ClientConnection) {
        watches.release(connection.watchedShards, of: connection.id)
        connection.isWatching = false
    }

    /// Nil if the command may go to the shard.
    private func prepare(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, in shard: ShardID)
        -> Dispatch?
    {
        switch command.placement {
        case .watch:
            watches.note(shard, of: connection)
        default:
            // Cluster clients keep track of each shard's scripts themselves.
            guard connection.listener != .cluster, let (inner, words) = destinations.unwrapped(command, arguments),
                inner.categories.contains(.scripting)
            else { return nil }
            if inner.kind == .eval { sources.remember(words) }
            let hashes: Range<Int> = inner.kind == .evalSHA ? 1..<2 : inner.fullName == "script|exists" ? 2..<words.count : 0..<0
            for index in hashes { sources.supply(words[index], to: shard) }
            if !hashes.isEmpty && shard == own && sources.isSupplyingOwnShard {
                return writes.take(command, arguments, from: connection)
            }
        }
        return nil
    }

    private func refuse(_ command: Command, _ connection: ClientConnection, _ error: String) -> Dispatch {
        if !connection.isIdle { return .mustWait }
        connection.lastCommandAt = context.now.instant
        recorder.noteRejected(command)
        return clients.refuseInOrder(connection, error)
    }

    // MARK: transactions

    /// Adds a command's needs to its transaction. Returns the error if it can't be queued.
    func queue(_ command: Command, _ arguments: Arguments, in transaction: QueuedTransaction, of connection: ClientConnection)
        -> String?
    {
        if transaction.commands == 0 { transaction.sharding.mapChanges = context.topology.changes }
        let destination: Destination = destinations.add(command, arguments, to: &transaction.sharding, from: connection)
        if let error = transaction.sharding.error { return error }
        // As in this shard, `maxmemory` is checked when a command is queued, and again by EXEC.
        if case .shard(let shard) = destination, command.growthFactor != 0, !command.drains, connection.proposalsInFlight == 0,
            forwarder[shard]?.leaderStatus?.role.isOutOfMemory == true
        {
            return ErrorText.maxmemory
        }
        _ = noteScript(command, arguments, from: connection)
        return nil
    }

    /// Whether the commands that a transaction has so far may run in this shard.
    func mayStayHere(_ transaction: QueuedTransaction) -> Bool { transaction.sharding.shards.allSatisfy { $0 == own } }

    func decide(on transaction: QueuedTransaction, of connection: ClientConnection, isOnce: Bool) -> Execution {
        if transaction.sharding.mapChanges != context.topology.changes {
            transaction.sharding = destinations.needs(
                of: transaction.commandArguments, transaction.commandRanges(), from: connection)
        }
        var needs: TransactionNeeds = transaction.sharding
        if let error = needs.error { return .abort(reason: error) }
        // A retry may come through any node and without the watch, and must find its id.
        if isOnce && needs.shards.isEmpty { needs.add([.first]) }
        needs.add(connection.watchedShards)
        if needs.isAcrossShards { return decideAcross(needs, transaction, connection) }
        let shard: ShardID = needs.shards.first ?? (needs.publishes && needs.localCommand == nil ? .first : own)
        let session: ShardSession? = forwarder[shard]
        if connection.routing?.session !== session {
            if !connection.isIdle { return .wait(.mustWait) }
            connection.routing?.session = nil
        }
        for hash in needs.orderedScripts { hash.withView { sources.supply($0, to: shard) } }
        guard let session else { return .inOwnShard }
        if let error = needs.localCommandError { return .abort(reason: error) }
        if let wait = forwarder.wait(for: session, connection, isRead: false, mayReplyLarge: transaction.expectedBytes != nil) {
            return .wait(wait)
        }
        let error: String? = forwarder.refusal(
            by: session, bytes: transaction.bytes.count, isWrite: transaction.hasWrites, mayGrow: transaction.mayGrow)
        return error.map { .abort(reason: $0) } ?? .forward(session)
    }

    private func decideAcross(
        _ needs: TransactionNeeds, _ transaction: QueuedTransaction, _ connection: ClientConnection
    )
        -> Execution
    {
        if !connection.isIdle { return .wait(.mustWait) }
        let error: String? =
            needs.errorAcrossShards
            ?? crossShard.refusal(
                by: needs.shards, transaction.commandArguments, bytes: transaction.bytes.count, isWrite: true,
                mayGrow: transaction.mayGrow || !transaction.hasWrites)
        return error.map { .abort(reason: $0) } ?? (crossShard.mustWait(for: needs.shards) ? .wait(.noCapacity) : .acrossShards)
    }

    /// Starts a closed transaction across shards.
    func executeAcrossShards(
        _ transaction: QueuedTransaction, _ exec: Command, _ arguments: Arguments, watched: [ShardID],
        of connection: ClientConnection
    ) {
        interests.noteSent(block: transaction.commandArguments, by: connection, at: connection.answeredCount, isTransaction: true)
        crossShard.execute(transaction, exec, arguments, watched: watched, from: connection)
    }

    /// Sends a closed transaction to another shard.
    func forward(_ transaction: QueuedTransaction, _ exec: Command, of connection: ClientConnection, to session: ShardSession) {
        if transaction.sharding.subscribes { forwarder.noteSubscriber(connection, in: session) }
        interests.noteSent(block: transaction.commandArguments, by: connection, at: connection.nextPosition, isTransaction: false)
        forwarder.write(.transaction, exec, transaction.commandArguments, from: connection, in: session)
    }
}
