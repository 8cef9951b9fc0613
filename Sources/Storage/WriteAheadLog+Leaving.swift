import Base
import Consensus

// Leaving segments that can't be read any more, while their entries' effects are in memory. A start would refuse them, wherever in them the damage
// is; so they have to go as a whole. The log goes on in a new segment at once. When a state file covers the last entry in the old ones,
// they go as any that are no longer needed, and are not used again.

extension WriteAheadLog {
    /// Goes on in a new segment.
    package func leaveSegments() {
        guard let last = segments.last, last.number > leftThrough, let incarnation else { return }
        meets("segmentsLeft")
        leftThrough = last.number
        // A frame, so that the new segment comes though nothing else is written.
        appendRecord(RecordHeader(type: .incarnation, index: incarnation.rawValue))
    }

    /// The last entry of `group` that lies in a segment that was left, zero when there is none: once a state file covers it,
    /// `compact` and `trimLeft` let them go. Nil while the new segment is not in use yet.
    package func lastLeft(of group: GroupID) -> LogIndex? {
        guard leftThrough > 0, let last = segments.last, last.number > leftThrough else { return nil }
        let index = groups.first { $0.group == group }?.locations.last(throughSegment: leftThrough)
        return index.map { LogIndex($0) } ?? .zero
    }

    /// Lets go of the segments that hold no entry any more that is needed.
    ///
    /// - Returns: whether all that were left are gone from the disk.
    package func trimLeft() -> Bool {
        trim()
        let frames = waiting + [building, writing?.frame].compactMap { $0 }
        let others = segments + retired + frames.flatMap(\.retires)
        return removals.isEmpty && !others.contains { $0.number <= leftThrough }
    }
}

extension LocationIndex {
    /// The last entry in the segments up to this number; nil when there is none.
    func last(throughSegment number: UInt64) -> UInt64? {
        guard let first = firstSegment, first <= number else { return nil }
        return firstIndex(behindSegment: number).map { $0 - 1 } ?? last
    }
}
