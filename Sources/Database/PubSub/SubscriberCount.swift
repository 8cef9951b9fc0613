import Base
import RESP

/// How many clients of one node subscribe to a channel or pattern. Shard 0 has the subscriptions, and each node copies its counts into
/// the other shards, whose PUBLISH needs them (docs/internals/pubsub.md#several-shards). Since cluster version 7.
///
///     UInt8 `TopicKind` | UInt32 count | name
package struct SubscriberCount {
    package struct Name: Hashable, Comparable {
        package let kind: TopicKind
        package let bytes: [UInt8]

        package static func < (a: Name, b: Name) -> Bool {
            a.kind != b.kind ? a.kind.rawValue < b.kind.rawValue : a.bytes.lexicographicallyPrecedes(b.bytes)
        }
    }

    package let name: Name
    package let count: Int

    package init(_ name: Name, _ count: Int) {
        self.name = name
        self.count = count
    }

    package init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard let kind = reader.integer(UInt8.self).flatMap(TopicKind.init), kind != .shard,
            let count = reader.integer(UInt32.self), reader.remaining <= Execution.topicBytesMax
        else { return nil }
        self.init(Name(kind: kind, bytes: bytes.dropFirst(reader.offset).array), Int(count))
    }

    package var encoded: [UInt8] {
        ByteBuffer.bytes { buffer in
            buffer.append(byte: name.kind.rawValue)
            buffer.append(integer: UInt32(count))
            buffer.append(name.bytes)
        }
    }
}

extension Execution {
    // MARK: in shard 0

    /// Tells a client's node how many subscribers it has now.
    func reportSubscriberCount(_ kind: TopicKind, _ name: ByteView, to client: ClientReference) {
        guard kind != .shard, shard?.record.shard == .first, clusterVersion >= .pubSubInAllShards else { return }
        let topic: Topic? = pubSub.subscriptions.find(kind, name)
        let count: SubscriberCount = SubscriberCount(
            SubscriberCount.Name(kind: kind, bytes: name.array), topic?.count(of: client.owner) ?? 0)
        deliveries.notify(
            client, of: SubscriptionEvent(kind: .counted, number: topic?.has(client) == true ? 1 : 0, bytes: count.encoded))
    }

    /// Call when the cluster version begins to allow it. The nodes of shard 0 read their own state.
    func reportSubscriberCountsToGuests() {
        for client in pubSub.subscriptions.subscribers where deliveries.isGuest(client.owner) {
            for kind in [TopicKind.channel, .pattern] {
                for name in pubSub.subscriptions.names(of: client, kind) {
                    name.withView { reportSubscriberCount(kind, $0, to: client) }
                }
            }
        }
    }

    // MARK: in the other shards

    /// `InternalCommand.subscriberCounts`.
    func storeSubscriberCounts(_ arguments: Arguments) {
        guard relaysMessages, clusterVersion >= .pubSubInAllShards else { return }
        for index in 1..<arguments.count {
            guard let new = SubscriberCount(arguments[index]) else { continue }
            let kind: TopicKind = new.name.kind
            new.name.bytes.withView { name in
                if let old = pubSub.counts.find(kind, name)?.firstSubscriber(of: item.owner) { removeCount(kind, name, old) }
                let entry: ClientReference = ClientReference(
                    owner: item.owner, incarnation: item.incarnation, connection: UInt64(new.count))
                guard new.count > 0, pubSub.counts.add(kind, name, entry) else { return }
                setSystemKey(.subscriberCount, systemKeys.subscription(kind, name, entry), .empty)
            }
        }
        endCommand()
    }

    fileprivate func removeCount(_ kind: TopicKind, _ name: ByteView, _ entry: ClientReference) {
        _ = pubSub.counts.remove(kind, name, entry)
        removeSystemKey(.subscriberCount, systemKeys.subscription(kind, name, entry))
    }

    // MARK: in any shard

    /// The index that has the topics of a kind in this shard.
    package func topics(_ kind: TopicKind) -> SubscriptionIndex {
        kind != .shard && relaysMessages ? pubSub.counts : pubSub.subscriptions
    }
}

extension StateMachine {
    /// In shard 0: the counts of a node's channels and patterns, in no particular order.
    package func subscriberCounts(of node: NodeID, _ incarnation: Incarnation) -> [SubscriberCount.Name: Int] {
        var counts: [SubscriberCount.Name: Int] = [:]
        for client in execution.pubSub.subscriptions.subscribers.clients(of: node, before: Incarnation(.max))
        where client.incarnation == incarnation {
            for topic in execution.pubSub.subscriptions.topics(of: client) where topic.kind != .shard {
                counts[SubscriberCount.Name(kind: topic.kind, bytes: topic.name), default: 0] += 1
            }
        }
        return counts
    }
}

/// The `SubscriberCount`s outside shard 0. A key is that of a subscription, with the count in place of the connection.
struct SubscriberCountSystemTable: SystemTable {
    static let kind: SystemKeyKind = .subscriberCount

    private static func decode(_ key: ByteView) -> (kind: TopicKind, entry: ClientReference, name: ByteView)? {
        var reader: ByteReader = ByteReader(key)
        guard let kind = reader.integer(UInt8.self).flatMap(TopicKind.init), kind != .shard, let entry = ClientReference(&reader),
            (1...UInt64(UInt32.max)).contains(entry.connection)
        else { return nil }
        return (kind, entry, key.dropFirst(reader.offset))
    }

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.shard != nil && value.isEmpty && SubscriberCountSystemTable.decode(key) != nil
    }

    static func index(_ execution: Execution) {
        execution.pubSub.clearCounts()
        execution.forEachSystemKey(kind) { key, _, _ in
            guard let (kind, entry, name) = decode(key) else { unreachable("a stored subscriber count can be decoded") }
            _ = execution.pubSub.counts.add(kind, name, entry)
        }
    }

    static func incarnationsEnded(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {
        for entry in execution.pubSub.counts.subscribers.clients(of: owner, before: incarnation) {
            for kind in [TopicKind.channel, .pattern] {
                for name in execution.pubSub.counts.names(of: entry, kind) {
                    name.withView { execution.removeCount(kind, $0, entry) }
                }
            }
        }
    }

    static func hasClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> Bool {
        execution.pubSub.counts.subscribers.hasClients(of: owner, before: incarnation)
    }
}
