import Base
import RESP

/// Which shard executes a command.
package enum CommandPlacement: UInt8, Sendable {
    /// It needs no particular shard.
    case anyShard
    /// The owner of its only key, which is its first argument.
    case firstKey
    /// The owner of all its keys, if it has any (`Command.routingKeys`).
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
        case "dbsize", "keys", "randomkey", "scan", "flushall", "flushdb", "pubsub|shardchannels", "pubsub|shardnumsub",
            "debug|set-active-expire":
            self = .allShards
        case "swapdb", "debug|populate", "debug|digest", "kv.import|begin", "kv.import|apply", "kv.import|end",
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

// What a script or a SORT pattern may reach depends on hash tags only. So it doesn't change with the number of shards.
// The errors are not CROSSSLOT, which promises that nothing was executed: a script may have written before.
extension Execution {
    /// Call when a script begins, with the number of keys that follow its count in `arguments`.
    package func noteDeclaredKeys(_ count: Int) {
        guard let shard else { return }
        shard.declaredTags.removeAll(keepingCapacity: true)
        for index in 3..<3 + count { shard.declaredTags.append(hash(KeySlot.tag(of: arguments[index]), seed: seed)) }
        if count > 1 { shard.declaredTags = shard.declaredTags.ordered() }
    }

    /// The error if the running script may not make this call in a sharded cluster; otherwise nil.
    package func refusalInShard(ofCall command: Command, _ arguments: Arguments) -> StaticString? {
        guard let shard else { return nil }
        switch command.placement {
        case .anyShard, .publish: return nil
        case .firstKey, .keys:
            if command.routingKeys(in: arguments).allSatisfy({ isDeclared(arguments[$0], in: shard) }) { return nil }
            return """
                ERR in a sharded cluster a script may only use the keys that it declares, and keys with the hash tag of a \
                declared key
                """
        default: return "ERR in a sharded cluster a script can't call a command that involves other shards"
        }
    }

    private func isDeclared(_ key: ByteView, in shard: ShardState) -> Bool {
        let tag: UInt64 = hash(KeySlot.tag(of: key), seed: seed)
        var (low, high): (Int, Int) = (0, shard.declaredTags.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if shard.declaredTags[middle] < tag { low = middle + 1 } else { high = middle }
        }
        return low < shard.declaredTags.count && shard.declaredTags[low] == tag
            && shard.record.slots.owner(of: key) == shard.record.shard
    }

    /// For SORT: replies with an error if a pattern may name keys that lack the hash tag of the sorted key.
    package func refusesSortPattern(_ pattern: ByteView, of option: StaticString) -> Bool {
        guard shard != nil, let star = pattern.firstIndex(of: UInt8(ascii: "*")) else { return false }
        let prefix: ByteView = pattern.slice(0, star)
        let tag: ByteView = KeySlot.tag(of: prefix)
        if tag.count < prefix.count && tag.equals(KeySlot.tag(of: arguments[1])) { return false }
        reply.error(text: "ERR in a sharded cluster, the \(option) pattern of SORT needs the key's hash tag before its '*'")
        return true
    }
}
