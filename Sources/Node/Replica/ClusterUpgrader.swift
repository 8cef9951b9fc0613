import Base
import Consensus
import Database
import RESP

/// On the leader: sets the `ClusterVersion`, which selects the rules by which entries are applied.
///
/// A new cluster or shard is founded at the newest version, and older data rises to the floor. Both need only a quorum, and the shard
/// serves nothing before. Any further step waits until every member supports it, and until no node holds the version
/// (docs/decisions/0092-holding-an-upgrade.md).
final class ClusterUpgrader {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let proposer: Proposer
    private let otherShards: ShardLinks
    private var proposed: (version: ClusterVersion, term: Term) = (.first, .zero)
    private var namedInTerm: Term = .zero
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
            replica.clusterVersion, isLaterShard ? otherShards[ShardID.first].clusterVersion : .floor, .floor)
        let releases: [Release] = [own] + (transport.peers + otherShards.all.map(\.peer)).compactMap(\.release)
        return releases.compactMap(\.heldVersion).filter { $0 >= reached && $0 < own.newest }.min()
    }

    /// Why this node can't be in a group with a member of that release; nil if it can.
    func refusal(of release: Release) -> String? {
        if release.newest < replica.clusterVersion {
            return "release \(release.name) supports cluster versions up to \(release.newest), but this cluster has "
                + "version \(replica.clusterVersion): start the newer release again"
        }
        // A node without data can't tell whether the option is a leftover. A peer of this release has checked that when it started.
        return replica.machine.isBlank || release.newest > .floor
            ? nil : release.holdProblem(at: replica.clusterVersion).map { "a member's \($0)" }
    }

    func raiseVersionIfSupported() {
        let (raft, machine): (Raft, StateMachine) = (replica.raft, replica.machine)
        // Until it has applied the earlier terms, a leader can't tell a new cluster from an old one.
        guard replica.isEstablishedLeader, machine.appliedTerm == raft.term, !machine.isSuspended else { return }
        if context.options.slots != nil && machine.shard == nil && !machine.isBlank && !exchange(&hasWarned, with: true) {
            context.log(.warning, "the cluster is not sharded, and --shards only applies to a new one; use 'kvctl shard add'")
        }
        if replica.isBelowFloor && dropHeldPeers() { return }
        // The empty replacement of a shard has its version already.
        if namedInTerm != raft.term { nameHistory(at: machine.clusterVersion, parent: HistoryID.unnamedParent) }
        let version: ClusterVersion = supportedVersion
        if version <= machine.clusterVersion || proposed.term == raft.term && proposed.version >= version { return }
        if machine.isBlank { return found(at: version) }
        rise(to: version)
    }

    private func rise(to version: ClusterVersion) {
        proposed = (version, replica.raft.term)
        proposer.propose(.clusterVersion, UInt64(version.rawValue))
        nameHistory(at: version, parent: HistoryID.unnamedParent)
    }

    private func nameHistory(at version: ClusterVersion, parent: UInt64) {
        if version < .historyIDs || replica.machine.historyID.isNamed { return }
        namedInTerm = replica.raft.term
        let id = HistoryID(random: context.random.next(), parent: parent)
        proposer.propose(.historyNamed, id.value, id.parent)
    }

    /// The newest version that the members and the holds allow.
    private var supportedVersion: ClusterVersion {
        let isNew: Bool = replica.machine.isBlank
        if replica.raft.isChanging && !isNew { return .floor }
        var newest: ClusterVersion = heldVersion ?? context.options.release.newest
        for peer in replica.raft.peerIDs {
            // An absent member may return with the previous release, unless there is nothing to upgrade from.
            let isKnown: Bool = isNew || transport.openLink(to: peer) != nil
            newest = min(newest, isKnown ? transport[peer]?.release?.newest ?? newest : .floor)
        }
        return newest
    }

    /// Proposes the first entry of a cluster or shard, with its version, protected mode and history ID.
    private func found(at version: ClusterVersion) {
        let (shard, isProtected): (UInt64, UInt64) = (
            UInt64(context.id.shard.rawValue), context.options.access.protectsNewCluster ? 1 : 0
        )
        if context.options.isNewShard {
            // It needs the hash seed of the cluster that it will join.
            let statuses: [ShardStatus] = otherShards.all.compactMap(\.status)
            guard let seed = statuses.first(where: { $0.role.identity != 0 && $0.role.status == .member })?.seed else { return }
            proposer.propose(.shardCreated, shard, 0, context.random.next() | 1, seed)
        } else if let slots = context.options.slots {
            proposer.propose(.shardCreated, shard, UInt64(slots.shardCount), context.random.next() | 1, isProtected)
        }
        proposed = (version, replica.raft.term)
        proposer.propose(.clusterVersion, [UInt64(version.rawValue)] + (context.options.slots == nil ? [isProtected] : []))
        nameHistory(at: version, parent: HistoryID.noParent)
    }

    /// Closes the links that this node has accepted before it had the data, if the rise to the floor would break their hold.
    private func dropHeldPeers() -> Bool {
        var hasDropped: Bool = false
        for peer in transport.peers {
            guard let link = transport.openLink(to: peer.id), let reason = peer.release.flatMap(refusal(of:)) else { continue }
            transport.close(link, because: reason)
            hasDropped = true
        }
        return hasDropped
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
        if raft.role != .leader { return ErrorText.notLeader(hint: replica.knownLeader) }
        if !replica.canServe || raft.isChanging { return ErrorText.membershipIsChanging }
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
        context.log(.notice, "finalizing the upgrade to cluster version \(version)")
        rise(to: version)
        context.isTurnWanted = true
        return nil
    }

    /// The error for a command or parameter of this version, if a hold keeps it back.
    func refusal(ofFeatureOf version: ClusterVersion) -> String? {
        guard version > replica.servedVersion, let held = heldVersion, held < version else { return nil }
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
        return version > replica.servedVersion ? (inner ?? outer, version) : nil
    }
}
