import Base

/// Resyncing a member that lost data: its directory was wiped, replaced by an older copy, or lost the end of its log.
///
/// Such a member may have forgotten a vote, or an entry that was committed with its acknowledgement. While it resyncs
/// (`isResyncing`), it neither votes nor campaigns. The leader replicates to it but does not count it toward commits, reads or
/// CheckQuorum. The member is healthy again once an entry that the leader appended *after* learning of the loss is committed
/// without it and is durable on it. This is safe for three reasons:
///
/// 1. An entry that was committed with the lost copy was also in the logs of the rest of that quorum. The leader was elected by a
///    quorum that this member did not mislead, so it has the entry, and the member now has the leader's log up to the new entry.
/// 2. A forgotten vote may still be in flight to a candidate of a newer term. That candidate was in its term before the member
///    came back, so it acknowledged nothing from this leader afterwards and lacks the new entry. Any quorum that could elect it
///    includes a voter that has the entry and refuses.
/// 3. In the leader's own term, the member records a vote for the leader, so it cannot vote for another candidate.
extension Raft {
    /// Starts resyncing, because a peer remembers more about this member than it does itself. Call this before sending anything
    /// to that peer.
    ///
    /// - Parameter vote: a vote of this member that the peer remembers, if it is from a term that this member does not know.
    package mutating func noteDataLoss(vote: (candidate: NodeID, term: Term)?, now: Now) {
        advance(now)
        if let vote { restore(vote.candidate, in: vote.term) }
        if isResyncing { return }
        isResyncing = true
        becomeFollower(term: term, leader: nil)
        // Drop granted votes, whether they wait for the disk or are about to be sent, and any pending notice that resyncing has
        // ended.
        deferredMessages.removeAll { if case .voteResponse = $0.message.body { true } else { false } }
        pending.messages.removeAll { $0.body == .voteResponse(granted: true) }
        pending.isResyncComplete = false
        pending.statusChanged = true
        for peer in progress { send(.resyncStatus(isResyncing: true), to: peer.peer) }
    }

    private mutating func restore(_ candidate: NodeID, in voteTerm: Term) {
        if voteTerm > term { becomeFollower(term: voteTerm, leader: nil) }
        guard voteTerm == term, vote == nil, role != .leader else { return }
        markCoverage("voteRestored")
        vote = candidate
    }

    /// On a new link, a resyncing member reports that fact before any other message.
    mutating func sendResyncStatus(to peer: NodeID) {
        guard isResyncing else { return }
        pending.messages.insert(Message(from: options.id, to: peer, term: term, body: .resyncStatus(isResyncing: true)), at: 0)
    }

    /// On a new link, assume that the peer is healthy. A resyncing peer reports its data loss in its first message, so only what
    /// it acknowledges from now on may count.
    mutating func resetResyncStatus(of position: Int) {
        guard progress[position].isResyncing else { return }
        progress[position].isResyncing = false
        progress[position].readmissionIndex = nil
        progress[position].roundConfirmed = 0
        if role == .leader { progress[position].forget(lastIndex: log.lastIndex) }
    }

    // MARK: Before the peers have been contacted

    /// This member does not know yet whether it lost data. Until `endWithholding` or the given deadlines, it does not vote, campaign
    /// or acknowledge. The leader that it hears could be one that it had already left for a newer term.
    package mutating func withhold(votesUntil: Instant, acknowledgementsUntil: Instant) {
        (votesWithheldUntil, acknowledgementsWithheldUntil) = (votesUntil, acknowledgementsUntil)
    }

    /// Counts the running election timeout from `start`, which may be in the future.
    package mutating func restartElectionTimer(at start: Instant) {
        electionDeadline = max(electionDeadline, start + electionDelay())
    }

    /// The member has contacted all peers, or has resynced from them.
    package mutating func endWithholding() {
        (votesWithheldUntil, acknowledgementsWithheldUntil) = (Instant(nanoseconds: 0), Instant(nanoseconds: 0))
    }

    /// Whether this member may acknowledge anything. A resyncing member may, because the leader does not count it.
    var mayAcknowledge: Bool { isResyncing || clock >= acknowledgementsWithheldUntil }

    /// Sends the acknowledgement that was withheld. It is for the current leader and term, because a change of either clears it.
    mutating func acknowledgeWithheld() {
        guard mayAcknowledge, let index = withheldIndex else { return }
        withheldIndex = nil
        guard role == .follower, let leader else { unreachable("only a follower of a leader withholds an acknowledgement") }
        sendWhenDurable(.appendResponse(.init(outcome: .accepted(matchIndex: index), readRound: 0)), to: leader, through: index)
    }

    /// Whether this member still waits to hear whether it lost data (`withhold`).
    package func withholdsVote(at now: Instant) -> Bool { now < votesWithheldUntil }

    /// Whether this member cannot vote until `endWithholding` is called, however long that takes.
    package var awaitsAllMembers: Bool { votesWithheldUntil == .never }

    /// Whether this member may vote and campaign now.
    var mayVote: Bool { !isResyncing && clock >= votesWithheldUntil }

    // MARK: Resyncing peers

    /// Keeps a report until its link ends. A node reports once per link, which may be before this member's log lists it.
    mutating func noteResyncReport(_ isResyncing: Bool, from node: NodeID) {
        resyncReports.removeAll { $0 == node }
        if !isResyncing { return }
        // Only a removed node's report outlives its link, so the oldest is not needed.
        if resyncReports.count == 2 * Configuration.membersMax { resyncReports.removeFirst() }
        resyncReports.append(node)
    }

    /// A peer's report about its own data loss is valid regardless of the message's term.
    mutating func receiveResyncStatus(isResyncing: Bool, from position: Int) {
        guard progress[position].isResyncing != isResyncing || isResyncing else { return }
        progress[position].isResyncing = isResyncing
        progress[position].readmissionIndex = nil
        guard role == .leader else { return }
        if isResyncing {
            progress[position].forget(lastIndex: log.lastIndex)
            progress[position].readmissionIndex = appendAsLeader(.empty, [])
        } else {
            advanceCommit()
        }
    }

    /// A new leader uses its first entry as the one that resyncing peers must reach.
    mutating func beginReadmissions() {
        for position in progress.indices where progress[position].isResyncing { progress[position].readmissionIndex = termStart }
    }

    /// Tells the resyncing peers that have caught up that they are healthy again.
    mutating func readmit() {
        check(role == .leader, "only a leader readmits members")
        for position in progress.indices {
            guard let index = progress[position].readmissionIndex, commitIndex >= index, progress[position].matchIndex >= index
            else { continue }
            progress[position].readmissionIndex = nil
            send(.readmission(index: index), to: progress[position].peer)
        }
    }

    /// The leader reports that this member has caught up. It keeps resyncing until `endResync`.
    mutating func receiveReadmission(_ index: LogIndex, from leader: NodeID) {
        check(role == .follower && self.leader == leader, "only messages from a leader reach this handler")
        guard isResyncing, index <= durableIndex, log.term(at: index) == term || index <= log.baseIndex else { return }
        if vote == nil { vote = leader }
        pending.isResyncComplete = true
    }

    /// Call when the end of the resync is durable. If peers counted on this member before that, and it crashed, it would restart
    /// as resyncing. A quorum that needs it could then never readmit it.
    package mutating func endResync(now: Now) {
        check(isResyncing, "only a resync that has begun can end")
        advance(now)
        isResyncing = false
        markCoverage("readmitted")
        for peer in progress { send(.resyncStatus(isResyncing: false), to: peer.peer) }
    }
}
