import Base

/// Replies that are known already and have to leave behind those of commands that are on their way through the log: the +OK of MULTI and the
/// +QUEUED behind it. So a pipeline does not stop at MULTI.
final class OwedReplies {
    let bytes = ByteBuffer(capacity: 64)
    /// Runs of replies, each with the number of the last command of this node that was taken before.
    private var runs = RingBuffer<(behind: UInt64, count: Int)>()

    /// Counts what was appended to `bytes`.
    func note(_ count: Int, behind number: UInt64) {
        if count == 0 { return }
        if let last = runs.last, last.behind == number {
            _ = runs.popLast()
            runs.append((number, last.count + count))
        } else {
            runs.append((number, count))
        }
    }

    /// Moves to `output` what was taken before the command of a number.
    func release(before number: UInt64, to output: ByteBuffer) {
        while let first = runs.first, first.behind < number {
            output.append(bytes.view.slice(0, first.count))
            bytes.consume(first.count)
            _ = runs.popFirst()
        }
        if runs.isEmpty { check(bytes.isEmpty, "every reply that is owed belongs to a run") }
    }
}
