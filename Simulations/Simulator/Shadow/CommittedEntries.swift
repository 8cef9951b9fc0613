import Base
import Consensus

/// Collects every committed entry of one shard. It takes them from the leaders, because a node may drop an entry from memory before
/// it is seen committed.
struct CommittedEntries {
    private var proposed: [LogIndex: [Entry]] = [:]
    private var recorded: (term: Term, through: LogIndex) = (.zero, .zero)
    private var taken: LogIndex = .zero

    /// Call after each turn of a node. Returns the entries that have been committed since the last call.
    mutating func take(from raft: Raft, committed: CommittedLog) throws(Violation) -> [Entry] {
        if raft.role == .leader, (raft.term, raft.lastIndex) != recorded {
            let first: LogIndex = max((raft.term == recorded.term ? recorded.through : taken).next, raft.firstCachedIndex)
            for entry in first > raft.lastIndex ? [] : raft.entries(from: first, through: raft.lastIndex) ?? [] {
                // A copy, because a shared payload belongs to its node's pool.
                let copy: Entry = Entry(term: entry.term, index: entry.index, kind: entry.kind, payload: entry.payload.array)
                if entry.index > taken { proposed[entry.index, default: []].append(copy) }
            }
            recorded = (raft.term, raft.lastIndex)
        }
        var entries: [Entry] = []
        while taken < committed.lastIndex {
            taken = taken.next
            let term: Term? = committed.term(at: taken)
            guard let entry = proposed.removeValue(forKey: taken)?.first(where: { $0.term == term }) else {
                throw Violation(.committedEntryChanged, "entry \(taken) is committed, but no leader has appended it")
            }
            entries.append(entry)
        }
        return entries
    }
}
