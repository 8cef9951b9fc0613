import Base
import Consensus
import Database

/// The masters, replicas and slots that a node announces to one Redis Cluster client (docs/guides/sentinel-and-cluster.md).
///
/// The map always covers all slots, because some libraries refuse to start otherwise. A shard that is down keeps its last known
/// address, so that a client's SCAN or FLUSHALL fails rather than leave the shard out. If no address is known, this node
/// announces the shard's slots as its own, and answers CLUSTERDOWN or MOVED for them.
struct ClusterMap {
    /// A master and its replicas.
    struct Group {
        let shard: ShardID
        var slots: [Range<Int>]
        /// The master is the first. Never empty.
        let nodes: [NodeView.ServingNode]
        let epoch: UInt64
        /// This node has a link to none of the shard's nodes.
        var hasFailed: Bool = false
        /// The shard takes commands, as far as this node knows.
        let isAvailable: Bool
    }

    /// In order of shard, but those that have failed come last: libraries send their first commands to the first master.
    private(set) var groups: [Group] = []
    /// The error for a client that asks for the map, or nil.
    private(set) var refusal: String?

    private static let noLeader: String = ErrorText.noLeaderForSlotMap

    init(_ node: NodeView, for connection: ClientConnection) {
        let shards: [ShardSummary] = node.shards
        var own: [NodeView.ServingNode] = node.servingNodes(on: node.clusterListener(for: connection), for: connection)
        if own.isEmpty || !shards.contains(where: \.isAvailable) { refusal = ClusterMap.noLeader }
        if shards.count > 1 && !own.contains(where: { $0.id == node.id }) {
            refusal =
                "ERR a sharded cluster serves Cluster clients only on its cluster ports, and this node has none that the client can "
                + "reach: start every node with --cluster-listen, or use a standalone client"
            return
        }
        if own.isEmpty { return }
        var ownSlots: [Range<Int>] = []
        var announcesOthers: Bool = false
        for shard in shards {
            if let group = ClusterMap.group(of: shard, node, for: connection) {
                groups.append(group)
                continue
            }
            if shard.shard != node.ownShard && shard.slots.isEmpty { continue }
            ownSlots += shard.slots.ranges
            announcesOthers = announcesOthers || shard.shard != node.ownShard
            // A node that has just started is about to learn the address. A client would keep the incomplete map for long.
            if shard.shard != node.ownShard && shard.isAvailable && !shard.members.contains(where: \.isLinked) {
                refusal = ErrorText.noLink(to: shard.shard)
            }
        }
        // Only this node knows that it announces another shard's slots, so it lists itself as the master.
        if announcesOthers { own = own.filter { $0.id == node.id } + own.filter { $0.id != node.id } }
        groups.append(
            Group(
                shard: node.ownShard, slots: ownSlots, nodes: own, epoch: node.epoch(of: node.ownShard),
                isAvailable: !node.replica.isRefusingCommands))
        groups = groups.ordered { ($0.hasFailed ? 1 : 0, $0.shard) < ($1.hasFailed ? 1 : 0, $1.shard) }
    }

    /// Nil for this node's own shard, and if no address is known.
    private static func group(of shard: ShardSummary, _ node: NodeView, for connection: ClientConnection) -> Group? {
        guard shard.shard != node.ownShard, let known = node.shardLinks?.shards[shard.shard.rawValue] else { return nil }
        let ports: [ShardLinks.Shard.Port] = known.clusterPorts(node.addresses(in: shard.shard), for: connection)
        guard let master = ports.first else { return nil }
        let hasFailed: Bool = master.node.status == nil
        let nodes: [NodeView.ServingNode] = ([master] + ports.dropFirst().filter { $0.node.status?.role.serves == true }).map {
            NodeView.ServingNode(id: $0.node.id, address: $0.address, offset: $0.node.status?.appliedIndex)
        }
        return Group(
            shard: shard.shard, slots: shard.slots.ranges, nodes: nodes, epoch: node.epoch(of: shard.shard), hasFailed: hasFailed,
            isAvailable: shard.isAvailable)
    }
}

extension ShardLinks.Shard {
    typealias Port = (node: RemoteNode, address: ClientAddress)

    /// The cluster ports that the client can reach, best first: the leader, nodes that serve, other linked nodes, and the rest.
    func clusterPorts(_ book: AddressBook, for connection: ClientConnection) -> [Port] {
        func rank(_ node: RemoteNode) -> Int { node === leader ? 0 : node.status.map { $0.role.serves ? 1 : 2 } ?? 3 }
        return nodes.ordered { (rank($0), $0.id) < (rank($1), $1.id) }.compactMap { node in
            book.address(of: node.id, on: .cluster, for: connection).map { (node, $0) }
        }
    }
}

extension NodeView {
    /// The listener to which a Cluster client is sent. An ordinary port answers for all shards, so a client that adds up the replies
    /// of all masters would count each key several times there.
    fileprivate func clusterListener(for connection: ClientConnection) -> ClientListener {
        context.topology.slots.shardCount == 1 ? connection.listener.dataListener : .cluster
    }

    /// A shard's configuration epoch. As in Redis Cluster, it grows with every failover and no two masters have the same.
    func epoch(of shard: ShardID) -> UInt64 {
        let term: Term = shard == ownShard ? replica.raft.term : shardLinks?.shards[shard.rawValue].term ?? .zero
        return term.rawValue &* UInt64(shardLinks == nil ? 1 : ShardID.countMax) &+ UInt64(shard.rawValue)
    }
}
