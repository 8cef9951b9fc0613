import Base

/// When the state had which number of changes, by this node's clock: so it is known what its clients were sent by some instant.
struct ChangeMarks {
    private typealias Mark = (instant: Instant, changes: UInt64)

    private static let interval = Nanoseconds.milliseconds(50)
    private static let countMax = 256

    /// Oldest first, and all older than `latest`.
    private var marks = RingBuffer<Mark>()
    private var latest: Mark

    /// A node that has just started: it has sent nobody anything.
    init(_ instant: Instant, changes: UInt64) { latest = (instant, changes) }

    /// Notes what the state has come to.
    mutating func note(_ instant: Instant, changes: UInt64) {
        if changes == latest.changes { return }
        if marks.last.map({ latest.instant - $0.instant >= ChangeMarks.interval }) ?? true { marks.append(latest) }
        if marks.count > ChangeMarks.countMax { _ = marks.popFirst() }
        latest = (instant, changes)
    }

    /// The number that was reached at least so long before an instant.
    func changes(_ margin: Nanoseconds, before instant: Instant) -> UInt64 {
        if latest.instant + margin <= instant { return latest.changes }
        for index in (0..<marks.count).reversed() where marks[index].instant + margin <= instant { return marks[index].changes }
        return marks.first?.changes ?? latest.changes
    }
}
