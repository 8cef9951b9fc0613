import Base

/// Lease reads (thesis, section 6.4.1; docs/internals/read-path.md).
///
/// While reads ask for a lease, the leader asks its voters to promise that they won't vote or campaign for a while. As long as a
/// quorum is bound by a promise, no other leader can be elected, so the leader grants read indexes without a round. The hazards:
///
/// 1. The leader counts a promise from before it sent the request, and the voter from after it received it. Only the rates of
///    their clocks matter.
/// 2. A process can be paused between reading its clock and reading a socket. So promises are made, and leases are used, only in
///    `settleLeases`, whose time is read after the input.
/// 3. A restarted voter has forgotten its promise, so it behaves as if it had just made the longest one.
/// 4. Voters ignore their promises in a leadership transfer, so the lease ends when `timeoutNow` is sent. Aborting the transfer
///    doesn't recall that message. The lease therefore returns only when a later entry is committed. Links are ordered, so a
///    target that campaigns lacks that entry and can't be elected.
extension Raft {
    /// Whether this member leads, and no other leader can have been elected by `instant` on its clock.
    package func holdsLease(at instant: Instant) -> Bool {
        guard canServe, lease.duration.rawValue > 0, commitIndex > lease.suspendedThrough else { return false }
        let (id, peers) = (options.id, progress)
        return configuration.isQuorum { node in
            if node == id { return true }
            guard let position = peers.position(of: node), !peers[position].isResyncing else { return false }
            return instant < peers[position].leaseExpiry
        }
    }

    /// Call after a start, unless this member never had peers.
    package mutating func assumeForgottenPromise(now: Now) {
        advance(now)
        promise(for: Lease.promiseMax)
    }

    /// Sets the length of the promises that this member asks for as leader. It must be 0 until all members know leases.
    package mutating func setLeaseDuration(_ duration: Nanoseconds) {
        check(duration <= Lease.promiseMax, "a lease is not longer than a restarted member's promise")
        lease.duration = duration
    }

    /// Makes the promise that the leader has asked for, and grants the requests that accept a lease if this member holds one.
    /// Call it before `drain`.
    ///
    /// - Parameter now: must have been read after all messages and reads that this member was given had arrived.
    package mutating func settleLeases(now: Now) {
        if lease.unanswered != nil { answerLeaseRequest(now: now) }
        if lease.hasReads { grantLeaseReads(now: now) }
    }

    // MARK: On a voter

    /// Whether a promise keeps this member from helping to elect a leader.
    var isBoundByPromise: Bool { clock < lease.promisedUntil }

    private mutating func promise(for duration: Nanoseconds) {
        lease.promisedUntil = max(lease.promisedUntil, clock + duration)
    }

    private mutating func answerLeaseRequest(now: Now) {
        advance(now)
        // Since the request arrived, this member may have campaigned or voted.
        guard let (request, requestTerm) = lease.unanswered.take(), requestTerm == term, let leader, mayAcknowledge else {
            return
        }
        promise(for: request.duration)
        send(.leaseResponse(expiry: request.expiry), to: leader)
    }

    // MARK: On the leader

    private mutating func grantLeaseReads(now: Now) {
        advance(now)
        lease.hasReads = false
        guard role == .leader else { return }
        lease.usedAt = clock
        if lease.renewAt == .never { renewLease() }
        let isHeld: Bool = holdsLease(at: clock)
        var kept: Int = 0
        for place in reads.waiting.indices {
            var request: ReadQueue.Request = reads.waiting[place]
            if request.acceptsLease && isHeld {
                lease.hits += 1
                grant(request, index: commitIndex)
                continue
            }
            if request.acceptsLease { lease.misses += 1 }
            request.acceptsLease = false
            reads.waiting[kept] = request
            kept += 1
        }
        reads.waiting.removeLast(reads.waiting.count - kept)
    }

    /// Asks every voter for a new promise, unless the lease is no longer used. Asking all of them makes their promises end
    /// together, so the first campaign after a crash finds them all free.
    mutating func renewLease() {
        check(role == .leader, "only a leader asks for promises")
        guard lease.duration.rawValue > 0, clock - lease.usedAt < Lease.idleMax else {
            lease.renewAt = .never
            return
        }
        lease.renewAt = clock + lease.renewalInterval
        let request = Message.LeaseRequest(duration: lease.duration, expiry: clock + lease.trustedDuration)
        for position in progress.indices where configuration.isVoter(progress[position].peer) {
            send(.leaseRequest(request), to: progress[position].peer)
        }
        // After an aborted transfer, an idle cluster would not commit the entry that the lease waits for.
        if transfer == nil, log.lastIndex == lease.suspendedThrough { _ = appendAsLeader(.empty, []) }
    }

    mutating func receiveLeaseResponse(expiry: Instant, from position: Int) {
        // This leader has asked for nothing that late.
        if expiry > clock + Lease.promiseMax { return }
        progress[position].leaseExpiry = max(progress[position].leaseExpiry, expiry)
    }
}
