import Base

/// The message history: the latest messages of each channel, for subscribers that resume after a reconnect.
///
/// Each message is a system key (`HistorySystemTable`) named by its sequence number, which is the value of the `changes` counter
/// at its PUBLISH:
///
///     UInt8 form | UInt8 kind | Int64 milliseconds | UInt64 offset | UInt64 previous | UInt32 bytes of the name | name | message
///
/// Offsets are consecutive within a channel. `previous` is the sequence number of the channel's previous message; it shows
/// whether a message that a resuming subscriber missed was trimmed. Key 0 holds `MessageHistory.evictedThrough`.
extension Execution {
    enum HistoryEntryKind: UInt8 {
        case message = 1
        /// A placeholder for a message that exceeded the channel's byte limit, or for those that another shard got.
        case notKept = 2
        /// A placeholder for the last message of a channel whose messages are all trimmed.
        case emptyChannel = 3
    }

    /// A decoded history message.
    struct HistoryMessage {
        var form: HistoryEntryKind
        var kind: TopicKind
        var time: Int64
        var offset: UInt64
        var previous: UInt64
        var name: ByteView
        var message: ByteView

        init?(_ record: ByteView) {
            var reader = ByteReader(record)
            guard let form = reader.integer(UInt8.self).flatMap(HistoryEntryKind.init),
                let kind = reader.integer(UInt8.self).flatMap(TopicKind.init), let time = reader.integer(Int64.self),
                let offset = reader.integer(UInt64.self), let previous = reader.integer(UInt64.self),
                let count = reader.integer(UInt32.self), let name = reader.bytes(Int(count)),
                let message = reader.bytes(reader.remaining)
            else { return nil }
            self.form = form
            self.kind = kind
            self.time = time
            self.offset = offset
            self.previous = previous
            self.name = name
            self.message = message
        }
    }

    /// The size of the fixed fields before the name.
    private static let historyHeaderBytes = 30

    /// Reads a message that the history index refers to.
    func historyMessage(_ sequence: UInt64) -> HistoryMessage? {
        let message = systemValue(.history, sequenceKey(sequence)).flatMap(HistoryMessage.init)
        check(message != nil, "a retained message has a system key")
        return message
    }

    /// Messages published before this time are too old to keep.
    var historyStart: Int64 { nowMilliseconds - Int64(historyLimits.seconds) * 1000 }

    /// Adds a message to the history. Nil stands for the messages that were published in another shard.
    func appendToHistory(_ kind: TopicKind, _ name: ByteView, _ message: ByteView?) {
        if name.count > Execution.topicBytesMax { return }
        prefetchMessage(changes + 1)
        let channel = pubSub.history.channel(kind, name)
        let (isNew, hadNoMessages, last) = (channel.lastSequence == 0, channel.hasNoMessages, channel.lastSequence)
        // An offset never exceeds its message's sequence number. So this is above every offset of a forgotten channel with the
        // same name.
        let offset = (isNew ? pubSub.history.evictedThrough : channel.lastOffset) + 1
        let kept: ByteView? = message.flatMap { name.count + $0.count > historyLimits.bytes ? nil : $0 }
        let bytes = setMessage(
            kept == nil ? .notKept : .message, channel, offset: offset, previous: isNew ? pubSub.history.evictedThrough : last,
            kept ?? .empty)
        pubSub.history.append(.init(sequence: changes, time: nowMilliseconds, channel: channel), offset: offset, bytes: bytes)
        if hadNoMessages && !isNew { removeSystemKey(.history, sequenceKey(last)) }
        trimToLimits(in: channel)
        trimToLimits(atMost: HistoryLimits.removedPerMessage)
    }

    private func prefetchMessage(_ sequence: UInt64) {
        let location: Keyspace.Location = system.locate(system.hashOf(systemKeys.key(.history, sequenceKey(sequence))))
        prefetch(location.subtable.slotAddress(of: location.tag), lines: 1)
    }

    private func prefetchOldest() {
        historyPrefetcher.requestEntries()
        pubSub.history.prefetchOldest {
            historyPrefetcher.add(systemKeys.key(.history, sequenceKey($0)), in: .passUnretained(system))
        }
        historyPrefetcher.requestSlots()
    }

    /// Stores a newly published message; returns its stored size.
    private func setMessage(
        _ form: HistoryEntryKind, _ channel: ChannelHistory, offset: UInt64, previous: UInt64, _ message: ByteView
    ) -> Int {
        let value = systemKeys.emptyBuffer(for: .history)
        value.append(byte: form.rawValue)
        value.append(byte: channel.kind.rawValue)
        value.append(integer: nowMilliseconds)
        value.append(integer: offset)
        value.append(integer: previous)
        value.append(integer: UInt32(channel.nameCount))
        channel.withName { value.append($0) }
        value.append(message)
        let sequence = changes + 1
        setSystemKey(.history, sequenceKey(sequence), value.view)
        check(changes == sequence, "writing a system key counts as one change")
        return value.count
    }

    /// Trims the oldest messages of a channel that exceeds its limits. The newest message stays.
    private func trimToLimits(in channel: ChannelHistory) {
        for _ in 0..<HistoryLimits.removedPerMessage {
            if !channel.hasSeveralMessages { return }
            if channel.messageCount <= historyLimits.messages && channel.byteCount <= historyLimits.bytes { return }
            removeFirst(of: channel)
        }
    }

    private func removeFirst(of channel: ChannelHistory) {
        guard let sequence = channel.firstSequence, let record = systemValue(.history, sequenceKey(sequence)) else {
            unreachable("a retained message has a system key")
        }
        pubSub.history.removeFirst(of: channel, bytes: record.count)
        removeSystemKey(.history, sequenceKey(sequence))
    }

    /// Messages take three quarters of the history's share, and empty channels the rest.
    private var hasTooManyMessages: Bool {
        let share: Int = share(of: .history) / 4 * 3
        return pubSub.history.byteCount > HistoryLimits.allBytesMax
            || pubSub.history.byteCount + pubSub.history.messageCount * Execution.uncountedBytes > share
    }

    /// What `SystemMemory` counts for a message beyond `MessageHistory.byteCount`. Its key has 9 bytes.
    private static let uncountedBytes: Int = SystemMemory.overheadBytes + 9 - HistoryLimits.messageOverhead

    private var hasTooManyEmptyChannels: Bool {
        let (count, bytes): (Int, Int) = (pubSub.history.emptyChannelCount, pubSub.history.emptyChannelBytes)
        // The index has a second copy of each name.
        return count > HistoryLimits.emptyChannelsMax || bytes > HistoryLimits.emptyChannelBytesMax
            || 2 * (bytes + count * SystemMemory.overheadBytes) > share(of: .history) / 4
    }

    /// When `trimHistory` has work, in milliseconds since 1970. It is a whole second, so that an idle cluster doesn't write an
    /// entry for each message.
    var nextHistoryTrim: Int64? {
        if pubSub.history.isEmpty || clusterVersion < .historyTrimming { return nil }
        if hasTooManyMessages || hasTooManyEmptyChannels { return 0 }
        return pubSub.history.oldest().map { ($0.time / 1000 + Int64(historyLimits.seconds) + 1) * 1000 }
    }

    /// Called at the end of each entry, so that messages leave even if no others are published.
    func trimHistory() {
        if pubSub.history.isEmpty || clusterVersion < .historyTrimming { return }
        trimToLimits(atMost: HistoryLimits.removedPerEntry)
        services.endCommand()
    }

    /// Trims messages that are too old, and the oldest messages overall while the history exceeds its total size limit.
    private func trimToLimits(atMost count: Int) {
        let start = historyStart
        for _ in 0..<count {
            guard let oldest = pubSub.history.oldest() else { break }
            if oldest.time >= start && !hasTooManyMessages { break }
            if pubSub.history.countTrim() { prefetchOldest() }
            if oldest.channel.hasSeveralMessages { removeFirst(of: oldest.channel) } else { trimLastMessage(oldest.channel) }
        }
        evictEmptyChannels(atMost: count + 1)
    }

    /// Replaces a channel's last message with a placeholder that keeps its offset.
    private func trimLastMessage(_ channel: ChannelHistory) {
        let sequence = channel.lastSequence
        let value = systemKeys.emptyBuffer(for: .history)
        guard let known = self.systemValue(.history, sequenceKey(sequence)) else {
            unreachable("a retained message has a system key")
        }
        pubSub.history.removeFirst(of: channel, bytes: known.count)
        value.append(known.slice(0, Execution.historyHeaderBytes + channel.nameCount))
        value.overwrite(at: 0, integer: HistoryEntryKind.emptyChannel.rawValue)
        setSystemKey(.history, sequenceKey(sequence), value.view)
        pubSub.history.rest(channel)
    }

    /// Evicts the oldest empty channels while their number or total size exceeds the limit.
    private func evictEmptyChannels(atMost count: Int) {
        let before = pubSub.history.evictedThrough
        for _ in 0..<count {
            if !hasTooManyEmptyChannels { break }
            guard let channel = pubSub.history.evictOldestEmpty() else {
                unreachable("the count of idle channels matches the history")
            }
            removeSystemKey(.history, sequenceKey(channel.lastSequence))
        }
        if pubSub.history.evictedThrough != before { storeEvictedThrough() }
    }

    private func storeEvictedThrough() {
        let value: ByteBuffer = systemKeys.emptyBuffer(for: .history)
        value.append(integer: pubSub.history.evictedThrough)
        setSystemKey(.history, sequenceKey(0), value.view)
    }

    /// Changes the history limits.
    func setHistoryLimits(_ limits: HistoryLimits) {
        let isSwitched = limits.isOff != historyLimits.isOff
        if historyLimits.resumesByName && !limits.resumesByName { indexes.namedSubscribers.removeDepartures(self) }
        configuration.setHistory(limits)
        if isSwitched { clearHistory() }
    }

    /// Clears the history and marks all earlier messages as lost. Called when the history is turned on or off.
    private func clearHistory() {
        var sequences: [UInt64] = []
        forEachSystemKey(.history) { key, _, _ in sequences.append(key.integer(at: 0, as: UInt64.self).bigEndian) }
        for sequence in sequences.ordered() { removeSystemKey(.history, sequenceKey(sequence)) }
        pubSub.clearHistory()
        pubSub.history.evictedThrough = changes + 1
        storeEvictedThrough()
    }
}
