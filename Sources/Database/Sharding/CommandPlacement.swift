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

    init(of fullName: String, _ definition: CommandDefinition) {
        switch fullName {
        case "kv.once": self = .wrapped
        case "watch": self = .watch
        case "unwatch": self = .unwatch
        case "publish": self = .publish
        case "subscribe", "unsubscribe", "psubscribe", "punsubscribe", "kv.subscribe", "pubsub|channels", "pubsub|numpat",
            "pubsub|numsub":
            self = .channels
        case "ssubscribe", "sunsubscribe": self = .shardChannels
        case "client|unblock": self = .blockedClient
        case "cluster|countkeysinslot", "cluster|getkeysinslot": self = .slot
        case "acl|setuser", "acl|deluser", "function|load", "function|delete", "function|flush", "function|restore",
            "script|load",
            "script|flush", "kv.set-parameter":
            self = .setting
        case "dbsize", "keys", "randomkey", "scan", "flushall", "flushdb", "swapdb", "pubsub|shardchannels", "pubsub|shardnumsub",
            "debug|set-active-expire":
            self = .allShards
        case "debug|populate", "debug|digest", "kv.import|begin", "kv.import|apply", "kv.import|end",
            "kv.snapshot|log":
            self = .unsupported
        case "debug|object", "debug|digest-value": self = .keys
        default:
            guard definition.body != nil, let first = definition.keys.first else {
                self = .anyShard
                return
            }
            let isFirstOnly: Bool = first.begin == .index(1) && first.find == .range(last: 0, step: 1, limit: 0)
            self = isFirstOnly && definition.keys.count == 1 ? .firstKey : .keys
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
