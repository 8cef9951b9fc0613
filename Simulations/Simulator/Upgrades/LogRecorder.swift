import Base
import Consensus
import Database

/// Keeps a copy of every entry that any node appends, because the nodes compact their logs.
final class LogRecorder {
    /// Identifies an entry (Log Matching; paper, section 5.3).
    private struct Position: Hashable {
        let shard: ShardID
        let index: LogIndex
        let term: Term
    }

    private var entries: [Position: Entry] = [:]

    /// Call before the effects of each turn. A leader has its new entries in memory until they are durable.
    func record(_ raft: Raft, of shard: ShardID) {
        var index: LogIndex = raft.lastIndex
        while index >= raft.firstCachedIndex, let entry = raft.entries(from: index, through: index)?.first {
            let position: Position = Position(shard: shard, index: index, term: entry.term)
            if entries[position] != nil { return }
            // A copy, because a shared payload belongs to its node's pool. Members don't concern the state machine, and a real
            // node would take part in their elections.
            let payload: [UInt8] = entry.kind == .command ? entry.payload.withView { $0.array } : []
            entries[position] = Entry(
                term: entry.term, index: index, kind: entry.kind == .command ? .command : .empty, payload: payload)
            index = index.previous
        }
    }

    /// The committed entries of a shard, from the first one on.
    func log(of shard: ShardID, _ committed: CommittedLog) -> [Entry] {
        (0..<committed.lastIndex.rawValue).map { (place: UInt64) in
            let index: LogIndex = LogIndex(place + 1)
            guard let term = committed.term(at: index), let entry = entries[Position(shard: shard, index: index, term: term)]
            else { unreachable("every committed entry was recorded") }
            return entry
        }
    }
}
