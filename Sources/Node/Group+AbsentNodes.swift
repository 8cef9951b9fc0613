import Base
import Consensus
import Database

/// Nodes that the leader has no link with, and what their clients have in the state: places in line, and elements that were taken out for them.
///
/// After `absentAfter` their clients are passed over. What was taken out for them by entries that the node does not know to be committed goes back at
/// once: it can't have applied these. The rest goes back when the node begins a new run, or after `goneAfter`.
///
/// A node that lives after all must not write a reply whose element has gone back. Two facts keep it from that:
/// - The leader says so only while there is no link, and names what it ever told that node. So what is learned through a link was named in all that is
///   said after its end.
/// - It also names the node's last command that was applied, and what it says is void when more were applied since. So when a command that the
///   node sent through its present link is applied, nothing that was said before the link counts any more.
extension Group {
    /// How long a notice may take before it is said again.
    private static let retryAfter = Nanoseconds.milliseconds(500)

    // MARK: on the node that may be absent

    /// Whether what this node's clients are handed by the command at work can't have gone back, nor goes back before the others hear that the reply
    /// has left.
    var isSure: Bool {
        guard let last = machine.lastApplied(of: node.id), last.incarnation == node.incarnation else { return false }
        return last.number > unprovenThrough && node.now.instant - contactAt < Nanoseconds(node.options.goneAfter.rawValue / 2)
    }

    /// Commands go to another leader from now on, or through another link.
    func leaderBegins() {
        unprovenThrough = proposals.nextNumber - 1
        if node.blockedClients > 0 { tell(.nodeBack) }
    }

    /// Keeps the contact with the leader fresh while clients wait here, and says so when this node was taken for absent.
    func lookAfterWaiting() {
        if machine.isAbsent(node.id) || hasEarlierClients, proposals.appliedThrough >= node.toldBack {
            tell(.nodeBack)
            node.toldBack = proposals.nextNumber - 1
        }
        if node.blockedClients > 0 && node.now.instant - contactAt > Nanoseconds(node.options.goneAfter.rawValue / 4) {
            _ = reads.open(now: node.now.instant)
        }
    }

    /// Whether the state still has clients of an earlier run of this node: they are forgotten with the first that it hears of the new one.
    private var hasEarlierClients: Bool {
        guard let run = machine.lastApplied(of: node.id)?.incarnation, run < node.incarnation else { return false }
        return machine.hasListeners(node.id) || machine.hasWaiting(node.id)
    }

    // MARK: on the leader

    /// When the leader has to say next that a node is absent.
    var absenceDeadline: Instant {
        var deadline = Instant.never
        if !isAnybodyAway || !canServe { return deadline }
        for peer in node.peers where peer.unlinkedSince != nil { deadline = min(deadline, absenceDue(peer) ?? .never) }
        for peer in node.departed { deadline = min(deadline, min(absenceDue(peer) ?? .never, endDue(peer) ?? .never)) }
        return deadline
    }

    /// When the clients of a node that was removed are forgotten: what it may have handed to them goes back first.
    private func endDue(_ peer: PeerState) -> Instant? {
        guard let since = peer.unlinkedSince, machine.clusterVersion >= .second, !machine.hasHandovers(peer.id),
            machine.hasClients(of: peer.id, before: Incarnation(.max))
        else { return nil }
        return max(max(since, leadsSince) + node.options.goneAfter, peer.toldAbsentAt + Group.retryAfter)
    }

    /// When a node without a link is to be called absent, or gone; nil when nothing depends on it.
    private func absenceDue(_ peer: PeerState) -> Instant? {
        guard let since = peer.unlinkedSince else { return nil }
        let isAbsent = machine.isAbsent(peer.id)
        let isOfInterest =
            isAbsent
            ? machine.hasHandovers(peer.id) : machine.hasWaiting(peer.id) || machine.hasListeners(peer.id)
        if !isOfInterest { return nil }
        // A leader does not know how long others had links.
        let due = isAbsent ? max(since, leadsSince) + node.options.goneAfter : since + node.options.absentAfter
        return max(due, peer.toldAbsentAt + Group.retryAfter)
    }

    /// How long a link may stay silent. Where clients of the node stand in line on a leader, nobody behind them waits as long as for other links.
    func silenceMax(of peer: NodeID) -> Nanoseconds {
        canServe && machine.hasWaiting(peer) ? node.options.raft.electionTimeoutMax : node.silenceMax
    }

    /// Says of nodes that were without a link for too long that they are absent.
    func lookAfterAbsentNodes() {
        guard isAnybodyAway, canServe else { return }
        for index in node.peers.indices where isAbsenceDue(node.peers[index]) {
            node.peers[index].toldAbsentAt = node.now.instant
            let peer = node.peers[index].id
            let told = raft.peers.first { $0.peer == peer }?.commitTold ?? .zero
            // Earlier leaders may have told it of all that was there before this one's first entry.
            tellAbsence(of: peer, through: max(told, raft.termStart))
        }
        for index in node.departed.indices where isAbsenceDue(node.departed[index]) {
            node.departed[index].toldAbsentAt = node.now.instant
            // What it was told before it went is not known any more.
            tellAbsence(of: node.departed[index].id, through: raft.commitIndex)
        }
        for index in node.departed.indices where endDue(node.departed[index]).map({ $0 <= node.now.instant }) ?? false {
            node.departed[index].toldAbsentAt = node.now.instant
            tell(.nodeRemoved, UInt64(node.departed[index].id.rawValue))
        }
    }

    private var isAnybodyAway: Bool {
        let peers = node.peers
        return !node.departed.isEmpty || peers.indices.contains { peers[$0].unlinkedSince != nil }
    }

    private func isAbsenceDue(_ peer: PeerState) -> Bool { absenceDue(peer).map { $0 <= node.now.instant } ?? false }

    /// - Parameter index: the last entry that the node may know to be committed.
    private func tellAbsence(of peer: NodeID, through index: LogIndex) {
        guard let last = machine.lastApplied(of: peer) else { return }
        let isNew = !machine.isAbsent(peer)
        if isNew { node.log(.notice, "there is no link with node \(peer): its clients are passed over") }
        let through = isNew ? index.rawValue : 0
        tell(.nodeAbsent, [UInt64(peer.rawValue), last.incarnation.rawValue, last.number, through])
    }
}
