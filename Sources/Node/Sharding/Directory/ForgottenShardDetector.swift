import Base
import Database

/// Finds out that shard 0 has returned without its data, or with a copy from before another shard was added
/// (docs/internals/shard-replacement.md). Such a state claims that shard's keys, and has nothing that `RollbackDetector` could compare.
///
/// Each node decides for itself and stores nothing, so a restart undoes the effect of a witness that was started by mistake.
final class ForgottenShardDetector {
    private static let checksMax: Int = 32

    private let context: NodeContext
    private let replica: Replica
    private let reads: ReadIndexQueue
    private var pendingChecks: Int = 0

    init(_ context: NodeContext, _ replication: ReplicaComponents) {
        self.context = context
        replica = replication.replica
        reads = replication.readIndex
    }

    static func text(_ forgotten: ShardID) -> String {
        "shard 0 has lost its data, or has a copy from before shard \(forgotten) was added, and serves no clients. Start its nodes "
            + "with their latest data directories, or stop them and run 'kvctl shard replace 0'"
    }

    /// For an unsharded node, which refuses the hellos of other shards.
    func note(_ hello: PeerHello) {
        guard !context.topology.hasLinks, hello.mismatch(with: context.options) == nil, let claim = hello.shard,
            claim.flags.contains(.missesReceiver)
        else { return }
        confirm(hello.sender.shard, generation: claim.generation)
    }

    /// For a sharded node, which takes the shard after its last one for a candidate.
    func note(_ history: ShardHistory, from node: RemoteNode) {
        guard history.identity == replica.shardState?.record.identity, let claim = node.hello else { return }
        confirm(node.id.shard, generation: claim.generation)
    }

    /// A lagging state lacks the shard too. But shard 0 commits an addition before the new shard hears of it, so a state at a
    /// later read index has it.
    private func confirm(_ witness: ShardID, generation: UInt64) {
        guard pendingChecks < Self.checksMax, isForgotten(witness, generation: generation) else { return }
        pendingChecks += 1
        reads.open().tasks.append { [unowned self] outcome in
            pendingChecks -= 1
            guard case .confirmed = outcome, isForgotten(witness, generation: generation) else { return }
            replica.forgottenShard = witness
            replica.shardFault = .rolledBack
            context.log(
                .error,
                "\(Self.text(witness)). If the nodes of shard \(witness) are left over from another cluster with the same ID, "
                    + "stop them and restart this node")
        }
    }

    private func isForgotten(_ witness: ShardID, generation: UInt64) -> Bool {
        guard context.id.shard == .first, witness != .first, replica.shardFault == nil else { return false }
        guard let own = replica.shardState?.record else { return true }
        // A removed shard has a generation that this state knows, or one below that of a replaced shard 0.
        let known: UInt64 = replica.machine.lastApplied(of: witness.sender)?.incarnation.rawValue ?? 0
        return witness.rawValue >= own.slots.shardCount && generation > max(known, own.generation)
    }
}
