import Base
import RESP

// Publishing and listening. Subscriptions are system records (`SubscriptionRecords`), and a message is delivered where its PUBLISH is applied: on every node, to that
// node's own clients, in the order of the log.
extension Execution {
    /// Subscriptions that one client may have.
    package static let subscriptionsOfClientMax = 100_000
    /// Subscriptions of all clients of the cluster.
    package static let subscriptionsMax = 1_000_000
    /// Bytes of the names of all of them.
    package static let subscriptionBytesMax = 256 << 20
    /// Bytes of a channel's name or a pattern that is listened to.
    package static let topicBytesMax = 4096

    /// Sends a message to whoever listens to a channel, by its name or with a pattern, and keeps it for those who come back. May be called by whatever is carried out in the log, in
    /// the middle of a command too: it looks at no key and uses no scratch buffer.
    ///
    /// - Parameter isEvent: it tells of a changed key.
    /// - Returns: subscriptions that it reaches in the whole cluster.
    @discardableResult
    package func publish(_ channel: ByteView, _ message: ByteView, isShard: Bool = false, isEvent: Bool = false) -> Int {
        check(!isRead, "a read publishes nothing")
        let receivers = subscriptions.count == 0 ? 0 : deliver(channel, message, isShard: isShard)
        // There are as many events as changes: they are kept where anybody listens, or may come back to it.
        if !historyLimits.isOff
            && (!isEvent || receivers > 0 || namedSubscribers.departureCount > 0 || hasAbsentListeners(channel))
            && !isVolatile(channel)
        {
            keep(isShard ? .shard : .channel, channel, message)
        }
        return receivers
    }

    /// Whether anybody listens to a channel who does not count as a receiver: a node that is not heard of may live, and get the messages later.
    private func hasAbsentListeners(_ channel: ByteView) -> Bool {
        if waiters.absent.isEmpty || subscriptions.count == 0 || clusterVersion < .second { return false }
        return subscriptions.find(.channel, channel) != nil
            || subscriptions.patterns.contains { $0.name.withView { globMatch($0, channel) } }
    }

    /// Delivers a message to the audience; returns how many listen in the whole cluster.
    func deliver(_ channel: ByteView, _ message: ByteView, isShard: Bool) -> Int {
        var receivers = 0
        if let topic = subscriptions.find(isShard ? .shard : .channel, channel) {
            receivers = receiverCount(topic)
            deliveries.send(to: topic) { $0.message(isShard ? "smessage" : "message", channel, message) }
        }
        if isShard || subscriptions.patterns.isEmpty { return receivers }
        for topic in subscriptions.patterns {
            topic.name.withView { pattern in
                if !globMatch(pattern, channel) { return }
                receivers += receiverCount(topic)
                deliveries.send(to: topic) { $0.message("pmessage", pattern, channel, message) }
            }
        }
        return receivers
    }

    /// Those who listen to a topic, without the clients of nodes that are not heard of.
    package func receiverCount(_ topic: Topic) -> Int {
        waiters.absent.reduce(topic.listeners.count) { $0 - topic.count(of: $1) }
    }

    /// Lets a client listen; false where it does already.
    package func listen(_ kind: TopicKind, _ name: ByteView, _ client: ClientReference) -> Bool {
        if !subscriptions.add(kind, name, client) { return false }
        if namedSubscribers.name(of: client) == nil {
            setRecord(.subscription, systemKeys.subscription(kind, name, client), .empty)
        } else {
            namedSubscribers.setCompleteSince(kind, name, client, changes, self)
        }
        return true
    }

    /// Lets a client listen no more; false where it does not.
    @discardableResult
    package func stopListening(_ kind: TopicKind, _ name: ByteView, _ client: ClientReference) -> Bool {
        namedSubscribers.unindex(kind, name, client, self)
        if !subscriptions.remove(kind, name, client) { return false }
        let removed = removeRecord(.subscription, systemKeys.subscription(kind, name, client))
        check(removed, "a subscription has its record")
        return true
    }

    /// Ends all subscriptions of a client.
    func stopListening(_ client: ClientReference) {
        if subscriptions.counts(of: client).isEmpty { return }
        for kind in TopicKind.allCases {
            for name in subscriptions.names(of: client, kind) { name.withView { _ = stopListening(kind, $0, client) } }
        }
    }
}

extension ReplyWriter {
    /// A message as its receiver sees it: what it is, and its parts.
    func message(_ kind: StaticString, _ parts: ByteView...) {
        push(parts.count + 1)
        bulk(kind)
        for part in parts { bulk(part) }
    }
}

extension StateMachine {
    /// What a client listens to.
    package func listening(of client: ClientReference) -> ListeningCounts { execution.subscriptions.counts(of: client) }

    /// Channels, patterns and shard channels that anybody in the cluster listens to.
    package var topicCounts: ListeningCounts { execution.subscriptions.topicCounts }
}
