import Base

/// Checks pub/sub delivery. From the reply to SUBSCRIBE until UNSUBSCRIBE or the end of the connection, a client must get every
/// message of its channel, in log order.
///
/// A named subscriber resumes where its old connection broke. It must get every message since its first SUBSCRIBE at least once,
/// possibly late.
///
/// The transaction that publishes a message also appends its number to a key, so the log order can be read at the end.
struct ListeningRecord {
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

    private struct Listening {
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
    private var listenings: [Listening] = []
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
        listenings.append(Listening(channel: channel, connection: connection, since: time, returns: returns))
        return listenings.count - 1
    }

    /// A named subscriber was told that messages are lost, so its subscription starts over.
    mutating func gap(_ listening: Int, at time: Instant) {
        listenings[listening].since = time
        listenings[listening].received = []
    }

    mutating func receive(_ listening: Int, _ text: [UInt8]) throws(Violation) {
        guard let number = number(of: text) else {
            throw Violation(.channel, "a channel brings \(abbreviated(text)), which nobody has published")
        }
        received += 1
        listenings[listening].received.append(number)
    }

    mutating func lost(_ listening: Int) { listenings[listening].ending = .lost }
    mutating func left(_ listening: Int, askedAt time: Instant) { listenings[listening].ending = .left(askedAt: time) }

    // MARK: checks

    /// Compares what each subscriber received on a channel with the messages in the log. If an active subscriber still lacks a
    /// message, returns a description of it.
    func judge(_ channel: Int, log: [UInt8]) throws(Violation) -> String? {
        let order = String(decoding: log, as: UTF8.self).split(separator: ";").compactMap { number(of: $0) }
        var places: [Int: Int] = [:]
        for (place, number) in order.enumerated() { places[number] = place }
        var due: String?
        for listening in listenings where listening.channel == channel {
            if listening.returns {
                if let number = try firstMissed(listening, order, places) { due = wanted(listening, number) }
                continue
            }
            let reached = try follow(listening, order, places)
            switch listening.ending {
            case .none: if reached < order.count { due = wanted(listening, order[reached]) }
            case .lost: break
            case .left(let askedAt):
                let last = order.lastIndex { messages[$0].answeredAt.map { $0 < askedAt } ?? false }
                if let last, reached <= last { throw missing(listening, order[last], "before it left at \(seconds(askedAt))") }
            }
        }
        return due
    }

    private func wanted(_ listening: Listening, _ number: Int) -> String {
        "who listens to \(channels[listening.channel]) on connection \(listening.connection) since \(seconds(listening.since)) has not got message "
            + "\(number), sent at \(seconds(messages[number].sentAt))"
    }

    /// The first message published since a named subscriber subscribed that it has not received on any connection.
    private func firstMissed(_ listening: Listening, _ order: [Int], _ places: [Int: Int]) throws(Violation) -> Int? {
        let received = Set(listening.received)
        if let strange = listening.received.first(where: { places[$0] == nil }) { throw unknown(listening, strange) }
        if case .lost = listening.ending { return nil }
        let due = order.firstIndex { messages[$0].sentAt > listening.since } ?? order.count
        return order[due...].first { !received.contains($0) }
    }

    /// Checks a subscriber's messages for gaps and order. Returns the log position of the next message that it is due.
    private func follow(_ listening: Listening, _ order: [Int], _ places: [Int: Int]) throws(Violation) -> Int {
        // A message sent after the client read its confirmation follows the subscription in the log.
        let due = order.firstIndex { messages[$0].sentAt > listening.since } ?? order.count
        guard let first = listening.received.first else { return due }
        guard var next = places[first] else { throw unknown(listening, first) }
        if next > due { throw missing(listening, order[due], "at its beginning") }
        for number in listening.received {
            guard let place = places[number] else { throw unknown(listening, number) }
            if place > next { throw missing(listening, order[next], "before message \(number)") }
            if place < next {
                throw Violation(.channel, "connection \(listening.connection) got message \(number) behind \(order[next - 1])")
            }
            next += 1
        }
        return next
    }

    private func missing(_ listening: Listening, _ number: Int, _ when: String) -> Violation {
        Violation(
            .channel,
            "connection \(listening.connection), which listens to \(channels[listening.channel]) since \(seconds(listening.since)), misses "
                + "message \(number) \(when)")
    }

    private func unknown(_ listening: Listening, _ number: Int) -> Violation {
        Violation(.channel, "connection \(listening.connection) got message \(number), which is not in the log")
    }
}
