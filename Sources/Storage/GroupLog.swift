import Base
import Consensus

/// The write-ahead log's bookkeeping for one Raft group.
struct GroupLog {
    let group: GroupID
    /// The index of the last appended entry, durable or not. Equal to `base` if the log is empty.
    var last: LogIndex = .zero
    /// A state file covers the log through this index.
    var base: LogIndex = .zero
    var baseTerm: Term = .zero
    /// The hard state appended last.
    var hardState: HardState?
    /// The largest commit hint appended.
    var commitHint: LogIndex = .zero
    /// The disk locations of the durable entries.
    var locations = LocationIndex()

    /// Whether recovery has seen an entry of the group.
    var hasEntries = false

    init(group: GroupID) { self.group = group }

    /// Discards the entries through `index`. If the log ended before that, it is now empty.
    mutating func rebase(through index: LogIndex, term: Term) {
        check(index >= base, "a log's base never decreases")
        base = index
        baseTerm = term
        last = max(last, index)
        commitHint = max(commitHint, index)
        locations.drop(through: index.rawValue)
    }

    /// Empties the log, which continues after `index`.
    mutating func restart(after index: LogIndex, term: Term) {
        locations.drop(through: .max)
        last = index
        base = index
        baseTerm = term
        commitHint = max(commitHint, index)
        check(locations.isEmpty, "a log is empty when it is reset")
    }

    func checkInvariants() {
        check(base <= last, "a log ends at or after its base")
        guard !locations.isEmpty else { return }
        check(locations.first == base.rawValue + 1, "readable entries start right after the base")
        check(locations.last <= last.rawValue, "readable entries were appended")
    }
}

/// A segment file of the log.
struct LogSegment: Equatable {
    var number: UInt64
    var name: FileName
    var byteCount: Int
    /// The sequence number of the segment's first frame. 0 while the segment is a spare.
    var firstSequence: UInt64 = 0

    init(number: UInt64, byteCount: Int, firstSequence: UInt64 = 0) {
        self.number = number
        name = LogFormat.fileName(segment: number)
        self.byteCount = byteCount
        self.firstSequence = firstSequence
    }
}
