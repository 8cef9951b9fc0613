import Base
import Database
import RESP

/// Where a command goes.
enum Destination: Equatable {
    /// It needs no particular shard, and runs in this node's.
    case anyShard
    case shard(ShardID)
    /// It must be atomic in these shards, which are in ascending order (`CrossShardCommands`).
    case acrossShards([ShardID])
    /// These two are for `ClusterWideCommands`: a read of all shards' keys, and a change that shard 0 passes on to the others.
    case allShards
    case setting
    /// Only a whole request goes to these: `SubscriptionRequests` and `ScriptKillSender`.
    case subscriptions
    case scriptKill
    case refused(String)

    /// Whether a Cluster client is refused because this node knows no address to which it could send it.
    var lacksClusterPort: Bool { if case .refused(let error) = self { ErrorCode(ofText: error) == .clusterDown } else { false } }
}

/// Finds the destination of each command (docs/guides/sharding.md). It changes nothing.
final class Destinations {
    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let links: ShardLinks
    let own: ShardID
    private let inner: Arguments = Arguments()

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ links: ShardLinks) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.links = links
        own = context.id.shard
    }

    private var slots: SlotMap { context.topology.slots }
    /// The shards that have slots.
    var owners: [ShardID] { slots.owners }
    var mapChanges: UInt64 { context.topology.changes }
    var hasMovedSlots: Bool { slots.epoch > 0 }
    /// The owners that are sure to know of a move. Any other may still execute commands without checking their slots.
    var ownersAfterMove: [ShardID] {
        guard let founders = replica.machine.shard?.record.initialCount else { return [] }
        if founders == 0 { return owners.filter { $0 == own } }
        return owners.filter { SlotMap(shardCount: founders).slots(of: $0) != slots.slots(of: $0) }
    }
    /// The shards have removed the waiters and subscribers of a node that is stopping, and would keep a later one.
    var isStopping: Bool { context.lifecycle.hasEndedIncarnation }
    var table: CommandTable { replica.table }

    /// The shard that has all keys. It takes what would otherwise concern all shards.
    var ownerOfAllKeys: ShardID? { context.topology.ownerOfAllKeys }

    func exists(_ shard: ShardID) -> Bool { shard.rawValue < slots.shardCount }

    func of(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Destination {
        let isClusterPort: Bool = connection.listener == .cluster
        switch command.placement {
        case .firstKey: return ofKey(arguments[1], connection)
        case .keys, .watch: return ofKeys(command.routingKeys(in: arguments), in: arguments, connection)
        case .shardChannels:
            let destination: Destination = ofKeys(command.routingKeys(in: arguments), in: arguments, connection)
            if isClusterPort, case .acrossShards = destination { return .refused(ErrorText.channelsOfSeveralShards) }
            return destination
        case .anyShard: return command.scope == .local ? ofLocal(command, arguments, connection) : .anyShard
        case .slot:
            guard !isClusterPort, let slot = parseInteger(arguments[2]), (0..<Int64(KeySlot.count)).contains(slot) else {
                return .anyShard
            }
            return .shard(slots.owner(ofSlot: Int(slot)))
        case .wrapped: return ofWrapped(arguments, connection)
        case .unwatch: return connection.watchedShards.first.map(Destination.shard) ?? .anyShard
        case .publish, .channels: return .shard(.first)
        case .blockedClient:
            let target: ClientConnection? = parseInteger(arguments[2]).flatMap { clients[UInt64(bitPattern: $0)] }
            return target?.requests.currentShard.flatMap { $0 == own ? nil : .shard($0) } ?? .anyShard
        case .setting: return .setting
        // A Cluster client sends a search to one node, and expects the keys of all shards.
        case .allShards where isClusterPort && command.kind != .search:
            return command.name == "swapdb" ? .refused("ERR SWAPDB is not allowed in cluster mode") : ofOwnKeyspace(connection)
        case .allShards: return command.scope == .write ? .acrossShards(owners) : .allShards
        case .ownerOfAllKeys:
            return ownerOfAllKeys.map(Destination.shard)
                ?? .refused("ERR \(Destinations.name(of: command)) works only while one shard has all keys; nothing was executed")
        case .namedShard: return ofNamedShard(arguments[arguments.count - 1])
        case .firstShard: return .shard(.first)
        case .unsupported: return unsupported(Destinations.name(of: command))
        }
    }

    /// The command inside KV.ONCE and its arguments, or else the command itself. Nil if the inner one is malformed.
    func unwrapped(_ command: Command, _ arguments: Arguments) -> (command: Command, arguments: Arguments)? {
        if command.kind != .once { return (command, arguments) }
        return replica.table.wrappedCommand(arguments, into: inner).map { ($0, inner) }
    }

    /// The id is stored where the command runs, so a retry through any node must go to the same shard.
    private func ofWrapped(_ arguments: Arguments, _ connection: ClientConnection) -> Destination {
        guard let command = replica.table.wrappedCommand(arguments, into: inner) else { return .anyShard }
        switch command.placement {
        case .setting: return .refused(ErrorText.wrappedSetting)
        case .namedShard, .firstShard: return .refused(Destinations.mustStandAlone(command))
        // KV.ONCE refuses these.
        case .wrapped, .watch, .unwatch, .shardChannels: return .anyShard
        default:
            let destination: Destination = of(command, inner, from: connection)
            return destination == .anyShard
                ? .shard(.first) : destination == .allShards || destination == .setting ? .acrossShards(owners) : destination
        }
    }

    private func ofNamedShard(_ name: ByteView) -> Destination {
        guard let number = parseInteger(name), (0..<Int64(slots.shardCount)).contains(number) else {
            return .refused("ERR the cluster has the shards 0 to \(slots.shardCount - 1); nothing was executed")
        }
        return .shard(ShardID(Int(number)))
    }

    static func mustStandAlone(_ command: Command) -> String {
        "ERR in a sharded cluster, \(name(of: command)) can't be in a transaction or in KV.ONCE; nothing was executed"
    }

    private func ofKeys(_ indexes: [Int], in arguments: Arguments, _ connection: ClientConnection) -> Destination {
        guard let first = indexes.first else { return .anyShard }
        let destination: Destination = ofKey(arguments[first], connection)
        guard case .shard(let owner) = destination,
            indexes.dropFirst().contains(where: { context.topology.owner(of: arguments[$0]) != owner })
        else { return destination }
        var all: ShardSet = ShardSet()
        for index in indexes { all.insert(context.topology.owner(of: arguments[index])) }
        return .acrossShards(all.shards)
    }

    /// A Cluster client computes another slot for a pinned key, so MOVED would not help it.
    private func ofKey(_ key: ByteView, _ connection: ClientConnection) -> Destination {
        let slot: Int = context.topology.rules.slot(of: key)
        let owner: ShardID = slots.owner(ofSlot: slot)
        return owner == own || connection.listener != .cluster || isPinned(key)
            ? .shard(owner) : .refused(redirection(slot, to: owner, connection))
    }

    func isPinned(_ key: ByteView) -> Bool { context.topology.rules.pinnedTag(of: key) != nil }

    func owner(ofSlot slot: Int) -> ShardID { slots.owner(ofSlot: slot) }

    /// For a script without declared keys; nil if nothing hints at a slot.
    func likelySlot(ofScript arguments: Arguments, from connection: ClientConnection) -> Int? {
        // Any slot leads to the owner of all.
        if owners.count == 1 { return 0 }
        let rules: PlacementRules = context.topology.rules
        // The rule for `*` also matches the arguments that are no keys.
        let common: Int? = rules.all.first { $0.pattern == [UInt8(ascii: "*")] }?.tag?.withView(KeySlot.of(tag:))
        let pinned: [Int] = (3..<min(arguments.count, 19)).compactMap { rules.pinnedTag(of: arguments[$0]).map(KeySlot.of(tag:)) }
        return pinned.first { $0 != common } ?? connection.routing?.scriptSlot ?? common
    }

    /// A Cluster client asks every master. It would miss a shard whose slots this node announces as its own (`ClusterMap`).
    private func ofOwnKeyspace(_ connection: ClientConnection) -> Destination {
        let book: AddressBook = addresses
        guard let missing = owners.first(where: { $0 != own && links[$0].clusterPorts(book, for: connection).isEmpty })
        else { return .shard(own) }
        return .refused(ErrorText.unknownClusterPort(of: missing))
    }

    private var addresses: AddressBook { AddressBook(context: context, transport: ReadOnly(links.transport)) }

    /// Any node of a shard serves its keys, but the leader does it fastest.
    private func redirection(_ slot: Int, to owner: ShardID, _ connection: ClientConnection) -> String {
        if let (node, address) = links[owner].clusterPorts(addresses, for: connection).first, node.status != nil {
            return ErrorText.moved(slot: slot, host: address.host, port: address.port)
        }
        return ErrorText.unreachableClusterPort(of: owner)
    }

    private func ofLocal(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection) -> Destination {
        switch context.traits.local(command) {
        case .sync where connection.listener != .cluster && !replica.machine.sharding.hasAllKeys:
            return .refused("ERR SYNC copies only one shard, and only on the cluster port; 'kvctl export' copies all shards")
        default: return .anyShard
        }
    }

    private func unsupported(_ what: String) -> Destination {
        .refused("ERR a sharded cluster does not support \(what) yet; nothing was executed")
    }

    private static func name(of command: Command) -> String {
        command.fullName.split(separator: "|").joined(separator: " ").uppercased()
    }
}
