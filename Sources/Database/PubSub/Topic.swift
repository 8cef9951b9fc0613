import Base

/// What a client can subscribe to. Raw values are part of the state file format.
package enum TopicKind: UInt8, CaseIterable, Sendable {
    /// An ordinary channel (SUBSCRIBE).
    case channel = 1
    /// A pattern that matches ordinary channels (PSUBSCRIBE).
    case pattern = 2
    /// A shard channel (SSUBSCRIBE).
    case shard = 3
}

/// A channel or pattern that has subscribers.
package final class Topic {
    let kind: TopicKind
    let name: [UInt8]
    let hash: UInt64
    /// A number that identifies the topic within its `SubscriptionIndex`.
    let number: UInt64
    /// The subscribers, sorted so that those of one node incarnation are adjacent.
    private(set) var subscribers: OrderedSet<ClientReference> = OrderedSet()
    /// The number of subscribers on each node that has any, sorted by node id.
    private var counts: [(node: NodeID, count: Int)] = []
    /// The next topic with the same hash.
    var next: Topic?

    init(_ kind: TopicKind, _ name: [UInt8], hash: UInt64, number: UInt64, first: ClientReference) {
        self.kind = kind
        self.name = name
        self.hash = hash
        self.number = number
        _ = add(first)
    }

    /// Whether a client is subscribed.
    package func has(_ client: ClientReference) -> Bool { subscribers.contains(client) }

    /// Adds a subscriber; false if it is already subscribed.
    func add(_ client: ClientReference) -> Bool {
        if !subscribers.insert(client) { return false }
        let position = counts.firstIndex { $0.node >= client.owner } ?? counts.count
        if position == counts.count || counts[position].node != client.owner { counts.insert((client.owner, 0), at: position) }
        counts[position].count += 1
        return true
    }

    /// Removes a subscriber; false if it is not subscribed.
    func remove(_ client: ClientReference) -> Bool {
        guard subscribers.remove(client), let position = counts.firstIndex(where: { $0.node == client.owner }) else {
            return false
        }
        counts[position].count -= 1
        if counts[position].count == 0 { counts.remove(at: position) }
        return true
    }

    /// Calls `body` once for each node that has a subscriber.
    func forEachNode(_ body: (NodeID) -> Void) { for (node, _) in counts { body(node) } }

    /// The number of subscribers on a node, across its incarnations.
    package func count(of owner: NodeID) -> Int { counts.first { $0.node == owner }?.count ?? 0 }

    /// A node's first subscriber.
    func firstSubscriber(of owner: NodeID) -> ClientReference? {
        subscribers.first(skipping: { $0.owner < owner }).flatMap { $0.owner == owner ? $0 : nil }
    }

    /// Calls `body` with the connection of each subscriber on one incarnation of a node, in ascending order.
    func forEachConnection(of owner: NodeID, _ incarnation: Incarnation, _ body: (UInt64) -> Void) {
        let start = ClientReference(owner: owner, incarnation: incarnation, connection: 0)
        for client in subscribers.elements(skipping: { $0 < start }) {
            if client.owner != owner || client.incarnation != incarnation { return }
            body(client.connection)
        }
    }
}

/// Topics of one kind are ordered by name.
extension Topic: Comparable {
    package static func == (a: Topic, b: Topic) -> Bool { a === b }

    package static func < (a: Topic, b: Topic) -> Bool {
        a.name.withView { first in b.name.withView { first.compare($0) } } < 0
    }
}
