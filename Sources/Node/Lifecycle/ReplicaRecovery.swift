import Base
import Consensus
import Database
import RESP
import Storage

/// Rebuilds a group from its newest state file and its log, one WAL record at a time. Entries known to be committed are applied
/// at once; the rest wait until a leader commits them. Memory use is bounded by the log cache plus the entries not known to be
/// committed.
struct ReplicaRecovery: RecoveryVisitor {
    let machine: StateMachine
    var applyMarker: ApplyMarker?
    var clock: (@Sendable () -> Instant)?
    /// The time spent applying entries, by `clock`.
    private(set) var replayTime: Nanoseconds = Nanoseconds(0)
    private(set) var incarnation = Incarnation(0)
    private var state = RecoveredState()
    /// The last entry in the state file, and its term; zero without one.
    private let stateIndex: LogIndex
    private let stateTerm: Term
    /// Set if the log must restart after the state file, because it ends before the file's last entry or has another term there.
    private(set) var restart: (index: LogIndex, term: Term)?
    /// Entries kept for the log cache or because they are not applied yet. Contiguous up to `state.lastIndex`.
    private var tail = RingBuffer<Entry>()
    private var tailBytes = 0
    private let cacheBytesMax: Int
    private let report: (Int, Int) -> Void

    /// Starts from the state in a state file, or from an empty database.
    ///
    /// - Parameter scriptQuota: `NodeOptions.scriptQuota`.
    init(machine: StateMachine, scriptQuota: Int, cacheBytesMax: Int, progress: @escaping (Int, Int) -> Void) {
        self.machine = machine
        self.machine.requireScriptDecisions(afterEach: scriptQuota)
        stateIndex = self.machine.appliedIndex
        stateTerm = self.machine.appliedTerm
        state.appliedIndex = stateIndex
        self.cacheBytesMax = cacheBytesMax
        report = progress
    }

    mutating func entry(group: GroupID, index: LogIndex, term: Term, kind: Entry.Kind, payload: ByteView) {
        guard group == .first else { return }
        check(index > min(state.commitHint, state.lastIndex), "a committed entry is never replaced")
        while let last = tail.last, last.index >= index { dropLast(last) }
        while let run = state.termRuns.last, run.first >= index { state.termRuns.removeLast() }
        state.configurations.removeAll { $0.index >= index }
        if kind == .configuration, index > stateIndex,
            let configuration = Configuration(payload: payload.array)
        {
            state.configurations.append(.init(index: index, configuration: configuration))
        }
        check(tail.last.map { $0.index.next == index } ?? true, "the log has no gaps")
        if state.termRuns.last?.term != term {
            check(state.termRuns.last.map { $0.term < term } ?? true, "terms in a log never decrease")
            state.termRuns.append(TermRun(first: index, term: term))
        }
        tail.append(Entry(term: term, index: index, kind: kind, payload: payload.array))
        tailBytes += payload.count
        state.lastIndex = index
    }

    private mutating func dropLast(_ entry: Entry) {
        tailBytes -= entry.payload.count
        _ = tail.popLast()
    }

    mutating func hardState(group: GroupID, _ hardState: HardState) {
        guard group == .first else { return }
        check(hardState.term >= state.hardState.term, "the term never decreases")
        state.hardState = hardState
    }

    mutating func commitHint(group: GroupID, index: LogIndex) {
        guard group == .first, index > state.commitHint else { return }
        state.commitHint = index
        let start: Instant? = index > stateIndex ? clock?() : nil
        applyCommitted()
        if let start, let clock { replayTime = Nanoseconds(replayTime.rawValue + (clock() - start).rawValue) }
    }

    private mutating func applyCommitted() {
        // If a state file is unusable, the entries that it covered may be missing. `StateRecovery.requireNoGap` reports that
        // later.
        guard let first = tail.first, first.index <= state.appliedIndex.next else { return }
        while state.appliedIndex < min(state.commitHint, state.lastIndex) {
            let next = state.appliedIndex.next
            check(next >= first.index, "the next entry to apply is in memory")
            let entry = tail[Int(next.rawValue - first.index.rawValue)]
            while !machine.apply(entry, replies: discardingWriter, marker: applyMarker) {
                let known = Int(min(state.commitHint, state.lastIndex).rawValue - first.index.rawValue)
                // The next decision for the script is in a later WAL record, or will come from the leader. The script resumes
                // then.
                if !machine.scanForScriptDecisions(among: (0...known).map { tail[$0] }) { return }
            }
            state.appliedIndex = next
            // A running node frees flushed keys gradually. No client is waiting here, so free them all before the next entry
            // allocates.
            while machine.hasPendingFrees { machine.freePending() }
        }
        while tailBytes > cacheBytesMax, let oldest = tail.first, oldest.index <= state.appliedIndex, tail.count > 1 {
            tailBytes -= oldest.payload.count
            _ = tail.popFirst()
        }
    }

    private let discardingWriter = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)

    mutating func base(group: GroupID, index: LogIndex, term: Term) {
        guard group == .first, index > state.baseIndex else { return }
        (state.baseIndex, state.baseTerm) = (index, term)
        if index >= state.lastIndex { return empty(after: index) }
        while let first = tail.first, first.index <= index {
            tailBytes -= first.payload.count
            _ = tail.popFirst()
        }
        while state.termRuns.count > 1, state.termRuns[1].first <= index.next { state.termRuns.removeFirst() }
        if state.termRuns[0].first <= index { state.termRuns[0].first = index.next }
    }

    mutating func restart(group: GroupID, index: LogIndex, term: Term) {
        guard group == .first else { return }
        (state.baseIndex, state.baseTerm) = (index, term)
        empty(after: index)
    }

    private mutating func empty(after index: LogIndex) {
        while tail.popFirst() != nil {}
        tailBytes = 0
        state.termRuns.removeAll()
        state.configurations.removeAll()
        state.lastIndex = index
        state.commitHint = max(state.commitHint, index)
    }

    /// The term of the log's entry at `index`; nil when it is not in the log.
    private func term(at index: LogIndex) -> Term? {
        if index == state.baseIndex { return state.baseTerm }
        guard index > state.baseIndex, index <= state.lastIndex else { return nil }
        return state.termRuns.last { $0.first <= index }?.term
    }

    mutating func incarnation(_ incarnation: Incarnation) {
        // The current incarnation is written again when the log is compacted, so it can repeat.
        check(incarnation >= self.incarnation, "incarnations never decrease")
        self.incarnation = incarnation
    }

    mutating func progress(bytesDone: Int, bytesTotal: Int) { report(bytesDone, bytesTotal) }

    /// The recovered Raft state. Call it once, after the whole log is read.
    ///
    /// A state file holds only committed entries. If the log contains the file's last entry, the rest of the log is kept.
    /// Otherwise the whole log is discarded: the process stopped after it received the state file and before it restarted the
    /// log.
    mutating func recoveredState() -> RecoveredState {
        check(state.baseIndex <= stateIndex, "the loaded state file covers the log's base")
        if stateIndex > .zero, term(at: stateIndex) != stateTerm {
            check(state.appliedIndex == stateIndex, "no entry that conflicts with the state file was applied")
            (state.baseIndex, state.baseTerm) = (stateIndex, stateTerm)
            markCoverage("crashWhileInstalling")
            empty(after: stateIndex)
            restart = (stateIndex, stateTerm)
        }
        // The node that sent the state file was in this term or a later one. This node has not voted in this term.
        if state.hardState.term < state.baseTerm {
            markCoverage("stateAheadOfTerm")
            state.hardState = HardState(term: state.baseTerm)
        }
        state.commitHint = max(state.commitHint, stateIndex)
        var entries: [Entry] = []
        entries.reserveCapacity(tail.count)
        while let entry = tail.popFirst() { entries.append(entry) }
        state.tail = entries
        check(machine.appliedIndex == state.appliedIndex, "the state machine is at the recovered applied index")
        return state
    }
}
