/// Something that a subscriber receives without a request.
package enum Push: Sendable {
    /// A message, at the time of its publication.
    case live(Message, on: Topic)
    /// A message from the history, or a gap notice.
    case replayed(Answer)
    /// RESET has ended the client's subscriptions. Nothing is sent for this.
    case end

    package static let gapChannel: String = "__kv__:gap"

    package static func answer(for message: Message, on topic: Topic) -> Answer {
        let pattern: [String] = topic.kind == .pattern ? [topic.name] : []
        return .push(([topic.kind.rawValue + "message"] + pattern + [message.channel.name, message.text]).map(Answer.text))
    }
}

/// The subscriptions of the cluster and the message history.
package struct PubSub: Sendable {
    /// The only value that clients give to `volatile-channels`.
    package static let volatileChannel: String = "volatile"

    /// The clients with subscriptions, in the order in which they began.
    package internal(set) var subscribers: [(client: ClientID, topics: [Topic])] = []
    package internal(set) var history: MessageHistory = MessageHistory()
    /// The messages of the last entry, without keyspace events.
    package internal(set) var published: [Message] = []
    /// The writes of the last entry.
    package internal(set) var keyWrites: [KeyWrite] = []
    var messageCount: Int = 0
    /// The letters of `notify-keyspace-events`, with `A` spelled out.
    var eventClasses: Set<Character> = []
    var hasHadEvents: Bool = false

    package func topics(of client: ClientID) -> [Topic] { subscribers.first { $0.client == client }?.topics ?? [] }

    mutating func configure(_ parameters: [String: String], at now: Int) {
        history.configure(parameters)
        eventClasses = Set(parameters["notify-keyspace-events", default: ""].flatMap { $0 == "A" ? "g$lshzxetd" : "\($0)" })
        hasHadEvents = hasHadEvents || !eventClasses.isEmpty
        if hasHadEvents { history.trim(at: now) }
    }

    mutating func beginEntry(at now: Int) {
        (published, keyWrites) = ([], [])
        if hasHadEvents { history.trim(at: now) }
    }
}

extension Model {
    /// Executes a pub/sub command; nil for other commands. The answer to a subscription command is the array of its confirmations.
    mutating func executePubSub(_ words: Words, _ caller: Caller) -> Answer? {
        switch words[0] {
        case "PUBLISH", "SPUBLISH":
            return .integer(publish(words[2], to: Topic(words[0] == "PUBLISH" ? .channel : .shard, words[1])))
        case "PUBSUB": return inspectSubscriptions(words)
        default: return SubscriptionCommand(words).map { changeSubscriptions($0, words, of: caller.client) }
        }
    }

    /// Whether a node may publish this without the log.
    package func isVolatilePublish(_ operation: StoreOperation) -> Bool {
        guard case .command(let words) = operation.content, words[0].hasSuffix("PUBLISH") else { return false }
        return words[1] == parameters["volatile-channels"]
    }

    private mutating func changeSubscriptions(_ command: SubscriptionCommand, _ words: Words, of client: ClientID) -> Answer {
        var offset: [Answer] = []
        if words[0] == "KV.SUBSCRIBE" {
            if pubSub.history.isOff { return .error("ERR no messages are kept") }
            let channel: Topic = Topic(.channel, words[1])
            guard let (first, pushes) = pubSub.history.replay(channel, from: words.count == 4 ? Int(words[3]) : nil) else {
                return .error("ERR the next message of this channel has the offset \(pubSub.history.nextOffset(of: channel))")
            }
            offset = [first]
            outputs += pushes.map { (client, .pushed(.replayed($0))) }
        }
        var topics: [Topic] = pubSub.topics(of: client)
        let confirmations: [[Answer]] = command.apply(to: &topics)
        pubSub.subscribers.removeAll { $0.client == client }
        if !topics.isEmpty { pubSub.subscribers.append((client, topics)) }
        return .array(confirmations.map { .push($0 + offset) })
    }

    mutating func removeSubscribers(where isGone: (ClientID) -> Bool) {
        outputs += pubSub.subscribers.filter { isGone($0.client) }.map { ($0.client, .pushed(.end)) }
        pubSub.subscribers.removeAll { isGone($0.client) }
    }

    /// Returns the number of receivers. The clients of an absent node don't count, but still get the message.
    @discardableResult private mutating func publish(_ text: String, to channel: Topic, isEvent: Bool = false) -> Int {
        pubSub.messageCount += 1
        var message: Message = Message(channel: channel, text: text, number: pubSub.messageCount, time: data.now)
        if channel.name != parameters["volatile-channels"] { pubSub.history.append(&message) }
        if !isEvent { pubSub.published.append(message) }
        var receivers: Int = 0
        for (client, topics) in pubSub.subscribers {
            let patterns: [Topic] = topics.filter { $0.kind == .pattern && $0.covers(channel) }.sorted { $0.name < $1.name }
            for topic in (topics.contains(channel) ? [channel] : []) + patterns {
                outputs.append((client, .pushed(.live(message, on: topic))))
                if !blocking.absentNodes.contains(client.node) { receivers += 1 }
            }
        }
        return receivers
    }

    /// Publishes the keyspace events of a change, and notes what it invalidates.
    mutating func announce(_ change: Change, by writer: ClientID?) {
        if change.kind != .event && change.kind != .groups || change.isRelease {
            let isFlush: Bool = change.kind == .flush || change.kind == .swap
            pubSub.keyWrites.append(KeyWrite(key: isFlush ? nil : change.key, writer: change.isExpiry ? nil : writer))
        }
        guard !change.event.isEmpty, pubSub.eventClasses.contains(change.eventClass) else { return }
        if pubSub.eventClasses.contains("K") {
            publish(change.event, to: Topic(.channel, "__keyspace@\(change.database)__:\(change.key)"), isEvent: true)
        }
        if pubSub.eventClasses.contains("E") {
            publish(change.key, to: Topic(.channel, "__keyevent@\(change.database)__:\(change.event)"), isEvent: true)
        }
    }

    private func inspectSubscriptions(_ words: Words) -> Answer {
        let kind: Topic.Kind = words[1] == "NUMPAT" ? .pattern : words[1].hasPrefix("SHARD") ? .shard : .channel
        let names: Set<String> = Set(pubSub.subscribers.flatMap(\.topics).filter { $0.kind == kind }.map(\.name))
        if kind == .pattern { return .integer(names.count) }
        if words[1].hasSuffix("CHANNELS") {
            return .unordered(names.sorted().filter { words.count == 2 || Glob(words[2]).matches($0) }.map(Answer.text))
        }
        return .array(
            words.dropFirst(2).flatMap { name -> [Answer] in
                [
                    .text(name),
                    .integer(
                        pubSub.subscribers.count {
                            $0.topics.contains(Topic(kind, name)) && !blocking.absentNodes.contains($0.client.node)
                        }),
                ]
            })
    }
}
