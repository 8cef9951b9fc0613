import Base
import Database

/// The endpoint of each shard. An unsharded node has only its own.
final class ShardEndpoints {
    let own: OwnShard
    private let context: NodeContext
    private let replica: Replica
    private let links: ShardLinks
    private let space: DiskSpace
    /// By shard; nil for this node's own.
    private var byShard: [ShardSession?] = []
    private(set) var sessions: [ShardSession] = []
    private(set) var unflushed: [ShardSession] = []

    init(_ context: NodeContext, _ own: OwnShard, _ replica: Replica, _ links: ShardLinks, _ space: DiskSpace) {
        self.own = own
        self.context = context
        self.replica = replica
        self.links = links
        self.space = space
        followTopology()
    }

    /// The own shard also stands in for one that the cluster doesn't have.
    subscript(shard: ShardID) -> any ShardEndpoint { session(of: shard) ?? own }

    /// Nil for this node's own shard, and for one that the cluster doesn't have.
    func session(of shard: ShardID) -> ShardSession? { shard.rawValue < byShard.count ? byShard[shard.rawValue] : nil }

    /// The error if one of the shards can't take such a command now; otherwise nil.
    func refusal(by shards: [ShardID], bytes: Int = 0, isWrite: Bool, mayGrow: Bool = false) -> String? {
        for shard in shards {
            if let error = self[shard].refusal(bytes: bytes, isWrite: isWrite, mayGrow: mayGrow) { return error }
        }
        return nil
    }

    func isCongested(_ shards: [ShardID]) -> Bool { shards.contains { self[$0].isCongested(forBytes: 0) } }

    /// Whether the node has just started, and a shard may still answer in time. `ClientTable.capacityIsFree` follows a change.
    var isStarting: Bool {
        context.now.instant - context.startedAt < context.options.noLeaderGrace
            && sessions.contains { $0.unavailableSince != nil }
    }

    /// Gives every other shard a session. Returns the sessions of the shards that have been removed.
    @discardableResult func followTopology() -> [ShardSession] {
        let earlier: [ShardSession] = sessions
        byShard = links.slots.shards.map { shard in
            if shard == own.shard || !context.topology.isSharded { return nil }
            let identity: UInt64? = replica.shardState?.members(of: shard)?.identity
            // A state file may skip a shard's removal and the addition of another with its number.
            let current: ShardSession =
                session(of: shard).flatMap { $0.identity ?? identity == identity ? $0 : nil } ?? makeSession(shard)
            current.identity = identity
            return current
        }
        sessions = byShard.compactMap { $0 }
        return earlier.filter { session(of: $0.shard) !== $0 }
    }

    private func makeSession(_ shard: ShardID) -> ShardSession {
        let session: ShardSession = ShardSession(context, replica, links, space, shard: shard)
        session.wantsFlush = { [unowned self, unowned session] in unflushed.append(session) }
        return session
    }

    /// Sends this turn's commands to the other shards.
    func flush() {
        for session in unflushed { session.flush() }
        unflushed.removeAll(keepingCapacity: true)
    }
}
