import Base
import Consensus
import Database
import RESP

/// On the leader: raises the `ClusterVersion`, which selects the rules by which entries are applied, once every member supports the new one.
///
/// While a node holds the version, it goes no further until the operator finalizes the upgrade (docs/decisions/0092-holding-an-upgrade.md).
final class ClusterUpgrader {
    /// How long the leader of a new shard waits for a member that is not connected.
    private static let founderWaitMax: Nanoseconds = .milliseconds(1_000)

    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let proposer: Proposer
    private let otherShards: ShardLinks
    private var proposed: (version: ClusterVersion, term: Term) = (.first, .zero)
    /// This node led the cluster before anything was written to it.
    private var hasLedBlankCluster: Bool = false
    private var hasWarned: Bool = false

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ proposer: Proposer, otherShards: ShardLinks) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.proposer = proposer
        self.otherShards = otherShards
    }

    /// The lowest hold of this node and of those that it has heard from; nil if none is in force. A hold ends once this shard or
    /// shard 0 has a later version.
    var heldVersion: ClusterVersion? {
        let own: Release = context.options.release
        if replica.clusterVersion >= own.newest { return nil }
        let isLaterShard: Bool = context.topology.isSharded && context.id.shard != .first
        let reached: ClusterVersion = max(
            replica.clusterVersion, isLaterShard ? otherShards[ShardID.first].clusterVersion : .first)
        let releases: [Release] = [own] + (transport.peers + otherShards.all.map(\.peer)).compactMap(\.release)
        return releases.compactMap(\.heldVersion).filter { $0 >= reached && $0 < own.newest }.min()
    }

    /// Whether this is a new shard that has yet to leave its first version. It must not serve, because it would refuse newer commands.
    var awaitsFirstRaise: Bool {
        guard replica.clusterVersion == .shards, replica.machine.shard?.knowsAllShards == false else { return false }
        return context.options.release.newest > .shards
            && replica.raft.peerIDs.allSatisfy { transport[$0]?.release?.newest ?? .newest > .shards }
    }

    /// The version that a member is known to support; nil if the leader must wait for it.
    private func supportedVersion(of peer: NodeID) -> ClusterVersion? {
        let known: ClusterVersion? = transport[peer]?.release?.newest
        if transport.openLink(to: peer) != nil { return known }
        guard awaitsFirstRaise, context.now.instant - replica.leadsSince >= ClusterUpgrader.founderWaitMax else { return nil }
        // A member that fails at the first election must not keep the shard from serving. It may return with the previous release.
        let previous: ClusterVersion = ClusterVersion(rawValue: context.options.release.newest.rawValue - 1)
        return min(known ?? .newest, max(previous, .sixth))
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
            guard let supported = supportedVersion(of: peer) else { return }
            newest = min(newest, supported)
        }
        newest = min(newest, heldVersion ?? newest)
        if newest <= machine.clusterVersion || proposed == (newest, raft.term) { return }
        proposed = (newest, raft.term)
        let isNew: Bool = hasLedBlankCluster && machine.clusterVersion == .first
        let enablesProtectedMode: Bool = isNew && newest >= .accessControl && context.options.access.protectsNewCluster
        proposer.propose(.clusterVersion, [UInt64(newest.rawValue)] + (enablesProtectedMode ? [1] : []))
    }

    /// Proposes a version in spite of any hold. The other shards follow shard 0 by themselves.
    ///
    /// - Returns: the error, if it is refused.
    func finalize(at version: ClusterVersion) -> String? {
        let (raft, current): (Raft, ClusterVersion) = (replica.raft, replica.clusterVersion)
        if version < current { return "ERR the cluster has version \(current), which can't be lowered" }
        if version == current { return nil }
        if context.topology.isSharded && context.id.shard != .first {
            return "ERR only the leader of shard 0 can finalize an upgrade; use 'kvctl upgrade finalize'"
        }
        if raft.role != .leader { return ErrorText.notLeader(hint: replica.leader) }
        if !raft.canServe || raft.isChanging || replica.machine.isBlank { return ErrorText.membershipIsChanging }
        if let absent = raft.peerIDs.first(where: { transport.openLink(to: $0) == nil }) {
            return "ERR node \(absent) is not connected, so its release is unknown; start or remove it first"
        }
        let peers: [Peer] = raft.peerIDs.compactMap { transport[$0] } + otherShards.all.map(\.peer)
        let nodes: [(id: NodeID, release: Release?)] = [(context.id, context.options.release)] + peers.map { ($0.id, $0.release) }
        for node in nodes {
            guard let release = node.release, release.newest < version else { continue }
            return "ERR node \(node.id) runs release \(release.name), which supports cluster versions up to \(release.newest); "
                + "upgrade it first"
        }
        if proposed == (version, raft.term) { return nil }
        proposed = (version, raft.term)
        context.log(.notice, "finalizing the upgrade to cluster version \(version)")
        proposer.propose(.clusterVersion, [UInt64(version.rawValue)])
        context.isTurnWanted = true
        return nil
    }

    /// The error for a command or parameter of this version, if a hold keeps it back.
    func refusal(ofFeatureOf version: ClusterVersion) -> String? {
        guard version > replica.clusterVersion, let held = heldVersion, held < version else { return nil }
        return ErrorText.upgradeHeld(at: held)
    }

    /// The same for a request that the active version's table does not resolve.
    func refusal(ofUnknown arguments: Arguments) -> String? {
        laterCommand(in: arguments).flatMap { refusal(ofFeatureOf: $0.version) }
    }

    /// The request's command and its first cluster version, if this release has it and the active version does not.
    func laterCommand(in arguments: Arguments) -> (command: Command, version: ClusterVersion)? {
        let table: CommandTable = context.options.commands
        guard let outer = table.find(arguments[0]) else { return nil }
        let inner: Command? = arguments.count > 1 ? table.find(arguments[1], in: outer) : nil
        let version: ClusterVersion = max(outer.definition.version, inner?.definition.version ?? .first)
        return version > replica.clusterVersion ? (inner ?? outer, version) : nil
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
