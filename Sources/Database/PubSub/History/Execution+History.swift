import Base

/// The latest messages of each channel, for subscribers that come back.
///
/// They are system records (`HistoryRecords`), under their sequence numbers (`changes` at their PUBLISH, which only grows):
///
///     UInt8 form | UInt8 kind | Int64 milliseconds | UInt64 offset | UInt64 previous | UInt32 bytes of the name | name | message
///
/// Offsets are dense in each channel. `previous` is the sequence number of the message before, so that whoever comes back finds out whether one that it has
/// not got is gone. The record with the number 0 says up to where channels are forgotten.
extension Execution {
    enum KeptForm: UInt8 {
        case message = 1
        /// The message itself was longer than all that is kept of a channel.
        case tooLong = 2
        /// The last message of a channel, which is gone.
        case resting = 3
    }

    /// What a record says.
    struct KeptMessage {
        var form: KeptForm
        var kind: TopicKind
        var time: Int64
        var offset: UInt64
        var previous: UInt64
        var name: ByteView
        var message: ByteView

        init?(_ record: ByteView) {
            var reader = ByteReader(record)
            guard let form = reader.integer(UInt8.self).flatMap(KeptForm.init),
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

    /// Bytes of a record before the name.
    private static let keptHeadBytes = 30

    /// The message with a sequence number that the history names.
    func keptMessage(_ sequence: UInt64) -> KeptMessage? {
        let message = record(.history, sequenceKey(sequence)).flatMap(KeptMessage.init)
        check(message != nil, "a kept message has its record")
        return message
    }

    /// Messages that were published before are too old.
    var historyStart: Int64 { nowMilliseconds - Int64(historyLimits.seconds) * 1000 }

    /// Keeps a message.
    func keep(_ kind: TopicKind, _ name: ByteView, _ message: ByteView) {
        if name.count > Execution.topicBytesMax { return }
        let channel = history.channel(kind, name)
        let (isNew, rested, last) = (channel.lastSequence == 0, channel.rests, channel.lastSequence)
        // No offset is larger than its message's sequence number. So whatever offsets a forgotten channel of this name had, these are larger.
        let offset = (isNew ? history.forgottenThrough : channel.lastOffset) + 1
        let isLong = name.count + message.count > historyLimits.bytes
        let bytes = setMessage(
            isLong ? .tooLong : .message, channel, offset: offset, previous: isNew ? history.forgottenThrough : last,
            isLong ? .empty : message)
        history.append(.init(sequence: changes, time: nowMilliseconds, channel: channel), offset: offset, bytes: bytes)
        if rested && !isNew { removeRecord(.history, sequenceKey(last)) }
        makeRoom(in: channel)
        makeRoom()
    }

    /// Writes the record of a message that is published now; returns its size.
    private func setMessage(
        _ form: KeptForm, _ channel: KeptChannel, offset: UInt64, previous: UInt64, _ message: ByteView
    ) -> Int {
        let record = systemKeys.emptyBuffer(for: .history)
        record.append(byte: form.rawValue)
        record.append(byte: channel.kind.rawValue)
        record.append(integer: nowMilliseconds)
        record.append(integer: offset)
        record.append(integer: previous)
        record.append(integer: UInt32(channel.name.count))
        record.append(channel.name)
        record.append(message)
        let sequence = changes + 1
        setRecord(.history, sequenceKey(sequence), record.view)
        check(changes == sequence, "a record is one change")
        return record.count
    }

    /// Removes the oldest messages of a channel that has more than the limits allow; the newest stays.
    private func makeRoom(in channel: KeptChannel) {
        for _ in 0..<HistoryLimits.removedPerMessage {
            if channel.messages.count <= 1 { return }
            if channel.messages.count <= historyLimits.messages && channel.byteCount <= historyLimits.bytes { return }
            removeFirst(of: channel)
        }
    }

    private func removeFirst(of channel: KeptChannel) {
        guard let sequence = channel.messages.first, let record = record(.history, sequenceKey(sequence)) else {
            unreachable("a kept message has its record")
        }
        history.removeFirst(of: channel, bytes: record.count)
        removeRecord(.history, sequenceKey(sequence))
    }

    /// Removes what is too old, and the oldest of all where the channels have more than the limits allow.
    private func makeRoom() {
        let start = historyStart
        for _ in 0..<HistoryLimits.removedPerMessage {
            guard let oldest = history.oldest() else { break }
            if oldest.time >= start && history.byteCount <= HistoryLimits.allBytesMax { break }
            if oldest.channel.messages.count > 1 { removeFirst(of: oldest.channel) } else { layToRest(oldest.channel) }
        }
        forgetResting()
    }

    /// Removes the last message of a channel, and notes where it was.
    private func layToRest(_ channel: KeptChannel) {
        let sequence = channel.lastSequence
        let record = systemKeys.emptyBuffer(for: .history)
        guard let known = self.record(.history, sequenceKey(sequence)) else {
            unreachable("a kept message has its record")
        }
        history.removeFirst(of: channel, bytes: known.count)
        record.append(known.slice(0, Execution.keptHeadBytes + channel.name.count))
        record.overwrite(at: 0, integer: KeptForm.resting.rawValue)
        setRecord(.history, sequenceKey(sequence), record.view)
        history.rest(channel)
    }

    /// Forgets the places of the channels that rest longest, where they are too many.
    private func forgetResting() {
        let before = history.forgottenThrough
        for _ in 0...HistoryLimits.removedPerMessage {
            if history.restingCount <= HistoryLimits.restingMax && history.restingBytes <= HistoryLimits.restingBytesMax { break }
            guard let channel = history.forgetOldestResting() else { unreachable("a channel rests that was counted") }
            removeRecord(.history, sequenceKey(channel.lastSequence))
        }
        if history.forgottenThrough != before { noteForgotten() }
    }

    private func noteForgotten() {
        let value = ByteBuffer(capacity: 16)
        value.append(integer: history.forgottenThrough)
        setRecord(.history, sequenceKey(0), value.view)
    }

    /// Goes by other limits for the messages that are kept.
    package func setHistoryLimits(_ limits: HistoryLimits) {
        let isSwitched = limits.isOff != historyLimits.isOff
        if historyLimits.resumesByName && !limits.resumesByName { namedSubscribers.forgetDepartures(self) }
        historyLimits = limits
        if isSwitched { forgetHistory() }
    }

    /// Forgets all messages, and what was published before now: nothing is kept any more, or only from now on.
    private func forgetHistory() {
        var sequences: [UInt64] = []
        forEachRecord(.history) { key, _, _ in sequences.append(key.integer(at: 0, as: UInt64.self).bigEndian) }
        for sequence in sequences.ordered() { removeRecord(.history, sequenceKey(sequence)) }
        history = MessageHistory(seed: seed)
        history.forgottenThrough = changes + 1
        noteForgotten()
    }
}
