import Base
import RESP

// Pub/sub. Subscriptions are system keys (`SubscriptionSystemTable`). When a node applies a PUBLISH, it delivers the message to
// its own clients, so all subscribers get messages in log order.
extension Execution {
    /// The maximum number of subscriptions per client.
    package static let subscriptionsOfClientMax = 100_000
    /// The maximum number of subscriptions in the cluster.
    package static let subscriptionsMax = 1_000_000
    /// The maximum total size of their names, in bytes.
    package static let subscriptionBytesMax = 256 << 20
    /// The maximum length of a subscribed channel name or pattern.
    package static let topicBytesMax = 4096

    /// Sends a message to a channel's subscribers, including pattern subscribers, and adds it to the channel's history. Any
    /// logged command may call this at any point: it reads no user key and uses no shared scratch buffer.
    ///
    /// - Parameters:
    ///   - isEvent: whether the message is a keyspace notification.
    ///   - publisher: set if that is not the client of the current item.
    /// - Returns: the number of subscriptions reached in the whole cluster.
    @discardableResult
    package func publish(
        _ channel: ByteView, _ message: ByteView, isShard: Bool = false, isEvent: Bool = false,
        by publisher: ClientReference? = nil
    ) -> Int {
        check(!isRead, "a read-only command publishes no messages")
        if let gathering = shard?.gathering {
            gathering.hold(channel, message, isEvent: isEvent)
            return isEvent || clusterVersion < .pubSubInAllShards ? 0 : receiverCount(of: channel, isShard: isShard)
        }
        if savepoint.isOpen {
            savepoint.hold(HeldMessages.Message(channel: channel, text: message, isShard: isShard, isEvent: isEvent))
            return isEvent ? 0 : receiverCount(of: channel, isShard: isShard)
        }
        if let undo = scripting.undo, undo.isRecording {
            undo.hold(channel, message, isShard: isShard, isEvent: isEvent)
            return receiverCount(of: channel, isShard: isShard)
        }
        if !isShard && relaysMessages {
            relay(channel, message, isEvent: isEvent, by: publisher ?? item.client)
            return isEvent ? 0 : receiverCount(of: channel, isShard: false)
        }
        let receivers = pubSub.subscriptions.count == 0 ? 0 : deliver(channel, message, isShard: isShard)
        // Any write can cause a keyspace notification, so one enters the history only if it has a subscriber, or a disconnected
        // subscriber may return for it.
        if !historyLimits.isOff
            && (!isEvent || receivers > 0 || indexes.namedSubscribers.departureCount > 0 || hasAbsentSubscribers(channel))
            && !isVolatile(channel)
        {
            appendToHistory(isShard ? .shard : .channel, channel, message)
        }
        return receivers
    }

    /// What `deliver` will return, here or in shard 0.
    private func receiverCount(of channel: ByteView, isShard: Bool) -> Int {
        var receivers: Int = receiverCount(isShard ? .shard : .channel, channel)
        if isShard { return receivers }
        for topic in topics(.pattern).patterns.matching(channel) { receivers += receiverCount(topic) }
        return receivers
    }

    /// Whether a channel has subscribers on absent (unreachable) nodes. They don't count as receivers, but their node may be
    /// alive and deliver the messages later.
    private func hasAbsentSubscribers(_ channel: ByteView) -> Bool {
        if waiters.absent.isEmpty || pubSub.subscriptions.count == 0 || clusterVersion < .messagesForAbsentNodes { return false }
        return pubSub.subscriptions.find(.channel, channel) != nil || !pubSub.subscriptions.patterns.matching(channel).isEmpty
    }

    /// Delivers a message to this node's subscribers; returns the number of receivers in the whole cluster.
    func deliver(_ channel: ByteView, _ message: ByteView, isShard: Bool) -> Int {
        var receivers = 0
        let count: Int = deliveries.list.count
        defer {
            if deliveries.list.count > count && deliveries.sequenceBeforeMessages == nil {
                deliveries.sequenceBeforeMessages = changes
            }
        }
        if let topic = pubSub.subscriptions.find(isShard ? .shard : .channel, channel) {
            receivers = receiverCount(topic)
            deliveries.send(to: topic) { $0.message(isShard ? "smessage" : "message", channel, message) }
        }
        if isShard || pubSub.subscriptions.patterns.isEmpty { return receivers }
        for topic in pubSub.subscriptions.patterns.matching(channel) {
            receivers += receiverCount(topic)
            topic.name.withView { pattern in deliveries.send(to: topic) { $0.message("pmessage", pattern, channel, message) } }
        }
        return receivers
    }

    /// The number of a topic's subscribers, excluding clients of absent nodes.
    private func receiverCount(_ topic: Topic) -> Int {
        if topic.kind != .shard && relaysMessages {
            return topic.subscribers.reduce(0) { waiters.absent.contains($1.owner) ? $0 : $0 + Int($1.connection) }
        }
        return waiters.absent.reduce(topic.subscribers.count) { $0 - topic.count(of: $1) }
    }

    package func receiverCount(_ kind: TopicKind, _ name: ByteView) -> Int {
        topics(kind).find(kind, name).map { receiverCount($0) } ?? 0
    }

    /// The error if one of these arguments is too long to subscribe to.
    package static func refusal(ofTopics arguments: Arguments.Views, _ names: Range<Int>) -> String? {
        names.first { arguments[$0].count > topicBytesMax }.map {
            "ERR a channel or pattern to listen to has \(arguments[$0].count) bytes, over the limit of \(topicBytesMax)"
        }
    }

    /// The error if a client with `own` subscriptions can't have `new` more.
    package static func refusal(ofSubscriptions new: Int, beside own: Int) -> String? {
        if new == 0 || own + new <= subscriptionsOfClientMax { return nil }
        return "ERR a client may have \(subscriptionsOfClientMax) subscriptions, and this one has \(own)"
    }

    /// The error if subscribing to these arguments would exceed a limit.
    package func refusal(
        ofSubscribing kind: TopicKind, _ arguments: Arguments.Views, _ names: Range<Int>, by client: ClientReference
    )
        -> String?
    {
        if let error = Execution.refusal(ofTopics: arguments, names) { return error }
        let bytes: Int = names.reduce(subscriptions.byteCount) { $0 + arguments[$1].count }
        if bytes > Execution.subscriptionBytesMax && clusterVersion >= .subscriptionNameLimit {
            return "ERR the names of all subscriptions may have \(Execution.subscriptionBytesMax) bytes, and would have \(bytes)"
        }
        if let error = refusal(ofStoring: .subscriptions, keys: names.count, bytes: bytes - subscriptions.byteCount) {
            return error
        }
        let counts: SubscriptionCounts = subscriptions.counts(of: client)
        let (own, all): (Int, Int) = (counts.channels + counts.patterns + counts.shards, subscriptions.count)
        let (ownMax, allMax): (Int, Int) = (Execution.subscriptionsOfClientMax, Execution.subscriptionsMax)
        if own + names.count <= ownMax && all + names.count <= allMax { return nil }
        let new: Int = names.count { subscriptions.find(kind, arguments[$0])?.has(client) != true }
        if let error = Execution.refusal(ofSubscriptions: new, beside: own) { return error }
        if new > 0 && all + new > allMax {
            return "ERR the clients of a cluster may have \(allMax) subscriptions, and they have \(all)"
        }
        return nil
    }

    /// Subscribes a client; false if it is already subscribed.
    package func addSubscription(_ kind: TopicKind, _ name: ByteView, _ client: ClientReference) -> Bool {
        if !pubSub.subscriptions.add(kind, name, client) { return false }
        if indexes.namedSubscribers.name(of: client) == nil {
            setSystemKey(.subscription, systemKeys.subscription(kind, name, client), .empty)
        } else {
            indexes.namedSubscribers.setCompleteSince(kind, name, client, changes, self)
        }
        reportSubscriberCount(kind, name, to: client)
        return true
    }

    /// Unsubscribes a client; false if it was not subscribed.
    @discardableResult
    package func removeSubscription(_ kind: TopicKind, _ name: ByteView, _ client: ClientReference) -> Bool {
        indexes.namedSubscribers.unindex(kind, name, client, self)
        if !pubSub.subscriptions.remove(kind, name, client) { return false }
        let removed = removeSystemKey(.subscription, systemKeys.subscription(kind, name, client))
        check(removed, "a subscription has a system key")
        reportSubscriberCount(kind, name, to: client)
        return true
    }

    /// Ends all subscriptions of a client.
    func removeSubscription(_ client: ClientReference) {
        if pubSub.subscriptions.counts(of: client).isEmpty { return }
        for kind in TopicKind.allCases {
            for name in pubSub.subscriptions.names(of: client, kind) {
                name.withView { _ = removeSubscription(kind, $0, client) }
            }
        }
    }
}

extension ReplyWriter {
    /// Writes a pub/sub message: its kind, then its parts.
    func message(_ kind: StaticString, _ parts: ByteView...) {
        push(parts.count + 1)
        bulk(kind)
        for part in parts { bulk(part) }
    }
}

extension StateMachine {
    /// A client's subscription counts.
    package func subscriptionCounts(of client: ClientReference) -> SubscriptionCounts {
        execution.pubSub.subscriptions.counts(of: client)
    }

    package func shardChannels(of client: ClientReference) -> [[UInt8]] {
        execution.pubSub.subscriptions.names(of: client, .shard)
    }

    /// The number of channels, patterns and shard channels with a subscriber anywhere in the cluster.
    package var topicCounts: SubscriptionCounts { execution.pubSub.subscriptions.topicCounts }
}
