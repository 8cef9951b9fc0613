import Base
import Database
import RESP

/// Serves MGET, EXISTS and TOUCH across shards without locks and without writing to any log.
///
/// It asks all shards in rounds. Each gives a stamp that changes with its keys (`StateMachine.readStamp`). If two consecutive rounds
/// have the same stamps and the second met no lock, the values were all current at the moment between the rounds. Only the second
/// needs a read index, so the first round fetches nothing but stamps.
final class CrossShardReads {
    private struct Read {
        let command: Command
        let item: CommandBatch.Item
        let split: CommandSplit
        let parts: [ShardRounds.Part]
        let fallback: (ClientConnection) -> Void
    }

    /// Keys that keep changing need locks.
    static let roundsMax: Int = 3

    private let context: NodeContext
    private let replica: Replica
    private let responder: Responder
    private let shards: ShardEndpoints
    private let rounds: ShardRounds

    init(_ context: NodeContext, _ replica: Replica, _ responder: Responder, _ shards: ShardEndpoints, _ rounds: ShardRounds) {
        self.context = context
        self.replica = replica
        self.responder = responder
        self.shards = shards
        self.rounds = rounds
    }

    /// - Parameter fallback: runs the command as a transaction.
    func read(
        _ command: Command, _ request: StoredRequest, _ split: CommandSplit, for connection: ClientConnection,
        otherwise fallback: @escaping (ClientConnection) -> Void
    ) {
        context.statistics.crossShardReads += 1
        let parts: [ShardRounds.Part] = split.parts.map { part in
            ShardRounds.Part(shard: part.shard, words: part.indexes.map { request.words[$0] })
        }
        ask(Read(command: command, item: request.item, split: split, parts: parts, fallback: fallback), round: 1, [], connection)
    }

    private func ask(_ read: Read, round: Int, _ previous: [ReadStamp?], _ connection: ClientConnection) {
        rounds.ask(read.parts, .read(round == 1 ? .stampOnly : .stamped), of: read.command, item: read.item, for: connection) {
            [unowned self] answers, connection in
            let (stamps, metLock): ([ReadStamp?], Bool) = (answers.map(\.stamp), answers.contains { $0.isLocked })
            if answers.contains(where: { $0.isError }) || !metLock && stamps == previous {
                return responder.endShardWait(of: connection.id, isRead: true) {
                    read.split.merge(answers.map(\.reply), replica.machine.execution, random: 0, to: $0)
                }
            }
            let needsLocks: Bool = metLock || round == CrossShardReads.roundsMax
            if let error = shards.refusal(by: read.parts.map(\.shard), isWrite: needsLocks) {
                return responder.endShardWait(of: connection.id) { $0.error(text: error) }
            }
            if !needsLocks { return ask(read, round: round + 1, stamps, connection) }
            context.statistics.crossShardReadFallbacks += 1
            read.fallback(connection)
        }
    }
}
