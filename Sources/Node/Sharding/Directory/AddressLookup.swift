import Base
import Database

/// Asks shard 0 for the addresses of the nodes that this one can't dial.
///
/// A restored state has no addresses, because the old cluster may still run there. And a shard that was added later is started with
/// only its own peers and those of shard 0.
struct AddressLookup {
    private let context: NodeContext
    private let replica: Replica
    private let links: ShardLinks

    init(_ context: NodeContext, _ replication: ReplicaComponents) {
        self.context = context
        replica = replication.replica
        links = replication.shardLinks
    }

    /// Call once for each round of keepalives.
    func ask() {
        guard let leader = links[ShardID.first].leader, let link = leader.link else { return }
        for shard in links.slots.shards where shard != .first && links[shard].nodes.contains(where: lacksAddress) {
            links.transport.send(.addressLookup, on: link) { $0.append(byte: UInt8(shard.rawValue)) }
        }
    }

    /// An earlier answer doesn't count, because it may be out of date.
    private func lacksAddress(_ node: RemoteNode) -> Bool {
        guard node.link == nil, let stored = replica.shardState?.members(of: node.id.shard) else { return false }
        return stored.members.contains { $0.id == node.id && $0.address.isEmpty }
            && !context.options.otherShards.contains { $0.id == node.id }
    }

    /// Returns false if the frame is malformed.
    func receive(_ payload: ByteView, from sender: RemoteNode, on link: PeerLink) -> Bool {
        if payload.count == 1 {
            let shard: ShardID? = links.slots.shards.first { $0.rawValue == Int(payload[0]) }
            guard let shard, let members = replica.shardState?.members(of: shard) else { return true }
            links.transport.send(.addressLookup, on: link) { members.encode(into: $0) }
            return true
        }
        guard sender.id.shard == .first, let answer = ShardMembers(payload) else { return false }
        for member in answer.members {
            if let node = links[member.id], lacksAddress(node) { links.setAddress(member.address, of: node) }
        }
        return true
    }
}
