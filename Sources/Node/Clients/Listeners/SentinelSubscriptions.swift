import Base
import Database
import RESP

/// The subscriptions of a client of the Sentinel port. They are not in the state machine, so the client receives only the node's own
/// events, and PUBLISH and PUBSUB don't count it. `LeaderAnnouncer` also uses it for other clients outside shard 0.
struct SentinelSubscriptions {
    static let countMax: Int = 128
    static let nameBytesMax: Int = 256

    private var topics: [(kind: TopicKind, name: [UInt8])] = []

    var count: Int { topics.count }

    var counts: SubscriptionCounts {
        var counts: SubscriptionCounts = SubscriptionCounts()
        counts.patterns = topics.count { $0.kind == .pattern }
        counts.channels = topics.count - counts.patterns
        return counts
    }

    func names(_ kind: TopicKind) -> [[UInt8]] { topics.filter { $0.kind == kind }.map { $0.name } }

    /// Whether these names can be added without exceeding a limit.
    func hasCapacity(for names: [[UInt8]], _ kind: TopicKind) -> Bool {
        names.count <= SentinelSubscriptions.countMax && names.allSatisfy { $0.count <= SentinelSubscriptions.nameBytesMax }
            && count + names.count { !has(kind, $0) } <= SentinelSubscriptions.countMax
    }

    private func has(_ kind: TopicKind, _ name: [UInt8]) -> Bool { topics.contains { $0.kind == kind && $0.name == name } }

    mutating func add(_ kind: TopicKind, _ name: [UInt8]) {
        if !has(kind, name) { topics.append((kind, name)) }
    }

    mutating func remove(_ kind: TopicKind, _ name: [UInt8]) { topics.removeAll { $0.kind == kind && $0.name == name } }

    func areAllowed(for user: User) -> Bool { topics.allSatisfy { user.maySubscribe(to: $0.name, $0.kind) } }

    /// Calls `body` with the RESP2 message for each subscription that matches the channel.
    func forEachMessage(on channel: StaticString, _ text: String, _ body: (ByteView) -> Void) {
        let message: ByteBuffer = ByteBuffer()
        for (kind, name) in topics {
            let isPattern: Bool = kind == .pattern
            guard name.withView({ isPattern ? globMatch($0, ByteView(channel)) : $0.equals(ByteView(channel)) }) else { continue }
            let writer: ReplyWriter = ReplyWriter(message)
            writer.array(isPattern ? 4 : 3)
            writer.bulk(text: isPattern ? "pmessage" : "message")
            if isPattern { name.withView { writer.bulk($0) } }
            writer.bulk(channel)
            writer.bulk(text: text)
            body(message.view)
            message.removeAll()
        }
    }
}
