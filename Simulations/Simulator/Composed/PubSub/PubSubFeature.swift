import Base
import ReferenceModel

/// Subscriptions, messages, keyspace events and the limits of the message history.
final class PubSubFeature: Component, Feature {
    static let name: String = "subscribers"
    static let channels: [String] = ["channel0", "channel1", "other"]

    /// Runs of each kind keep to what the model can predict together.
    private enum Variant {
        /// Clients subscribe from any offset, so the model must know the history exactly.
        case offsets
        case events
        /// The history is turned off and on, and a channel becomes volatile.
        case switches
    }

    private var variant: Variant {
        options.planted != nil
            ? .offsets : [.offsets, .offsets, .events, .events, .events, .switches, .switches][Int(options.seed % 7)]
    }

    func drawCommand(_ draw: Draw) -> Words? {
        switch draw.number(0...11) {
        case 0: ["PUBSUB", draw.choice(["NUMSUB", "SHARDNUMSUB"])] + Self.channels.suffix(draw.number(0...3))
        case 1: ["PUBSUB"] + draw.choice([["NUMPAT"], ["CHANNELS"], ["CHANNELS", "channel*"], ["SHARDCHANNELS"]])
        default: drawPublish(to: draw.choice(Self.channels), draw)
        }
    }

    func drawStep(_ draw: Draw) -> [Words] {
        if variant == .events && draw.model.parameters["notify-keyspace-events"] == nil { return [drawEvents(draw)] }
        switch draw.number(0...15) {
        case 0...3: return drawSubscriptionStep(draw)
        case 4: return [variant == .events && draw.oneIn(2) ? drawEvents(draw) : drawLimit(draw)]
        case 5...7 where variant == .switches:
            if draw.model.parameters["volatile-channels"] == nil && draw.oneIn(2) {
                return [["KV.SET-PARAMETER", "volatile-channels", PubSub.volatileChannel]]
            }
            return [drawPublish(to: PubSub.volatileChannel, draw)]
        default: return drawCommand(draw).map { [$0] } ?? []
        }
    }

    /// Publishes while a node with subscribers is paused, so that it has messages to catch up on.
    func drawUrgentStep(_ draw: Draw) -> [Words]? {
        guard machines.contains(where: { $0.pausedUntil > time && $0.node?.hasSubscribers == true }), draw.oneIn(4) else {
            return nil
        }
        return [drawPublish(to: draw.choice(Self.channels), draw)]
    }

    func drawSubscriptionStep(_ draw: Draw) -> [Words] {
        (draw.conversation.session.usesRESP3 || draw.oneIn(3) ? [] : [["HELLO", "3"]]) + [drawSubscription(draw)]
    }

    /// A step for a RESP2 subscriber. It soon unsubscribes, so that it takes part in the other features again.
    func drawInSubscriberMode(_ draw: Draw) -> [Words] {
        switch draw.number(0...9) {
        case 0...1: [["UNSUBSCRIBE"], ["PUNSUBSCRIBE"], ["SUNSUBSCRIBE"]]
        case 2 where phase == .safety && draw.oneIn(2): [[draw.choice(["RESET", "RESET", "QUIT"])]]
        case 3: [draw.choice([["GET", "string0"], ["SET", "string0", "refused"], ["ECHO", "text"], ["HELLO", "3"]])]
        case 4...6: [drawSubscription(draw)]
        default: [draw.choice([["PING"], ["PING", draw.client.nextToken()]])]
        }
    }

    private func drawPublish(to channel: String, _ draw: Draw) -> Words {
        let padding: String = filler("x", count: draw.choice([0, 0, 0, 20, 60]))
        return [draw.oneIn(5) ? "SPUBLISH" : "PUBLISH", channel, draw.client.nextToken() + padding]
    }

    private func drawSubscription(_ draw: Draw) -> Words {
        if draw.oneIn(variant == .offsets ? 3 : 8) {
            let channel: String = draw.choice(Self.channels)
            let next: Int = draw.model.pubSub.history.nextOffset(of: Topic(.channel, channel))
            let offset: Int = variant == .offsets ? max(0, next - draw.choice([-1, 0, 1, 2, 3, 5, 9, next - 1, next])) : 0
            return ["KV.SUBSCRIBE", channel] + (variant == .events || draw.oneIn(5) ? [] : ["FROM", "\(offset)"])
        }
        let kind: Topic.Kind = draw.choice([.channel, .channel, .pattern, .pattern, .shard])
        var names: [String] = kind == .pattern ? ["channel*", "channel?", "?ther"] : Self.channels
        if variant == .switches && kind != .pattern { names += [PubSub.volatileChannel, PubSub.volatileChannel] }
        if variant == .events && kind != .shard {
            // Other workloads use the other databases.
            let endings: [String] =
                kind == .pattern ? ["space@D__:*", "event@D__:*", "?????@D__:*"] : ["space@D__:string0", "event@D__:del"]
            names += Model.databases.flatMap { database in
                endings.map { "__key" + $0.split(separator: "D").joined(separator: "\(database)") }
            }
        }
        let subscribes: Bool = !draw.oneIn(3)
        let command: String = kind.rawValue.uppercased() + (subscribes ? "SUBSCRIBE" : "UNSUBSCRIBE")
        return [command] + (0..<draw.number((subscribes ? 1 : 0)...3)).map { _ in draw.choice(names) }
    }

    private func drawLimit(_ draw: Draw) -> Words {
        let (name, values): (String, [Int]) = draw.choice([
            ("messages", [1, 2, 5, 1_000]), ("bytes", [30, 100, 300, 1 << 20, 1 << 20]), ("seconds", [1, 1, 300]),
        ])
        let value: Int = variant == .switches && draw.oneIn(5) ? 0 : draw.choice(values)
        return ["KV.SET-PARAMETER", "pubsub-history-" + name, "\(value)"]
    }

    private func drawEvents(_ draw: Draw) -> Words {
        let classes: String = draw.oneIn(2) ? "A" : String("g$lshzxtd".filter { _ in draw.oneIn(2) })
        return [
            "KV.SET-PARAMETER", "notify-keyspace-events",
            draw.choice(["K", "E", "KE", "KE"]) + classes + draw.choice(["", "n"]),
        ]
    }
}
