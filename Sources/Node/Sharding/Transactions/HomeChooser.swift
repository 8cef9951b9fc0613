import Base
import Database
import RESP

/// Finds the shard that has most of the bytes that a transaction's gathered commands use, so that those need not travel.
///
/// The request names its home, so the choice need not be deterministic, and a stale size costs only copies. The shards therefore
/// answer without a read index or a log entry.
final class HomeChooser {
    private let marginBytes: UInt64
    private let replica: Replica
    private let rounds: ShardRounds

    init(_ replica: Replica, _ rounds: ShardRounds, marginBytes: UInt64) {
        self.marginBytes = marginBytes
        self.replica = replica
        self.rounds = rounds
    }

    /// Calls `finish` unless the connection has closed. A shard that answers with an error counts as empty.
    func choose(
        among candidates: [(shard: ShardID, keys: [[UInt8]])], preferring usual: ShardID, item: CommandBatch.Item,
        for connection: ClientConnection, then finish: @escaping (ShardID, ClientConnection) -> Void
    ) {
        guard let command = replica.table.find(ByteView("exists")) else { unreachable("every command table has EXISTS") }
        let shards: [ShardID] = candidates.map(\.shard)
        let parts: [ShardRounds.Part] = candidates.map {
            ShardRounds.Part(shard: $0.shard, words: [Array("exists".utf8)] + $0.keys)
        }
        var header: CommandBatch.Item = item
        header.kind = .command
        rounds.ask(parts, .read([.unconfirmed, .sizes]), of: command, item: header, for: connection) {
            [marginBytes] answers, connection in
            let sizes: [UInt64] = answers.map { takesRareBranch("homeSizeIsWrong") ? 1 << 40 : min($0.stamp?.high ?? 0, 1 << 62) }
            let usualBytes: UInt64 = shards.firstIndex(of: usual).map { sizes[$0] } ?? 0
            var best: (shard: ShardID, bytes: UInt64) = (usual, usualBytes + marginBytes)
            for (shard, bytes) in zip(shards, sizes) where bytes > best.bytes { best = (shard, bytes) }
            finish(best.shard, connection)
        }
    }

    /// Chooses the destination's shard for the RENAME of a value above the margin (`TransactionPlan.soleRename`).
    func choose(
        for rename: (key: [UInt8], source: ShardID, target: ShardID), otherwise usual: ShardID, item: CommandBatch.Item,
        for connection: ClientConnection, then finish: @escaping (ShardID, ClientConnection) -> Void
    ) {
        choose(among: [(rename.source, [rename.key])], preferring: rename.target, item: item, for: connection) {
            finish($0 == rename.source ? rename.target : usual, $1)
        }
    }
}
