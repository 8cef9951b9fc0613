import Base
import Client
import Database

/// The shards of a cluster. An unsharded cluster has one, whatever its node IDs are.
extension ClusterFile {
    var shards: [ShardID] { slots?.shards ?? [.first] }

    func shard(ofNode id: Int) -> ShardID { slots == nil ? .first : ShardID(ofNode: id) }

    func nodes(in shard: ShardID) -> [Node] { nodes.filter { self.shard(ofNode: $0.id) == shard } }

    /// - Parameters:
    ///   - feature: what the caller is about to use, for the message.
    ///   - alternative: the command to use instead.
    package func requireUnsharded(for feature: String, use alternative: String) throws(Failure) {
        if slots != nil { throw .unsupportedWithShards(feature, use: alternative) }
    }

    /// The distance between the default port ranges: the node count, rounded up to hundreds with room for added nodes.
    static func portRangeWidth(nodes count: Int) -> Int { (count + 109) / 100 * 100 }

    /// The first port of the next range after the one that starts at `port`, skipping the ranges that start at `others`.
    static func portRange(after port: Int, nodes count: Int, avoiding others: [Int?]) -> Int {
        let width: Int = portRangeWidth(nodes: count)
        var first: Int = port + width
        while others.compactMap({ $0 }).contains(where: { abs($0 - first) < width }) { first += width }
        return first
    }

    /// - Throws: a usage failure if the request names another number of shards or nodes than this cluster has.
    package func requireSize(of request: Request, in path: String) throws(Failure) {
        if let count = request.shards, count != shards.count {
            throw .usage(
                "the cluster in '\(path)' has \(counted(shards.count, "shard")), not \(count), and that number can't be changed. "
                    + "Omit --shards to start it, or pass a new --data directory; 'kvctl export' and 'import' copy the keys")
        }
        guard let count = request.nodes, let shard = shards.first(where: { nodes(in: $0).count != count }) else { return }
        let size: String = "the cluster in '\(path)' has \(counted(nodes(in: shard).count, "node")), not \(count)"
        let advice: String = "Omit --nodes to start it. For a cluster of another size, pass a new --data directory"
        throw .usage(
            slots == nil
                ? "\(size). \(advice), or run 'kvctl snapshot restore --nodes \(count)'" : "shard \(shard) of \(size). \(advice)")
    }
}

extension ShardID {
    /// The shard of a node of a sharded cluster.
    init(ofNode id: Int) { self = NodeID(UInt32(clamping: id)).shard }
}

extension SlotMap {
    func admits(id: Int) -> Bool { admits(NodeID(UInt32(clamping: id))) }
}

extension Failure {
    static func unsupportedWithShards(_ feature: String, use alternative: String) -> Failure {
        Failure(
            "a sharded cluster does not support '\(feature)' yet, and nothing was changed; use 'kvctl \(alternative)' instead")
    }
}

/// The shard that a command on one Raft group is meant for.
package struct ShardChoice {
    /// The value of `--shard`.
    let number: Int?
    /// The node that the command names.
    let node: Int?

    package init(number: Int?, node: Int?) { (self.number, self.node) = (number, node) }

    /// - Parameter slots: nil for an unsharded cluster.
    /// - Throws: a usage failure unless the command line names exactly one existing shard.
    package func shard(in slots: SlotMap?) throws(Failure) -> ShardID {
        guard let slots else {
            if (number ?? 0) == 0 { return .first }
            throw .usage("the cluster is not sharded, or this user may not run KV.SHARDS; omit --shard, or grant +kv.shards")
        }
        let range: String = "the cluster has the shards 0 to \(slots.shardCount - 1)"
        if let node {
            guard slots.admits(id: node) else { throw .usage("there is no node \(node): \(range)") }
            let shard: ShardID = ShardID(ofNode: node)
            if let number, number != shard.rawValue { throw .usage("node \(node) is in shard \(shard), not \(number)") }
            return shard
        }
        guard let number else { throw .usage("\(range); choose one with --shard") }
        guard (0..<slots.shardCount).contains(number) else { throw .usage("there is no shard \(number): \(range)") }
        return ShardID(number)
    }
}
