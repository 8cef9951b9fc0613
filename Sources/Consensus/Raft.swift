import Base

/// One member of a Raft group. It is a value without references to the outside: call its methods, then `drain` the effects.
///
/// Every call with `now` advances the member's clock. An earlier time leaves the clock unchanged. `random` is 64 fresh random
/// bits; one draw per call is enough.
package struct Raft: Sendable {
    package let options: RaftOptions
    /// The newest configuration in the log (`Raft+Membership`).
    package internal(set) var configuration: Configuration
    var configurations: ConfigurationHistory

    // MARK: Persistent state (paper, Figure 2)
    /// The newest term that this member has seen. It never decreases.
    package internal(set) var term: Term
    /// The candidate that this member voted for in `term`.
    package internal(set) var vote: NodeID?
    package internal(set) var log: RaftLog

    // MARK: Volatile state of every member
    package internal(set) var role = Role.follower
    /// The leader of `term`, when known.
    package internal(set) var leader: NodeID?
    /// The highest index known to be committed. It never decreases and never exceeds `lastIndex`.
    package internal(set) var commitIndex: LogIndex
    /// The last entry that the caller reported as applied.
    package internal(set) var appliedIndex: LogIndex
    /// The last entry that was returned in `effects.committed`. Lies between `appliedIndex` and `commitIndex`.
    var emittedIndex: LogIndex
    /// The progress of each peer, ascending by id. It includes peers whose removal is not applied yet.
    var progress: [Progress]
    /// The linked nodes that have reported that they are resyncing, including those that have no `progress` yet.
    var resyncReports: [NodeID] = []

    // MARK: The latest time and random bits from the caller
    var clock: Instant
    var wall: WallTime
    var random: UInt64

    // MARK: Elections
    var electionDeadline: Instant
    /// When this member last heard from the known leader.
    var leaderHeard: Instant
    /// The link to the known leader was lost, and the leader has not been heard since.
    var leaderChannelLost = false
    /// How many shortened election delays remain after the leader's link was lost: 2, 1, then 0 for the normal timeout.
    var shortDelaysLeft = 0
    /// This member's vote for itself is durable and counts.
    var isSelfVoteCounted = false
    /// The members that voted for this one in `term`, kept while it already asks for pre-votes for the next term. Otherwise nil.
    var votesSoFar: [NodeID]?
    /// The leader asked for this campaign.
    var isTransferCampaign = false
    /// This member lost data and is resyncing (`Raft+Resync`).
    package internal(set) var isResyncing: Bool
    /// Until this time, the member neither votes nor campaigns (`withhold`).
    var votesWithheldUntil = Instant(nanoseconds: 0)
    /// Until this time, acknowledgements are not sent. `withheldIndex` keeps the highest index that would have been acknowledged.
    var acknowledgementsWithheldUntil = Instant(nanoseconds: 0)
    var withheldIndex: LogIndex?
    /// How many terms this member's first campaign skips. If the disk may have lost a term that this member led, the caller picks
    /// a random number. Otherwise the member could lead that term again with different entries, which would break Log Matching.
    package var termsToSkip: UInt64 = 0

    // MARK: Durability (`Raft+Persistence`)
    /// The hard state of the latest write.
    var savedHardState: HardState
    /// The last log entry that was passed to the caller for writing.
    var writtenIndex: LogIndex
    /// The sequence numbers of the newest issued write, the newest durable write, and the newest write with a hard state.
    var lastSequence: UInt64 = 0
    var durableSequence: UInt64 = 0
    var hardStateSequence: UInt64 = 0
    /// When the write `hardStateSequence` was issued.
    var hardStateWrittenAt = Instant(nanoseconds: 0)
    /// The writes that were issued and are not durable yet, oldest first.
    var writes: [Write] = []
    /// The last log entry that is durable on this member's disk.
    package internal(set) var durableIndex: LogIndex
    /// Messages that wait for a write, in order.
    var deferredMessages: [DeferredMessage] = []

    // MARK: Leadership
    /// The first entry of this leadership.
    package internal(set) var termStart = LogIndex.zero
    /// This member leads and has committed an entry of its own term, so it knows the commit index (docs/design.md, 4.4). Stored,
    /// because the caller reads it several times per turn and a computed property would copy the whole struct each time.
    package internal(set) var canServe = false
    /// When the leader next checks its quorum, heartbeats and lost messages.
    var leaderCheckAt = Instant.never
    /// Payload bytes of the entries above `commitIndex`.
    var uncommittedBytes = 0
    /// The voters' positions in `progress`, with those preferred for a quorum first (`Raft+Thrift`).
    var preference: [Int] = []
    /// The number of appends with entries that were sent to needed peers (`Progress.isNeeded`).
    var framesToNeeded: UInt64 = 0
    /// When this member last advanced the commit index as the leader.
    var lastCommitAt: Instant = Instant(nanoseconds: 0)
    /// The leadership transfer in progress.
    var transfer: Transfer?

    // MARK: Reads (`Raft+Read`)
    var reads = ReadQueue()
    package internal(set) var lease: Lease = Lease()

    /// The effects that the next `drain` returns.
    var pending = RaftEffects()

    /// Creates a member from its recovered state, as a follower without a known leader.
    ///
    /// - Parameters:
    ///   - configuration: the membership before all of `recovered.configurations`. It need not include this member.
    ///   - recovered: the state on disk. `recovered.tail` must reach back to `recovered.appliedIndex + 1`.
    package init(
        options: RaftOptions, configuration: Configuration, recovered: RecoveredState, now: Now, random: UInt64
    ) {
        options.checkValid()
        self.options = options
        configurations = ConfigurationHistory(.init(index: .zero, configuration: configuration))
        for later in recovered.configurations { configurations.append(later.configuration, at: later.index) }
        _ = configurations.dropSuperseded(through: recovered.appliedIndex)
        self.configuration = configurations.newest.configuration
        term = recovered.hardState.term
        vote = recovered.hardState.vote
        log = RaftLog(
            baseIndex: recovered.baseIndex, baseTerm: recovered.baseTerm, runs: recovered.termRuns,
            lastIndex: recovered.lastIndex, tail: recovered.tail)
        check(recovered.appliedIndex >= log.baseIndex, "a state file's entries are applied")
        check(recovered.appliedIndex <= log.lastIndex, "the applied index is within the log")
        check(log.firstCachedIndex <= recovered.appliedIndex.next, "the recovered tail holds every unapplied entry")
        check(term >= log.lastTerm, "the term on disk is not older than an entry on disk")
        appliedIndex = recovered.appliedIndex
        emittedIndex = recovered.appliedIndex
        commitIndex = max(recovered.appliedIndex, min(recovered.commitHint, log.lastIndex))
        savedHardState = recovered.hardState
        isResyncing = recovered.isResyncing
        writtenIndex = log.lastIndex
        durableIndex = log.lastIndex
        clock = now.instant
        wall = now.wall
        self.random = random
        leaderHeard = now.instant
        electionDeadline = .never
        let next = log.lastIndex.next
        progress = configurations.peers(of: options.id).map { Progress(peer: $0, nextIndex: next) }
        markLeaving()
        electionDeadline = clock + electionDelay()
    }

    // MARK: Calls

    /// Fires the timers that are due. Call it at `nextDeadline`; earlier or later is harmless. It is best called *after* the
    /// received messages, which may reset a timer.
    package mutating func tick(now: Now, random: UInt64) {
        advance(now, random: random)
        if role == .leader {
            tickLeader()
        } else if clock >= electionDeadline {
            electionTimedOut()
        }
    }

    /// Appends a command to the leader's log. The next `drain` sends and writes it.
    package mutating func propose(_ payload: [UInt8], now: Now) -> ProposeOutcome {
        propose(byteCount: payload.count, now: now) { Payload(payload) }
    }

    /// As `propose(_:now:)`, but `build` creates the payload only if it will be appended.
    package mutating func propose(byteCount: Int, now: Now, _ build: () -> Payload) -> ProposeOutcome {
        advance(now)
        guard role == .leader else { return .notLeader(hint: leader) }
        if transfer != nil { return .transferring }
        if uncommittedBytes > 0, uncommittedBytes + byteCount > options.uncommittedBytesMax { return .overloaded }
        if waitsForOwnDisk { return .overloaded }
        let payload: Payload = build()
        check(payload.count == byteCount, "a payload has the size that was announced")
        return .appended(index: appendAsLeader(.command, payload), term: term)
    }

    /// The state machine has applied everything through `index`.
    package mutating func applied(through index: LogIndex) {
        check(index >= appliedIndex, "the applied index never decreases")
        check(index <= emittedIndex, "only entries that were emitted as committed are applied")
        appliedIndex = index
        if configurations.dropSuperseded(through: index) { followConfigurations() }
    }

    /// Reports that the link to `peer` was lost (`isConnected` is false) or reopened. Messages in flight on the old link count as
    /// lost.
    ///
    /// A follower that loses its link to the leader starts a PreVote after 5 to 30 ms. Members that still hear the leader refuse
    /// it.
    package mutating func peerReset(_ peer: NodeID, isConnected: Bool, now: Now, random: UInt64) {
        advance(now, random: random)
        noteResyncReport(false, from: peer)
        // A leader that is not in this member's configuration yet must be told too, and may have requests of this member.
        if isConnected { sendResyncStatus(to: peer) }
        if role == .follower && peer == leader { followerLostChannel(isConnected: isConnected) }
        guard let position = position(of: peer) else { return }
        progress[position].isConnected = isConnected
        if isConnected { resetResyncStatus(of: position) }
        switch role {
        case .leader:
            leaderLostChannel(to: position)
        case .preCandidate, .candidate:
            if isConnected { repeatVoteRequest(position) }
        case .follower:
            break
        }
    }

    /// Moves the pending effects into `effects`, which is emptied first but keeps its capacity. This closes the batches: one
    /// append per peer, one read round and one write.
    package mutating func drain(into effects: inout RaftEffects) {
        if withheldIndex != nil { acknowledgeWithheld() }
        if role == .leader {
            readmit()
            beginReadRound()
            sendToPeers()
        }
        emitWrite()
        emitCommitted()
        log.endSharing()
        evictEntries()
        effects.removeAll()
        swap(&effects, &pending)
    }

    // MARK: Helpers

    /// Shrinks the entry cache to its limits. Only entries that are both applied and durable are evicted.
    private mutating func evictEntries() {
        var done = min(appliedIndex, durableIndex)
        log.evict(through: done, bytesMax: options.cacheBytesMax)
        if role == .leader { for position in progress.indices { done = min(done, progress[position].matchIndex) } }
        log.evict(through: done, bytesMax: options.spareCacheBytesMax)
    }

    /// Advances the clock, which never goes back.
    mutating func advance(_ now: Now) {
        clock = max(clock, now.instant)
        wall = now.wall
    }

    mutating func advance(_ now: Now, random: UInt64) {
        advance(now)
        self.random = random
    }

    /// Checks a safety property of the protocol, as opposed to the consistency of this node's own data structures.
    func checkSafety(_ condition: @autoclosure () -> Bool, _ message: @autoclosure () -> String) {
        check(condition(), message())
    }

    /// The position of `peer` in `progress`.
    func position(of peer: NodeID) -> Int? { progress.position(of: peer) }

    mutating func send(_ body: Message.Body, to peer: NodeID) {
        check(peer != options.id, "a member never sends to itself")
        pending.messages.append(Message(from: options.id, to: peer, term: term, body: body))
    }

    /// Moves the commit index forward, never back.
    mutating func commit(through index: LogIndex) {
        guard index > commitIndex else { return }
        check(index <= log.lastIndex, "the commit index is within the log")
        if role == .leader {
            checkSafety(index >= termStart, "a leader commits by an entry of its own term")
            if index >= termStart { canServe = true }
            lastCommitAt = clock
            var next = commitIndex
            while next < index {
                next = next.next
                uncommittedBytes -= log.payloadBytes(at: next)
            }
            check(uncommittedBytes >= 0, "the count of uncommitted bytes is not negative")
        }
        commitIndex = index
    }

    /// Emits the newly committed entries. Those above `durableIndex` are durable on a quorum of other members.
    private mutating func emitCommitted() {
        guard emittedIndex < commitIndex else { return }
        guard let entries = log.cached(from: emittedIndex.next, through: commitIndex) else {
            unreachable("unapplied entries stay in memory")
        }
        check(
            entries.first?.index == emittedIndex.next && entries.last?.index == commitIndex,
            "committed entries are emitted once, in order")
        for entry in entries { pending.committed.append(entry) }
        emittedIndex = commitIndex
    }
}
