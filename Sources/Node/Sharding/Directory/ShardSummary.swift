import Base
import Consensus
import Database

/// What this node knows about one shard, for operators and clients. An unsharded cluster has one.
struct ShardSummary {
    struct Member {
        let id: NodeID
        let peerAddress: String
        /// It is this node, or this node has a link to it.
        let isLinked: Bool
    }

    let shard: ShardID
    let slots: SlotSet
    let leader: NodeID?
    /// Whether this node takes commands for the shard's keys.
    let isAvailable: Bool
    /// In order of id.
    let members: [Member]
}

extension NodeView {
    var ownShard: ShardID { context.topology.isSharded ? id.shard : .first }

    /// All shards, in order.
    var shards: [ShardSummary] {
        let map: SlotMap = context.topology.slots
        return map.shards.map { shard in
            guard shard != ownShard, let known = shardLinks?.shards[shard.rawValue] else { return ownSummary(map) }
            let session: ShardSession? = endpoints.sessions.first { $0.shard == shard }
            // Configured peers are dialled while the shard is lost, even those that have left it.
            let stored: [NodeID]? = replica.shardState?.members(of: shard)?.members.map(\.id)
            return ShardSummary(
                shard: shard, slots: map.slots(of: shard), leader: known.leader?.id,
                isAvailable: session?.isRefusingCommands == false,
                members: known.nodes.filter { $0.link != nil || stored?.contains($0.id) ?? true }.map {
                    ShardSummary.Member(id: $0.id, peerAddress: $0.peer.address, isLinked: $0.status != nil)
                })
        }
    }

    private func ownSummary(_ map: SlotMap) -> ShardSummary {
        let members: [ShardSummary.Member] = replica.raft.configuration.members.ordered().map {
            ShardSummary.Member(
                id: $0, peerAddress: membership.address(of: $0), isLinked: $0 == id || transport.openLink(to: $0) != nil)
        }
        return ShardSummary(
            shard: ownShard, slots: map.slots(of: ownShard), leader: replica.raft.leader,
            isAvailable: !replica.isRefusingCommands,
            members: members)
    }

    /// The links to a shard's nodes.
    func transport(to shard: ShardID) -> ReadOnly<PeerTransport> {
        guard shard != ownShard, let shardLinks else { return transport }
        return ReadOnly(shardLinks.transport)
    }

    /// The addresses of a shard's nodes.
    func addresses(in shard: ShardID) -> AddressBook { AddressBook(context: context, transport: transport(to: shard)) }
}
