import Base
import Database

/// Decides whether a hello from another shard comes from that shard as this node knows it, and may replace the link that its sender's
/// id has.
struct ShardAdmission {
    let links: ShardLinks
    let replica: Replica
    let now: Instant

    static func formerShardText(_ node: NodeID) -> String {
        "node \(node) has the data of another shard \(node.shard) than this cluster's, such as one that was removed or replaced: "
            + "stop it, or start it with the right data directory"
    }

    /// Nil if the hello is fine. A shard that has only lost its data gets its links, so that both sides can report that.
    func rejectionReason(_ hello: PeerHello) -> String? {
        let (shard, stored): (ShardID, UInt64?) = (hello.sender.shard, storedIdentity(of: hello.sender.shard))
        let identity: UInt64 = hello.shard?.identity ?? 0
        if let claim = hello.shard, identity != 0, identity != stored {
            let isKnownAlive: Bool = stored != nil && links[shard].nodes.contains { $0.status?.role.identity == stored }
            if isFormer(claim, of: shard) || isKnownAlive && claim.generation <= max(1, generation(of: shard)) {
                return ShardAdmission.formerShardText(hello.sender)
            }
        }
        guard let node = links[hello.sender], let link = node.link, node.peer.incarnation != hello.incarnation,
            !hasMissedKeepalive(link)
        else { return nil }
        let isExpected: Bool = identity != 0 && identity == stored ?? node.status?.role.identity
        if isUseless(node) && (isExpected || identity == 0 || stored == nil) { return nil }
        return "node \(hello.sender) is already connected, as incarnation \(node.peer.incarnation) at \(link.address): "
            + "two processes have the same id, unless the first has just exited"
    }

    /// Whether the hello's shard was removed, or has a successor.
    func isFormer(_ claim: ShardHello, of shard: ShardID) -> Bool {
        guard let own = replica.shardState?.record, claim.generation > 0, claim.identity != storedIdentity(of: shard) else {
            return false
        }
        let isRemoved: Bool = shard.rawValue >= own.slots.shardCount
        return claim.generation < generation(of: shard) || isRemoved && claim.generation == generation(of: shard)
    }

    /// Its node may then have restarted.
    private func hasMissedKeepalive(_ link: PeerLink) -> Bool {
        (now - link.heardAt).rawValue >= link.statusPeriod.time.rawValue * 4 / 3
    }

    private func storedIdentity(of shard: ShardID) -> UInt64? { replica.shardState?.members(of: shard)?.identity }

    /// That of the last shard that had this number; 0 if it is unknown.
    private func generation(of shard: ShardID) -> UInt64 {
        replica.machine.lastApplied(of: shard.sender)?.incarnation.rawValue ?? 0
    }

    /// Whether the node is ignored, or is neither in the cluster nor waiting to be added.
    private func isUseless(_ node: RemoteNode) -> Bool {
        guard let role = node.status?.role else { return node.isIgnored }
        return !links.isInCluster(node) && role.identity != 0 && role.status != .candidate
    }
}
