import Base

/// Volatile channels (`volatile-channels`) bypass the log. As in Redis, a node sends such a message directly to its own
/// subscribers and to the other nodes, and disconnected subscribers miss it. The list of patterns is replicated. A PUBLISH inside
/// a transaction still goes through the log.
extension Execution {
    package static let volatileChannelsParameter: StaticString = "volatile-channels"
    static let volatilePatternsMax = 64
    static let volatileBytesMax = 4096

    static func patterns(_ text: ByteView) -> [[UInt8]] {
        text.array.split(separator: UInt8(ascii: " ")).map(Array.init)
    }

    static func accepts(volatileChannels text: ByteView) -> Bool {
        text.count <= volatileBytesMax && patterns(text).count <= volatilePatternsMax
    }

    /// The error for patterns that exceed the limits; otherwise nil.
    package static func error(forVolatileChannels text: ByteView) -> String? {
        if accepts(volatileChannels: text) { return nil }
        return "ERR volatile-channels has at most \(volatilePatternsMax) patterns and \(volatileBytesMax) bytes"
    }

    /// Sets the space-separated patterns. Returns an error if they exceed the limits.
    package func setVolatileChannels(_ text: ByteView) -> String? {
        let patterns = Execution.patterns(text)
        if let error = Execution.error(forVolatileChannels: text) { return error }
        configuration.setVolatilePatterns(patterns)
        if patterns.isEmpty { removeSystemKey(.volatileChannels, .empty) } else { setSystemKey(.volatileChannels, .empty, text) }
        return nil
    }

    func isVolatile(_ channel: ByteView) -> Bool {
        configuration.volatilePatterns.contains { $0.withView { globMatch($0, channel) } }
    }
}

extension StateMachine {
    package var hasVolatileChannels: Bool { !execution.configuration.volatilePatterns.isEmpty }

    /// Whether a channel's messages bypass the log.
    package func isVolatile(_ channel: ByteView) -> Bool { execution.isVolatile(channel) }

    /// Delivers a volatile message to this node's subscribers; returns the number of receivers in the whole cluster.
    package func publishVolatile(_ channel: ByteView, _ message: ByteView, isShard: Bool) -> Int {
        check(open == nil || isSuspended, "a volatile message is published between entries, or while one is suspended")
        return execution.pubSub.subscriptions.count == 0 ? 0 : execution.deliver(channel, message, isShard: isShard)
    }
}

extension StateMachine {
    /// Sends a message to one local client, once for each of its subscriptions that matches the channel. A node uses this for
    /// messages whose content differs per client.
    package func sendToSubscriber(_ client: ClientReference, _ channel: StaticString, _ message: ByteView) {
        check(open == nil || isSuspended, "a local message is sent between entries, or while one is suspended")
        let (channel, deliveries) = (ByteView(channel), execution.deliveries)
        if execution.pubSub.subscriptions.find(.channel, channel)?.has(client) == true {
            deliveries.send(to: client) { $0.message("message", channel, message) }
        }
        for topic in execution.pubSub.subscriptions.patterns.matching(channel) where topic.has(client) {
            topic.name.withView { pattern in deliveries.send(to: client) { $0.message("pmessage", pattern, channel, message) } }
        }
    }
}
