import Base

/// Elections (paper, section 5.2), with PreVote (thesis, section 9.6) and CheckQuorum (thesis, section 6.2).
extension Raft {
    // MARK: Timers

    /// A random delay before the next campaign.
    func electionDelay() -> Nanoseconds {
        switch shortDelaysLeft {
        case 2: draw(options.lostLeaderDelayMin.rawValue, options.lostLeaderDelayMax.rawValue)
        case 1: draw(options.lostLeaderDelayMin.rawValue * 5, options.lostLeaderDelayMax.rawValue * 5)
        default: draw(options.electionTimeoutMin.rawValue, options.electionTimeoutMax.rawValue)
        }
    }

    private func draw(_ low: UInt64, _ high: UInt64) -> Nanoseconds {
        Nanoseconds(low + (high - low).multipliedFullWidth(by: random).high)
    }

    /// No leader was heard for an election timeout, or the campaign ended without a result.
    mutating func electionTimedOut() {
        check(role != .leader, "a leader has no election timeout")
        if isWritingVote || leader == nil && mustWait(through: .zero) {
            markCoverage("timeoutUnderVote")
            // The disk is slower than the timeout, and another term would only add more writes. A member that is only writing a
            // term that it learned from a peer also waits: that term's candidate may still be writing its own vote.
            electionDeadline = clock + electionDelay()
        } else if isBoundByPromise {
            markCoverage("campaignWaitsForPromise")
            electionDeadline = lease.promisedUntil + electionDelay()
        } else if configuration.isVoter(options.id), mayVote {
            becomePreCandidate()
        } else {
            become(.follower, leader: nil)
            electionDeadline = clock + electionDelay()
        }
    }

    /// Whether this member's vote, for itself or another candidate, is not durable yet. If so, the election can still succeed.
    private var isWritingVote: Bool {
        vote != nil && leader == nil && mustWait(through: role == .candidate ? log.lastIndex : .zero)
    }

    /// Extends the election timeout after term and vote took `writeTime` to become durable. Other disks may need twice as long:
    /// once for a write in progress and once for the vote.
    mutating func extendTimeoutForDiskLatency(_ writeTime: Nanoseconds) {
        guard leader == nil else { return }
        electionDeadline = max(electionDeadline, clock) + Nanoseconds(2 * min(writeTime, options.electionTimeoutMax).rawValue)
    }

    /// Whether this member believes that the group has a working leader. If so, it does not help to depose it. A leader that
    /// loses its quorum steps down by itself.
    private var trustsLeader: Bool {
        if role == .leader { return true }
        guard leader != nil, !leaderChannelLost else { return false }
        return (clock - leaderHeard) < options.electionTimeoutMin
    }

    /// Whether to ignore a vote request of a newer term (thesis, section 4.2.3). A removed member gets no exception for a
    /// leadership transfer.
    func ignores(_ request: Message.VoteRequest, from peer: NodeID) -> Bool {
        (!request.isTransfer || position(of: peer) == nil) && trustsLeader
    }

    // MARK: Roles

    /// Changes the role and the known leader within the current term, and fails the requests that depended on the old ones.
    mutating func become(_ role: Role, leader: NodeID?) {
        if self.role == .leader, role != .leader { endLeadership() }
        if self.leader != leader {
            failForwardedReads()
            leaderChannelLost = false
            withheldIndex = nil
        }
        if self.role != role || self.leader != leader { pending.statusChanged = true }
        if role != .preCandidate { votesSoFar = nil }
        self.role = role
        self.leader = leader
    }

    /// Enters a newer term, or stays in this one, as a follower.
    mutating func becomeFollower(term: Term, leader: NodeID?) {
        check(term >= self.term, "the term never decreases")
        let wasFollower = role == .follower
        become(.follower, leader: leader)
        if term > self.term {
            failForwardedReads()
            self.term = term
            vote = nil
            withheldIndex = nil
            pending.statusChanged = true
        }
        // A follower's timer keeps running. Only hearing from a leader or granting a vote resets it (paper, section 5.2).
        if !wasFollower { electionDeadline = clock + electionDelay() }
    }

    /// Asks whether this member would be elected, without disrupting the group with a new term.
    private mutating func becomePreCandidate() {
        if role == .candidate, isSelfVoteCounted {
            votesSoFar = [options.id] + progress.filter { $0.voteResponse == true }.map(\.peer)
        }
        become(.preCandidate, leader: nil)
        isTransferCampaign = false
        beginCampaign()
        isSelfVoteCounted = true
        for position in progress.indices where configuration.isVoter(progress[position].peer) {
            sendVoteRequest(position)
        }
        if isElected { becomeCandidate(isTransfer: false) }
    }

    /// Starts a new term. The vote requests are sent once term, vote and log are durable, so that voters judge a log that
    /// survives a crash.
    mutating func becomeCandidate(isTransfer: Bool) {
        check(configuration.isVoter(options.id), "only a voter campaigns")
        become(.candidate, leader: nil)
        term = Term(term.rawValue + 1 + termsToSkip)
        termsToSkip = 0
        vote = options.id
        pending.statusChanged = true
        isTransferCampaign = isTransfer
        beginCampaign()
        isSelfVoteCounted = false
        sendWhenDurable(.voteResponse(granted: true), to: options.id, through: log.lastIndex)
        for position in progress.indices where configuration.isVoter(progress[position].peer) {
            sendVoteRequest(position)
        }
    }

    private mutating func beginCampaign() {
        for position in progress.indices { progress[position].voteResponse = nil }
        if shortDelaysLeft > 0 { shortDelaysLeft -= 1 }
        electionDeadline = clock + electionDelay()
    }

    /// Sends the request of this campaign to one voter.
    private mutating func sendVoteRequest(_ position: Int) {
        let request = Message.VoteRequest(
            lastIndex: log.lastIndex, lastTerm: log.lastTerm, isTransfer: isTransferCampaign)
        let peer = progress[position].peer
        if role == .preCandidate {
            pending.messages.append(
                Message(from: options.id, to: peer, term: term.next, body: .preVoteRequest(request)))
        } else {
            check(role == .candidate && vote == options.id, "a candidate voted for itself")
            sendWhenDurable(.voteRequest(request), to: peer, through: log.lastIndex)
        }
    }

    /// Repeats the vote request on a link that opened during the campaign. The first request may have been lost.
    mutating func repeatVoteRequest(_ position: Int) {
        guard configuration.isVoter(progress[position].peer), progress[position].voteResponse == nil else { return }
        sendVoteRequest(position)
    }

    private var isElected: Bool {
        let (id, own, peers) = (options.id, isSelfVoteCounted, progress)
        return configuration.isQuorum { node in
            if node == id { return own }
            guard let position = peers.position(of: node) else { return false }
            return peers[position].voteResponse == true
        }
    }

    // MARK: Requests

    mutating func receivePreVoteRequest(_ request: Message.VoteRequest, from peer: NodeID, campaignTerm: Term) {
        let isGranted =
            campaignTerm > term && !trustsLeader && mayVote && !isWritingVote && !isBoundByPromise
            && log.isUpToDate(index: request.lastIndex, term: request.lastTerm)
        // A grant carries the campaign's term, and a refusal carries this member's own term (as in etcd).
        pending.messages.append(
            Message(
                from: options.id, to: peer, term: isGranted ? campaignTerm : term,
                body: .preVoteResponse(granted: isGranted)))
        if isGranted, role == .follower {
            // Let the requester campaign first, so that two members that lost the same leader do not split the vote.
            electionDeadline = max(electionDeadline, clock + options.lostLeaderDelayMax)
        }
    }

    mutating func receiveVoteRequest(_ request: Message.VoteRequest, from peer: NodeID) {
        let isFree = vote == peer || (vote == nil && leader == nil && (request.isTransfer || !isBoundByPromise))
        guard isFree, mayVote, log.isUpToDate(index: request.lastIndex, term: request.lastTerm) else {
            if isFree && mayVote {
                if request.lastTerm == log.lastTerm { markCoverage("voteRefusedForLength") }
                if request.lastIndex > log.lastIndex { markCoverage("voteRefusedForTerm") }
            }
            if vote != nil, vote != peer { markCoverage("voteAlreadyGiven") }
            send(.voteResponse(granted: false), to: peer)
            return
        }
        check(vote == nil || vote == peer, "a member votes once in a term")
        check(role == .follower || role == .preCandidate, "a candidate or leader never votes for another member")
        become(.follower, leader: leader)
        vote = peer
        shortDelaysLeft = 0
        electionDeadline = clock + electionDelay()
        sendWhenDurable(.voteResponse(granted: true), to: peer, through: .zero)
    }

    // MARK: Responses

    mutating func receivePreVoteResponse(granted: Bool, from peer: NodeID, answerTerm: Term) {
        guard role == .preCandidate, answerTerm == (granted ? term.next : term) else { return }
        record(granted, from: peer)
        if isElected { becomeCandidate(isTransfer: false) }
    }

    mutating func receiveVoteResponse(granted: Bool, from peer: NodeID) {
        if granted, let votes = votesSoFar { return countLateVotes(votes + [peer]) }
        guard role == .candidate else { return }
        record(granted, from: peer)
        if isElected { becomeLeader() }
    }

    /// A vote is valid for its whole term, even if it arrives after the election timeout. Otherwise voters whose disks are slower
    /// than the timeout could never elect a leader.
    private mutating func countLateVotes(_ votes: [NodeID]) {
        check(
            role == .preCandidate && vote == options.id,
            "late votes count only for a former candidate that is now a pre-candidate")
        votesSoFar = Configuration.sortedOnce(votes)
        guard configuration.isQuorum({ votes.contains($0) }) else { return }
        markCoverage("electedByLateVotes")
        become(.candidate, leader: nil)
        for position in progress.indices { progress[position].voteResponse = votes.contains(progress[position].peer) }
        becomeLeader()
    }

    private mutating func record(_ granted: Bool, from peer: NodeID) {
        guard let position = position(of: peer), progress[position].voteResponse != true else { return }
        progress[position].voteResponse = granted
    }

    /// This member's vote for itself is durable, so it now counts.
    mutating func selfVoteIsDurable() {
        guard role == .candidate else { return }
        check(vote == options.id, "a candidate votes for itself")
        isSelfVoteCounted = true
        if isElected { becomeLeader() }
    }

    // MARK: Leadership

    private mutating func becomeLeader() {
        check(role == .candidate && isElected, "a leader is elected by a quorum")
        check(vote == options.id, "a leader voted for itself")
        become(.leader, leader: options.id)
        shortDelaysLeft = 0
        termStart = log.lastIndex.next
        canServe = false
        for position in progress.indices { progress[position].reset(nextIndex: termStart, now: clock) }
        rankVoters()
        uncommittedBytes = 0
        var index = commitIndex
        while index < log.lastIndex {
            index = index.next
            uncommittedBytes += log.payloadBytes(at: index)
        }
        transfer = nil
        electionDeadline = .never
        leaderCheckAt = clock + options.heartbeatInterval
        pending.becameLeader = true
        // Commits the entries left by older terms (paper, sections 5.4.2 and 8).
        _ = appendAsLeader(.empty, [])
        beginReadmissions()
    }

    /// Ends the leadership and fails the requests that depended on it.
    private mutating func endLeadership() {
        check(role == .leader, "only a leader steps down")
        pending.becameLeader = false
        canServe = false
        transfer = nil
        leaderCheckAt = .never
        (lease.renewAt, lease.suspendedThrough) = (.never, .zero)
        failOwnReads()
    }

    /// Steps down if no quorum was heard for an election timeout. Another member may already lead, and clients should not keep
    /// waiting for this one.
    mutating func checkQuorum() {
        let (id, now, limit, peers) = (options.id, clock, options.electionTimeoutMax, progress)
        let active = configuration.isQuorum { node in
            if node == id { return true }
            guard let position = peers.position(of: node), !peers[position].isResyncing else { return false }
            return now - max(peers[position].lastHeard, peers[position].lastBusy) < limit
        }
        if !active {
            markCoverage("leaderWithoutQuorum")
            becomeFollower(term: term, leader: nil)
        }
    }

    // MARK: Links

    /// The link to the leader was lost or replaced. Requests sent on it will not be answered.
    mutating func followerLostChannel(isConnected: Bool) {
        failForwardedReads()
        leaderChannelLost = !isConnected
        if isConnected {
            shortDelaysLeft = 0
            // Measured from when the leader was last heard, so that a flapping link cannot delay the election forever.
            electionDeadline = max(electionDeadline, leaderHeard + electionDelay())
        } else {
            shortDelaysLeft = 2
            electionDeadline = min(electionDeadline, clock + electionDelay())
        }
    }
}
