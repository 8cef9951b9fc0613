import Base
import RESP

/// Which shard executes a command.
package enum CommandPlacement: UInt8, Sendable {
    /// It needs no particular shard.
    case anyShard
    /// The owner of its only key, which is its first argument.
    case firstKey
    /// The owners of its keys, if it has any (`Command.routingKeys`).
    case keys
    /// The owner of the slot that its second argument names.
    case slot
    /// KV.ONCE: the shard of the command inside it.
    case wrapped
    case watch, unwatch
    /// PUBLISH: shard 0, to which other shards relay the messages of their transactions and scripts.
    case publish
    /// Subscriptions to channels and patterns, and questions about them: shard 0.
    case channels
    /// Subscriptions to shard channels: their owner.
    case shardChannels
    /// CLIENT UNBLOCK: the shard in which the client is blocked.
    case blockedClient
    /// It changes users, functions, scripts or parameters in all shards.
    case setting
    /// Every shard executes it, and their replies are merged.
    case allShards
    /// It can't be divided, so it works only while one shard has all keys. Its body must check `Execution.refusesWithoutAllKeys`.
    case ownerOfAllKeys
    /// The shard whose number is its last argument. It may use all keys of that shard, and can't be part of a transaction.
    case namedShard
    /// Shard 0, outside of transactions.
    case firstShard
    /// A sharded cluster does not have it.
    case unsupported

    init(_ definition: CommandDefinition) {
        switch definition.sharding {
        case .placed(let placement): self = placement
        case .gathered, .elements, .split, .splitValues: self = .keys
        case .allShards: self = .allShards
        }
    }

    // The synthesized operators would be generic calls from other modules.
    @inline(__always) package static func == (a: Self, b: Self) -> Bool {
        unsafeBitCast(a, to: UInt8.self) == unsafeBitCast(b, to: UInt8.self)
    }
}

extension Execution {
    /// Whether no other shard has keys.
    package var hasAllKeys: Bool { shard.map { $0.record.slots.ownerOfAllKeys(rules) == $0.record.shard } ?? true }

    /// Replies with an error unless the command may use any key. It names none, so it is neither bounced nor parked.
    package func refusesWithoutAllKeys() -> Bool {
        guard let shard, clusterVersion >= .wholeKeyspaceCheck, !hasAllKeys || shard.isChanging || heldLocks != nil else {
            return false
        }
        reply.error("ERR this command needs one shard that has all keys, none of them locked or moving; nothing was executed")
        return true
    }
}

extension Command {
    /// The indexes of the keys or shard channels that decide which shard executes the command.
    package func routingKeys(in arguments: Arguments) -> [Int] {
        if case .keys = placement, definition.keys.count == 1, !definition.keys[0].flags.contains(.notKey),
            let step = definition.keys[0].stepThroughAllArguments
        {
            return (0..<(arguments.count + step - 2) / step).map { 1 + $0 * step }
        }
        return switch placement {
        case .firstKey: [1]
        case .shardChannels: Array(1..<arguments.count)
        // The DEBUG subcommands have no key specifications.
        case .keys where definition.keys.isEmpty: Array(2..<arguments.count)
        case .keys, .watch: keysToAuthorize(in: arguments).map(\.index).filter { $0 < arguments.count }
        default: []
        }
    }
}
