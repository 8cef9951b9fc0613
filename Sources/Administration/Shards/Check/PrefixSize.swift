import Client
import Database
import RESP

/// The stored keys that have one `KeyPrefix`, from KV.SHARD PREFIXES.
package struct PrefixSize: Sendable {
    /// Further patterns count as `KeyPrefix.any`. Whole names may take only half of the places.
    private static let countMax: Int = 4096

    package let pattern: [UInt8]
    package var keys: Int
    package var bytes: Int
    package var largestBytes: Int
    /// The keys that have neither a hash tag nor a rule that pins them.
    package var untaggedKeys: Int
    /// A few keys like `prefix:{name}` that go with a key `name`.
    package var companions: [[UInt8]] = []

    package init(pattern: [UInt8], keys: Int, bytes: Int, largestBytes: Int, untaggedKeys: Int) {
        self.pattern = pattern
        self.keys = keys
        self.bytes = bytes
        self.largestBytes = largestBytes
        self.untaggedKeys = untaggedKeys
    }

    private init?(_ reply: Reply) {
        guard let parts = reply.elements, parts.count >= 6, case .bulk(let pattern) = parts[0],
            case .bulk(let companion) = parts[5]
        else { return nil }
        let numbers: [Int] = parts[1...4].compactMap {
            if case .integer(let number) = $0, number >= 0 { Int(number) } else { nil }
        }
        if numbers.count < 4 { return nil }
        self.init(pattern: pattern, keys: numbers[0], bytes: numbers[1], largestBytes: numbers[2], untaggedKeys: numbers[3])
        if !companion.isEmpty { companions = [companion] }
    }

    /// Those of all shards, the largest first.
    static func all(in shards: [ShardProgress], _ service: ShardService, rules: PlacementRules, isShown: Bool) throws(Failure)
        -> [PrefixSize]
    {
        let unexpected: Failure = Failure("unexpected reply to KV.SHARD PREFIXES; the server may run another kvd version")
        var bar: ProgressBar = ProgressBar("prefixes", isWanted: isShown)
        defer { bar.clear() }
        var (sizes, counted): ([[UInt8]: PrefixSize], Int) = ([:], 0)
        for shard in shards where !shard.slots.isEmpty {
            var cursor: Int64 = 0
            repeat {
                let parts: [Reply] = try service.ask(shard.shard, ["KV.SHARD", "PREFIXES", "\(cursor)"]).elements ?? []
                guard parts.count == 2, case .integer(let next) = parts[0], let list = parts[1].elements else { throw unexpected }
                for element in list {
                    guard let size = PrefixSize(element) else { throw unexpected }
                    let places: Int = countMax / (size.pattern.last == KeyPrefix.any.last ? 1 : 2)
                    let pattern: [UInt8] = sizes.count < places || sizes[size.pattern] != nil ? size.pattern : KeyPrefix.any
                    sizes[pattern, default: PrefixSize(pattern: pattern, keys: 0, bytes: 0, largestBytes: 0, untaggedKeys: 0)]
                        .add(size, rules)
                    counted += size.keys
                }
                cursor = next
                bar.show(counted, of: shards.reduce(0) { $0 + $1.keys }, keys: counted)
            } while cursor != 0
        }
        return sizes.values.sorted {
            $0.bytes != $1.bytes ? $0.bytes > $1.bytes : $0.pattern.lexicographicallyPrecedes($1.pattern)
        }
    }

    private mutating func add(_ other: PrefixSize, _ rules: PlacementRules) {
        keys += other.keys
        bytes += other.bytes
        untaggedKeys += other.untaggedKeys
        largestBytes = max(largestBytes, other.largestBytes)
        for key in other.companions where companions.count < (PrefixSize.pair(key).isTogether(under: rules) ? 4 : 8) {
            companions.append(key)
        }
    }

    /// A companion, and the key that its hash tag names.
    static func pair(_ companion: [UInt8]) -> KeyGroup {
        var group: KeyGroup = KeyGroup(.transaction, command: "")
        group.keys = [companion.withView { KeySlot.tag(of: $0).array }, companion]
        return group
    }
}
