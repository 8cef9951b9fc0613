import Base

/// Checks pub/sub delivery. From the reply to SUBSCRIBE until UNSUBSCRIBE or the end of the connection, a client must get every
/// message of its channel, in log order.
///
/// A named subscriber resumes where its old connection broke. It must get every message since its first SUBSCRIBE at least once,
/// possibly late.
///
/// The transaction that publishes a message also appends its number to a key, so the log order can be read at the end.
struct SubscriptionChecker {
    private struct Message {
        let sentAt: Instant
        var answeredAt: Instant?
    }

    private enum Ending {
        /// The subscription is still active.
        case none
        /// The connection broke, and the messages in flight were lost.
        case lost
        /// The client unsubscribed with a command sent at this time.
        case left(askedAt: Instant)
    }

    private struct Subscription {
        let channel: Int
        let connection: Int
        var since: Instant
        /// Whether the subscription belongs to a named subscriber, and so spans connections.
        let returns: Bool
        var received: [Int] = []
        var ending = Ending.none
    }

    let channels: [String]
    private var messages: [Message] = []
    private var subscriptions: [Subscription] = []
    /// The total number of messages received.
    private(set) var received = 0

    /// - Parameter name: a unique prefix for the channel names.
    init(name: String, channels count: Int) { channels = (0..<count).map { "\(name).\($0)" } }

    // MARK: messages

    /// The number of a new message that is about to be published.
    mutating func publishing(at time: Instant) -> Int {
        messages.append(Message(sentAt: time))
        return messages.count - 1
    }

    mutating func published(_ number: Int, at time: Instant) { messages[number].answeredAt = time }

    func word(_ number: Int) -> String { "m\(number)" }

    func number(of text: [UInt8]) -> Int? { number(of: Substring(String(decoding: text, as: UTF8.self))) }

    private func number(of text: Substring) -> Int? {
        text.first == "m" ? Int(text.dropFirst()).flatMap { messages.indices.contains($0) ? $0 : nil } : nil
    }

    // MARK: subscriptions

    /// A client has read the confirmation of its subscription. Returns the subscription's number.
    mutating func begin(_ channel: Int, connection: Int, returns: Bool = false, at time: Instant) -> Int {
        subscriptions.append(Subscription(channel: channel, connection: connection, since: time, returns: returns))
        return subscriptions.count - 1
    }

    /// A named subscriber was told that messages are lost, so its subscription starts over.
    mutating func gap(_ subscription: Int, at time: Instant) {
        subscriptions[subscription].since = time
        subscriptions[subscription].received = []
    }

    mutating func receive(_ subscription: Int, _ text: [UInt8]) throws(Violation) {
        guard let number = number(of: text) else {
            throw Violation(.channel, "a subscriber gets \(abbreviated(text)), which was never published")
        }
        received += 1
        subscriptions[subscription].received.append(number)
    }

    mutating func lost(_ subscription: Int) { subscriptions[subscription].ending = .lost }
    mutating func left(_ subscription: Int, askedAt time: Instant) { subscriptions[subscription].ending = .left(askedAt: time) }

    // MARK: checks

    /// Compares what each subscriber received on a channel with the messages in the log. If an active subscriber still lacks a
    /// message, returns a description of it.
    func verify(_ channel: Int, log: [UInt8]) throws(Violation) -> String? {
        let order = String(decoding: log, as: UTF8.self).split(separator: ";").compactMap { number(of: $0) }
        var places: [Int: Int] = [:]
        for (place, number) in order.enumerated() { places[number] = place }
        var due: String?
        for subscription in subscriptions where subscription.channel == channel {
            if subscription.returns {
                if let number = try firstMissed(subscription, order, places) { due = wanted(subscription, number) }
                continue
            }
            let reached = try follow(subscription, order, places)
            switch subscription.ending {
            case .none: if reached < order.count { due = wanted(subscription, order[reached]) }
            case .lost: break
            case .left(let askedAt):
                let last = order.lastIndex { messages[$0].answeredAt.map { $0 < askedAt } ?? false }
                if let last, reached <= last {
                    throw missing(subscription, order[last], "before it unsubscribed at \(seconds(askedAt))")
                }
            }
        }
        return due
    }

    private func wanted(_ subscription: Subscription, _ number: Int) -> String {
        "the subscriber of \(channels[subscription.channel]) on connection \(subscription.connection) since \(seconds(subscription.since)) has not received message "
            + "\(number), sent at \(seconds(messages[number].sentAt))"
    }

    /// The first message published since a named subscriber subscribed that it has not received on any connection.
    private func firstMissed(_ subscription: Subscription, _ order: [Int], _ places: [Int: Int]) throws(Violation) -> Int? {
        let received = Set(subscription.received)
        if let strange = subscription.received.first(where: { places[$0] == nil }) { throw unknown(subscription, strange) }
        if case .lost = subscription.ending { return nil }
        let due = order.firstIndex { messages[$0].sentAt > subscription.since } ?? order.count
        return order[due...].first { !received.contains($0) }
    }

    /// Checks a subscriber's messages for gaps and order. Returns the log position of the next message that it is due.
    private func follow(_ subscription: Subscription, _ order: [Int], _ places: [Int: Int]) throws(Violation) -> Int {
        // A message sent after the client read its confirmation follows the subscription in the log.
        let due = order.firstIndex { messages[$0].sentAt > subscription.since } ?? order.count
        guard let first = subscription.received.first else { return due }
        guard var next = places[first] else { throw unknown(subscription, first) }
        if next > due { throw missing(subscription, order[due], "at the start of its subscription") }
        for number in subscription.received {
            guard let place = places[number] else { throw unknown(subscription, number) }
            if place > next { throw missing(subscription, order[next], "before message \(number)") }
            if place < next {
                throw Violation(.channel, "connection \(subscription.connection) got message \(number) after \(order[next - 1])")
            }
            next += 1
        }
        return next
    }

    private func missing(_ subscription: Subscription, _ number: Int, _ when: String) -> Violation {
        Violation(
            .channel,
            "connection \(subscription.connection), subscribed to \(channels[subscription.channel]) since \(seconds(subscription.since)), misses "
                + "message \(number) \(when)")
    }

    private func unknown(_ subscription: Subscription, _ number: Int) -> Violation {
        Violation(.channel, "connection \(subscription.connection) got message \(number), which is not in the log")
    }
}
