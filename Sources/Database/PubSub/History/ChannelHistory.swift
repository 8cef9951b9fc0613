import Base

/// A channel in the history: its retained messages, or at least its last offset.
///
/// Applications with a channel for each user or request have many channels with one or two messages. Such a channel takes one small
/// allocation, which ends with its name.
final class ChannelHistory: ManagedBuffer<ChannelHistory.Fields, UInt8> {
    struct Fields {
        fileprivate let hash: UInt64
        fileprivate var lastSequence: UInt64 = 0
        fileprivate var lastOffset: UInt64 = 0
        fileprivate var byteCount: Int = 0
        /// 0 without messages.
        fileprivate var firstSequence: UInt64 = 0
        /// The sequence numbers of the retained messages between the first and the last, oldest first.
        fileprivate var between: Sequences?
        fileprivate let nameCount: UInt32
        fileprivate let kind: TopicKind
    }

    fileprivate final class Sequences {
        var queue: RingBuffer<UInt64> = RingBuffer()
    }

    static func make(_ kind: TopicKind, _ name: ByteView, hash: UInt64) -> ChannelHistory {
        let buffer: ManagedBuffer<Fields, UInt8> = create(minimumCapacity: name.count) { _ in
            Fields(hash: hash, nameCount: UInt32(name.count), kind: kind)
        }
        buffer.withUnsafeMutablePointerToElements {
            UnsafeMutableRawPointer($0).copyMemory(from: name.start, byteCount: name.count)
        }
        return unsafeDowncast(buffer, to: ChannelHistory.self)
    }

    var kind: TopicKind { header.kind }
    var hash: UInt64 { header.hash }
    var nameCount: Int { Int(header.nameCount) }
    var name: [UInt8] { withName { $0.array } }

    func withName<Result>(_ body: (ByteView) -> Result) -> Result {
        withUnsafeMutablePointers { body(ByteView(start: $1, count: Int($0.pointee.nameCount))) }
    }

    /// The sequence number and offset of its last message, even if that is trimmed; 0 for a new channel.
    var lastSequence: UInt64 { header.lastSequence }
    var lastOffset: UInt64 { header.lastOffset }
    /// The stored size of its messages.
    var byteCount: Int { header.byteCount }
    var hasNoMessages: Bool { header.firstSequence == 0 }
    var hasSeveralMessages: Bool { !hasNoMessages && header.firstSequence != lastSequence }
    var messageCount: Int { hasSeveralMessages ? 2 + (header.between?.queue.count ?? 0) : hasNoMessages ? 0 : 1 }
    /// The sequence number of its oldest message.
    var firstSequence: UInt64? { hasNoMessages ? nil : header.firstSequence }

    /// The sequence number of a message, counted from the oldest.
    func sequence(at position: Int) -> UInt64 {
        check(position >= 0 && position < messageCount, "a position lies inside a channel's messages")
        if position == 0 { return header.firstSequence }
        guard let between = header.between, position <= between.queue.count else { return lastSequence }
        return between.queue[position - 1]
    }

    func setLast(sequence: UInt64, offset: UInt64) {
        header.lastSequence = sequence
        header.lastOffset = offset
    }

    func append(sequence: UInt64, offset: UInt64, bytes: Int) {
        if hasSeveralMessages {
            if header.between == nil { header.between = Sequences() }
            header.between?.queue.append(lastSequence)
        } else if hasNoMessages {
            header.firstSequence = sequence
        }
        setLast(sequence: sequence, offset: offset)
        header.byteCount += bytes
    }

    func removeFirst(bytes: Int) {
        check(!hasNoMessages, "only a stored message is removed")
        header.byteCount -= bytes
        if let next = header.between?.queue.popFirst() {
            header.firstSequence = next
            return
        }
        header.firstSequence = hasSeveralMessages ? lastSequence : 0
        header.between = nil
    }
}
