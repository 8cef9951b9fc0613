import Base
import RESP

/// The range of sequence numbers that a subscriber missed on a channel or pattern.
package struct MissedMessages {
    var kind: TopicKind
    var topic: [UInt8]
    /// The subscriber has the messages up to and including this one.
    var after: UInt64
    /// The end of the range, inclusive. The subscriber gets later messages anyway.
    var through = UInt64.max
    /// Whether to send a gap message if part of the range was trimmed.
    var reportsGap = true
    /// The range follows from another connection's position, so this one may have had newer messages.
    var isByName: Bool = false
}

extension Execution {
    /// The channel for gap messages. A gap message names a channel whose messages the subscriber lost, and the next offset.
    static let gapChannel: StaticString = "__kv__:gap"

    private struct FoundMessage {
        var sequence: UInt64
        /// An index into `missed`.
        var index: Int
        var bytes: Int
    }

    /// Sends a client the gap messages, if any, and then its missed messages in publication order. Only the client's node sends
    /// anything.
    package func send(_ missed: [MissedMessages], to client: ClientReference) {
        if missed.isEmpty { return }
        deliveries.note(nodeToNotify: client.owner)
        if !deliveries.isLocal(client) && !deliveries.isGuest(client.owner) { return }
        var found: [FoundMessage] = []
        var hasGap = missed.indices.map { collect(missed[$0], $0, &found) }
        found = found.ordered { ($0.sequence, $0.index) < ($1.sequence, $1.index) }
        var (first, bytes) = (found.count, 0)
        while first > 0 && bytes + found[first - 1].bytes <= HistoryLimits.returnBytesMax {
            first -= 1
            bytes += found[first].bytes
        }
        for one in found[..<first] { hasGap[one.index] = true }
        var firsts = [UInt64?](repeating: nil, count: missed.count)
        for one in found[first...].reversed() { firsts[one.index] = one.sequence }
        let isAnnounced: Bool = announceReplays(missed, found[first...], to: client)
        defer { if isAnnounced { deliveries.notify(client, of: SubscriptionEvent(kind: .replayEnds, number: 0)) } }
        for (index, one) in missed.enumerated() where hasGap[index] && one.reportsGap {
            let next = firsts[index].flatMap { historyMessage($0)?.offset }
            one.topic.withView { topic in
                sendGap(topic, next: one.kind == .pattern ? 0 : next ?? nextOffset(one.kind, topic), to: client)
            }
        }
        for one in found[first...] {
            guard let stored = historyMessage(one.sequence) else { return }
            let topic = missed[one.index]
            if stored.form == .notKept {
                sendGap(stored.name, next: stored.offset + 1, to: client)
                continue
            }
            deliveries.send(to: client) { writer in
                switch topic.kind {
                case .channel: writer.message("message", stored.name, stored.message)
                case .shard: writer.message("smessage", stored.name, stored.message)
                case .pattern: topic.topic.withView { writer.message("pmessage", $0, stored.name, stored.message) }
                }
            }
        }
    }

    /// Only the client's node knows whether a replay by name is still in order. Returns false if there is none.
    private func announceReplays(_ missed: [MissedMessages], _ found: ArraySlice<FoundMessage>, to client: ClientReference)
        -> Bool
    {
        var lasts: [UInt64?] = missed.map { _ in nil }
        for one in found where missed[one.index].isByName { lasts[one.index] = one.sequence }
        for (one, last) in zip(missed, lasts) {
            guard let offset = last.flatMap(historyMessage)?.offset else { continue }
            one.topic.withView { topic in
                let gap: [UInt8] = ByteBuffer.bytes {
                    writeGap(topic, next: one.kind == .pattern ? 0 : offset + 1, to: ReplyWriter($0, version: .two))
                }
                deliveries.notify(
                    client, of: SubscriptionEvent(kind: .replayBegins, number: SubscriptionEvent.key(one.kind, topic), bytes: gap)
                )
            }
        }
        return lasts.contains { $0 != nil }
    }

    /// The sequence number of the last message for a channel or pattern; 0 if the history knows none.
    func lastSequence(_ kind: TopicKind, _ topic: ByteView) -> UInt64 {
        histories(kind, topic).reduce(0) { max($0, $1.lastSequence) }
    }

    private func histories(_ kind: TopicKind, _ topic: ByteView) -> [ChannelHistory] {
        kind == .pattern
            ? pubSub.history.channels(.channel) { globMatch(topic, $0) } : pubSub.history.find(kind, topic).map { [$0] } ?? []
    }

    /// The offset of the next message of a channel.
    package func nextOffset(_ kind: TopicKind, _ name: ByteView) -> UInt64 {
        (pubSub.history.find(kind, name)?.lastOffset ?? pubSub.history.evictedThrough) + 1
    }

    private func sendGap(_ name: ByteView, next: UInt64, to client: ClientReference) {
        deliveries.send(to: client) { writeGap(name, next: next, to: $0) }
    }

    private func writeGap(_ name: ByteView, next: UInt64, to writer: ReplyWriter) {
        let text = ByteBuffer(capacity: 64)
        text.append(text: String(next))
        text.append(byte: UInt8(ascii: " "))
        text.append(name)
        withExtendedLifetime(text) { writer.message("message", ByteView(Execution.gapChannel), text.view) }
    }

    /// Collects the missed messages that are still in the history. Returns true if others were trimmed.
    private func collect(_ missed: MissedMessages, _ index: Int, _ found: inout [FoundMessage]) -> Bool {
        let channels: [ChannelHistory] = missed.topic.withView { histories(missed.kind, $0) }
        var hasGap = pubSub.history.evictedThrough > missed.after && (missed.kind == .pattern || channels.isEmpty)
        for channel in channels where channel.lastSequence > missed.after {
            if channel.hasNoMessages { hasGap = true }
            var position = channel.messageCount - 1
            while position >= 0 && channel.sequence(at: position) > missed.after {
                let sequence = channel.sequence(at: position)
                guard let stored = historyMessage(sequence) else { return true }
                if sequence <= missed.through {
                    let bytes = stored.name.count + stored.message.count + HistoryLimits.messageOverhead
                    found.append(FoundMessage(sequence: sequence, index: index, bytes: bytes))
                }
                if position == 0 && stored.previous > missed.after { hasGap = true }
                position -= 1
            }
        }
        return hasGap
    }

    // MARK: offsets

    /// For a subscriber that asks to resume at `offset`: the messages to replay, and the offset of the first message it will get.
    /// Nil if `offset` is beyond the channel's next offset.
    package func missed(of name: ByteView, from offset: UInt64) -> (missed: MissedMessages?, next: UInt64)? {
        guard let channel = pubSub.history.find(.channel, name) else {
            let next = nextOffset(.channel, name)
            if offset > next { return nil }
            if offset == next || offset == 0 { return (nil, next) }
            return (MissedMessages(kind: .channel, topic: name.array, after: 0), next)
        }
        let next = channel.lastOffset + 1
        if offset > next { return nil }
        if offset == next { return (nil, next) }
        let first = next - UInt64(channel.messageCount)
        if offset < first {
            return (MissedMessages(kind: .channel, topic: name.array, after: 0, reportsGap: offset > 0), first)
        }
        let after = channel.sequence(at: Int(offset - first)) - 1
        return (MissedMessages(kind: .channel, topic: name.array, after: after), offset)
    }
}

extension StateMachine {
    /// Whether the message history is enabled.
    package var isHistoryEnabled: Bool { !execution.historyLimits.isOff }

    /// The sequence number up to which the node has taken the messages for its subscribers. Those of a script wait for its end,
    /// and stay here if the script is dropped.
    package var drainedSequence: UInt64 { execution.deliveries.sequenceBeforeMessages ?? changes }

    /// Replays the messages with sequence numbers after `changes`, for all of a client's subscriptions. If the entries after `changes`
    /// include a late replay for the client, that comes first.
    package func sendMissed(to client: ClientReference, after changes: UInt64) {
        var missed: [MissedMessages] = []
        var replays: [MissedMessages] = []
        for kind in TopicKind.allCases {
            for name in execution.pubSub.subscriptions.names(of: client, kind) {
                let member: NamedSubscriptions.Member? = name.withView {
                    execution.indexes.namedSubscribers.member(kind, $0, client, execution)
                }
                let position: UInt64 = member?.position(having: changes) ?? changes
                if position < changes {
                    replays.append(MissedMessages(kind: kind, topic: name, after: position, through: changes, isByName: true))
                }
                missed.append(MissedMessages(kind: kind, topic: name, after: max(position, changes)))
            }
        }
        execution.send(replays, to: client)
        execution.send(missed, to: client)
    }

    /// Whether any client of a node has a subscription.
    package func hasSubscribers(_ node: NodeID) -> Bool {
        execution.pubSub.subscriptions.hasAny(of: node) || execution.pubSub.counts.hasAny(of: node)
    }
}
