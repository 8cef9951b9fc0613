import Base
import Database
import Node

/// What one incarnation of a node has known of the shards, and when. All times are those of its turns, on its own clock.
/// Something counts for a turn if it held before or after it.
struct ContactRecord {
    private struct Shard {
        /// Nil while its leader answers, or the node doesn't know the shard.
        var detachedSince: Instant?
        var wasReached: Bool = false
        var detachedAt: Instant?
        /// It had been detached for the grace period, had never been reached, or was removed.
        var outAt: Instant?
    }

    private var shards: [Shard]
    private var contacts: [ShardContact] = []
    private var ownVersion: ClusterVersion = .newest
    /// By the number of a cluster version: the last turn in which it was the node's own, and the lowest that it knew of any shard.
    private var ownAt: [Instant?] = Array(repeating: nil, count: Int(ClusterVersion.newest.rawValue) + 1)
    private var lowestAt: [Instant?] = Array(repeating: nil, count: Int(ClusterVersion.newest.rawValue) + 1)

    init(shardCount: Int) { shards = Array(repeating: Shard(), count: shardCount) }

    mutating func observe(_ node: Node, at now: Instant, grace: Nanoseconds) {
        note(at: now, grace: grace)
        let current: [ShardContact] = shards.count > 1 ? node.shardContacts : []
        if current == contacts && max(node.machine.clusterVersion, .floor) == ownVersion { return }
        for old in contacts where !current.contains(where: { $0.shard == old.shard }) {
            shards[old.shard.rawValue] = Shard(detachedAt: now, outAt: now)
        }
        for contact in current {
            let number: Int = contact.shard.rawValue
            shards[number].detachedSince = contact.isAttached ? nil : shards[number].detachedSince ?? now
            if contact.isAttached { shards[number].wasReached = true }
        }
        contacts = current
        ownVersion = max(node.machine.clusterVersion, .floor)
        note(at: now, grace: grace)
    }

    private mutating func note(at now: Instant, grace: Nanoseconds) {
        var lowest: ClusterVersion = ownVersion
        for contact in contacts {
            let number: Int = contact.shard.rawValue
            lowest = min(lowest, contact.version)
            guard let since = shards[number].detachedSince else { continue }
            shards[number].detachedAt = now
            if now - since >= grace || !shards[number].wasReached { shards[number].outAt = now }
        }
        ownAt[Int(ownVersion.rawValue)] = now
        lowestAt[Int(lowest.rawValue)] = now
    }

    func wasDetached(from shard: Int, since: Instant) -> Bool {
        shard < shards.count && Self.held(shards[shard].detachedAt, since)
    }

    func wasDetached(since: Instant) -> Bool { shards.contains { Self.held($0.detachedAt, since) } }

    func wasOut(_ shard: Int, since: Instant) -> Bool { shard < shards.count && Self.held(shards[shard].outAt, since) }

    func hadOwnVersion(below version: ClusterVersion, since: Instant) -> Bool {
        ownAt.prefix(Int(version.rawValue)).contains { Self.held($0, since) }
    }

    func knewVersion(below version: ClusterVersion, since: Instant) -> Bool {
        lowestAt.prefix(Int(version.rawValue)).contains { Self.held($0, since) }
    }

    private static func held(_ last: Instant?, _ since: Instant) -> Bool { last.map { $0 >= since } ?? false }
}
