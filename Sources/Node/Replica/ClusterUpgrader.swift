import Base
import Consensus
import Database

/// On the leader: raises the `ClusterVersion`, which selects the rules by which entries are applied, once every member supports the new one.
final class ClusterUpgrader {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let proposer: Proposer
    private var proposed: (version: ClusterVersion, term: Term) = (.first, .zero)
    /// This node led the cluster before anything was written to it.
    private var hasLedBlankCluster: Bool = false
    private var hasWarned: Bool = false

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ proposer: Proposer) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.proposer = proposer
    }

    func raiseVersionIfSupported() {
        let (raft, machine) = (replica.raft, replica.machine)
        guard raft.canServe, !raft.isChanging, !machine.isSuspended else { return }
        // A new shard needs its cluster's hash seed, so `ShardDirectory` creates it.
        if let slots = context.options.slots, machine.isBlank { return context.options.isNewShard ? () : createShard(of: slots) }
        if context.options.slots != nil && machine.shard == nil && !exchange(&hasWarned, with: true) {
            context.log(.warning, "the cluster is not sharded, and --shards only applies to a new one; use 'kvctl shard add'")
        }
        if machine.isBlank && machine.appliedTerm == raft.term { hasLedBlankCluster = true }
        var newest: ClusterVersion = context.options.release.newest
        for peer in raft.peerIDs {
            guard transport.openLink(to: peer) != nil, let release = transport[peer]?.release else { return }
            newest = min(newest, release.newest)
        }
        if newest <= machine.clusterVersion || proposed == (newest, raft.term) { return }
        proposed = (newest, raft.term)
        let isNew: Bool = hasLedBlankCluster && machine.clusterVersion == .first
        let enablesProtectedMode: Bool = isNew && newest >= .accessControl && context.options.access.protectsNewCluster
        proposer.propose(.clusterVersion, [UInt64(newest.rawValue)] + (enablesProtectedMode ? [1] : []))
    }

    /// A shard's first version is the first that has shards. Every node that accepts `--shards` supports it.
    private func createShard(of slots: SlotMap) {
        if proposed == (.shards, replica.raft.term) { return }
        proposed = (.shards, replica.raft.term)
        proposer.propose(
            .shardCreated, UInt64(context.id.shard.rawValue), UInt64(slots.shardCount), context.random.next() | 1,
            context.options.access.protectsNewCluster ? 1 : 0)
    }
}
