import Base

/// Who listens to what, in the whole cluster: the index of the system records of kind `subscription`.
///
/// Nothing that can be seen follows the order of its dictionaries, which differs from process to process.
package struct SubscriptionIndex {
    /// What one client listens to.
    private struct Listening {
        /// By their numbers.
        var topics: [UInt64: Topic] = [:]
        /// By `TopicKind`: channels, patterns, shard channels.
        var counts = ListeningCounts()
    }

    private let seed: UInt64
    private var topics: [UInt64: Topic] = [:]
    private var lastNumber: UInt64 = 0
    private var clients: [ClientReference: Listening] = [:]
    /// The keys of `clients`. A leader asks for those of a node in every turn while that node is away.
    private(set) var subscribers: OrderedSet<ClientReference> = OrderedSet()
    /// Patterns in order of their bytes: every published message is held against all of them.
    private(set) var patterns: OrderedSet<Topic> = OrderedSet()
    /// Topics by kind.
    package private(set) var topicCounts = ListeningCounts()
    /// Subscriptions of all clients.
    package private(set) var count = 0
    /// Bytes of their names.
    package private(set) var byteCount = 0

    init(seed: UInt64) { self.seed = seed }

    private func hash(_ kind: TopicKind, _ name: ByteView) -> UInt64 { Base.hash(name, seed: seed &+ UInt64(kind.rawValue)) }

    /// A channel or pattern that somebody listens to.
    package func find(_ kind: TopicKind, _ name: ByteView) -> Topic? {
        if topics.isEmpty { return nil }
        var topic = topics[hash(kind, name)]
        while let found = topic {
            if found.kind == kind && found.name.withView({ $0.equals(name) }) { return found }
            topic = found.next
        }
        return nil
    }

    /// How much a client listens to.
    package func counts(of client: ClientReference) -> ListeningCounts { clients[client]?.counts ?? ListeningCounts() }

    /// False where the client listens to it already.
    mutating func add(_ kind: TopicKind, _ name: ByteView, _ client: ClientReference) -> Bool {
        let topic: Topic
        if let known = find(kind, name) {
            if !known.add(client) { return false }
            topic = known
        } else {
            let hash = hash(kind, name)
            lastNumber += 1
            topic = Topic(kind, name.array, hash: hash, number: lastNumber, first: client)
            topic.next = topics[hash]
            topics[hash] = topic
            topicCounts[kind] += 1
            if kind == .pattern { patterns.insert(topic) }
        }
        if clients[client] == nil { subscribers.insert(client) }
        clients[client, default: Listening()].topics[topic.number] = topic
        clients[client, default: Listening()].counts[kind] += 1
        count += 1
        byteCount += name.count
        return true
    }

    /// False where the client does not listen to it.
    mutating func remove(_ kind: TopicKind, _ name: ByteView, _ client: ClientReference) -> Bool {
        guard let topic = find(kind, name), topic.remove(client) else { return false }
        clients[client]?.topics[topic.number] = nil
        clients[client]?.counts[kind] -= 1
        if clients[client]?.topics.isEmpty == true {
            clients[client] = nil
            subscribers.remove(client)
        }
        count -= 1
        byteCount -= name.count
        if topic.listeners.isEmpty { drop(topic) }
        return true
    }

    private mutating func drop(_ topic: Topic) {
        topicCounts[topic.kind] -= 1
        if topic.kind == .pattern { check(patterns.remove(topic), "a pattern is indexed") }
        if topics[topic.hash] === topic {
            topics[topic.hash] = topic.next
            return
        }
        var before = topics[topic.hash]
        while let other = before, other.next !== topic { before = other.next }
        check(before != nil, "a topic is found by its hash")
        before?.next = topic.next
    }

    /// The topics of a client, in no particular order.
    func topics(of client: ClientReference) -> [Topic] { clients[client].map { Array($0.topics.values) } ?? [] }

    /// What a client listens to, of one kind, in order of the names.
    package func names(of client: ClientReference, _ kind: TopicKind) -> [[UInt8]] {
        guard let listening = clients[client], listening.counts[kind] > 0 else { return [] }
        return sorted(listening.topics.values.filter { $0.kind == kind }.map(\.name))
    }

    /// All topics of a kind that a pattern matches, in order of the names.
    package func names(_ kind: TopicKind, matching pattern: ByteView?) -> [[UInt8]] {
        var names: [[UInt8]] = []
        for first in topics.values {
            var topic: Topic? = first
            while let found = topic {
                if found.kind == kind && pattern.map({ pattern in found.name.withView { globMatch(pattern, $0) } }) ?? true {
                    names.append(found.name)
                }
                topic = found.next
            }
        }
        return sorted(names)
    }

    private func sorted(_ names: [[UInt8]]) -> [[UInt8]] {
        names.ordered { a, b in a.withView { a in b.withView { a.compare($0) } } < 0 }
    }

    /// Whether a client of a node listens to anything.
    func hasAny(of owner: NodeID) -> Bool { subscribers.hasClients(of: owner, before: Incarnation(.max)) }
}

/// Numbers by `TopicKind`.
package struct ListeningCounts: Equatable, Sendable {
    /// Channels of PUBLISH.
    package var channels = 0
    /// Patterns.
    package var patterns = 0
    /// Channels of SPUBLISH.
    package var shards = 0

    /// None.
    package init() {}

    /// Whether there is any.
    package var isEmpty: Bool { channels + patterns + shards == 0 }

    subscript(kind: TopicKind) -> Int {
        get {
            switch kind {
            case .channel: channels
            case .pattern: patterns
            case .shard: shards
            }
        }
        set {
            switch kind {
            case .channel: channels = newValue
            case .pattern: patterns = newValue
            case .shard: shards = newValue
            }
        }
    }
}
