import Base
import Database
import RESP

/// Serves a MULTI block of reads across shards without locks, in the same rounds as MGET (`CrossShardReads`).
final class ReadOnlyTransactions {
    /// A block whose commands are divided into reads of one shard each.
    struct Block {
        fileprivate let run: CommandRun
        /// For each command, how the replies to its reads are merged; nil if it is one read.
        fileprivate var splits: [CommandSplit?] = []
    }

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

    /// Nil if the request needs locks. Its shards must have cluster version 6.
    func block(of request: Request, from connection: ClientConnection) -> Block? {
        guard request.block?.isRead == true, request.byteCount <= CommandRun.bytesMax, connection.tracking == nil,
            let reader = TransactionItem.Reader(request.arguments)
        else { return nil }
        var item: CommandBatch.Item = request.item
        item.kind = .command
        var block: Block = Block(run: CommandRun(item, context))
        let arguments: Arguments = Arguments()
        for range in reader.ranges {
            arguments.take(request.arguments.views, from: range.lowerBound, count: range.count)
            guard let command = replica.table.command(for: arguments.views)?.takeUnretainedValue(), command.suitsRun,
                add(command, arguments, to: &block)
            else { return nil }
        }
        return block
    }

    private func add(_ command: Command, _ arguments: Arguments, to block: inout Block) -> Bool {
        let owners: [ShardID] = command.routingKeys(in: arguments).map { context.topology.owner(of: arguments[$0]) }
        guard let first = owners.first else { return false }
        if owners.allSatisfy({ $0.rawValue == first.rawValue }) {
            block.run.append(command, arguments, in: first, isRead: true)
            block.splits.append(nil)
            return true
        }
        guard let split = CommandSplit(command, arguments, context.topology.slots, context.topology.rules) else { return false }
        let words: Arguments = Arguments()
        for part in split.parts {
            words.replace(with: part.indexes.map { arguments[$0].array })
            block.run.append(command, words, in: part.shard, isRead: true)
        }
        block.splits.append(split)
        return true
    }

    /// Answers the connection's waiting request.
    ///
    /// - Parameter fallback: runs the block with locks.
    func read(_ block: Block, for connection: ClientConnection, otherwise fallback: @escaping (ClientConnection) -> Void) {
        context.statistics.crossShardReads += 1
        ask(block, round: 1, for: connection, otherwise: fallback)
    }

    private func ask(
        _ block: Block, round: Int, for connection: ClientConnection, otherwise fallback: @escaping (ClientConnection) -> Void
    ) {
        let run: CommandRun = block.run
        run.removeReplies()
        rounds.read(run.entries.indices, of: run, round == 1 ? .stampOnly : [.stamped, .inTransaction], for: connection) {
            [unowned self] connection in
            let isComplete: Bool = run.entries.allSatisfy(\.hasReply)
            if isComplete && run.entries.allSatisfy(\.isUnchanged) {
                return responder.endShardWait(of: connection.id, isRead: true) { write(block, to: $0) }
            }
            let needsLocks: Bool = round > 1 && !isComplete || round == CrossShardReads.roundsMax
            if let error = shards.refusal(by: run.shards, isWrite: needsLocks) {
                return responder.endShardWait(of: connection.id) { $0.error(text: TransactionNeeds.abortError(error)) }
            }
            if !needsLocks { return ask(block, round: round + 1, for: connection, otherwise: fallback) }
            context.statistics.crossShardReadFallbacks += 1
            fallback(connection)
        }
    }

    private func write(_ block: Block, to writer: ReplyWriter) {
        var position: Int = 0
        func nextReply() -> ByteView {
            position += 1
            return block.run.reply(at: position - 1) ?? .empty
        }
        writer.array(block.splits.count)
        for split in block.splits {
            if let split {
                split.merge(split.parts.map { _ in nextReply().array }, replica.machine.execution, random: 0, to: writer)
            } else {
                writer.preformatted(nextReply())
            }
        }
    }
}
