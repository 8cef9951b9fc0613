import Base

@testable import Consensus

/// The disk of one member: its durable state and its pending writes.
struct TestDisk {
    var hardState = HardState()
    /// A state file: its last index and term, and the entries applied up to that index.
    struct StateFile {
        var index = LogIndex.zero
        var term = Term.zero
        var applied: [Entry] = []
        /// Its newest configuration, or nil if membership has never changed.
        var configuration: LoggedConfiguration? { applied.last { $0.kind == .configuration }.flatMap(LoggedConfiguration.init) }
    }

    /// All entries after the base.
    var entries: [Entry] = []
    var baseIndex = LogIndex.zero
    var baseTerm = Term.zero
    /// The newest state file. Durable at once.
    var state = StateFile()
    /// Pending log resets. Each takes effect after the write with sequence number `after`.
    var restarts: [(after: UInt64, index: LogIndex, term: Term)] = []
    var commitHint = LogIndex.zero
    /// Pending writes, in order.
    var pending: [RaftEffects.Persist] = []

    /// Makes the oldest write durable and returns its sequence number.
    mutating func sync() -> UInt64? {
        guard !pending.isEmpty else { return nil }
        let write = pending.removeFirst()
        apply(write)
        return write.sequence
    }

    private mutating func apply(_ write: RaftEffects.Persist) {
        while let restart = restarts.first, restart.after < write.sequence { applyRestart(restart.index, restart.term) }
        if let state = write.hardState { hardState = state }
        if let first = write.entries.first {
            check(
                first.index > baseIndex && first.index.rawValue <= baseIndex.rawValue + UInt64(entries.count) + 1,
                "a write leaves no gap in the log")
            entries.removeSubrange(Int(first.index.rawValue - baseIndex.rawValue - 1)...)
            entries += write.entries
        }
        commitHint = max(commitHint, write.commitHint)
    }

    private mutating func applyRestart(_ index: LogIndex, _ term: Term) {
        restarts.removeFirst()
        guard index > baseIndex else { return }
        (baseIndex, baseTerm) = (index, term)
        entries = []
    }

    /// Drops the entries through `index`, which a state file covers. This includes entries that are not written yet.
    mutating func compact(through index: LogIndex, term: Term, last sequence: UInt64) {
        check(index <= state.index, "a state file covers the compacted entries")
        if index.rawValue > baseIndex.rawValue + UInt64(entries.count) {
            // The durable log ends before `index`, so the log is reset after the pending writes.
            restarts.append((sequence, index, term))
            return
        }
        entries.removeFirst(Int(index.rawValue - baseIndex.rawValue))
        (baseIndex, baseTerm) = (index, term)
    }

    /// Simulates a crash in which only the first `kept` pending writes reached the disk.
    mutating func crash(kept: Int) {
        for write in pending.prefix(kept) { apply(write) }
        pending.removeAll()
        restarts.removeAll()
    }

    /// The log as it will be when all writes are done.
    var entriesWritten: [Entry] {
        var copy = self
        while copy.sync() != nil {}
        return copy.entries
    }

    /// The term of the entry at `index`.
    func term(at index: LogIndex) -> Term? {
        if index == baseIndex { return baseTerm }
        guard index > baseIndex, index.rawValue <= baseIndex.rawValue + UInt64(entries.count) else { return nil }
        return entries[Int(index.rawValue - baseIndex.rawValue) - 1].term
    }

    var recovered: RecoveredState {
        var copy = self
        return copy.recover()
    }

    /// Recovers as `ReplicaRecovery` would. The state file takes precedence if the log ends before it or conflicts with it.
    mutating func recover() -> RecoveredState {
        if term(at: state.index) != state.term {
            (baseIndex, baseTerm) = (state.index, state.term)
            entries = []
        }
        hardState = hardState.term < baseTerm ? HardState(term: baseTerm) : hardState
        var found = RecoveredState()
        found.hardState = hardState
        found.baseIndex = baseIndex
        found.baseTerm = baseTerm
        found.lastIndex = LogIndex(baseIndex.rawValue + UInt64(entries.count))
        found.tail = entries
        found.commitHint = max(commitHint, state.index)
        found.appliedIndex = state.index
        found.configurations = state.configuration.map { [$0] } ?? []
        found.configurations += entries.filter { $0.kind == .configuration && $0.index > state.index }
            .compactMap(LoggedConfiguration.init)
        for entry in entries where entry.term != found.termRuns.last?.term {
            found.termRuns.append(TermRun(first: entry.index, term: entry.term))
        }
        return found
    }
}

extension LoggedConfiguration {
    /// Decodes a configuration entry. Returns nil if the payload is not a configuration.
    init?(_ entry: Entry) {
        guard let configuration = Configuration(payload: entry.payload) else { return nil }
        self.init(index: entry.index, configuration: configuration)
    }
}

/// A log with these terms, starting at index 1. Each payload contains its term and index.
func makeEntries(_ terms: [UInt64]) -> [Entry] {
    terms.enumerated().map { position, term in
        Entry(
            term: Term(term), index: LogIndex(UInt64(position + 1)), kind: .command,
            payload: Array("\(term).\(position + 1)".utf8))
    }
}
