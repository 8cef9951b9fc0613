import Base
import Database

/// What a client connection has in other shards.
final class ConnectionRouting {
    var attempts: Attempts?
    /// The slot for which its last script without declared keys was bounced. The next one probably needs it too.
    var scriptSlot: Int?
    /// Whether `SearchRounds` has deletions in flight, which it sends again after a bounce.
    var repeatsBouncedParts: Bool = false
    var window: ForwardingWindow = ForwardingWindow()
    /// The shards that may hold a blocked command, watches or subscriptions of the connection.
    private var hosts: [(session: ShardSession, subscriptions: SubscriptionCounts)] = []
    /// The shards of the watched keys. Valid while `ClientConnection.isWatching`.
    var watched: [ShardID] = []
    /// What `RequestQueue.answeredCount` will be once its last EXEC with watches is answered.
    var needsWatchesThrough: UInt64 = 0
    var channels: ShardChannels?
    /// Its user's rules when it subscribed in other shards; empty if they were not the same each time.
    var subscriberRules: [UInt8] = []
    /// Its channels and patterns in shard 0, which reports them.
    private var topics: Set<SubscriberCount.Name> = []
    /// What `RequestQueue.answeredCount` will be once its last forwarded change of subscriptions is answered.
    var subscribesThrough: UInt64 = 0
    /// For each shard outside shard 0 in which it has published: its last message that shard 0 may not have yet.
    var relayed: [(relays: RelayBarrier.Relays, number: UInt64)] = []
    /// How many shards may still report a message of its last transaction (`RelayBarrier.awaitReports`).
    var probeCount: Int = 0
    /// When another shard last answered a transaction with a part in this node's shard, which the node may not have applied yet.
    var transactionEndedAt: Instant?
    /// The other shards whose logs have commands of the connection.
    private var written: [ShardSession] = []

    /// The most replicas that WAIT may report. This node can't probe another shard's logs, so only a quorum is certain there.
    var replicasMax: Int { written.reduce(Int.max) { min($0, $1.quorumReplicas) } }

    func noteWrite(in session: ShardSession) {
        if !written.contains(where: { $0 === session }) { written.append(session) }
    }

    var hasHosts: Bool { !hosts.isEmpty }
    var hostSessions: [ShardSession] { hosts.map(\.session) }

    func noteState(in session: ShardSession) {
        if !hosts.contains(where: { $0.session === session }) { hosts.append((session, SubscriptionCounts())) }
    }

    /// The subscriptions in all other shards, without shard channels.
    var subscriptions: SubscriptionCounts { hosts.reduce(SubscriptionCounts()) { $0 + $1.subscriptions } }

    func isSubscribed(in session: ShardSession) -> Bool {
        channels?.count(in: session.shard) ?? 0 > 0 || hosts.contains { $0.session === session && !$0.subscriptions.isEmpty }
    }

    func noteSubscription(to name: SubscriberCount.Name, exists: Bool) {
        if exists { topics.insert(name) } else { topics.remove(name) }
    }

    /// Whether its channels and patterns in other shards are all known, and the user may have them.
    func knownSubscriptionsAreAllowed(for user: User) -> Bool {
        topics.count == subscriptions.channels + subscriptions.patterns
            && topics.allSatisfy { user.maySubscribe(to: $0.bytes, $0.kind) }
    }

    func setSubscriptions(_ counts: SubscriptionCounts, in session: ShardSession) {
        guard let position = hosts.firstIndex(where: { $0.session === session }) else { return }
        (hosts[position].subscriptions.channels, hosts[position].subscriptions.patterns) = (counts.channels, counts.patterns)
    }

    /// Removes the state of a closed or reset connection from the other shards.
    ///
    /// - Parameter mayResume: whether another subscriber with its name continues where it has stopped.
    func disconnect(_ connection: ClientConnection, mayResume: Bool) {
        for (session, _) in hosts {
            let position: UInt64? = session.subscribers.remove(connection)
            session.propose(.clientDisconnected, [connection.id.rawValue] + (position.flatMap { mayResume ? [$0] : nil } ?? []))
        }
        hosts.removeAll()
        topics = []
        channels = nil
    }
}

extension SubscriptionCounts {
    static func + (a: SubscriptionCounts, b: SubscriptionCounts) -> SubscriptionCounts {
        var sum: SubscriptionCounts = a
        (sum.channels, sum.patterns, sum.shards) = (a.channels + b.channels, a.patterns + b.patterns, a.shards + b.shards)
        return sum
    }
}

extension ClientConnection {
    /// Whether it has channels or patterns in other shards, or may get some from a command in flight.
    var maySubscribeInOtherShards: Bool {
        routing.map { !$0.subscriptions.isEmpty || requests.answeredCount < $0.subscribesThrough } ?? false
    }

    /// Whether an EXEC is in flight whose watches a shard may still have to check.
    var needsShardWatches: Bool { !isClosing && requests.answeredCount < routing?.needsWatchesThrough ?? 0 }

    /// `routing`, which is created on first use.
    var shardRouting: ConnectionRouting {
        if let routing { return routing }
        let created: ConnectionRouting = ConnectionRouting()
        routing = created
        return created
    }
}
