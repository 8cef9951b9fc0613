import Base
import Consensus
import Database

/// The state machine can't be used until a state file replaces it (docs/internals/state-files.md).
///
/// The Raft log is intact, so the node still votes and acknowledges entries. It applies nothing, reads nothing and records nothing.
struct Resync {
    /// Committed entries wait in memory. Above this size the node ignores further appends, like a follower with a slow link.
    static let backlogBytesMax: Int = 8 << 20
    private static let requestInterval: Nanoseconds = .milliseconds(250)

    /// Why the state is wrong. Nil if it was correct and was only freed to make room for the state file.
    private(set) var divergence: String?
    /// Whether the keys have been freed.
    private(set) var isFreed: Bool = false
    private var requestAt: Instant = Instant(nanoseconds: 0)

    mutating func markDiverged(_ reason: String) { divergence = reason }

    mutating func freeKeys(of machine: StateMachine) {
        if !isFreed { machine.abandonKeys() }
        isFreed = true
    }

    /// Whether to ask the leader for a state file now. It may have to write one first.
    mutating func takeDueRequest(now: Instant) -> Bool {
        if now < requestAt { return false }
        requestAt = now + Resync.requestInterval
        return true
    }
}

extension Group {
    var isDiverged: Bool { resync?.divergence != nil }

    /// Reads must not look at the state machine now.
    var holdsBackReads: Bool { machine.isSuspended || resync != nil }

    static let divergedError: StaticString =
        "LOADING this node's data diverged from the majority and it is resyncing; the command was not executed"

    /// Stops everything that uses the state machine.
    func beginResync() {
        if resync != nil { return }
        resync = Resync()
        leaveSuspended()
        abandonForInstall()
        digests.reset()
        endSelfCheck("ERR a state file of the leader is replacing this node's state; try again")
        node.isTurnWanted = true
    }

    /// Stops serving until a state file of another node is installed. The mark is in the log, so a restart does not end it.
    func markDiverged(_ reason: String) {
        node.log(
            .error,
            "this node's data has diverged: \(reason). It refuses commands until it has resynced from the leader. "
                + "Check this machine's RAM and disk")
        beginResync()
        resync?.markDiverged(reason)
        node.log.append(isDiverged: true)
        node.restsSince = node.now.instant
    }

    /// Gives up leadership, and keeps asking the leader for a state file.
    func continueResync() {
        if resync == nil { return }
        if raft.role == .leader { return transferLeadershipToAnyPeer() }
        guard let leader = raft.leader else { return }
        if let fetching = files.fetching {
            if fetching.isWhole || fetching.from == leader || node.openLink(to: fetching.from) != nil { return }
            endFetching()
        }
        guard node.now.instant >= files.fetchRetryAt, resync?.takeDueRequest(now: node.now.instant) == true else { return }
        // A later index also gives the file another name than any of this node's own.
        files.fetching = IncomingStateFile(
            from: leader, index: machine.appliedIndex.next, clusterID: node.options.clusterID, began: node.now.instant)
    }

    /// The successor is drawn, or two resyncing nodes could pass the leadership back and forth.
    private func transferLeadershipToAnyPeer() {
        let peers = raft.peerIDs
        let first = Int(node.random.next() >> 32)
        for offset in peers.indices {
            if case .started = raft.transferLeadership(to: peers[(first + offset) % peers.count], now: node.now) {
                node.isTurnWanted = true
                return
            }
        }
    }

    /// Turns an append into a heartbeat while the backlog is full. The leader sends the entries again later.
    func limitBacklog(_ message: inout Message) {
        guard case .append = message.body, !committed.isEmpty, raft.log.cachedBytes > Resync.backlogBytesMax else { return }
        message.body = .heartbeat(.init(commitIndex: .zero, readRound: 0))
    }
}
