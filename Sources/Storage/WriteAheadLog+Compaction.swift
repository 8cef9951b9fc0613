import Base
import Consensus

// Log compaction. The group's new base is appended first. If that frees segments, everything that must outlive them is appended
// again (hard states, bases, commit hints, the incarnation and peer states), followed by a `trimmed` record. The files are
// removed only once that record is durable, oldest first, so a crash always leaves a contiguous log.

extension WriteAheadLog {
    /// Discards the entries of `group` through `index` (of `term`), which a durable state file covers. Later flushes recycle or
    /// remove the segments that become free. An index after the group's last entry empties its log, which continues at `index +
    /// 1` (thesis, section 5.3, InstallSnapshot).
    package func compact(group: GroupID, through index: LogIndex, term: Term) {
        let slot = slot(of: group)
        guard index > groups[slot].base else { return }
        groups[slot].rebase(through: index, term: term)
        forgetPending(slot: slot) { $0 <= index.rawValue }
        for read in reads.indices where reads[read].group == group && reads[read].from <= index { reads[read].truncate(from: 0) }
        appendBase(slot: slot)
        trim()
        groups[slot].checkInvariants()
    }

    /// Discards the whole log of `group`, because it conflicts with a durable state file that ends at `index` (of `term`). The
    /// log continues at `index + 1` (paper, Figure 13, step 7).
    package func restart(group: GroupID, after index: LogIndex, term: Term) {
        let slot = slot(of: group)
        check(index >= groups[slot].base, "a log is reset to an index after its base")
        groups[slot].restart(after: index, term: term)
        forgetPending(slot: slot) { _ in true }
        for read in reads.indices where reads[read].group == group { reads[read].truncate(from: 0) }
        appendRecord(RecordHeader(type: .restart, group: group, index: index.rawValue, term: term.rawValue))
        trim()
        groups[slot].checkInvariants()
    }

    private func appendBase(slot: Int) {
        let log = groups[slot]
        appendRecord(RecordHeader(type: .base, group: log.group, index: log.base.rawValue, term: log.baseTerm.rawValue))
    }

    /// Cuts off the segments before the first one that some group still needs.
    func trim() {
        guard var firstNeeded = segments.last?.number else { return }
        for log in groups {
            if let segment = log.locations.firstSegment { firstNeeded = min(firstNeeded, segment) }
        }
        let free = segments.prefix { $0.number < firstNeeded }
        guard !free.isEmpty else { return }
        markCoverage("segmentsLetGo")
        segments.removeFirst(free.count)
        for slot in groups.indices {
            if let state = groups[slot].hardState { appendHardState(state, slot: slot) }
            if groups[slot].base > .zero { appendBase(slot: slot) }
            if groups[slot].commitHint > .zero {
                appendRecord(RecordHeader(type: .commitHint, group: groups[slot].group, index: groups[slot].commitHint.rawValue))
            }
        }
        if let incarnation {
            appendRecord(RecordHeader(type: .incarnation, index: incarnation.rawValue))
        }
        rewritePeerStates()
        appendRecord(RecordHeader(type: .trimmed, index: segments[0].firstSequence))
        building?.retiredSegments.append(contentsOf: free)
    }
}

// Sizes that decide when and how far to compact.

extension WriteAheadLog {
    /// The bytes of log after entry `index` of `group`, through its last durable entry.
    package func bytes(after index: LogIndex, of group: GroupID) -> Int {
        guard let slot = groups.firstIndex(where: { $0.group == group }) else { return 0 }
        return groups[slot].locations.bytes(from: index.rawValue + 1)
    }

    /// The last entry of `group` that can be discarded while keeping at least `bytes` of log. Zero if there is none.
    package func lastIndex(keeping bytes: Int, of group: GroupID) -> LogIndex {
        guard let slot = groups.firstIndex(where: { $0.group == group }) else { return .zero }
        return LogIndex(groups[slot].locations.lastIndex(keeping: bytes))
    }

    /// The index and term of the last compacted entry of `group`.
    package func base(of group: GroupID) -> (index: LogIndex, term: Term) {
        guard let slot = groups.firstIndex(where: { $0.group == group }) else { return (.zero, .zero) }
        return (groups[slot].base, groups[slot].baseTerm)
    }
}
