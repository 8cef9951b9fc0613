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
            if groups[slot].commitHint > .zero { appendCommitHint(slot: slot) }
        }
        appendTrimmed(retiring: Array(free), flags: resyncFlags)
        if keepsFewSpares { moveCompactionToFront() }
    }

    private func appendCommitHint(slot: Int) {
        appendRecord(RecordHeader(type: .commitHint, group: groups[slot].group, index: groups[slot].commitHint.rawValue))
    }

    /// Appends the node's own records, and then the one that releases `retired`.
    private func appendTrimmed(retiring retired: [LogSegment], flags: UInt64) {
        if let incarnation { appendRecord(RecordHeader(type: .incarnation, index: incarnation.rawValue)) }
        rewritePeerStates(flags: flags)
        appendRecord(RecordHeader(type: .trimmed, index: segments[0].firstSequence))
        building?.retiredSegments.append(contentsOf: retired)
    }
}

// On a full disk, the entries that wait before a compaction may need the space that it frees. So the compaction overtakes them.

extension WriteAheadLog {
    /// Whether a frame that is not being written yet releases segments.
    var isCompactionPending: Bool {
        building?.retiredSegments.isEmpty == false || waiting.contains { !$0.retiredSegments.isEmpty }
    }

    /// Replaces the pending frames by a small one that compacts the log, and others with the pending entries.
    ///
    /// It is safe to make a hard state, an incarnation, a peer's state or a warning flag durable early. A commit hint or a cleared
    /// flag depends on the entries before it, and so comes last.
    func moveCompactionToFront() {
        closeBuilding()
        var frames: [PendingFrame] = waiting.reversed()
        let (wasSealed, flags) = (endsInSeal, frames.reduce(resyncFlags) { $0 | $1.replacedFlags })
        nextSequence = waiting[0].sequence
        let retired: [LogSegment] = waiting.flatMap(\.retiredSegments)
        waiting = []

        for slot in groups.indices {
            let log: GroupLog = groups[slot]
            if let state = log.hardState { appendHardState(state, slot: slot) }
            if log.locations.isEmpty && writing?.frame.entries.contains(where: { $0.group == log.group }) != true {
                // The written entries after the base, if any, were replaced or discarded by pending records.
                appendRecord(
                    RecordHeader(type: .restart, group: log.group, index: log.base.rawValue, term: log.baseTerm.rawValue))
            } else if log.base > .zero {
                appendBase(slot: slot)
            }
        }
        appendTrimmed(retiring: retired, flags: flags)
        closeBuilding()

        // Events keep their place, so that further compactions can follow. An entry that was dropped is never written, so the
        // events after it wait for the entries that replace it.
        var (events, isComplete): ([Durable], Bool) = ([], true)
        while let frame = frames.popLast() {
            isComplete = appendRemainingEntries(of: frame) && isComplete
            if isComplete { lastPendingFrame.durable += frame.durable } else { events += frame.durable }
        }
        for slot in groups.indices where groups[slot].commitHint > groups[slot].base { appendCommitHint(slot: slot) }
        if flags != resyncFlags { appendResyncFlags(replacing: flags) }
        lastPendingFrame.durable += events
        if wasSealed { seal() }
    }

    private var lastPendingFrame: PendingFrame { building ?? waiting[waiting.count - 1] }

    /// Appends the entries of `frame` that are still part of the log. Returns whether those were all its entries.
    private func appendRemainingEntries(of frame: PendingFrame) -> Bool {
        var (offset, next, isComplete): (Int, Int, Bool) = (LogFormat.frameHeaderBytes, 0, true)
        for _ in 0..<frame.recordCount {
            let record: ByteView = frame.block.buffer.view.dropFirst(offset)
            guard let header = RecordHeader.decode(verified: record) else { unreachable("a pending record can be read") }
            if next < frame.entries.count && frame.entries[next].offset == offset {
                markCoverage("compactionOvertakesEntry")
                appendRecord(header, payload: header.payload(in: record))
                next += 1
            } else if header.type == .entry {
                isComplete = false
            }
            offset += header.totalBytes
        }
        return isComplete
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
