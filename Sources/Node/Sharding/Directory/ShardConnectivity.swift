import Base
import Database

/// How well a node is linked to the other shards (docs/decisions/0073-broken-links-between-shards.md). More is better.
struct ShardConnectivity: Comparable {
    /// The leaders of lower shards that it reaches. If both shards counted the other's leader, they could evade each other forever.
    var leaders: UInt64 = 0
    /// The members of all other shards that it reaches.
    var nodes: UInt64 = 0

    static func < (a: ShardConnectivity, b: ShardConnectivity) -> Bool { (a.leaders, a.nodes) < (b.leaders, b.nodes) }

    func encode(into output: ByteBuffer) {
        output.append(variable: leaders)
        output.append(variable: nodes)
    }
}

extension ShardConnectivity {
    /// Nil without other shards, and while the node has yet to try one of their members.
    init?(_ links: ShardLinks, _ state: ShardState?) {
        guard let state, state.record.slots.shardCount > 1 else { return nil }
        self.init()
        for shard in state.record.slots.shards {
            if shard < state.record.shard && links[shard].leader != nil { leaders += 1 }
            for member in state.members(of: shard)?.members ?? [] {
                guard let node = links[member.id], node.peer.incarnation.rawValue > 0 || !node.peer.lastFailure.isEmpty else {
                    return nil
                }
                if node.status != nil { nodes += 1 }
            }
        }
    }

    init?(_ reader: inout ByteReader) {
        guard let leaders = reader.variable(), let nodes = reader.variable() else { return nil }
        self.init(leaders: leaders, nodes: nodes)
    }
}
