import Base

/// Leadership transfer (thesis, section 3.10).
extension Raft {
    struct Transfer: Sendable {
        var target: NodeID
        /// When the transfer is abandoned and proposals are accepted again.
        var deadline: Instant
        /// The target was told to campaign.
        var hasSentTimeoutNow = false
    }

    /// Transfers the leadership to `target`, or to the most up-to-date voter (thesis, section 3.10). Until the transfer completes
    /// or times out, `propose` returns `.transferring`.
    package mutating func transferLeadership(to target: NodeID?, now: Now) -> TransferOutcome {
        advance(now)
        guard role == .leader else { return .notLeader(hint: leader) }
        guard transfer == nil else { return .alreadyInProgress }
        guard let chosen = transferCandidate(target) else { return .noCandidate }
        transfer = Transfer(target: chosen, deadline: clock + options.electionTimeoutMax)
        advanceTransfer()
        return .started(chosen)
    }

    /// The requested voter, or the most up-to-date one, provided that it can be expected to take over.
    private func transferCandidate(_ target: NodeID?) -> NodeID? {
        var best: Progress?
        for peer in progress where configuration.voters.contains(peer.peer) && isActive(peer) {
            guard peer.state == .replicate, !peer.isResyncing, target == nil || target == peer.peer else { continue }
            if best.map({ peer.matchIndex > $0.matchIndex }) ?? true { best = peer }
        }
        return best?.peer
    }

    /// Tells the target to campaign once it has the whole log.
    mutating func advanceTransfer() {
        guard let transfer, !transfer.hasSentTimeoutNow, let position = position(of: transfer.target) else { return }
        check(role == .leader, "only a leader transfers leadership")
        guard progress[position].matchIndex == log.lastIndex else { return }
        self.transfer?.hasSentTimeoutNow = true
        lease.suspendedThrough = log.lastIndex
        send(.timeoutNow, to: transfer.target)
    }

    /// Gives up after an election timeout: the target may be dead.
    mutating func expireTransfer() {
        guard let transfer, clock >= transfer.deadline else { return }
        markCoverage("transferGivenUp")
        self.transfer = nil
    }

    /// The leader asks this member to take over, and has made sure that it has the whole log.
    mutating func receiveTimeoutNow() {
        guard role != .leader, configuration.isVoter(options.id), mayVote else { return }
        becomeCandidate(isTransfer: true)
    }
}
