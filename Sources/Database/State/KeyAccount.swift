/// What became of the keys that a tool has read (docs/reference/key-accounts.md).
///
/// Count each number by itself. If one is the difference of the others, or comes from the filter that selects the keys, the account
/// can't reveal a loss.
package struct KeyAccount: Equatable, Sendable {
    /// Why a key was not written. Raw values are in `kvctl`'s JSON output.
    package enum Reason: String, CaseIterable, Sendable {
        case otherDatabase, otherShard, unfinishedMove, expired, deleted, existing, empty, unsupported, refused, excluded
    }

    package var read: Int
    package var written: Int
    private var counts: [Reason: Int] = [:]

    package init(read: Int = 0, written: Int = 0) {
        self.read = read
        self.written = written
    }

    package var leftOut: [(reason: Reason, count: Int)] { Reason.allCases.compactMap { one in counts[one].map { (one, $0) } } }

    /// Negative if there are more keys than were read.
    package var unaccounted: Int { leftOut.reduce(read - written) { $0 - $1.count } }

    package mutating func leaveOut(_ count: Int = 1, as reason: Reason) {
        if count != 0 { counts[reason, default: 0] += count }
    }

    package mutating func add(_ other: KeyAccount) {
        read += other.read
        written += other.written
        for (reason, count) in other.leftOut { leaveOut(count, as: reason) }
    }
}

extension StateMachine {
    /// The keys of all databases by the tables' own counters, including those that a move hides.
    package var storedKeyCount: Int { execution.databases.reduce(0) { $0 + $1.count } }

    package var hiddenKeyCount: Int { execution.databases.reduce(0) { $0 + $1.hiddenCount } }

    package var storedSystemKeyCount: Int { execution.keyspaces[Execution.databases].count }
}
