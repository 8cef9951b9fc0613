/// A published message.
package struct Message: Sendable {
    package var channel: Topic
    package var text: String
    /// Its place among all messages.
    package var number: Int = 0
    /// Its offset in the channel; 0 if it did not enter the history.
    package var offset: Int = 0
    var time: Int = 0
    /// The history has only a placeholder for it.
    var isTooLong: Bool = false
}

/// The latest messages of each channel (docs/internals/pubsub.md).
///
/// The model doesn't see the keyspace events of other databases. Once events are on, it trims as early as the product may.
package struct MessageHistory: Sendable {
    /// The bytes that are charged for a message beside its channel and text.
    private static let headerBytes: Int = 30
    /// The most messages that one PUBLISH trims for each reason.
    private static let trimmedMax: Int = 32

    private var limits: (messages: Int, bytes: Int, seconds: Int) = (1_000, 1 << 20, 300)
    private var messages: [Topic: [Message]] = [:]
    private var lastOffsets: [Topic: Int] = [:]
    /// Whether the history was ever turned off. Offsets then continue from a number that the model doesn't know.
    package private(set) var wasOff: Bool = false

    var isOff: Bool { limits.messages == 0 || limits.bytes == 0 || limits.seconds == 0 }

    /// Whether a subscriber that has missed the message can still get it.
    package func holds(_ message: Message) -> Bool {
        !message.isTooLong && message.offset > 0 && messages[message.channel]?.first?.number ?? .max <= message.number
    }

    mutating func configure(_ parameters: [String: String]) {
        func value(_ name: String) -> Int? { parameters["pubsub-history-" + name].flatMap { Int($0) } }
        limits = (value("messages") ?? limits.messages, value("bytes") ?? limits.bytes, value("seconds") ?? limits.seconds)
        if isOff { (messages, wasOff) = ([:], true) }
    }

    mutating func append(_ message: inout Message) {
        if isOff { return }
        let channel: Topic = message.channel
        lastOffsets[channel, default: 0] += 1
        message.offset = lastOffsets[channel, default: 0]
        message.isTooLong = channel.name.utf8.count + message.text.utf8.count > limits.bytes
        var kept: [Message] = messages.removeValue(forKey: channel) ?? []
        kept.append(message)
        let size: (Message) -> Int = { Self.headerBytes + channel.name.utf8.count + ($0.isTooLong ? 0 : $0.text.utf8.count) }
        for _ in 0..<Self.trimmedMax {
            guard kept.count > 1, kept.count > limits.messages || kept.reduce(0, { $0 + size($1) }) > limits.bytes else { break }
            kept.removeFirst()
        }
        messages[channel] = kept
        trim(at: message.time, atMost: Self.trimmedMax)
    }

    mutating func endEntry(at now: Int) { trim(at: now, atMost: 256) }

    /// Drops the messages that are too old, the oldest first.
    mutating func trim(at now: Int, atMost count: Int = .max) {
        let start: Int = now - limits.seconds * 1_000
        let old: [Message] = messages.values.flatMap { $0.prefix { $0.time < start } }
        for message in old.sorted(by: { $0.number < $1.number }).prefix(count) { messages[message.channel]?.removeFirst() }
    }

    /// For KV.SUBSCRIBE: the offset of the first message, and the replay. Nil if `offset` is in the future.
    func replay(_ channel: Topic, from offset: Int?) -> (first: Answer, pushes: [Answer])? {
        let next: Int = nextOffset(of: channel)
        let wanted: Int = offset ?? next
        if wanted > next { return nil }
        let replayed: [Message] = messages[channel, default: []].filter { $0.offset >= wanted }
        let first: Int = replayed.first?.offset ?? next
        func gap(before offset: Int) -> Answer {
            .push([.text("message"), .text(Push.gapChannel), wasOff ? .any : .text("\(offset) \(channel.name)")])
        }
        let pushes: [Answer] = replayed.map { $0.isTooLong ? gap(before: $0.offset + 1) : Push.answer(for: $0, on: channel) }
        return (
            wasOff ? .between(first...Int.max) : .integer(first),
            (wanted > 0 && wanted < first ? [gap(before: first)] : []) + pushes
        )
    }

    package func nextOffset(of channel: Topic) -> Int { lastOffsets[channel, default: 0] + 1 }
}
