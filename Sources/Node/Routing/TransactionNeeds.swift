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
    /// A command that only the client's node can answer.
    fileprivate(set) var localCommand: String?
    /// A command that the cluster port confines to this shard, such as FLUSHALL.
    fileprivate var commandForOwnKeyspace: String?
    /// The slot that its first script without declared keys probably needs.
    fileprivate(set) var scriptSlot: Int?
    /// The hashes of the cached scripts that it names.
    fileprivate var scripts: Set<[UInt8]> = []

    var isAcrossShards: Bool { shards.count > 1 || usesAllKeys }
    var orderedScripts: [[UInt8]] { scripts.ordered { $0.lexicographicallyPrecedes($1) } }

    var localCommandError: String? {
        localCommand.map { "ERR this node answers '\($0)' itself, so it can't be in a transaction on another shard's keys" }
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

extension Destinations {
    /// Adds a command of a MULTI block, and returns its destination.
    @discardableResult
    func add(_ command: Command, _ arguments: Arguments, to needs: inout TransactionNeeds, from connection: ClientConnection)
        -> Destination
    {
        var destination: Destination = of(command, arguments, from: connection)
        let inner: Command? = unwrapped(command, arguments)?.command
        if destination == .anyShard && command.runsScript {
            needs.scriptSlot = needs.scriptSlot ?? likelySlot(ofScript: arguments)
        }
        if destination == .allShards { destination = .acrossShards(owners) }
        if destination == .setting { destination = .refused(ErrorText.wrappedSetting) }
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
            if command.scope == .local, ![.select, .ping, .echo].contains(command.kind) { needs.localCommand = command.fullName }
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
