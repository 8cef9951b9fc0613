/// A set of shards that needs neither hashing nor an allocation.
package struct ShardSet {
    private var words: SIMD4<UInt64> = .zero

    package init() {}

    package mutating func insert(_ shard: ShardID) { words[shard.rawValue >> 6] |= 1 << UInt64(shard.rawValue & 63) }

    /// In ascending order.
    package var shards: [ShardID] {
        var shards: [ShardID] = []
        shards.reserveCapacity(words.indices.reduce(0) { $0 + words[$1].nonzeroBitCount })
        for position in words.indices {
            var rest: UInt64 = words[position]
            while rest != 0 {
                shards.append(ShardID(position << 6 + rest.trailingZeroBitCount))
                rest &= rest - 1
            }
        }
        return shards
    }
}
