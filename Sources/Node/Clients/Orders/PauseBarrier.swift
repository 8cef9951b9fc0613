import Base
import Database

/// The commands that this node had in flight when a pause began.
///
/// Redis executes one command at a time, so its clients take the reply to CLIENT PAUSE to mean that the data has stopped changing.
struct PauseBarrier {
    /// The last proposal to each shard. Its client may have disconnected since.
    private var proposals: [(shard: ShardID, number: UInt64)]
    /// The connections that had commands in flight. Those commands may wait for locks or run in several shards.
    private var unanswered: [(id: ConnectionID, position: UInt64)]

    init(_ clients: ClientTable, _ shards: ShardEndpoints) {
        proposals = [(shards.own.shard, shards.own.lastNumber)] + shards.sessions.map { ($0.shard, $0.lastNumber) }
        unanswered = clients.all.filter(PauseBarrier.mayWrite).map { ($0.id, $0.requests.nextPosition) }
    }

    /// A script that runs as a read goes into the log if it turns out to write.
    private static func mayWrite(_ connection: ClientConnection) -> Bool {
        connection.awaitsExecution || !connection.isClosing && connection.requests.answeredCount < connection.reads.tentativeEnd
    }

    /// Whether all of them have executed.
    mutating func isPassed(_ clients: ClientTable, _ shards: ShardEndpoints) -> Bool {
        // A shard may have been removed or replaced.
        proposals.removeAll { shards[$0.shard].appliedThrough >= min($0.number, shards[$0.shard].lastNumber) }
        unanswered.removeAll { id, position in
            guard let connection = clients[id], PauseBarrier.mayWrite(connection) else { return true }
            return connection.requests.answeredCount >= position
        }
        return proposals.isEmpty && unanswered.isEmpty
    }
}
