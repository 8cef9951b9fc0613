import Base

/// A short history of the state machine's change count, by this node's clock. Used to find which changes had been delivered to
/// clients by a given instant.
struct ChangeMarks {
    private typealias Mark = (instant: Instant, changes: UInt64)

    private static let interval = Nanoseconds.milliseconds(50)
    private static let countMax = 256

    /// Oldest first, and all older than `latest`.
    private var marks = RingBuffer<Mark>()
    private var latest: Mark

    /// Starts the history of a node that has just started and has delivered nothing yet.
    init(_ instant: Instant, changes: UInt64) { latest = (instant, changes) }

    /// Notes the current change count.
    mutating func note(_ instant: Instant, changes: UInt64) {
        if changes == latest.changes { return }
        if marks.last.map({ latest.instant - $0.instant >= ChangeMarks.interval }) ?? true { marks.append(latest) }
        if marks.count > ChangeMarks.countMax { _ = marks.popFirst() }
        latest = (instant, changes)
    }

    /// The change count that was reached at least `margin` before `instant`.
    func changes(_ margin: Nanoseconds, before instant: Instant) -> UInt64 {
        if latest.instant + margin <= instant { return latest.changes }
        for index in (0..<marks.count).reversed() where marks[index].instant + margin <= instant { return marks[index].changes }
        return marks.first?.changes ?? latest.changes
    }
}
