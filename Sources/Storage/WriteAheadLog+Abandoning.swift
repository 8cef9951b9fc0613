import Base
import Consensus

// Abandoning segments that became unreadable while the node still has their effects in memory. Recovery would reject them
// wherever the corruption is, so they must be removed entirely. The log continues in a new segment immediately. Once a state file
// covers the last entry in the old segments, they are removed and never recycled.

extension WriteAheadLog {
    /// Abandons all current segments and continues in a new one.
    package func abandonSegments() {
        guard let last = segments.last, last.number > abandonedThrough, let incarnation else { return }
        markCoverage("segmentsLeft")
        abandonedThrough = last.number
        // Append a record, so that the new segment starts even if the node is idle.
        appendRecord(RecordHeader(type: .incarnation, index: incarnation.rawValue))
    }

    /// The last entry of `group` in an abandoned segment, or zero. Once a state file covers it, `compact` and `trimAbandoned` remove
    /// those segments. Nil until the new segment is in use.
    package func lastAbandonedIndex(of group: GroupID) -> LogIndex? {
        guard abandonedThrough > 0, let last = segments.last, last.number > abandonedThrough else { return nil }
        let index = groups.first { $0.group == group }?.locations.last(throughSegment: abandonedThrough)
        return index.map { LogIndex($0) } ?? .zero
    }

    /// Releases the segments that hold no needed entry.
    ///
    /// - Returns: whether all abandoned segments have been removed from the disk.
    package func trimAbandoned() -> Bool {
        trim()
        let frames = waiting + [building, writing?.frame].compactMap { $0 }
        let others = segments + retired + frames.flatMap(\.retiredSegments)
        return removals.isEmpty && !others.contains { $0.number <= abandonedThrough }
    }
}

extension LocationIndex {
    /// The last entry in the segments up to this number; nil when there is none.
    func last(throughSegment number: UInt64) -> UInt64? {
        guard let first = firstSegment, first <= number else { return nil }
        return firstIndex(afterSegment: number).map { $0 - 1 } ?? last
    }
}
