import Base

/// Keyspace events of all shards. Each key is set once, alone or by an MSET across shards, and is then deleted, expires or may be
/// evicted. A connected subscriber gets `set` once, and one event for the key's removal. A move of the key causes no event.
final class EventApplication: Application {
    override class var name: String { "events" }

    private final class Subscription {
        let link: Link
        /// The number of keys that had been sent when the subscription was confirmed, or when a lag of its node interrupted it.
        var since: Int
        let lag: Lag
        var events: [String: [String]] = [:]
        let predecessors: NamedSubscriptions.Predecessors

        init(_ link: Link, since: Int, lag: Lag, predecessors: NamedSubscriptions.Predecessors) {
            self.link = link
            self.since = since
            self.lag = lag
            self.predecessors = predecessors
        }
    }

    private struct Key {
        let name: String
        var isAcknowledged: Bool = false
        var isRefused: Bool = false
    }

    private static let prefix: String = "__keyspace@0__:"

    private var subscribers: [Client] = []
    private var subscriptions: [Subscription] = []
    private lazy var names: NamedSubscriptions = NamedSubscriptions(world)
    private var isEnabled: Bool = false
    private var keys: [Key] = []
    private var mayLackEvents: Bool = false

    override func addClients() {
        subscribers = addClients(2)
        addClients(2)
    }

    override func pause(of client: Client) -> Nanoseconds {
        subscribers.contains { $0 === client } ? .milliseconds(300) : options.thinkTime
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if subscribers.contains(where: { $0 === client }) { return subscribe(client, link, to: buffer) }
        guard isEnabled else {
            // With all classes, the other applications' commands fill the outboxes too.
            let classes: String = options.seed % 2 == 0 ? "KEA" : "K$gxe"
            return send(["CONFIG", "SET", "notify-keyspace-events", classes], from: client, to: buffer) { [unowned self] in
                if $0 == .ok { isEnabled = true }
            }
        }
        let first: Int = keys.count
        let names: [String] = (0..<client.random.choice(of: [1, 1, 3])).map { _ in
            "event:\(client.nextToken())" + client.random.choice(of: tags)
        }
        keys += names.map { Key(name: $0) }
        let expires: Bool = names.count == 1 && client.random.chance(1, in: 2)
        let words: [String] =
            expires
            ? ["SET", names[0], "1", "PX", "\(1 + client.random.index(below: 400))"] : ["MSET"] + names.flatMap { [$0, "1"] }
        send(words, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            if let reply, reply != .ok { throw unexpected(reply, to: words[0]) }
            for place in first..<first + names.count {
                (keys[place].isAcknowledged, keys[place].isRefused) = (reply != nil, reply == nil)
            }
        }
        if !expires && client.random.chance(2, in: 3) { send(["DEL"] + names, from: client, to: buffer) { _ in } }
    }

    private func subscribe(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if link.awaitsPushes {
            client.leavesEarly = phase == .safety && client.random.chance(1, in: 10)
            return client.send("PING", .any, to: buffer)
        }
        link.awaitsPushes = true
        let pattern: String = Self.prefix + "event:*"
        let predecessors: NamedSubscriptions.Predecessors = names.noteSent(pattern, by: client, on: link, mayMove: false)
        send(["PSUBSCRIBE", pattern], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return }
            if reply.texts?.first != "psubscribe" { throw unexpected(reply, to: "PSUBSCRIBE") }
            names.noteConfirmed(pattern, on: link)
            subscriptions.append(Subscription(link, since: keys.count, lag: lag(of: link), predecessors: predecessors))
        }
    }

    override func takePush(_ reply: Reply, _ client: Client) throws(Violation) -> Bool {
        guard let words = reply.texts, words.count >= 3, words[0] == "pmessage" || words[0] == "message" else { return false }
        note("client \(client.index) gets \(reply)")
        guard let subscription = subscriptions.last(where: { $0.link === client.link }) else {
            throw Violation(.channel, "client \(client.index) gets \(reply) without a subscription")
        }
        let (channel, event): (String, String) = (words[words.count - 2], words[words.count - 1])
        world.statistics.messages += 1
        if channel == "__kv__:gap" {
            if !takeGap(in: subscription) { throw Violation(.channel, "client \(client.index) gets \(reply) without a cause") }
        } else if event != "expire" {
            let name: String = String(channel.dropFirst(Self.prefix.count))
            let earlier: [String] = subscription.events[name, default: []]
            // Both sides of a move report an expiry during the switch (docs/internals/resharding.md).
            if world.tolerates(.repeatedExpiryEvent, if: event == "expired" && earlier.contains(event) && hasMoved(name)) {
                return true
            }
            if earlier.contains(where: { ($0 == "set") == (event == "set") }) || !mayHappen(event) {
                throw Violation(.channel, "client \(client.index) gets the event \(event) for \(name), after \(earlier)")
            }
            subscription.events[name, default: []].append(event)
        }
        return true
    }

    /// Only a lag excuses events from after the subscription; the other gaps concern the replay.
    private func takeGap(in subscription: Subscription) -> Bool {
        if world.tolerates(.gapAfterStateFile, if: lag(of: subscription.link).mayLoseMessages(since: subscription.lag)) {
            subscription.since = keys.count
            return true
        }
        let mayBeTrimmed: Bool = world.hasTimeJumped || !options.evictionPolicies.isEmpty
        return world.tolerates(.gapInReplay, if: subscription.predecessors.exist && mayBeTrimmed)
            || world.tolerates(.gapForLateReplay, if: subscription.predecessors.mayEndLate)
    }

    private func mayHappen(_ event: String) -> Bool {
        ["set", "del", "expired"].contains(event) || event == "evicted" && !options.evictionPolicies.isEmpty
    }

    /// A node that is short of memory drops events before data.
    override var missing: String? {
        guard let event = missingEvent else { return nil }
        mayLackEvents = options.memoryLimit != nil
        return mayLackEvents ? nil : event
    }

    private var missingEvent: String? {
        for subscription in subscriptions where !subscription.link.ends[0].isGone {
            for key in keys[subscription.since...] where key.isAcknowledged {
                let exists: Bool =
                    world.reader(of: key.name, in: world.finalStates).ask("EXISTS \(key.name)", in: 0) == .integer(1)
                let events: [String] = subscription.events[key.name] ?? []
                if events.contains("set") && events.count == (exists ? 1 : 2) { continue }
                return
                    "connection \(subscription.link.number) got \(events) for \(key.name), which \(exists ? "exists" : "is gone")"
            }
        }
        return nil
    }

    override func checkFinalState() throws(Violation) {
        world.tolerates(.droppedEvent, if: mayLackEvents)
        for key in keys where key.isRefused && subscriptions.contains(where: { $0.events[key.name] != nil }) {
            throw Violation(.channel, "the command that sets \(key.name) was refused, but has caused an event")
        }
    }
}
