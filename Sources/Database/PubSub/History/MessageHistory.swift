import Base

/// The in-memory index of the system keys of kind `history`.
///
/// No result may depend on the table's order or on stale elements in `order` and `emptyChannels`, because both differ between
/// nodes.
struct MessageHistory {
    struct Place {
        var sequence: UInt64
        var time: Int64
        var channel: ChannelHistory
    }

    private var channels: ChannelTable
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
    /// The table is large, and has had a message since the last `prefetchChannels`.
    private(set) var expectsChannels: Bool = false
    private var trimCount: Int = 0

    init(seed: UInt64) { channels = ChannelTable(seed: seed) }

    var isEmpty: Bool { channels.count == 0 }

    func find(_ kind: TopicKind, _ name: ByteView) -> ChannelHistory? { channels.find(kind, name) }

    /// Finds or creates a channel. A new channel has no offset yet.
    mutating func channel(_ kind: TopicKind, _ name: ByteView) -> ChannelHistory { channels.findOrAdd(kind, name) }

    /// The channels of a kind whose names are included, sorted by name.
    func channels(_ kind: TopicKind, where isIncluded: (ByteView) -> Bool) -> [ChannelHistory] {
        var found: [ChannelHistory] = []
        channels.visit { if $0.kind == kind && $0.withName(isIncluded) { found.append($0) } }
        return found.ordered { a, b in a.withName { first in b.withName { first.compare($0) } } < 0 }
    }

    // MARK: messages

    mutating func append(_ position: Place, offset: UInt64, bytes: Int) {
        let channel = position.channel
        check(position.sequence > channel.lastSequence, "messages are kept in order")
        if channel.hasNoMessages && channel.lastSequence > 0 { unmarkEmpty(channel) }
        channel.append(sequence: position.sequence, offset: offset, bytes: bytes)
        order.append(position)
        messageCount += 1
        expectsChannels = channels.count > MessageHistory.prefetchedChannelsMin
        byteCount += bytes + HistoryLimits.messageOverhead
        if order.count > 2 * messageCount + 1024 { dropStaleEntries() }
    }

    /// Notes that a channel's oldest message was trimmed.
    mutating func removeFirst(of channel: ChannelHistory, bytes: Int) {
        channel.removeFirst(bytes: bytes)
        messageCount -= 1
        byteCount -= bytes + HistoryLimits.messageOverhead
        check(channel.byteCount >= 0 && byteCount >= 0, "the history's counters don't underflow")
    }

    /// Notes that a channel has no messages left, only its last offset.
    mutating func rest(_ channel: ChannelHistory) {
        check(channel.hasNoMessages, "a channel that is marked empty has no messages")
        emptyChannels.append((channel.lastSequence, channel))
        emptyChannelCount += 1
        emptyChannelBytes += channel.nameCount
        if emptyChannels.count > 2 * emptyChannelCount + 1024 {
            var left = RingBuffer<(sequence: UInt64, channel: ChannelHistory)>()
            while let position = emptyChannels.popFirst() { if isEmptyChannel(position) { left.append(position) } }
            emptyChannels = left
        }
    }

    private mutating func unmarkEmpty(_ channel: ChannelHistory) {
        emptyChannelCount -= 1
        emptyChannelBytes -= channel.nameCount
        check(emptyChannelCount >= 0 && emptyChannelBytes >= 0, "the counters of empty channels don't underflow")
    }

    private func isEmptyChannel(_ position: (sequence: UInt64, channel: ChannelHistory)) -> Bool {
        position.channel.hasNoMessages && position.channel.lastSequence == position.sequence
    }

    private func isKept(_ position: Place) -> Bool {
        guard let first = position.channel.firstSequence else { return false }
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
            channels.remove(position.channel)
            return position.channel
        }
        return nil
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

// MARK: prefetching

// With many channels, most of a PUBLISH's time goes into cache misses. Only adjacent requests overlap (`KeyPrefetcher`), so these
// functions work for several messages at a time.
extension MessageHistory {
    /// A smaller table stays in the cache.
    private static var prefetchedChannelsMin: Int { 1024 }

    /// Prefetches the slots of the channels that the next `KeyPrefetcher.step` commands probably publish to.
    mutating func prefetchChannels(_ nextName: () -> ByteView?) {
        expectsChannels = false
        prefetchEach { _ in
            nextName().flatMap { $0.count > Execution.topicBytesMax ? nil : channels.slotAddress(.channel, $0) }
        }
    }

    /// Call before the oldest message is trimmed. Returns true if it is time for `prefetchOldest`.
    mutating func countTrim() -> Bool {
        trimCount &+= 1
        return trimCount % KeyPrefetcher.step == 0 && channels.count > MessageHistory.prefetchedChannelsMin
    }

    /// Prefetches the channels that a full history trims and evicts two steps from now. Calls `body` with the sequence numbers of
    /// their system keys, at most `KeyPrefetcher.depth` times.
    func prefetchOldest(_ body: (UInt64) -> Void) {
        let step: Int = KeyPrefetcher.step
        if order.count >= 3 * step {
            prefetchEach { UnsafeRawPointer(Unmanaged.passUnretained(order[2 * step + $0].channel).toOpaque()) }
            for index in 2 * step..<3 * step { body(order[index].sequence) }
        }
        if emptyChannels.count >= 3 * step {
            prefetchEach { UnsafeRawPointer(Unmanaged.passUnretained(emptyChannels[2 * step + $0].channel).toOpaque()) }
            prefetchEach { channels.slotAddress(of: emptyChannels[step + $0].channel) }
            for index in 2 * step..<3 * step { body(emptyChannels[index].sequence) }
        }
    }

    @inline(__always)
    private func prefetchEach(_ address: (Int) -> UnsafeRawPointer?) {
        withUnsafeTemporaryAllocation(of: UnsafeRawPointer?.self, capacity: KeyPrefetcher.step) { addresses in
            for index in 0..<KeyPrefetcher.step { addresses.initializeElement(at: index, to: address(index)) }
            for index in 0..<KeyPrefetcher.step { if let start = addresses[index] { prefetch(start, lines: 2) } }
        }
    }
}
