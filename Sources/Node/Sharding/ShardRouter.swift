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
    }

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let subscribers: Subscribers
    private let writes: WriteSubmitter
    private let destinations: Destinations
    private let forwarder: Forwarder
    private let clusterWide: ClusterWideCommands
    private let sources: ScriptSources
    private let kills: ScriptKillSender
    private let own: ShardID

    init(
        _ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ recorder: CommandRecorder,
        _ subscribers: Subscribers,
        _ writes: WriteSubmitter, _ destinations: Destinations, _ forwarder: Forwarder, _ clusterWide: ClusterWideCommands,
        _ sources: ScriptSources, _ kills: ScriptKillSender
    ) {
        (self.context, self.replica, self.clients, self.recorder) = (context, replica, clients, recorder)
        (self.subscribers, self.writes, self.destinations, self.forwarder) = (subscribers, writes, destinations, forwarder)
        (self.clusterWide, self.sources, self.kills, own) = (clusterWide, sources, kills, context.id.shard)
    }

    // MARK: single commands

    /// Nil if the command is for this shard or this node, and may proceed.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        var shard: ShardID = own
        if command.placement == .unwatch { releaseWatchInMissingShard(connection) }
        switch destinations.of(command, arguments, from: connection) {
        case .refused(let error): return refuse(command, connection, error)
        case .cluster: return clusterWide.take(command, arguments, from: connection)
        case .shard(let owner): shard = owner
        case .anyShard:
            if command.scope == .local { return nil }
            // A Cluster client sends these to every shard itself.
            if command.kind == .scriptKill || command.kind == .functionKill, connection.listener != .cluster {
                return kills.take(command, arguments, from: connection)
            }
            if command.placement == .shardChannels && (!connection.isIdle || subscribers.counts(of: connection).shards > 0) {
                shard = connection.shardRouting.shardChannelOwner ?? own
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
        return session.map { forwarder.take(command, arguments, from: connection, to: $0) }
    }

    /// A better error than "unknown subcommand" for the commands with which Redis Cluster's tools move slots; nil for others.
    func refusalOfSlotChange(_ resolution: CommandResolution, _ arguments: Arguments) -> String? {
        let names: [StaticString] = ["setslot", "addslots", "addslotsrange", "delslots", "delslotsrange", "flushslots", "meet"]
        guard case .unknownSubcommand(let container) = resolution, container.name == "cluster",
            names.contains(where: { arguments[1].equalsIgnoringCase($0) })
        else { return nil }
        return "ERR a sharded cluster does not support moving slots or adding shards yet; nothing was executed"
    }

    /// Whether the command is forwarded, redirected or refused, whatever the state of this shard.
    func avoidsOwnShard(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Bool {
        switch destinations.of(command, arguments, from: connection) {
        case .refused: true
        case .shard(let shard): shard != own
        case .anyShard, .cluster: false
        }
    }

    /// UNWATCH can't fail, and the watch would keep the connection's transactions from all other shards.
    private func releaseWatchInMissingShard(_ connection: ClientConnection) {
        guard connection.isWatching, connection.isIdle, let session = connection.routing?.watch.session,
            session.unavailableSince != nil
        else { return }
        session.propose(.unwatched, [connection.id.rawValue])
        connection.isWatching = false
    }

    /// Nil if the command may go to the shard.
    private func prepare(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, in shard: ShardID)
        -> Dispatch?
    {
        switch command.placement {
        case .watch:
            if connection.isWatching && connection.shardRouting.watch.shard != shard {
                return refuse(command, connection, Destinations.crossShardError)
            }
            connection.shardRouting.watch = (shard, forwarder[shard])
        case .shardChannels:
            if let outcome = moveShardChannels(command, of: connection, to: shard) { return outcome }
        default:
            // Cluster clients keep track of each shard's scripts themselves.
            guard connection.listener != .cluster, let (inner, words) = destinations.unwrapped(command, arguments),
                inner.categories.contains(.scripting)
            else { return nil }
            if inner.kind == .eval { sources.remember(words[1]) }
            let hashes: Range<Int> = inner.kind == .evalSHA ? 1..<2 : inner.fullName == "script|exists" ? 2..<words.count : 0..<0
            for index in hashes { sources.supply(words[index], to: shard) }
            if !hashes.isEmpty && shard == own && sources.isSupplyingOwnShard {
                return writes.take(command, arguments, from: connection)
            }
        }
        return nil
    }

    /// A connection's shard channels are all in one shard, because each reply counts them.
    private func moveShardChannels(_ command: Command, of connection: ClientConnection, to shard: ShardID) -> Dispatch? {
        if let owner = connection.shardRouting.shardChannelOwner, owner != shard {
            if !connection.isIdle { return .mustWait }
            if subscribers.counts(of: connection).shards > 0 {
                return refuse(command, connection, "CROSSSLOT the shard channels of one connection must belong to one shard")
            }
        }
        connection.shardRouting.shardChannelOwner = shard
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
        switch destinations.of(command, arguments, from: connection) {
        case .refused(let error): return error
        case .cluster: return Destinations.wrappedError
        case .shard where command.placement == .publish: transaction.sharding.publishes = true
        case .shard where command.placement == .unwatch: break
        case .shard(let shard):
            if transaction.sharding.shard ?? shard != shard { return Destinations.crossShardError }
            transaction.sharding.shard = shard
            // As in this shard, `maxmemory` is checked when a command is queued, and again by EXEC.
            if command.growthFactor != 0, connection.proposalsInFlight == 0,
                forwarder[shard]?.leaderStatus?.role.isOutOfMemory == true
            {
                return MemoryBudget.maxmemoryError
            }
        case .anyShard:
            if command.scope == .local, ![.select, .ping, .echo].contains(command.kind) {
                transaction.sharding.localCommand = command.fullName
            }
        }
        if command.placement == .shardChannels {
            return "ERR a sharded cluster does not support SSUBSCRIBE and SUNSUBSCRIBE in a transaction"
        }
        if command.changesSubscriptions { transaction.sharding.subscribes = true }
        guard connection.listener != .cluster, let (inner, words) = destinations.unwrapped(command, arguments) else { return nil }
        if inner.kind == .eval { sources.remember(words[1]) }
        if inner.kind == .evalSHA && words[1].count == 40 { transaction.sharding.scripts.insert(words[1].array) }
        return nil
    }

    /// Whether the commands that a transaction has so far may run in this shard.
    func mayStayHere(_ transaction: QueuedTransaction) -> Bool { transaction.sharding.shard ?? own == own }

    func decide(on transaction: QueuedTransaction, of connection: ClientConnection, isOnce: Bool) -> Execution {
        let needs: QueuedTransaction.Sharding = transaction.sharding
        let watched: ShardID? = connection.isWatching ? connection.shardRouting.watch.shard : nil
        // A retry may come through any node and without the watch, and must find its id.
        let fixed: ShardID? = needs.shard ?? (isOnce ? .first : nil)
        if let watched, fixed ?? watched != watched { return .abort(reason: Destinations.crossShardError) }
        let shard: ShardID = fixed ?? watched ?? (needs.publishes && needs.localCommand == nil ? .first : own)
        let session: ShardSession? = forwarder[shard]
        if connection.routing?.session !== session {
            if !connection.isIdle { return .wait(.mustWait) }
            connection.routing?.session = nil
        }
        for hash in needs.scripts.ordered(by: { $0.lexicographicallyPrecedes($1) }) {
            hash.withView { sources.supply($0, to: shard) }
        }
        guard let session else { return .inOwnShard }
        if let name = needs.localCommand {
            return .abort(
                reason: "ERR this node answers '\(name)' itself, so it can't be in a transaction on another shard's keys")
        }
        if let wait = forwarder.wait(for: session, connection, isRead: false, mayReplyLarge: transaction.expectedBytes != nil) {
            return .wait(wait)
        }
        let error: String? = forwarder.refusal(
            by: session, bytes: transaction.bytes.count, isWrite: transaction.hasWrites, mayGrow: transaction.mayGrow)
        return error.map { .abort(reason: $0) } ?? .forward(session)
    }

    /// Sends a closed transaction to another shard.
    func forward(_ transaction: QueuedTransaction, _ exec: Command, of connection: ClientConnection, to session: ShardSession) {
        if transaction.sharding.subscribes { forwarder.noteSubscriber(connection, in: session) }
        forwarder.write(.transaction, exec, transaction.commandArguments, from: connection, in: session)
    }
}

extension QueuedTransaction {
    /// What decides where a transaction runs in a sharded cluster.
    struct Sharding {
        /// The shard that its commands need.
        var shard: ShardID?
        var publishes: Bool = false
        var subscribes: Bool = false
        /// A command that only the client's node can answer.
        var localCommand: String?
        /// The hashes in its EVALSHA commands.
        var scripts: Set<[UInt8]> = []
    }
}
