import Base
import Consensus
import Database

/// Which rules the log is carried out by (`ClusterVersion`). A leader switches on what all members know; who does not know it ends before it carries
/// out an entry in another way than the others.
extension Group {
    /// Says in the log that a newer version counts, when every member runs a release that knows it. On the leader alone.
    func raiseVersion() {
        guard raft.canServe, !raft.isChanging, !machine.isSuspended else { return }
        if machine.isBlank && machine.appliedTerm == raft.term { node.access.sawBeginning = true }
        var newest = node.options.release.newest
        for peer in raft.peerIDs {
            guard let position = node.peerPosition(peer), node.openLink(to: peer) != nil,
                let release = node.peers[position].release
            else { return }
            newest = min(newest, release.newest)
        }
        if newest <= machine.clusterVersion || versionTold == (newest, raft.term) { return }
        versionTold = (newest, raft.term)
        let isNew = node.access.sawBeginning && machine.clusterVersion == .first
        let protects = isNew && newest >= .third && node.options.access.protectsNewCluster
        tell(.clusterVersion, [UInt64(newest.rawValue)] + (protects ? [1] : []))
    }

    /// Goes by what the state says after it was loaded, or after an entry that may have changed it. False when this release can't.
    func followVersion() -> Bool {
        let version = machine.clusterVersion
        if version == versionFollowed { return true }
        versionFollowed = version
        node.table = machine.execution.table
        if version <= node.options.release.newest {
            node.log(.notice, "the cluster has version \(version): all nodes know it")
            return true
        }
        node.log(
            .error,
            "the cluster has version \(version) since all its nodes knew it, and release \(node.options.release.name) knows versions up to "
                + "\(node.options.release.newest): this node ends; start the newer release again. Nothing is lost")
        isOutdated = true
        node.effects.exit = 1
        return false
    }
}
