import Base

/// Replies that are already known but must be sent after those of proposals in flight, such as the +OK of MULTI and the +QUEUED
/// that follow. This keeps a pipeline from stalling at MULTI.
final class OwedReplies {
    let bytes = ByteBuffer(capacity: 64)
    /// Groups of replies: the number of this node's last proposal before the group, and the group's size in bytes.
    private var runs = RingBuffer<(behind: UInt64, count: Int)>()

    /// Notes that `count` bytes were appended to `bytes`, to be sent after proposal `number`.
    func note(_ count: Int, behind number: UInt64) {
        if count == 0 { return }
        if let last = runs.last, last.behind == number {
            _ = runs.popLast()
            runs.append((number, last.count + count))
        } else {
            runs.append((number, count))
        }
    }

    /// Moves the replies that precede proposal `number` to `output`.
    func release(before number: UInt64, to output: ByteBuffer) {
        while let first = runs.first, first.behind < number {
            output.append(bytes.view.slice(0, first.count))
            bytes.consume(first.count)
            _ = runs.popFirst()
        }
        if runs.isEmpty { check(bytes.isEmpty, "every pending reply byte belongs to a run of replies") }
    }
}
