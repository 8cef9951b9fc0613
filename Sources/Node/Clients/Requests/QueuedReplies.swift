import Base

/// Replies that are already known but must follow those of commands in flight, such as the +OK of SELECT or MULTI. This keeps a
/// pipeline from stalling at such a command.
final class QueuedReplies {
    private let bytes: ByteBuffer = ByteBuffer(capacity: 64)
    /// Consecutive replies that are due when `RequestQueue.answeredCount` reaches `position`.
    private var groups: RingBuffer<(position: UInt64, count: Int)> = RingBuffer()

    init(_ account: MemoryAccount) { bytes.charge(to: account) }

    var byteCount: Int { bytes.count }

    func append(_ reply: ByteView, at position: UInt64) {
        if reply.isEmpty { return }
        bytes.append(reply)
        if groups.last?.position == position {
            groups[groups.count - 1].count += reply.count
        } else {
            groups.append((position, reply.count))
        }
    }

    /// Moves the replies that are due to `output`.
    func release(through position: UInt64, to output: ByteBuffer) {
        while let first = groups.first, first.position <= position {
            output.append(bytes.view.slice(0, first.count))
            bytes.consume(first.count)
            _ = groups.popFirst()
        }
        if bytes.isEmpty { bytes.removeAll(keeping: 1 << 12) }
    }
}
