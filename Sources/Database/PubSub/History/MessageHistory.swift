import Base

/// A channel in the history: its retained messages, or at least its last offset.
final class ChannelHistory {
    let kind: TopicKind
    let name: [UInt8]
    let hash: UInt64
    /// The next channel with the same hash.
    var next: ChannelHistory?
    /// The sequence numbers of its messages, oldest first. If there are none, only the channel's last offset is stored.
    var messages = RingBuffer<UInt64>()
    /// The stored size of its messages.
    var byteCount = 0
    /// The sequence number and offset of its last message.
    var lastSequence: UInt64 = 0
    var lastOffset: UInt64 = 0

    init(_ kind: TopicKind, _ name: [UInt8], hash: UInt64) {
        self.kind = kind
        self.name = name
        self.hash = hash
    }

    var hasNoMessages: Bool { messages.isEmpty }
}

/// The in-memory index of the system keys of kind `history`.
///
/// No result may depend on dictionary order or on stale elements in `order` and `emptyChannels`, because both differ between
/// nodes.
struct MessageHistory {
    struct Place {
        var sequence: UInt64
        var time: Int64
        var channel: ChannelHistory
    }

    private let seed: UInt64
    private var channels: [UInt64: ChannelHistory] = [:]
    /// All messages in publication order. May include trimmed messages.
    private var order = RingBuffer<Place>()
    /// Empty channels, ordered by their last message. May include channels that are active again. All are older than the
    /// messages in `order`.
    private var emptyChannels = RingBuffer<(sequence: UInt64, channel: ChannelHistory)>()
    private(set) var messageCount = 0
    private(set) var emptyChannelCount = 0
    /// The total size of the empty channels' names.
    private(set) var emptyChannelBytes = 0
    /// The stored size of all messages, plus `HistoryLimits.messageOverhead` for each.
    private(set) var byteCount = 0
    /// The highest sequence number of any channel that was evicted from the history.
    var evictedThrough: UInt64 = 0

    init(seed: UInt64) { self.seed = seed }

    var isEmpty: Bool { channels.isEmpty }

    private func hash(_ kind: TopicKind, _ name: ByteView) -> UInt64 { Base.hash(name, seed: seed &+ UInt64(kind.rawValue)) }

    func find(_ kind: TopicKind, _ name: ByteView) -> ChannelHistory? { find(kind, name, hash(kind, name)) }

    private func find(_ kind: TopicKind, _ name: ByteView, _ hash: UInt64) -> ChannelHistory? {
        var channel = channels[hash]
        while let found = channel {
            if found.kind == kind && found.name.withView({ $0.equals(name) }) { return found }
            channel = found.next
        }
        return nil
    }

    /// Finds or creates a channel. A new channel has no offset yet.
    mutating func channel(_ kind: TopicKind, _ name: ByteView) -> ChannelHistory {
        let hash = hash(kind, name)
        if let known = find(kind, name, hash) { return known }
        let created = ChannelHistory(kind, name.array, hash: hash)
        created.next = channels[hash]
        channels[hash] = created
        return created
    }

    /// The channels of a kind whose names are included, sorted by name.
    func channels(_ kind: TopicKind, where isIncluded: (ByteView) -> Bool) -> [ChannelHistory] {
        var found: [ChannelHistory] = []
        for first in channels.values {
            var next: ChannelHistory? = first
            while let channel = next {
                if channel.kind == kind && channel.name.withView(isIncluded) { found.append(channel) }
                next = channel.next
            }
        }
        return found.ordered { $0.name.lexicographicallyPrecedes($1.name) }
    }

    // MARK: messages

    mutating func append(_ position: Place, offset: UInt64, bytes: Int) {
        let channel = position.channel
        check(position.sequence > channel.lastSequence, "messages are kept in order")
        if channel.hasNoMessages && channel.lastSequence > 0 { unmarkEmpty(channel) }
        channel.messages.append(position.sequence)
        channel.byteCount += bytes
        channel.lastSequence = position.sequence
        channel.lastOffset = offset
        order.append(position)
        messageCount += 1
        byteCount += bytes + HistoryLimits.messageOverhead
        if order.count > 2 * messageCount + 1024 { dropStaleEntries() }
    }

    /// Notes that a channel's oldest message was trimmed.
    mutating func removeFirst(of channel: ChannelHistory, bytes: Int) {
        check(channel.messages.popFirst() != nil, "only a stored message is removed")
        channel.byteCount -= bytes
        messageCount -= 1
        byteCount -= bytes + HistoryLimits.messageOverhead
        check(channel.byteCount >= 0 && byteCount >= 0, "the history's counters don't underflow")
    }

    /// Notes that a channel has no messages left, only its last offset.
    mutating func rest(_ channel: ChannelHistory) {
        check(channel.hasNoMessages, "a channel that is marked empty has no messages")
        emptyChannels.append((channel.lastSequence, channel))
        emptyChannelCount += 1
        emptyChannelBytes += channel.name.count
        if emptyChannels.count > 2 * emptyChannelCount + 1024 {
            var left = RingBuffer<(sequence: UInt64, channel: ChannelHistory)>()
            while let position = emptyChannels.popFirst() { if isEmptyChannel(position) { left.append(position) } }
            emptyChannels = left
        }
    }

    private mutating func unmarkEmpty(_ channel: ChannelHistory) {
        emptyChannelCount -= 1
        emptyChannelBytes -= channel.name.count
        check(emptyChannelCount >= 0 && emptyChannelBytes >= 0, "the counters of empty channels don't underflow")
    }

    private func isEmptyChannel(_ position: (sequence: UInt64, channel: ChannelHistory)) -> Bool {
        position.channel.hasNoMessages && position.channel.lastSequence == position.sequence
    }

    private func isKept(_ position: Place) -> Bool {
        guard let first = position.channel.messages.first else { return false }
        return position.sequence >= first
    }

    /// The oldest message of any channel.
    mutating func oldest() -> Place? {
        while let position = order.first {
            if isKept(position) { return position }
            _ = order.popFirst()
        }
        return nil
    }

    /// Evicts the empty channel with the oldest last message.
    mutating func evictOldestEmpty() -> ChannelHistory? {
        while let position = emptyChannels.popFirst() {
            if !isEmptyChannel(position) { continue }
            unmarkEmpty(position.channel)
            evictedThrough = max(evictedThrough, position.sequence)
            remove(position.channel)
            return position.channel
        }
        return nil
    }

    private mutating func remove(_ channel: ChannelHistory) {
        guard let first = channels[channel.hash] else { unreachable("a channel with a history is in the hash index") }
        if first === channel {
            channels[channel.hash] = channel.next
            return
        }
        var before = first
        while let other = before.next, other !== channel { before = other }
        check(before.next === channel, "a channel with a history is in the hash index")
        before.next = channel.next
    }

    private mutating func dropStaleEntries() {
        var left = RingBuffer<Place>()
        while let position = order.popFirst() { if isKept(position) { left.append(position) } }
        order = left
    }

    /// A sequence number that precedes all messages published within `milliseconds` of the last one. It is the same on every
    /// node.
    func sequence(before milliseconds: Int64, or none: UInt64) -> UInt64 {
        guard let last = order.last else { return none }
        let start = last.time - milliseconds
        var (low, high) = (0, order.count)
        while low < high {
            let middle = (low + high) / 2
            if order[middle].time < start { low = middle + 1 } else { high = middle }
        }
        while low < order.count {
            if isKept(order[low]) { return order[low].sequence - 1 }
            low += 1
        }
        return none
    }
}
