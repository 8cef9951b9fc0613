import Base

/// Maps the output of a named subscriber to sequence numbers, so that an orderly close tells exactly which messages the client received.
struct MessageReceipts {
    /// The messages of one turn, which are sent in one write.
    private struct Write {
        let turn: UInt64
        /// A client that has received all earlier writes has all messages up to this sequence number.
        let before: UInt64
        /// The offset in the output stream at which its last message ends.
        var end: Int
    }

    /// A client's close takes one round trip to arrive; more writes than this are rarely in flight.
    private static let writesMax: Int = 64

    private var writes: RingBuffer<Write> = RingBuffer()
    /// The end offset of the last write that was dropped from `writes`.
    private var forgottenEnd: Int = 0
    private var lastSequence: UInt64 = 0

    /// Notes a message that ends at offset `end`.
    ///
    /// - Parameters:
    ///   - before: a sequence number that precedes the message.
    ///   - through: the sequence number up to which all messages are in the output once the current item is delivered.
    mutating func note(end: Int, turn: UInt64, before: UInt64, through: UInt64) {
        if writes.last?.turn == turn {
            writes[writes.count - 1].end = end
        } else {
            if writes.count == MessageReceipts.writesMax, let oldest = writes.popFirst() { forgottenEnd = oldest.end }
            writes.append(Write(turn: turn, before: max(before, lastSequence), end: end))
        }
        lastSequence = max(lastSequence, through)
    }

    /// The sequence number up to which a client has all messages if it received `bytes` of output; nil if that offset is no
    /// longer tracked.
    ///
    /// - Parameter delivered: the sequence number up to which the node has written messages to the output.
    func position(received bytes: Int, delivered: UInt64) -> UInt64? {
        if bytes < forgottenEnd { return nil }
        for index in 0..<writes.count where writes[index].end > bytes { return writes[index].before }
        return max(delivered, lastSequence)
    }
}
