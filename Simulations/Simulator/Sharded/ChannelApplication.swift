import Base

/// Publishers and subscribers. While a subscriber's connection is open, it gets each message of its channels once and in order.
///
/// Each shard has a channel and a shard channel. A script or transaction publishes to them and appends the message to a list, so
/// the final list is the exact sequence of messages. One more channel has a single publisher, which sends plain PUBLISH.
final class ChannelApplication: Application {
    override class var name: String { "channels" }

    private struct Subscription {
        let channel: String
        let link: Link
        /// The number of messages that had been sent to any channel when the subscription was confirmed.
        let since: Int
        /// That of its node at the same moment.
        let lag: Lag
        var received: [String] = []
        /// A gap has interrupted it, and another `Subscription` continues it.
        var isInterrupted: Bool = false
        let predecessors: NamedSubscriptions.Predecessors
    }

    private static let plainChannel: String = "plain"
    private static let script: String = "redis.call('RPUSH',KEYS[1],ARGV[1]) return redis.call('PUBLISH',KEYS[1],ARGV[1])"

    private var subscribers: [Client] = []
    private var plainPublisher: Client?
    private var subscriptions: [Subscription] = []
    private lazy var names: NamedSubscriptions = NamedSubscriptions(world)
    /// The number of each message, in the order of sending.
    private var numbers: [String: Int] = [:]
    private var refused: Set<String> = []
    /// The acknowledged messages of the plain channel.
    private var plainMessages: [String] = []

    override func addClients() {
        subscribers = addClients(3)
        plainPublisher = addClients(3)[2]
    }

    override func pause(of client: Client) -> Nanoseconds {
        subscribers.contains { $0 === client } ? .milliseconds(300) : options.thinkTime
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        guard subscribers.contains(where: { $0 === client }) else {
            for _ in 0...client.random.index(below: 2) { publish(from: client, to: buffer) }
            return
        }
        if link.awaitsPushes {
            client.leavesEarly = phase == .safety && client.random.chance(1, in: 10)
            return client.send("PING", .any, to: buffer)
        }
        link.awaitsPushes = true
        var commands: [[String]] = ([Self.plainChannel] + tags.map { "news" + $0 }).map { ["SUBSCRIBE", $0] }
        commands += tags.map { ["SSUBSCRIBE", "local" + $0] }
        client.random.permute(&commands)
        for words in commands.prefix(1 + client.random.index(below: commands.count)) {
            let predecessors: NamedSubscriptions.Predecessors = names.noteSent(
                words[1], by: client, on: link, mayMove: words[0] == "SSUBSCRIBE" && hasMoved(words[1]))
            send(words, from: client, to: buffer) { [unowned self] reply throws(Violation) in
                guard let reply else { return }
                names.noteConfirmed(words[1], on: link)
                if reply.texts != [words[0].lowercased(), words[1]] { throw unexpected(reply, to: words[0]) }
                subscriptions.append(
                    Subscription(
                        channel: words[1], link: link, since: numbers.count, lag: lag(of: link), predecessors: predecessors))
            }
        }
    }

    private func publish(from client: Client, to buffer: ByteBuffer) {
        let message: String = client.nextToken() + (client.random.chance(1, in: 16) ? filler("m", count: 600) : "")
        numbers[message] = numbers.count
        let isPlain: Bool = client === plainPublisher
        let check: (Reply?) throws(Violation) -> Void = { [unowned self] reply throws(Violation) in
            guard let reply else {
                _ = refused.insert(message)
                return
            }
            if (reply.elements?.last ?? reply).wholeNumber == nil { throw unexpected(reply, to: "PUBLISH") }
            if isPlain { plainMessages.append(message) }
        }
        if isPlain { return send(["PUBLISH", Self.plainChannel, message], from: client, to: buffer, check) }
        let tag: String = client.random.choice(of: tags)
        let (command, channel): (String, String) =
            client.random.chance(1, in: 3) ? ("SPUBLISH", "local" + tag) : ("PUBLISH", "news" + tag)
        if command == "PUBLISH" && client.random.chance(1, in: 2) {
            return send(["EVAL", Self.script, "1", channel, message], from: client, to: buffer, check)
        }
        sendTransaction([["RPUSH", channel, message], [command, channel, message]], from: client, to: buffer, check)
    }

    override func takePush(_ reply: Reply, _ client: Client) throws(Violation) -> Bool {
        guard let words = reply.texts, words.count == 3, words[0] == "message" || words[0] == "smessage" else { return false }
        note("client \(client.index) gets \(reply)")
        if words[1] == "__kv__:gap", takeGap(words[2], client) { return true }
        guard let place = subscriptions.lastIndex(where: { $0.link === client.link && $0.channel == words[1] }) else {
            throw Violation(.channel, "client \(client.index) gets \(reply) without a subscription")
        }
        subscriptions[place].received.append(words[2])
        world.statistics.messages += 1
        return true
    }

    /// Returns false if nothing explains the gap message (docs/internals/pubsub.md). Only a lag excuses messages from after the
    /// subscription; the other gaps concern the replay.
    private func takeGap(_ gap: String, _ client: Client) -> Bool {
        guard let place = subscriptions.lastIndex(where: { $0.link === client.link && gap.hasSuffix(" " + $0.channel) })
        else { return false }
        let last: Subscription = subscriptions[place]
        if world.tolerates(.gapAfterStateFile, if: lag(of: last.link).mayLoseMessages(since: last.lag)) {
            interrupt(place, continuingFrom: numbers.count)
            return true
        }
        // The replay of a shard channel has a gap wherever its slot was in another shard.
        let isInReplay: Bool = last.received.allSatisfy { numbers[$0] ?? 0 < last.since }
        let isMoved: Bool = last.channel.hasPrefix("local") && hasMoved(last.channel)
        if world.tolerates(.gapAfterMove, if: isMoved && isInReplay && (last.predecessors.exist || world.hasTimeJumped)) {
            interrupt(place, continuingFrom: last.since)
            return true
        }
        let hasMessages: Bool = subscriptions.contains {
            $0.link === last.link && $0.channel == last.channel && !$0.received.isEmpty
        }
        return world.tolerates(.gapInReplay, if: last.received.isEmpty && last.predecessors.exist && world.hasTimeJumped)
            || world.tolerates(.gapForLateReplay, if: hasMessages && last.predecessors.mayEndLate)
    }

    private func interrupt(_ place: Int, continuingFrom since: Int) {
        let last: Subscription = subscriptions[place]
        subscriptions[place].isInterrupted = true
        subscriptions.append(
            Subscription(channel: last.channel, link: last.link, since: since, lag: last.lag, predecessors: last.predecessors))
    }

    /// What a subscriber has received, and the channel's messages from its first required one on.
    private func compare(_ subscription: Subscription) -> (received: [String], expected: ArraySlice<String>) {
        let isPlain: Bool = subscription.channel == Self.plainChannel
        let all: [String] = isPlain ? plainMessages : world.finalList(subscription.channel)
        // A plain PUBLISH with an unknown outcome may be executed at any time.
        let acknowledged: Set<String> = isPlain ? Set(all) : []
        let received: [String] = subscription.received.filter { !isPlain || acknowledged.contains($0) }
        return (received, all.drop { $0 != received.first && numbers[$0] ?? 0 < subscription.since })
    }

    override var missing: String? {
        for subscription in subscriptions where !subscription.link.ends[0].isGone && !subscription.isInterrupted {
            let (received, expected): ([String], ArraySlice<String>) = compare(subscription)
            // `checkFinalState` reports a gap.
            guard let last = expected.last, !received.contains(last) else { continue }
            return "connection \(subscription.link.number) is open, but lacks the last messages of \(subscription.channel)"
        }
        return nil
    }

    override func checkFinalState() throws(Violation) {
        for subscription in subscriptions {
            let (received, expected): ([String], ArraySlice<String>) = compare(subscription)
            let name: String = "connection \(subscription.link.number), on \(subscription.channel),"
            if Set(subscription.received).count < subscription.received.count || !refused.isDisjoint(with: subscription.received)
            {
                throw Violation(.channel, "\(name) got a message twice, or one that was refused")
            }
            if expected.starts(with: received) { continue }
            let wrong: String =
                zip(received, expected).first { $0 != $1 }.map { "\($0.prefix(20)) instead of \($1.prefix(20))" } ?? "too much"
            throw Violation(.channel, "\(name) got \(wrong)")
        }
    }
}
