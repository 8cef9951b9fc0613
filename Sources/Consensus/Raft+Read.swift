import Base

/// Linearizable reads with ReadIndex (thesis, section 6.4). They need no clock and no log entry.
///
/// The leader notes its commit index and then asks its peers whether it is still the leader. If a quorum confirms, no other
/// leader can have committed anything before the request, so the state at that index is recent enough. Reads share rounds: one
/// round is in flight, and all requests that arrive meanwhile share the next. Rounds are numbered, and a response confirms the
/// rounds up to the one that it names, never a later one.
extension Raft {
    /// Requests a read index, on any member. The result appears with this `id` in `effects.readable` or `effects.failedReads`.
    /// The id must be unique within this incarnation. One id may stand for all reads of a turn.
    package mutating func requestRead(id: UInt64, now: Now) {
        advance(now)
        if role == .leader {
            guard reads.gathering.count < options.readsMax else {
                pending.failedReads.append(id)
                return
            }
            reads.gathering.append(.init(id: id, origin: options.id))
        } else if let leader, !leaderChannelLost, reads.forwarded.count < options.readsMax {
            reads.forwarded.append(id)
            send(.readIndexRequest(id: id), to: leader)
        } else {
            pending.failedReads.append(id)
        }
    }

    mutating func receiveReadIndexRequest(_ id: UInt64, from peer: NodeID) {
        guard role == .leader, position(of: peer) != nil else { return }
        reads.gathering.append(.init(id: id, origin: peer))
    }

    mutating func receiveReadGrant(_ id: UInt64, index: LogIndex, wall: WallTime) {
        for place in reads.forwarded.indices where reads.forwarded[place] == id {
            reads.forwarded.remove(at: place)
            pending.readable.append(.init(id: id, index: index, wall: wall))
            return
        }
    }

    // MARK: Rounds

    /// Starts a round for the waiting requests, unless one is in flight. A leader does not know the commit index until an entry
    /// of its own term is committed (docs/design.md, 4.4), so requests wait until then.
    mutating func beginReadRound() {
        check(role == .leader, "only a leader confirms reads")
        if reads.isFlying {
            if !reads.gathering.isEmpty { meets("readBehindRound") }
            if !reads.askedAll, clock >= reads.askAllAt { reads.askedAll = true }
            return
        }
        if !canServe, !reads.gathering.isEmpty { meets("readBeforeFirstCommit") }
        guard canServe, !reads.gathering.isEmpty else { return }
        check(reads.flying.isEmpty, "a finished read round has no requests left")
        swap(&reads.flying, &reads.gathering)
        reads.round += 1
        reads.isFlying = true
        reads.index = commitIndex
        reads.askedAll = !options.thrifty
        reads.askAllAt = clock + options.readPatience
        endRoundIfConfirmed()
    }

    /// Whether the current round sends this peer an extra heartbeat. Every append carries the round anyway.
    func isAsked(_ position: Int) -> Bool {
        configuration.isVoter(progress[position].peer) && (reads.askedAll || progress[position].isNeeded)
    }

    /// The round that a message to this peer should carry; 0 for none.
    mutating func roundFor(_ position: Int) -> UInt64 {
        guard reads.isFlying, progress[position].roundConfirmed < reads.round else { return 0 }
        progress[position].roundSent = reads.round
        return reads.round
    }

    mutating func confirmRound(_ round: UInt64, by position: Int) {
        checkSafety(round <= reads.round, "a round is confirmed after it began")
        guard round > progress[position].roundConfirmed else { return }
        progress[position].roundConfirmed = round
        endRoundIfConfirmed()
    }

    mutating func endRoundIfConfirmed() {
        guard reads.isFlying else { return }
        let (id, round, peers) = (options.id, reads.round, progress)
        let confirmed = configuration.isQuorum { node in
            if node == id { return true }
            guard let position = peers.position(of: node), !peers[position].isReturning else { return false }
            return peers[position].roundConfirmed >= round
        }
        guard confirmed else { return }
        check(reads.index <= commitIndex, "a read index is committed")
        reads.isFlying = false
        for request in reads.flying { grant(request) }
        reads.flying.removeAll(keepingCapacity: true)
    }

    private mutating func grant(_ request: ReadQueue.Request) {
        if request.origin == options.id {
            pending.readable.append(.init(id: request.id, index: reads.index, wall: wall))
            return
        }
        send(.readIndexResponse(id: request.id, index: reads.index, wall: wall), to: request.origin)
        if let position = position(of: request.origin), progress[position].commitSent < reads.index {
            progress[position].wantsCommit = true
        }
    }

    // MARK: Failing requests

    /// Fails the requests that were forwarded to a leader that is now deposed or unreachable.
    mutating func failForwardedReads() {
        pending.failedReads.append(contentsOf: reads.forwarded)
        reads.forwarded.removeAll(keepingCapacity: true)
    }

    /// Fails this member's requests when its leadership ends. Other members fail theirs when they see the next term or leader.
    mutating func failOwnReads() {
        if reads.isFlying { meets("readsOfDeposedLeader") }
        for request in reads.flying where request.origin == options.id { pending.failedReads.append(request.id) }
        for request in reads.gathering where request.origin == options.id { pending.failedReads.append(request.id) }
        reads.flying.removeAll(keepingCapacity: true)
        reads.gathering.removeAll(keepingCapacity: true)
        reads.isFlying = false
    }

    /// A link was lost. The peer will repeat its requests, and the leader asks again for the pending confirmation.
    mutating func forgetReads(of peer: NodeID, _ position: Int) {
        reads.flying.removeAll { $0.origin == peer }
        reads.gathering.removeAll { $0.origin == peer }
        guard reads.isFlying, progress[position].roundConfirmed < reads.round else { return }
        progress[position].roundSent = 0
        reads.askedAll = true
    }
}
