import Base
import Consensus
import Storage

/// Asks a large value where it lies. Before a plain call into another module the compiler copies it, and counts each of its references twice.
@inline(never)
func inPlace<Value, Answer>(_ value: inout Value, _ question: (inout Value) -> Answer) -> Answer { question(&value) }

/// What consensus asks for, and what the disk gives it.
extension Group {
    /// What every turn asks of consensus.
    var canServe: Bool { inPlace(&raft) { $0.canServe } && resync == nil }
    var raftDeadline: Instant { inPlace(&raft) { $0.nextDeadline } }

    /// Keeps account of how long no leader has been known.
    func noticeLeader() {
        if leader != nil {
            leaderlessSince = nil
            hasLetGo = false
        } else if leaderlessSince == nil {
            leaderlessSince = node.now.instant
        }
    }

    /// Carries out what consensus asks for until it asks for nothing more in this turn.
    func drainRaft() {
        drainOnce()
        if toAnnounce.isEmpty { return }
        for peer in toAnnounce { raft.announceCommit(to: peer) }
        toAnnounce.removeAll(keepingCapacity: true)
        drainOnce()
        check(toAnnounce.isEmpty, "an announcement commits nothing")
    }

    private func drainOnce() {
        raft.drain(into: &raftEffects)
        // Taken out so that handlers may touch the group.
        var drained = RaftEffects()
        swap(&drained, &raftEffects)
        if let index = drained.contradiction { return node.endForContradiction(at: index) }
        if let persist = drained.persist {
            node.log.append(persist, group: id)
            node.restsSince = node.now.instant
        }
        if drained.membersChanged { node.followMembers() }
        for message in drained.messages { node.send(message) }
        if drained.statusChanged { describeStatus(becameLeader: drained.becameLeader) }
        if let last = drained.committed.last {
            committed.append(contentsOf: drained.committed)
            announce(through: last.index)
        }
        for grant in drained.readable { readGranted(grant) }
        for id in drained.failedReads where !isPlanted("dropFailedReads") { readFailed(id) }
        if drained.isWholeAgain { node.becameWhole() }
        serveReads()
        for load in drained.loads { loadEntries(load) }
        for install in drained.installs { fetchStateFile(install) }
        swap(&drained, &raftEffects)
    }

    /// Has the nodes whose commands were just committed told at once: clients of theirs wait.
    private func announce(through index: LogIndex) {
        while let proposed = proposedFor.first, proposed.index <= index {
            if !toAnnounce.contains(proposed.node) { toAnnounce.append(proposed.node) }
            _ = proposedFor.popFirst()
        }
        // Others may wait for what it says of the script.
        if machine.scriptInLog != nil {
            for peer in node.peers where !toAnnounce.contains(peer.id) { toAnnounce.append(peer.id) }
        }
    }

    func describeStatus(becameLeader: Bool) {
        if becameLeader {
            node.log(.notice, "leads term \(raft.term)")
            node.statistics.leaderships += 1
            leadsSince = node.now.instant
        } else if let leader = raft.leader,
            leader != describedLeader.leader || raft.term != describedLeader.term
        {
            node.log(.info, "follows node \(leader) in term \(raft.term)")
        }
        describedLeader = (raft.leader, raft.term)
        node.isTurnWanted = true
    }

    private func loadEntries(_ load: RaftEffects.Load) {
        guard
            let number = node.log.requestEntries(
                group: id, from: load.from, bytesMax: load.bytesMax, into: &node.effects.disk)
        else { return raft.loadFailed(for: load.peer) }
        loading.append((number, load.peer))
    }
}
