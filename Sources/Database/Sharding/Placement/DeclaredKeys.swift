import Base
import RESP

/// The keys that the running script may use in a sharded cluster: those that it declares and, if they all have one hash tag, all keys
/// with that tag. The rule does not depend on where the keys are, so it doesn't change with the number of shards.
struct DeclaredKeys {
    /// The hashes of the names, sorted; empty if `tag` is set.
    private var names: [UInt64] = []
    private var tag: UInt64?

    /// - Parameter allowsTag: false if the keys are copies from other shards, where the rest of their tag has stayed.
    mutating func set(_ arguments: Arguments.Views, _ range: Range<Int>, allowsTag: Bool, _ execution: Execution) {
        names.removeAll(keepingCapacity: true)
        tag = range.isEmpty || !allowsTag ? nil : LockSet.tag(of: arguments[range.lowerBound], execution)
        if tag != nil && range.dropFirst().allSatisfy({ LockSet.tag(of: arguments[$0], execution) == tag }) { return }
        (names, tag) = (range.map { hash(arguments[$0], seed: execution.seed) }.ordered(), nil)
    }

    func contains(_ key: ByteView, _ execution: Execution) -> Bool {
        if let tag { return LockSet.tag(of: key, execution) == tag }
        let name: UInt64 = hash(key, seed: execution.seed)
        var (low, high): (Int, Int) = (0, names.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if names[middle] < name { low = middle + 1 } else { high = middle }
        }
        return low < names.count && names[low] == name
    }
}

// The errors are not CROSSSLOT, which promises that nothing was executed: a script may have written before.
extension Execution {
    /// Call when a script begins, with the number of keys that follow its count in `arguments`.
    package func noteDeclaredKeys(_ count: Int) {
        guard let shard else { return }
        shard.declaredKeys.set(arguments, 3..<3 + count, allowsTag: shard.gathering == nil, self)
    }

    /// The error if the running script may not make this call in a sharded cluster; otherwise nil.
    package func refusalInShard(ofCall command: Command, _ arguments: Arguments) -> StaticString? {
        guard let shard, shard.record.slots.shardCount > 1 else { return nil }
        switch command.placement {
        case .anyShard, .publish: return nil
        case .firstKey where command.kind == .shardPublish && shard.gathering != nil:
            return "ERR a script with keys in several shards can't call SPUBLISH"
        case .firstKey, .keys:
            let isAllowed: Bool = command.routingKeys(in: arguments).allSatisfy {
                shard.declaredKeys.contains(arguments[$0], self)
                    && (shard.gathering != nil || shard.record.slots.owner(of: arguments[$0], rules) == shard.record.shard)
            }
            if isAllowed { return nil }
            if shard.gathering != nil {
                return "ERR across shards a script may only use the keys that it declares; pass every key in KEYS"
            }
            return """
                ERR in a sharded cluster a script may only use the keys that it declares or, if those all have one hash tag, \
                other keys with that tag; pass every key in KEYS
                """
        default: return "ERR in a sharded cluster a script can't call a command that involves other shards"
        }
    }

    /// For SORT: replies with an error if a pattern may name keys that lack the hash tag of the sorted key.
    package func refusesSortPattern(_ pattern: ByteView, of option: StaticString) -> Bool {
        guard let record = shard?.record, record.slots.shardCount > 1, let star = pattern.firstIndex(of: UInt8(ascii: "*")) else {
            return false
        }
        let prefix: ByteView = pattern.slice(0, star)
        let tag: ByteView = KeySlot.tag(of: prefix)
        if tag.count == prefix.count || !tag.equals(KeySlot.tag(of: arguments[1])) {
            reply.error(text: "ERR in a sharded cluster, the \(option) pattern of SORT needs the key's hash tag before its '*'")
            return true
        }
        if record.slots.owner(of: arguments[1], rules) == record.shard { return false }
        reply.error(text: "ERR across shards, SORT with a \(option) pattern must sort the first key of its transaction or script")
        return true
    }
}
