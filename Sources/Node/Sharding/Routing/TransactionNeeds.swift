import Base
import Database
import RESP

/// What decides where a MULTI block runs in a sharded cluster.
struct TransactionNeeds {
    /// `Topology.changes` when its first command was added.
    var mapChanges: UInt64 = 0
    /// The shards that its commands need.
    private(set) var shards: [ShardID] = []
    /// Why one of its commands can't run.
    fileprivate(set) var error: String?
    fileprivate(set) var publishes: Bool = false
    fileprivate(set) var subscribes: Bool = false
    /// It has a command for the keys of all shards, which must be checked against the slot map even if one shard has them all.
    fileprivate var usesAllKeys: Bool = false
    /// A command that only the client's node can answer (`DeferredCommands`).
    fileprivate(set) var localCommand: String?
    /// It has HELLO, which may change the protocol of the replies after it.
    fileprivate var changesProtocol: Bool = false
    /// A command that the cluster port confines to this shard, such as FLUSHALL.
    fileprivate var commandForOwnKeyspace: String?
    /// The slot that its first script without declared keys probably needs.
    fileprivate(set) var scriptSlot: Int?
    /// The hashes of the cached scripts that it names.
    fileprivate var scripts: Set<[UInt8]> = []

    /// Whether it has a search, and whether it has any other command. A shard's log would store what the search has found.
    fileprivate(set) var searches: Bool = false
    fileprivate var hasOtherCommands: Bool = false

    var isAcrossShards: Bool { shards.count > 1 || usesAllKeys }
    var orderedScripts: [[UInt8]] { scripts.ordered { $0.lexicographicallyPrecedes($1) } }

    /// Nil unless it must run in this node's shard. SUBSCRIBE has several replies, so the places of the others are unknown.
    var localCommandError: String? {
        if changesProtocol { return "ERR HELLO can't be in a transaction on another shard's keys" }
        guard subscribes, let localCommand else { return nil }
        return "ERR a transaction that subscribes or unsubscribes in another shard can't contain '\(localCommand)'"
    }

    var errorAcrossShards: String? {
        commandForOwnKeyspace.map {
            ErrorText.needsOneShard("on the cluster port '\($0)' can't be in a transaction across shards")
        }
            ?? localCommandError
    }

    /// The error for EXEC. As in Redis Cluster, a redirection is not wrapped, so that the client can follow it.
    static func abortError(_ reason: String) -> String {
        ErrorCode(ofText: reason) == .moved ? reason : TransactionItem.abortPrefix + reason
    }

    mutating func add(_ needed: [ShardID]) { for shard in needed where !shards.contains(shard) { shards.append(shard) } }
}

extension Command {
    /// Whether it is a local command that no other shard can answer in a transaction (`GuestTransactionHost`).
    var needsClientsNode: Bool { scope == .local && kind != .select && kind != .ping && kind != .echo }
}

extension Destinations {
    /// Adds a command of a MULTI block, and returns its destination.
    @discardableResult
    func add(_ command: Command, _ arguments: Arguments, to needs: inout TransactionNeeds, from connection: ClientConnection)
        -> Destination
    {
        var destination: Destination = of(command, arguments, from: connection)
        let inner: Command? = unwrapped(command, arguments)?.command
        if destination == .anyShard && command.runsScript {
            needs.scriptSlot = needs.scriptSlot ?? likelySlot(ofScript: arguments, from: connection)
        }
        if command.kind == .search { needs.searches = true } else { needs.hasOtherCommands = true }
        if needs.searches && needs.hasOtherCommands { needs.error = needs.error ?? ErrorText.searchInTransaction }
        if destination == .allShards { destination = .acrossShards(owners) }
        // The reply doesn't wait until the other shards have the change, so they must have no keys.
        if destination == .setting {
            destination = ownerOfAllKeys == .first ? .shard(.first) : .refused(ErrorText.wrappedSetting)
        }
        if command.placement == .namedShard || command.placement == .firstShard {
            destination = .refused(Destinations.mustStandAlone(command))
        }
        switch destination {
        case .refused(let error): needs.error = needs.error ?? error
        case .acrossShards(let shards):
            needs.add(shards)
            if inner?.placement == .allShards { needs.usesAllKeys = true }
        case .shard where command.placement == .publish: needs.publishes = true
        case .shard where command.placement == .unwatch: break
        case .shard(let shard):
            needs.add([shard])
            if inner?.placement == .allShards { needs.commandForOwnKeyspace = inner?.fullName }
        case .anyShard, .allShards, .setting, .subscriptions, .scriptKill:
            if command.needsClientsNode { needs.localCommand = command.fullName }
            if LocalCommand(rawValue: command.fullName) == .hello { needs.changesProtocol = true }
        }
        if command.placement == .shardChannels {
            needs.error = needs.error ?? "ERR a sharded cluster does not support SSUBSCRIBE and SUNSUBSCRIBE in a transaction"
        }
        if command.changesSubscriptions { needs.subscribes = true }
        needs.scripts.formUnion(scripts(of: command, arguments, from: connection).hashes)
        return destination
    }

    /// - Parameter commands: the range of each command among the arguments.
    func needs(of arguments: Arguments, _ commands: [Range<Int>], from connection: ClientConnection) -> TransactionNeeds {
        var needs: TransactionNeeds = TransactionNeeds()
        needs.mapChanges = mapChanges
        let one: Arguments = Arguments()
        for range in commands {
            one.take(arguments.views, from: range.lowerBound, count: range.count)
            if let command = table.command(for: one.views) {
                add(command.takeUnretainedValue(), one, to: &needs, from: connection)
            }
        }
        return needs
    }
}
