import ReferenceModel

/// Compares the messages on one connection with those of the model: all of them, in log order.
final class Subscriber {
    private struct Expected {
        var push: Push
        /// The entry that caused it.
        var index: UInt64
        /// A gap notice has announced that it may be missing.
        var mayBeLost: Bool = false

        var answer: Answer? {
            switch push {
            case .live(let message, let topic): Push.answer(for: message, on: topic)
            case .replayed(let answer): answer
            case .end: nil
            }
        }

        var message: Message? { if case .live(let message, _) = push { message } else { nil } }

        /// Whether it may come from an expiry. Keys that expire in one entry do so in any order.
        var isFromExpiry: Bool {
            guard let message, message.channel.name.hasPrefix("__key") else { return false }
            return ["expired", "del"].contains { message.text.hasSuffix($0) || message.channel.name.hasSuffix($0) }
        }
    }

    private var expected: [Expected] = []
    /// The confirmations that must directly follow the first one of a command.
    var confirmations: ArraySlice<Answer> = []
    /// The RESET commands that have replies and are not in the log yet. The node delivers nothing in between.
    private var openResets: Int = 0
    private var volatileReceived: Set<Words> = []

    func expect(_ push: Push, from index: UInt64) {
        if openResets == 0 { return expected.append(Expected(push: push, index: index)) }
        if case .end = push { openResets -= 1 }
    }

    /// A subscriber has got the reply to RESET.
    func noteReset() {
        let end: Int? = expected.firstIndex { $0.answer == nil }
        expected.removeFirst(end.map { $0 + 1 } ?? expected.count)
        if end == nil { openResets += 1 }
    }

    /// The first message from the entries through `index` that the client must still get.
    func firstMissing(through index: UInt64, _ conditions: NodeConditions) -> Answer? {
        expected.prefix { $0.index <= index }.first { !isOptional($0, conditions) }?.answer
    }

    /// Volatile messages are not in the history, so a node that installs a state file drops them silently.
    private func isOptional(_ one: Expected, _ conditions: NodeConditions) -> Bool {
        one.mayBeLost || one.message?.channel.name == PubSub.volatileChannel && conditions.mayHaveSkipped(one.index)
    }

    /// Takes a message. Returns what is wrong with it, if anything.
    func take(_ received: TypedReply, in conversation: Conversation) -> String? {
        let (conditions, session): (NodeConditions, Session) = (conversation.conditions, conversation.session)
        let due: Expected? = expected.first { !isOptional($0, conditions) }
        var isPastDue: Bool = false
        for (place, one) in expected.enumerated() {
            if isPastDue && !(one.isFromExpiry && due?.isFromExpiry == true && one.index == due?.index) { break }
            if let answer = one.answer, received.matches(answer, usesRESP3: session.usesRESP3) {
                expected.remove(at: place)
                if !isPastDue {
                    conditions.world.tolerates(.lostVolatileMessage, if: expected.prefix(place).contains { !$0.mayBeLost })
                    expected.removeFirst(place)
                }
                // Equal keyspace events repeat, so the message may really be a later one.
                if one.mayBeLost, let twin = expected.firstIndex(where: { !$0.mayBeLost && $0.answer == answer }) {
                    expected[twin].mayBeLost = true
                }
                return nil
            }
            if !isOptional(one, conditions) { isPastDue = true }
        }
        let texts: Words = received.texts
        if texts.count == 3 && texts[1] == Push.gapChannel && takeGap(texts[2], conditions, conversation.timeline.latest) {
            return nil
        }
        if texts.count == 3, texts[1] == PubSub.volatileChannel,
            conversation.timeline.latest.parameters["volatile-channels"] != nil
        {
            let isSubscribed: Bool = session.topics.contains(Topic(texts[0] == "message" ? .channel : .shard, texts[1]))
            let isNew: Bool =
                conversation.timeline.pushLog.volatileTexts.contains(texts[2]) && volatileReceived.insert(texts).inserted
            if isSubscribed && isNew { return nil }
        }
        return "but the model's next message is \(due?.answer.map { "\($0)" } ?? "none")"
    }

    /// Takes a gap notice after the installation of a state file. Returns false if no message was lost.
    private func takeGap(_ text: String, _ conditions: NodeConditions, _ model: Model) -> Bool {
        let parts: [Substring] = text.split(separator: " ")
        guard parts.count == 2, let next = Int(parts[0]) else { return false }
        let history: MessageHistory = model.pubSub.history
        // Turning the history off or on counts as a loss on all channels.
        var isJustified: Bool = history.wasOff && conditions.hasInstalled
        for (place, one) in expected.enumerated() where conditions.mayHaveSkipped(one.index) {
            guard case .live(let message, let topic) = one.push, topic.name == parts[1] || message.channel.name == parts[1],
                !history.holds(message)
            else { continue }
            // The model knows the offsets of ordinary channels, as long as the history was on.
            if next > 0 && message.offset >= next && !history.wasOff && !message.channel.name.hasPrefix("__key") { continue }
            (expected[place].mayBeLost, isJustified) = (true, true)
        }
        return conditions.world.tolerates(.gapAfterStateFile, if: isJustified)
    }
}
