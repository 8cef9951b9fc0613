import Base
import Database
import RESP

/// Keeps each subscription of a named connection in order (docs/internals/pubsub.md#order-on-one-connection).
///
/// While a replay may still come, newer messages wait in a *hold*. A replay that would follow a newer message is dropped.
///
/// A `source` is the other shard that sends the messages, or nil for the node's own. Positions are its sequence numbers.
final class MessageOrder {
    final class Hold {
        let source: GuestSubscribers?
        /// Its messages all come after this position.
        let start: UInt64
        let deadline: Instant
        let bytes: ByteBuffer = ByteBuffer(capacity: 64)
        private(set) var ends: [Int] = []
        private(set) var releasedAt: Instant?

        fileprivate init(_ source: GuestSubscribers?, start: UInt64, deadline: Instant) {
            self.source = source
            self.start = start
            self.deadline = deadline
        }

        /// Returns false if the message does not fit.
        func append(_ message: ByteView) -> Bool {
            if bytes.count + message.count > MessageOrder.heldBytesMax { return false }
            bytes.append(message)
            ends.append(bytes.count)
            return true
        }

        /// - Parameter instant: when its messages were written; nil if they could not be.
        func end(at instant: Instant?) {
            bytes.removeAll(keeping: 64)
            ends = []
            releasedAt = instant
        }
    }

    static let heldBytesMax: Int = 1 << 20
    /// How many subscriptions it remembers besides twice the current ones.
    private static let endedSubscriptionsMax: Int = 1024
    /// A client may have gone this long before its node notices.
    private static let uncertainty: Nanoseconds = .milliseconds(100)

    /// The `SubscriptionEvent.key`s of the subscriptions that have had a message; nil after too many, when any may have.
    private var started: Set<UInt64>? = []
    /// While a replay arrives: the subscriptions for which it comes too late.
    private(set) var refused: Set<UInt64>?
    /// Those that are in force, and some that were released just now.
    private var holds: [Hold] = []

    // MARK: replays

    /// Returns false if the subscription has had a message already.
    func beginReplay(of key: UInt64) -> Bool {
        if refused == nil { refused = [] }
        if started?.contains(key) == false { return true }
        refused?.insert(key)
        return false
    }

    func endReplay() { refused = nil }

    func noteWritten(_ message: ByteView, subscriptions: () -> Int) {
        guard let key = MessageOrder.key(of: message), started?.insert(key).inserted == true, let count = started?.count else {
            return
        }
        if count > MessageOrder.endedSubscriptionsMax && count > MessageOrder.endedSubscriptionsMax + 2 * subscriptions() {
            started = nil
        }
    }

    /// The subscription of a message in RESP2 form; nil for another push.
    static func key(of message: ByteView) -> UInt64? {
        var strings: PushStrings = PushStrings(message)
        guard let word = strings.next(), let topic = strings.next() else { return nil }
        if word.equalsIgnoringCase("message") { return SubscriptionEvent.key(.channel, topic) }
        if word.equalsIgnoringCase("pmessage") { return SubscriptionEvent.key(.pattern, topic) }
        return word.equalsIgnoringCase("smessage") ? SubscriptionEvent.key(.shard, topic) : nil
    }

    // MARK: holds

    var activeHolds: [Hold] { holds.filter { $0.releasedAt == nil } }

    func hold(for source: GuestSubscribers?) -> Hold? { holds.first { $0.source === source && $0.releasedAt == nil } }

    func beginHold(for source: GuestSubscribers?, after start: UInt64, until deadline: Instant, _ context: NodeContext) {
        holds.removeAll { !matters($0, at: context.now.instant) }
        let hold: Hold = Hold(source, start: start, deadline: deadline)
        hold.bytes.charge(to: context.account)
        holds.append(hold)
    }

    /// The client lacks the messages after this position, because they are held.
    func heldAfter(in source: GuestSubscribers?) -> UInt64 { hold(for: source)?.start ?? .max }

    /// The same, but also for messages that have been released too recently to count as received.
    func uncertainAfter(in source: GuestSubscribers?, at now: Instant) -> UInt64 {
        holds.first { $0.source === source && matters($0, at: now) }?.start ?? .max
    }

    private func matters(_ hold: Hold, at now: Instant) -> Bool {
        hold.releasedAt.map { now - $0 < MessageOrder.uncertainty } ?? true
    }
}
