import Base
import Database

/// Another shard whose leader does not answer this node.
struct UnreachableShard {
    let shard: ShardID
    let since: Instant
    /// How many of its nodes this one has links to.
    let nodes: Int
    let reason: String
}

extension ShardLinks.Shard {
    /// Why this node can't use each of the shard's nodes that it has no link to.
    var failures: [String] {
        nodes.filter { $0.link == nil }.map { node in
            "no link to node \(node.id)\(node.peer.address.isEmpty ? "" : " at \(node.peer.address)")"
                + (node.peer.lastFailure.isEmpty ? "" : ": \(node.peer.lastFailure)")
        }
    }
}

extension NodeView {
    var unreachableShards: [UnreachableShard] {
        endpoints.sessions.compactMap { (session: ShardSession) -> UnreachableShard? in
            guard let since = session.unavailableSince, let known = shardLinks?.shards[session.shard.rawValue] else { return nil }
            let failures: String = known.failures.prefix(3).joined(separator: "; ")
            let fallback: String = known.leader.map { "its leader \($0.id) has not answered" } ?? "its nodes have no leader"
            return UnreachableShard(
                shard: session.shard, since: since, nodes: known.nodes.count { $0.link != nil },
                reason: known.problem ?? (failures.isEmpty || known.leader != nil ? fallback : failures))
        }
    }
}
