import Base
import Client
import Database

/// The shards of a cluster. An unsharded cluster has one, whatever its node IDs are.
extension ClusterFile {
    var shards: [ShardID] { (0..<(shardCount ?? 1)).map { ShardID($0) } }

    /// The shards that certainly belong to the cluster.
    var settledShards: [ShardID] { shards.dropLast(isLastShardPending ? 1 : 0) }

    func shard(ofNode id: Int) -> ShardID { shardCount == nil ? .first : ShardID(ofNode: id) }

    func nodes(in shard: ShardID) -> [Node] { nodes.filter { self.shard(ofNode: $0.id) == shard } }

    /// The nodes of one shard or of all, in the order in which to try them: a silent node costs a timeout.
    func candidates(in shard: ShardID? = nil) -> [Node] {
        let all: [Node] = shard.map(nodes(in:)) ?? nodes
        return all.filter { !suspects.contains($0.id) } + all.filter { suspects.contains($0.id) }
    }

    /// The options that tell a node about the other nodes. A node that was not added with its shard keeps the options that the
    /// cluster was created with, apart from removed shards.
    package func peerOptions(of node: Node) -> [String] {
        let founders: Int = firstAddedShard ?? shards.count
        let isAdded: Bool = shard(ofNode: node.id).rawValue >= founders
        let peers: [Node] = nodes.filter { isAdded || shard(ofNode: $0.id).rawValue < founders }
        return ["--peers", peers.map { "\($0.id)=\($0.peer)" }.joined(separator: ",")]
            + (isAdded ? ["--new-shard"] : founders > 1 ? ["--shards", "\(founders)"] : [])
    }

    /// Begins a pending shard without nodes.
    package mutating func appendShard() {
        for index in nodes.indices { nodes[index].storedPortOffset = nodes[index].portOffset }
        (firstAddedShard, shardCount, isLastShardPending) = (firstAddedShard ?? shards.count, shards.count + 1, true)
    }

    /// Adds a node to the last shard.
    package mutating func appendNode(client: Address, peer: Address, directory: (_ id: Int) -> String) {
        let shard: ShardID = ShardID(shards.count - 1)
        let (id, offset): (Int, Int?) = (Int(shard.node(nodes(in: shard).count + 1).rawValue), nodes.map(\.portOffset).max())
        nodes.append(Node(id: id, client: client, peer: peer, directory: directory(id), storedPortOffset: (offset ?? 0) + 1))
    }

    /// With one shard left, the file is that of an unsharded cluster again.
    package mutating func removeLastShard() {
        let count: Int = shards.count - 1
        nodes.removeAll { ShardID(ofNode: $0.id).rawValue == count }
        (shardCount, isLastShardPending) = (count > 1 ? count : nil, false)
        if firstAddedShard == count { firstAddedShard = nil }
        for index in nodes.indices where count == 1 { nodes[index].storedPortOffset = nil }
    }

    /// - Parameters:
    ///   - feature: what the caller is about to use, for the message.
    ///   - alternative: the command to use instead.
    package func requireUnsharded(for feature: String, use alternative: String) throws(Failure) {
        if shardCount != nil { throw .unsupportedWithShards(feature, use: alternative) }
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
                "the cluster in '\(path)' has \(counted(shards.count, "shard")), not \(count). Omit --shards to start it, "
                    + "then use 'kvctl cluster add-shard' or 'remove-shard'")
        }
        guard let count = request.nodes, let shard = shards.first(where: { nodes(in: $0).count != count }) else { return }
        let size: String = "the cluster in '\(path)' has \(counted(nodes(in: shard).count, "node")), not \(count)"
        let advice: String = "Omit --nodes to start it. For a cluster of another size, pass a new --data directory"
        throw .usage(
            shardCount == nil
                ? "\(size). \(advice), or run 'kvctl snapshot restore --nodes \(count)'" : "shard \(shard) of \(size). \(advice)")
    }
}

extension ShardID {
    /// The shard of a node of a sharded cluster.
    init(ofNode id: Int) { self = NodeID(UInt32(clamping: id)).shard }
}

/// Whether a node of a sharded cluster may have this ID.
func isNode(_ id: Int, ofShards count: Int) -> Bool { SlotMap(shardCount: count).admits(NodeID(UInt32(clamping: id))) }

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

    /// - Parameter count: the number of shards; nil for an unsharded cluster.
    /// - Throws: a usage failure unless the command line names exactly one existing shard.
    package func shard(of count: Int?) throws(Failure) -> ShardID {
        guard let count else {
            if (number ?? 0) == 0 { return .first }
            throw .usage("the cluster is not sharded, or this user may not run KV.SHARDS; omit --shard, or grant +kv.shards")
        }
        let range: String = "the cluster has the shards 0 to \(count - 1)"
        if let node {
            guard isNode(node, ofShards: count) else { throw .usage("there is no node \(node): \(range)") }
            let shard: ShardID = ShardID(ofNode: node)
            if let number, number != shard.rawValue { throw .usage("node \(node) is in shard \(shard), not \(number)") }
            return shard
        }
        guard let number else { throw .usage("\(range); choose one with --shard") }
        guard (0..<count).contains(number) else { throw .usage("there is no shard \(number): \(range)") }
        return ShardID(number)
    }
}
