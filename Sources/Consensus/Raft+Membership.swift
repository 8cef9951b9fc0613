import Base

/// Membership changes, one voter at a time (thesis, sections 4.1 to 4.3).
///
/// A configuration takes effect when its entry is appended, and is undone if the entry is truncated. These are the known hazards
/// and how they are avoided:
///
/// 1. Two concurrent changes can produce quorums that do not overlap. So can a change by a leader that does not yet know its
///    predecessor's change. A leader therefore appends a change only after the previous change and an entry of its own term are
///    committed.
/// 2. A leader that removes itself would lead a group that it is not part of. It refuses: the caller transfers the leadership
///    first and asks the new leader.
/// 3. A removed member is not sent the entry that removes it. If it had that entry and the leader lost it, the member could not
///    campaign, the leader's log would be too old, and no leader could be elected. So the removed member keeps campaigning.
///    Members that hear from a leader ignore it (PreVote and `ignores`), and its responses depose no leader. Other nodes tell it
///    about the removal outside of Raft.
/// 4. A new member joins as a learner. It becomes a voter once it has everything that the log held one heartbeat ago, so that no
///    commit waits for it to catch up.
extension Raft {
    /// The result of requesting a change.
    package enum ChangeOutcome: Equatable, Sendable {
        /// The change is in the leader's log and in effect. It is final once the entry at `index` is committed with this `term`.
        case appended(index: LogIndex, term: Term)
        case notLeader(hint: NodeID?)
        /// Retry shortly: an earlier change or this leader's first entry is not committed yet, a needed member has not responded
        /// yet, or a leadership transfer is in progress.
        case busy
        /// There is no such member.
        case unknown
        /// This member already has the address.
        case addressInUse(NodeID)
        /// The group has the maximum number of members.
        case full
        /// The member is the leader. Transfer the leadership first, and ask the new leader.
        case targetIsLeader
        /// The change would leave no voter.
        case lastVoter
        /// These voters are unreachable or resyncing, and the new configuration would have no quorum without them.
        case wouldLoseQuorum([NodeID])
    }

    /// Starts a change on the leader. The leader promotes learners by itself.
    ///
    /// - Parameter known: addresses for members that have none in the log.
    package mutating func changeMembers(
        _ change: MembershipChange, known: [NodeID: String] = [:], now: Now
    ) -> ChangeOutcome {
        advance(now)
        guard role == .leader else { return .notLeader(hint: leader) }
        switch change {
        case .add(let address):
            let owner = zip(configuration.members, configuration.addresses).first { member, own in
                !address.isEmpty && (own.isEmpty ? known[member] : own) == address
            }
            if let owner { return .addressInUse(owner.0) }
            if configuration.members.count >= Configuration.membersMax { return .full }
        case .promote(let node):
            guard configuration.learners.contains(node) else { return .unknown }
        case .remove(let node):
            guard configuration.members.contains(node) else { return .unknown }
            if configuration.voters == [node] { return .lastVoter }
            if node == options.id { return .targetIsLeader }
        }
        guard mayChangeMembers else { return .busy }
        let next = configuration.changed(by: change, known: known)
        let silent = next.voters.filter { !isCounted($0) }
        guard next.isQuorum({ !silent.contains($0) }) else { return .wouldLoseQuorum(silent) }
        guard next.isQuorum({ hasAnswered($0) }) else { return .busy }
        return .appended(index: appendAsLeader(.configuration, Payload(next.payload)), term: term)
    }

    /// Whether all earlier changes are final and no leadership transfer is in progress.
    private var mayChangeMembers: Bool {
        canServe && configurations.newest.index <= commitIndex && transfer == nil && !configuration.isJoint
    }

    /// Whether a member can currently contribute to a quorum.
    private func isCounted(_ node: NodeID) -> Bool {
        if node == options.id { return true }
        guard let position = position(of: node) else { return false }
        return isActive(progress[position]) && !progress[position].isResyncing
    }

    /// Whether the member has also acknowledged something. A new leader assumes that all members are alive, including one that
    /// lost its data and cannot vote.
    private func hasAnswered(_ node: NodeID) -> Bool {
        isCounted(node) && (node == options.id || position(of: node).map { progress[$0].isMatchConfirmed } ?? false)
    }

    /// Promotes learners one at a time, each once it lags by less than an election timeout (thesis, section 4.2.1).
    mutating func promoteLearners() {
        check(role == .leader, "only a leader changes the membership")
        if configuration.learners.isEmpty { return }
        var caughtUp: NodeID?
        for position in progress.indices where configuration.learners.contains(progress[position].peer) {
            if let round = progress[position].catchUpRound, clock - round.began <= options.electionTimeoutMax {
                if progress[position].matchIndex < round.goal { continue }
                if caughtUp == nil && isCounted(progress[position].peer) { caughtUp = progress[position].peer }
            }
            progress[position].catchUpRound = (log.lastIndex, clock)
        }
        guard let caughtUp, mayChangeMembers else { return }
        let next = configuration.changed(by: .promote(caughtUp))
        if next.isQuorum({ hasAnswered($0) }) { _ = appendAsLeader(.configuration, Payload(next.payload)) }
    }

    // MARK: Configurations in the log

    /// Registers the configuration of an appended entry. Call `followConfigurations` afterwards.
    mutating func noteConfiguration(in entry: Entry) {
        guard let configuration = Configuration(payload: entry.payload) else {
            unreachable("a membership entry holds a configuration")
        }
        configurations.append(configuration, at: entry.index)
    }

    /// Switches to the newest configuration in the log, and forgets peers that are in no configuration any more.
    mutating func followConfigurations() {
        configuration = configurations.newest.configuration
        let ranked = preference.map { progress[$0].peer }
        let known = progress
        progress = configurations.peers(of: options.id).map { peer in
            known.position(of: peer).map { known[$0] } ?? progressOfNewPeer(peer)
        }
        markLeaving()
        rankVoters(first: ranked)
        pending.membersChanged = true
        if reads.isRoundInFlight { markCoverage("changeUnderReadRound") }
        // The new quorum may already have confirmed the read round.
        if role == .leader { endRoundIfConfirmed() }
    }

    /// Marks the peers whose removal is in the log but not applied yet.
    mutating func markLeaving() {
        for position in progress.indices {
            progress[position].isLeaving = !configuration.members.contains(progress[position].peer)
        }
    }

    private func progressOfNewPeer(_ peer: NodeID) -> Progress {
        var progress = Progress(peer: peer, nextIndex: log.lastIndex.next)
        progress.isConnected = false
        progress.lastHeard = clock
        progress.lastSent = clock
        progress.isResyncing = resyncReports.contains(peer)
        // A leader has just appended the entry that adds the peer, and so after it learned of the data loss.
        if progress.isResyncing && role == .leader { progress.readmissionIndex = log.lastIndex }
        return progress
    }

    /// Reports an open link, which may be older than the entry that adds the peer. Unlike `peerReset`, it loses no message.
    package mutating func noteLinked(_ peer: NodeID) {
        if let position = position(of: peer) { progress[position].isConnected = true }
    }

    /// The peers that this member may need a link to, ascending: the other members, and those whose removal is not applied yet.
    package var peerIDs: [NodeID] { progress.map(\.peer) }

    /// The configuration in effect at `index`, which must not be below the applied index.
    package func configuration(at index: LogIndex) -> Configuration { configurations.configuration(at: index) }

    /// Whether the log has a change that is not known to be committed.
    package var isChanging: Bool { configurations.newest.index > commitIndex }
}
