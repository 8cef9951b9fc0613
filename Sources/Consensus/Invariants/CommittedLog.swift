import Base

/// The view of a log that the checkers need: its index range and the term of each entry.
package protocol LogReader {
    /// The index just before the first entry. A state file covers everything through it. Zero if the log was never compacted.
    var baseIndex: LogIndex { get }
    /// The last index in the log.
    var lastIndex: LogIndex { get }
    /// The term of the entry at `index`, or nil if the entry does not exist or was compacted.
    func term(at index: LogIndex) -> Term?
}

extension LogReader {
    package var baseIndex: LogIndex { .zero }
}

/// Tracks every entry that any node considered committed. It checks that no other entry is ever committed at that index (State
/// Machine Safety) and that every later leader has the entry (Leader Completeness; paper, Figure 3).
package struct CommittedLog: Sendable {
    private struct Committed: Sendable {
        var term: Term
        /// The term of the first node that knew of the commit. It is at least the term of the leader that committed the entry.
        var knownIn: Term
        var knownBy: NodeID
    }

    private var entries: [Committed] = []
    /// The index before the first tracked entry. A simulation that starts from existing logs knows nothing about earlier entries.
    private var before = LogIndex.zero

    package init() {}

    /// Starts from existing logs in which the entries with these terms, from `first` on, are known to be committed.
    package init(first: LogIndex, terms: [Term], knownBy node: NodeID, in term: Term) {
        if terms.isEmpty { return }
        before = first.previous
        entries = terms.map { Committed(term: $0, knownIn: term, knownBy: node) }
    }

    /// The highest index that any node considered committed.
    package var lastIndex: LogIndex { LogIndex(before.rawValue + UInt64(entries.count)) }

    private func place(of index: LogIndex) -> Int { Int(index.rawValue - before.rawValue) - 1 }

    /// The term of the committed entry at `index`.
    package func term(at index: LogIndex) -> Term? {
        index > before && index <= lastIndex ? entries[place(of: index)].term : nil
    }

    /// Notes that `node`, in `term`, considers the entries of `log` after `before` through `index` committed.
    package mutating func commits(
        _ node: NodeID, in term: Term, after before: LogIndex, through index: LogIndex, log: some LogReader
    ) throws(InvariantViolation) {
        var next = before.next
        if log.baseIndex > before {
            // A state file may cover only entries that some node has already committed.
            guard log.baseIndex <= lastIndex else {
                throw InvariantViolation(
                    .stateMachineSafety, "node \(node) has a state file through index \(log.baseIndex), which no node committed"
                )
            }
            next = log.baseIndex
        }
        next = max(next, self.before.next)
        while next <= index {
            guard let entryTerm = log.term(at: next) else {
                throw InvariantViolation(.stateMachineSafety, "node \(node) has committed index \(next) but no entry there")
            }
            if next > lastIndex {
                check(next == lastIndex.next, "the committed log grows by one entry at a time")
                entries.append(Committed(term: entryTerm, knownIn: term, knownBy: node))
            } else {
                let known = entries[place(of: next)]
                if known.term != entryTerm {
                    throw InvariantViolation(
                        .stateMachineSafety,
                        "index \(next) was committed with term \(known.term) on node \(known.knownBy) in term \(known.knownIn), "
                            + "and with term \(entryTerm) on node \(node) in term \(term)")
                }
            }
            next = next.next
        }
    }

    /// Checks that `node`, the new leader of `term`, has every entry that was committed in earlier terms.
    package func leads(_ node: NodeID, in term: Term, log: some LogReader) throws(InvariantViolation) {
        for (offset, entry) in entries.enumerated() where entry.knownIn < term {
            let index = LogIndex(before.rawValue + UInt64(offset) + 1)
            guard let own = log.term(at: index) else {
                if index <= log.lastIndex { continue }
                throw InvariantViolation(
                    .leaderCompleteness,
                    "node \(node) leads term \(term) with a log that ends at \(log.lastIndex); index \(index) was committed in term "
                        + "\(entry.knownIn)")
            }
            if own != entry.term {
                throw InvariantViolation(
                    .leaderCompleteness,
                    "node \(node) leads term \(term) and has term \(own) at index \(index), where term \(entry.term) was committed"
                )
            }
        }
    }
}
