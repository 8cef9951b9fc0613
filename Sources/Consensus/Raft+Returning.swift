import Base

/// Members that came back with less than they had: with an emptied directory, an older copy, or without the end of their log.
///
/// Such a member may have promised what it no longer knows: its vote, or that it keeps an entry which was committed with its copy.
/// So it is *returning*. It neither votes nor campaigns, and the leader sends it everything and counts it for nothing: not for a
/// commit, a read or its own quorum. It is whole again when an entry that the leader appended *after* it heard of the return is
/// committed (without it) and durable here. Why that is enough:
///
/// 1. What was committed with the forgotten copy was in the logs of the others of that quorum. The leader was elected by a quorum that
///    this member did not mislead, so it has it all, and its log up to that entry is now here.
/// 2. A candidate of a newer term, to which the forgotten vote may still be on its way, was in that term before the return. So it
///    acknowledged nothing of this leader afterwards and lacks the entry; any quorum that would elect it needs a voter that has the
///    entry, and that one refuses.
/// 3. In the leader's own term the member takes the leader for the one it voted for, so that it votes for nobody else.
extension Raft {
    /// Others remember more of this member than it knows itself. Call it before anything is sent to whoever said so.
    ///
    /// - Parameter vote: a vote of this member that was remembered, if it is of a term that it doesn't know.
    package mutating func cameBackWithLess(vote: (candidate: NodeID, term: Term)?, now: Now) {
        advance(now)
        if let vote { restore(vote.candidate, in: vote.term) }
        if isReturning { return }
        isReturning = true
        becomeFollower(term: term, leader: nil)
        // Neither a vote that waits for the disk nor one that is about to leave, nor the news that all was well.
        promises.removeAll { if case .voteResponse = $0.message.body { true } else { false } }
        pending.messages.removeAll { $0.body == .voteResponse(granted: true) }
        pending.isWholeAgain = false
        pending.statusChanged = true
        for peer in progress { send(.standing(isReturning: true), to: peer.peer) }
    }

    private mutating func restore(_ candidate: NodeID, in voteTerm: Term) {
        if voteTerm > term { becomeFollower(term: voteTerm, leader: nil) }
        guard voteTerm == term, vote == nil, role != .leader else { return }
        meets("voteRestored")
        vote = candidate
    }

    /// A channel to `peer` is open: a member that is returning says so before anything else.
    mutating func sayStanding(to peer: NodeID) {
        guard isReturning else { return }
        pending.messages.insert(Message(from: options.id, to: peer, term: term, body: .standing(isReturning: true)), at: 0)
    }

    /// A new channel to `peer`: as far as this member knows it is whole. If it is not, it says so before anything else on this channel, so only
    /// what it acknowledges from now on may count.
    mutating func forgetStanding(of position: Int) {
        guard progress[position].isReturning else { return }
        progress[position].isReturning = false
        progress[position].readmissionIndex = nil
        progress[position].roundConfirmed = 0
        if role == .leader { progress[position].forget(lastIndex: log.lastIndex) }
    }

    // MARK: Who has not met the others yet

    /// This member has not heard yet whether it forgot anything. Until `endReserve` it neither votes nor campaigns, and acknowledges nothing: the leader
    /// that it hears may be one that it had left for a newer term. Both end by themselves at their instants.
    package mutating func reserve(votesUntil: Instant, acknowledgementsUntil: Instant) {
        (voteReservedUntil, silentUntil) = (votesUntil, acknowledgementsUntil)
    }

    /// It has met everybody, or got its state from them.
    package mutating func endReserve() {
        (voteReservedUntil, silentUntil) = (Instant(nanoseconds: 0), Instant(nanoseconds: 0))
    }

    /// Whether it may confirm anything to a leader now. Who is known to be returning does: it is counted for nothing.
    var mayAcknowledge: Bool { isReturning || clock >= silentUntil }

    /// Acknowledges what it could not before. It was said to the leader that it still follows, in the same term.
    mutating func acknowledgeWithheld() {
        guard mayAcknowledge, let index = withheld else { return }
        withheld = nil
        guard role == .follower, let leader else { unreachable("what is withheld is a leader's") }
        promise(.appendResponse(.init(outcome: .accepted(matchIndex: index), readRound: 0)), to: leader, through: index)
    }

    /// Whether nothing but `endReserve` gives this member its vote.
    package var awaitsAllMembers: Bool { voteReservedUntil == .never }

    /// Whether this member may vote and campaign now.
    var mayVote: Bool { !isReturning && clock >= voteReservedUntil }

    // MARK: The others

    /// What a member says of itself holds whatever the term of its message.
    mutating func receiveStanding(isReturning: Bool, from position: Int) {
        guard progress[position].isReturning != isReturning || isReturning else { return }
        progress[position].isReturning = isReturning
        progress[position].readmissionIndex = nil
        guard role == .leader else { return }
        if isReturning {
            progress[position].forget(lastIndex: log.lastIndex)
            progress[position].readmissionIndex = appendOwn(.empty, [])
        } else {
            advanceCommit()
        }
    }

    /// At the beginning of a leadership: its first entry is the one that a returning member has to get.
    mutating func beginReadmissions() {
        for position in progress.indices where progress[position].isReturning { progress[position].readmissionIndex = termStart }
    }

    /// Tells returning members that have all they need.
    mutating func readmit() {
        check(role == .leader, "only a leader takes members back")
        for position in progress.indices {
            guard let index = progress[position].readmissionIndex, commitIndex >= index, progress[position].matchIndex >= index
            else { continue }
            progress[position].readmissionIndex = nil
            send(.readmission(index: index), to: progress[position].peer)
        }
    }

    /// The leader has taken this member back.
    mutating func receiveReadmission(_ index: LogIndex, from leader: NodeID) {
        check(role == .follower && self.leader == leader, "a leader's message is received as one")
        guard isReturning, index <= durableIndex, log.term(at: index) == term || index <= log.baseIndex else { return }
        isReturning = false
        if vote == nil { vote = leader }
        meets("readmitted")
        pending.isWholeAgain = true
        for peer in progress { send(.standing(isReturning: false), to: peer.peer) }
    }
}
