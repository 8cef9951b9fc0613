import Base

/// The number of a shard: one Raft group that owns some of the hash slots.
package struct ShardID: Hashable, Comparable, Sendable, CustomStringConvertible {
    package static let countMax: Int = 250
    /// The shard that decides on settings and holds the pub/sub channels. An unsharded cluster is this shard.
    package static let first: ShardID = ShardID(0)
    /// Shard 2 has the node ids from 20,001.
    package static let nodeStride: UInt32 = 10_000

    package let rawValue: Int

    package init(_ rawValue: Int) { self.rawValue = rawValue }

    /// The id of the shard's `number`th node, counted from 1.
    package func node(_ number: Int) -> NodeID { NodeID(UInt32(rawValue) * ShardID.nodeStride + UInt32(number)) }

    /// The id under which this shard's messages are numbered in other shards' logs. No node has it.
    package var sender: NodeID { node(Int(ShardID.nodeStride) - 1) }

    package var description: String { "\(rawValue)" }
    package static func < (a: ShardID, b: ShardID) -> Bool { a.rawValue < b.rawValue }
}

extension NodeID {
    /// The shard that this id belongs to. It is meaningless in an unsharded cluster, whose nodes may have any ids.
    package var shard: ShardID { ShardID(Int(rawValue / ShardID.nodeStride)) }
}
