/// Counts the keys that the target of a mirror evicts. No feed reports them, and a comparison misses those that it has already passed.
struct TargetEvictions {
    /// Since the first `update`.
    private(set) var total: Int = 0
    /// Since the last pass over all keys began. The target may still lack these.
    var unrepaired: Int = 0
    /// Nil if the target is Redis.
    private let cluster: CoracleEnd?
    /// A Coracle node counts only its own shard, so this has a node of each other shard that may evict keys.
    private var otherShards: [Int: MirrorLink] = [:]
    /// The last count of each server; nil before the first `update`.
    private var reported: [ObjectIdentifier: Int]?

    init(of cluster: CoracleEnd?) { self.cluster = cluster }

    /// - Parameter isExact: whether a follower must first apply the evictions that its shard has committed.
    mutating func update(from target: MirrorSide, isExact: Bool = false) throws(MirrorError) {
        try connectToOtherShards(of: target)
        var counts: [ObjectIdentifier: Int] = [:]
        for link in target.links + otherShards.values {
            if isExact && target.isCoracle { try link.ask("DBSIZE") }
            let count: Int = try link.evictionCount()
            counts[ObjectIdentifier(link)] = count
            // CONFIG RESETSTAT lowers the count.
            let added: Int = max(0, count - (reported?[ObjectIdentifier(link)] ?? count))
            total += added
            unrepaired += added
        }
        reported = counts
    }

    /// A cluster that never evicts needs no such links, and so no resync when one of those nodes fails.
    private mutating func connectToOtherShards(of target: MirrorSide) throws(MirrorError) {
        guard let cluster, target.kind == .coracle(isSharded: true) else { return }
        if try target.first.info("memory")["maxmemory_policy"] == "noeviction" { return }
        let own: Int = try target.first.info("sharding").number("shard_id")
        for (shard, members) in try CoracleEnd.shardsWithSlots(target.first) where shard != own && otherShards[shard] == nil {
            // Its evictions so far are unknown, so all keys have to be compared.
            if reported != nil { throw .interrupted("shard \(shard) of the target can now evict keys") }
            otherShards[shard] = try cluster.link(toShard: shard, members: members)
        }
    }
}

extension MirrorLink {
    /// The keys that the server has evicted since its start; 0 if it doesn't say.
    func evictionCount() throws(MirrorError) -> Int { ServerInfo(try attempt("INFO", "stats").text ?? "").number("evicted_keys") }
}
