import Base
import Database
import Node

/// Clients that publish messages, and clients that subscribe to them.
final class PubSubWorkload: Component {
    /// Nil in runs without subscribers.
    private var channels: SubscriptionChecker?
    /// For `PlantedFault.deliverUncommitted`: pairs of a client and the number of a message that it received too early.
    private var deliveredEarly: Set<[Int]> = []

    func addClients() {
        guard options.subscriberCount > 0 else { return }
        channels = SubscriptionChecker(name: world.uniqueName("channel"), channels: 2)
        world.addClient(.publisher, waitsForever: false)
        world.addClient(.publisher, waitsForever: true)
        for index in 0..<options.subscriberCount {
            let client = world.addClient(.subscriber, waitsForever: index % 2 == 0)
            if index % 2 == 1 || options.planted == .skipAtReturn {
                client.subscriberName = world.uniqueName("listener\(index).")
            }
        }
    }

    private func record(_ channel: String) -> String { "\(channel).log" }

    func sendMessages(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        guard let names = channels?.channels else { return }
        for _ in 0..<1 + client.random.index(below: 3) {
            let channel = client.random.choice(of: names)
            guard let number = channels?.publishing(at: time), let word = channels?.word(number) else { return }
            if options.planted == .deliverUncommitted, world.triggersPlantedBug() { deliverEarly(number, channel, client) }
            send("MULTI", .queued)
            send("APPEND \(record(channel)) \(word);", .queued)
            send("PUBLISH \(channel) \(word)", .queued)
            send("EXEC", .published(number))
        }
    }

    /// For `PlantedFault.deliverUncommitted`: the publisher's node delivers the message to its own subscribers at once, instead
    /// of when it is committed.
    private func deliverEarly(_ number: Int, _ channel: String, _ publisher: Client) {
        guard let place = channels?.channels.firstIndex(of: channel), let word = channels?.word(number) else { return }
        for client in clients where client.link?.machines[1] == publisher.link?.machines[1] {
            guard let subscription = client.subscriptions[place] else { continue }
            try? channels?.receive(subscription, Array(word.utf8))
            deliveredEarly.insert([client.index, number])
        }
    }

    func takePublished(_ number: Int, _ reply: Reply) throws(Violation) {
        if world.isRefusal(reply) { return }
        guard case .array(let replies) = reply, replies.count == 2, !replies.contains(where: \.isError) else {
            throw Violation(.reply, "a PUBLISH transaction is answered with \(reply)")
        }
        channels?.published(number, at: time)
    }

    // MARK: subscribing

    /// Occasionally subscribes or unsubscribes, then sends a PING.
    func sendSubscriptions(_ client: Client, _ send: (String, Client.Expectation?) -> Void) {
        guard let names = channels?.channels else { return }
        if client.subscriptions.isEmpty {
            // A named subscriber always subscribes to the same channels when it reconnects.
            switch client.subscriberName == nil ? client.random.index(below: 3) : client.index % 3 {
            case 0: send("PSUBSCRIBE \(world.uniqueName("channel")).*", nil)
            case 1: send("SUBSCRIBE \(names.joined(separator: " "))", nil)
            default: send("SUBSCRIBE \(client.subscriberName == nil ? client.random.choice(of: names) : names[0])", nil)
            }
        } else if client.subscriberName == nil, client.random.chance(1, in: 6) {
            client.leftAt = time
            send("UNSUBSCRIBE", nil)
            send("PUNSUBSCRIBE", nil)
        }
        let token = client.nextToken()
        send("PING \(token)", .pong(Array(token.utf8)))
    }

    /// Handles a push message to a subscriber. Returns false if `reply` is an ordinary reply.
    func takeMessage(_ reply: Reply, _ client: Client) throws(Violation) -> Bool {
        // A refused client is not subscribed, and will try again.
        if world.isRefusal(reply) { return true }
        guard case .array(let parts) = reply, case .bulk(let kind) = parts.first, let names = channels?.channels else {
            return false
        }
        func number(_ part: Reply) -> Int? {
            if case .bulk(let bytes) = part { names.firstIndex { Array($0.utf8) == bytes } } else { nil }
        }
        let what = String(decoding: kind, as: UTF8.self)
        if !what.hasSuffix("message") || parts[1] == .text("__kv__:gap") { note("client \(client.index) receives \(reply)") }
        switch what {
        case "subscribe": if let channel = number(parts[1]) { beginSubscription(channel, client) }
        case "psubscribe": for channel in names.indices { beginSubscription(channel, client) }
        case "unsubscribe", "punsubscribe":
            if parts[1] == .null { return true }
            for (subscribed, subscription) in client.subscriptions.sorted(by: { $0.key < $1.key }) {
                if let channel = number(parts[1]), channel != subscribed { continue }
                channels?.left(subscription, askedAt: client.leftAt)
                client.subscriptions[subscribed] = nil
            }
        case "message" where parts[1] == .text("__kv__:gap"):
            // The node lagged and the missed messages are no longer stored, so the subscription starts over.
            for (channel, subscription) in client.subscriptions.sorted(by: { $0.key < $1.key }) {
                if client.subscriberName != nil {
                    channels?.gap(subscription, at: time)
                } else {
                    channels?.lost(subscription)
                    beginSubscription(channel, client)
                }
            }
        case "message": try receiveMessage(number(parts[1]), parts[2], client)
        case "pmessage": try receiveMessage(number(parts[2]), parts[3], client)
        default: return false
        }
        return true
    }

    private func beginSubscription(_ channel: Int, _ client: Client) {
        guard let link = client.link else { return }
        let returns = client.subscriberName != nil
        let subscription =
            client.resumedSubscriptions[channel] ?? channels?.begin(channel, connection: link.number, returns: returns, at: time)
        client.subscriptions[channel] = subscription
        if returns { client.resumedSubscriptions[channel] = subscription }
    }

    private func receiveMessage(_ channel: Int?, _ message: Reply, _ client: Client) throws(Violation) {
        if options.planted == .loseMessage && world.triggersPlantedBug() { return }
        guard let channel, let subscription = client.subscriptions[channel], case .bulk(let text) = message else {
            throw Violation(.channel, "client \(client.index) gets \(message) from a channel that it is not subscribed to")
        }
        if !deliveredEarly.isEmpty, let number = channels?.number(of: text),
            deliveredEarly.remove([client.index, number]) != nil
        {
            return
        }
        note("client \(client.index) receives \(abbreviated(text)) on channel \(channel)")
        try channels?.receive(subscription, text)
    }

    func endSubscriptions(_ client: Client) {
        // A named subscriber will reconnect and resume.
        if client.subscriberName == nil || client.isRetired {
            for subscription in client.subscriptions.values { channels?.lost(subscription) }
        }
        client.subscriptions.removeAll()
    }

    // MARK: final checks

    /// Whether every subscriber has received all its messages.
    func checkSubscriptions() throws(Violation) -> Bool {
        guard let channels, let node = machines.compactMap(\.node).first else { return true }
        var isComplete = true
        for (channel, name) in channels.channels.enumerated() {
            let log = StateReader(node.machine).ask("GET \(record(name))", in: World.sharedDatabase)
            guard case .bulk(let bytes) = log else { continue }
            guard let missed = try channels.verify(channel, log: bytes) else { continue }
            isComplete = false
            world.unsettledReason = missed
        }
        world.statistics.messages = channels.received
        return isComplete
    }
}
