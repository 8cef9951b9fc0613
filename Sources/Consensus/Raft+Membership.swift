import Base

/// Changes of who is in the group: one voter at a time (thesis, sections 4.1 to 4.3).
///
/// A configuration counts from the moment at which its entry is in the log, and until the entry is cut off again. What is known to go
/// wrong with that, and what is done about it here:
///
/// 1. Two changes at once can end in two majorities that don't meet, and so can a change by a leader that does not know yet what its
///    predecessor changed. So a leader appends one only when the last one, and an entry of its own term, are committed.
/// 2. A leader that removes itself would lead a group that it is not part of. It doesn't: its owner hands the leadership on first, and asks
///    the new leader.
/// 3. A member that is removed does not get the entry that says so: had it that one, and the leader lost it with the end of its log, then the
///    one would have no vote and the other not the newest log, and nobody could lead. So it campaigns on, and is passed over by
///    whoever hears a leader, by PreVote and by `ignores`; its answers end no leadership. That it was removed, its owner is told by others.
/// 4. A new member learns first, and votes when it has all that the log held a heartbeat ago: so that no commit waits for its catching up.
extension Raft {
    /// What became of a change.
    package enum ChangeOutcome: Equatable, Sendable {
        /// It is in the leader's log and counts. It is certain once the entry at `index` is committed, if that is of this `term`.
        case appended(index: LogIndex, term: Term)
        case notLeader(hint: NodeID?)
        /// An earlier change, or this leader's first entry, is not committed yet, a needed member has yet to answer, or the leadership is on its way: ask again in a moment.
        case busy
        /// There is no such member.
        case unknown
        /// The address is that of this member.
        case taken(NodeID)
        /// The group has as many members as it can have.
        case full
        /// The member leads: hand the leadership on first, and ask the new leader.
        case leads
        /// Nobody would be left to vote.
        case lastVoter
        /// These voters are silent or have no state, and without them the changed group would have no majority.
        case standstill([NodeID])
    }

    /// Begins a change, on the leader. Learners are promoted by the leader itself.
    ///
    /// - Parameter known: where members are reached of whom the log does not say it.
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
            if let owner { return .taken(owner.0) }
            if configuration.members.count >= Configuration.membersMax { return .full }
        case .promote(let node):
            guard configuration.learners.contains(node) else { return .unknown }
        case .remove(let node):
            guard configuration.members.contains(node) else { return .unknown }
            if configuration.voters == [node] { return .lastVoter }
            if node == options.id { return .leads }
        }
        guard mayChangeMembers else { return .busy }
        let next = configuration.changed(by: change, known: known)
        let silent = next.voters.filter { !isCounted($0) }
        guard next.isQuorum({ !silent.contains($0) }) else { return .standstill(silent) }
        guard next.isQuorum({ hasAnswered($0) }) else { return .busy }
        return .appended(index: appendOwn(.configuration, next.payload), term: term)
    }

    /// Whether nothing that came before can still turn out otherwise.
    private var mayChangeMembers: Bool {
        canServe && configurations.newest.index <= commitIndex && transfer == nil && !configuration.isJoint
    }

    /// Whether a commit can count on a member now.
    private func isCounted(_ node: NodeID) -> Bool {
        if node == options.id { return true }
        guard let position = position(of: node) else { return false }
        return isActive(progress[position]) && !progress[position].isReturning
    }

    /// Whether it has also acknowledged something. A new leader takes all members for alive, even one that has lost its state and will have no vote.
    private func hasAnswered(_ node: NodeID) -> Bool {
        isCounted(node) && (node == options.id || position(of: node).map { progress[$0].isProven } ?? false)
    }

    /// Gives learners the vote, one after the other, when each is less than an election timeout behind (thesis, section 4.2.1).
    mutating func promoteLearners() {
        check(role == .leader, "only a leader changes the group")
        if configuration.learners.isEmpty { return }
        var near: NodeID?
        for position in progress.indices where configuration.learners.contains(progress[position].peer) {
            if let round = progress[position].learningRound, clock - round.began <= options.electionTimeoutMax {
                if progress[position].matchIndex < round.goal { continue }
                near = near ?? progress[position].peer
            }
            progress[position].learningRound = (log.lastIndex, clock)
        }
        guard let near, isCounted(near), mayChangeMembers else { return }
        let next = configuration.changed(by: .promote(near))
        if next.isQuorum({ hasAnswered($0) }) { _ = appendOwn(.configuration, next.payload) }
    }

    // MARK: What the log says

    /// Notes the configuration in an entry that was appended. `followConfigurations` is to be called behind it.
    mutating func noteConfiguration(in entry: Entry) {
        guard let configuration = Configuration(payload: entry.payload) else {
            unreachable("an entry that changes the group holds a configuration")
        }
        configurations.append(configuration, at: entry.index)
    }

    /// Goes by the newest configuration of the log from now on. Who is in no configuration any more is forgotten.
    mutating func followConfigurations() {
        configuration = configurations.newest.configuration
        let ranked = preference.map { progress[$0].peer }
        let known = progress
        progress = configurations.peers(of: options.id).map { peer in
            known.position(of: peer).map { known[$0] } ?? newcomer(peer)
        }
        markLeaving()
        rankVoters(first: ranked)
        pending.membersChanged = true
        if reads.isFlying { meets("changeUnderReadRound") }
        // Fewer may be needed now than have answered already.
        if role == .leader { endRoundIfConfirmed() }
    }

    /// Notes whose removal is in the log, and not applied yet.
    mutating func markLeaving() {
        for position in progress.indices {
            progress[position].isLeaving = !configuration.members.contains(progress[position].peer)
        }
    }

    private func newcomer(_ peer: NodeID) -> Progress {
        var progress = Progress(peer: peer, nextIndex: log.lastIndex.next)
        progress.isConnected = false
        progress.lastHeard = clock
        progress.lastSent = clock
        return progress
    }

    /// The other members, and those whose removal is not applied yet, ascending: everybody that this member may have to speak with.
    package var peerIDs: [NodeID] { progress.map(\.peer) }

    /// The configuration that holds at `index`, which is not before what was applied last.
    package func configuration(at index: LogIndex) -> Configuration { configurations.configuration(at: index) }

    /// Whether a change is on its way: in the log, and not known to be committed.
    package var isChanging: Bool { configurations.newest.index > commitIndex }
}
