import Base

/// Checks the safety properties across all members of a group and its whole history (paper, Figure 3, plus membership changes). A
/// test that sees all members feeds it. Each call returns a description of a violation, or nil. The simulator uses the same
/// checkers individually.
package struct ClusterInvariants: Sendable {
    private var elections = ElectionSafety()
    private var committed = CommittedLog()
    private var contents = CommittedContents()
    /// The committed configurations, each with an upper bound on the term in which it was committed.
    private var configurations: [(configuration: Configuration, seenInTerm: Term)] = []

    package init() {}

    /// The last committed entry that was seen.
    package var lastIndex: LogIndex { committed.lastIndex }

    /// Checks a member after a step: a term has one leader, and that leader has every entry committed in earlier terms.
    package mutating func observe(_ raft: Raft) -> String? {
        guard raft.role == .leader else { return nil }
        do throws(InvariantViolation) {
            guard try elections.leads(raft.options.id, in: raft.term) else { return nil }
            try committed.leads(raft.options.id, in: raft.term, log: raft)
        } catch {
            return "\(error)"
        }
        return removalViolation(raft)
    }

    /// A removed member is never elected again.
    private func removalViolation(_ raft: Raft) -> String? {
        let id = raft.options.id
        guard let known = configurations.last(where: { $0.seenInTerm < raft.term })?.configuration, id <= known.newestID,
            !known.members.contains(id)
        else { return nil }
        return "membership: \(id) was removed, and leads term \(raft.term)"
    }

    /// Checks the entries that a member emitted as committed: no two members may apply different entries at one index.
    package mutating func observe(committed entries: [Entry], by raft: Raft) -> String? {
        guard let first = entries.first, let last = entries.last else { return nil }
        let (id, known) = (raft.options.id, committed.lastIndex)
        if first.index > known.next { return "state machine safety: \(id) skipped entry \(known.next)" }
        do throws(InvariantViolation) {
            try committed.commits(
                id, in: raft.term, after: first.index.previous, through: last.index, log: EntryList(entries: entries))
            for entry in entries { try contents.commits(id, entry) }
        } catch {
            return "\(error)"
        }
        for entry in entries where entry.index > known && entry.kind == .configuration {
            if let next = Configuration(payload: entry.payload) { configurations.append((next, raft.term)) }
        }
        return nil
    }

    /// Checks Log Matching: if two logs have the same term at an index, they are equal up to that index.
    package static func logMatchingViolation(_ a: Raft, _ b: Raft) -> String? {
        let base = max(a.log.baseIndex, b.log.baseIndex)
        var lastCommon = min(a.lastIndex, b.lastIndex)
        while lastCommon > base, a.term(at: lastCommon) != b.term(at: lastCommon) { lastCommon = lastCommon.previous }
        do throws(InvariantViolation) {
            try LogMatching.compare(a, of: a.options.id, b, of: b.options.id, above: base)
        } catch {
            return "\(error)"
        }
        let first = max(a.firstCachedIndex, b.firstCachedIndex)
        guard first <= lastCommon, let left = a.entries(from: first, through: lastCommon),
            let right = b.entries(from: first, through: lastCommon)
        else { return nil }
        for (one, other) in zip(left, right) where one != other {
            return "log matching: \(a.options.id) and \(b.options.id) have different entries \(one.index)"
        }
        return nil
    }
}

/// Presents a list of consecutive entries as a log.
private struct EntryList: LogReader {
    let entries: [Entry]
    var lastIndex: LogIndex { entries.last?.index ?? .zero }
    func term(at index: LogIndex) -> Term? { entries.first { $0.index == index }?.term }
}

extension Raft: LogReader {}
