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
    /// A sharded cluster does not have it.
    case unsupported

    init(_ definition: CommandDefinition) {
        switch definition.sharding {
        case .placed(let placement): self = placement
        case .gathered, .split, .splitValues: self = .keys
        case .allShards: self = .allShards
        }
    }

    // The synthesized operators would be generic calls from other modules.
    @inline(__always) package static func == (a: Self, b: Self) -> Bool {
        unsafeBitCast(a, to: UInt8.self) == unsafeBitCast(b, to: UInt8.self)
    }
}

extension Command {
    /// The indexes of the keys or shard channels that decide which shard executes the command.
    package func routingKeys(in arguments: Arguments) -> [Int] {
        switch placement {
        case .firstKey: [1]
        case .shardChannels: Array(1..<arguments.count)
        // The DEBUG subcommands have no key specifications.
        case .keys where definition.keys.isEmpty: Array(2..<arguments.count)
        case .keys, .watch: keysToAuthorize(in: arguments).map(\.index).filter { $0 < arguments.count }
        default: []
        }
    }
}
