import Base
import Consensus
import Storage

/// Detects that this node has lost data that it had promised to keep (docs/design.md, 10.3).
///
/// Each node remembers the last incarnation, votes and acknowledgements of its peers (`KnownPeerState`), and its hello tells the receiver what
/// it remembers of it. If that is more than the receiver's disk held at start-up, its directory was emptied or replaced by an older copy, or
/// the end of its log was damaged. The node then neither votes nor serves until it has resynced (`Raft+Resync`), and it makes that fact
/// durable before it sends anything more.
final class RejoinGuard {
    private let context: NodeContext
    private let disk: Disk
    private let transport: PeerTransport
    private let replica: Replica
    /// What the disk held at start-up, or when the resync completed.
    private var recovered: (hardState: HardState, lastIndex: LogIndex)
    private let committedAtStart: LogIndex
    /// How the node knows that it lost data, for the operator; empty if it has not.
    private(set) var lossReason: String = ""
    /// An earlier incarnation had a higher number than this one, so the node must restart.
    private(set) var needsNewIncarnation: Bool = false

    init(_ context: NodeContext, _ disk: Disk, _ transport: PeerTransport, _ replica: Replica, recovered state: RecoveredState) {
        self.context = context
        self.disk = disk
        self.transport = transport
        self.replica = replica
        recovered = (state.hardState, state.lastIndex)
        committedAtStart = replica.raft.commitIndex
    }

    /// A number that no earlier incarnation had, even if the disk has forgotten them all: the clock in milliseconds, or the last number plus one.
    static func newIncarnation(after last: Incarnation, wall: WallTime) -> Incarnation {
        Incarnation(max(last.rawValue + 1, UInt64(clamping: wall.milliseconds)))
    }

    // MARK: start-up

    /// - Parameter last: the previous incarnation on this disk; 0 if there was no log.
    func start(after last: Incarnation) {
        withholdVote()
        if replica.raft.isResyncing { lossReason = "it lost data before the last restart" }
        if last == Incarnation(0) { checkMissingLog() }
    }

    /// The peers may remember what this node forgot, so it must not vote before it has heard them. A node with an empty directory can't tell a
    /// new cluster from one that has lost other directories too, so it waits until all members have met.
    private func withholdVote() {
        // A random first term keeps the log of a node that started alone from being mistaken for that of a cluster that it is added to.
        replica.skipTerms(context.random.next() & 0xFFFF)
        if transport.peers.isEmpty { return }
        // By then every running peer has dialled and sent its hello.
        let end: Instant = context.now.instant + context.options.dialRetryMax + context.options.raft.electionTimeoutMax
        replica.withhold(votesUntil: replica.isBlank ? .never : end, acknowledgementsUntil: end)
        if replica.isBlank && context.options.damagedFiles == nil {
            context.log(
                .notice,
                "the data directory is empty: this node will resync if the cluster has data; a new cluster starts only when all \(transport.peers.count + 1) nodes have connected"
            )
        }
    }

    /// A restored state has no log and no sessions. A state with sessions belongs to a node whose log was removed, and with it everything after
    /// the state file and all of the node's promises.
    private func checkMissingLog() {
        if let place = context.options.damagedFiles {
            return noteDataLoss("its files were damaged, and are kept in '\(place)'", .error, vote: nil)
        }
        if replica.machine.nodesWithSessions.isEmpty { return }
        let loss: String = "its log is missing, including all writes after entry \(replica.machine.appliedIndex)"
        if transport.peers.isEmpty { return context.log(.error, "\(loss): continuing without them") }
        noteDataLoss(loss, .error, vote: nil)
    }

    // MARK: hellos

    /// Before a node first talks to a peer in an incarnation, it logs that. What the peer remembers of it is then never more than what is on
    /// its disk. Returns true if the hello must wait for that write.
    func recordsFirstContact(before hello: PeerHello) -> Bool {
        guard let peer = transport[hello.sender], peer.knownState.knownIn != context.incarnation,
            loss(shownBy: hello) == nil || replica.raft.isResyncing
        else { return false }
        peer.knownState.knownIn = context.incarnation
        disk.log.append(knownState: peer.knownState, isAwaited: true)
        disk.noteAppend()
        context.lifecycle.awaitedRecords += 1
        return true
    }

    /// Compares what a peer remembers of this node with what the disk held. Returns false if all links were closed, because the node must
    /// first make the data loss durable.
    func checkForDataLoss(_ hello: PeerHello) -> Bool {
        let knownState: KnownPeerState = hello.knownState
        var loss: String? = loss(shownBy: hello)
        let isVoteLost: Bool =
            knownState.incarnation != context.incarnation && !isSuperseded(knownState) && knownState.votedIn > .zero
            && knownState.votedIn == recovered.hardState.term && recovered.hardState.vote != hello.sender
        if isVoteLost { loss = loss ?? "it had voted for node \(hello.sender) in term \(knownState.votedIn)" }
        guard let loss else { return true }
        if knownState.incarnation > context.incarnation, !needsNewIncarnation { restart(above: knownState.incarnation) }
        let vote: (candidate: NodeID, term: Term)? = knownState.votedIn > .zero ? (hello.sender, knownState.votedIn) : nil
        if replica.raft.isResyncing {
            replica.noteDataLoss(vote: vote)
            return true
        }
        let isNew: Bool = knownState.incarnation == Incarnation(0)
        noteDataLoss(
            isNew ? loss : "node \(hello.sender) reports that this node lost data: \(loss)",
            isNew ? .notice : .error,
            vote: vote)
        for link in transport.orderedLinks { transport.close(link) }
        return false
    }

    /// What the sender remembers of this node that the disk did not hold; nil if nothing is missing.
    private func loss(shownBy hello: PeerHello) -> String? {
        let (knownState, term) = (hello.knownState, recovered.hardState.term)
        if knownState.incarnation == context.incarnation || isSuperseded(knownState) { return nil }
        let known: Incarnation = disk.log.knownState(of: hello.sender).knownIn
        if knownState.incarnation > known {
            return replica.isBlank
                ? "its directory was empty, and this node has been a member before"
                : "its directory has no record of incarnation \(knownState.incarnation), which connected to that node"
        }
        // The directory may be new, or may have been emptied before the sender ever met this node. A node that can't tell must not vote.
        if replica.isBlank, known == Incarnation(0), hello.lastIndex > .zero {
            return "its directory was empty, and the cluster has a log"
        }
        if term < max(knownState.term, knownState.votedIn) {
            return "it had been in term \(max(knownState.term, knownState.votedIn)), and its directory ends in term \(term)"
        }
        if term == knownState.term, recovered.lastIndex < knownState.index {
            return "it had acknowledged entry \(knownState.index), and its log ends with entry \(recovered.lastIndex)"
        }
        return nil
    }

    /// Whether this incarnation has seen a newer term commit something. What it forgot of older terms can then mislead no node any more, and
    /// without its vote the others might be stuck for good. The commit index on the disk proves nothing: the disk may be an older copy.
    private func isSuperseded(_ knownState: KnownPeerState) -> Bool {
        let commitIndex: LogIndex = replica.raft.commitIndex
        if commitIndex <= committedAtStart { return false }
        return knownState.incarnation <= context.incarnation
            && replica.raft.term(at: commitIndex) ?? .zero > max(knownState.term, knownState.votedIn)
    }

    /// A peer's hello has shown no data loss.
    func noteHandshakeCompleted(_ peer: Peer) {
        peer.hasCompletedHandshake = true
        if transport.peers.allSatisfy(\.hasCompletedHandshake) { replica.endWithholding() }
    }

    // MARK: data loss

    private func noteDataLoss(_ reason: String, _ level: LogLine.Level, vote: (candidate: NodeID, term: Term)?) {
        lossReason = reason
        context.log(
            level,
            "\(reason). It does not vote or serve clients until it has resynced from the cluster, which is automatic while a quorum of the members is healthy and reachable"
        )
        replica.noteDataLoss(vote: vote)
        if disk.log.isResyncing { return }
        disk.log.append(isResyncing: true)
        context.lifecycle.awaitedRecords += 1
        disk.noteAppend()
    }

    /// The clock was set back and the disk has forgotten a later incarnation. This one's commands would be skipped as old, so it sends nothing
    /// more, and the next start gets a higher number.
    private func restart(above known: Incarnation) {
        let reason: String = "incarnation \(context.incarnation) is lower than the earlier \(known): the clock was set back"
        context.log(.error, "\(reason); exiting, start the node again")
        disk.log.append(incarnation: Incarnation(known.rawValue + 1))
        needsNewIncarnation = true
        context.lifecycle.awaitedRecords += 1
    }

    /// The leader's log and this one differ in a committed entry. Whichever gave way, acknowledged writes would be lost.
    func exitForConflictingCommit(at index: LogIndex) {
        context.log(
            .error,
            "entry \(index) is committed here, but the leader, node \(replica.raft.leader ?? context.id), has a different entry or none: the disks of other nodes have lost acknowledged writes, or this node started its own cluster before it was added to this one (a new node starts with an empty directory). This node is exiting with its data unchanged; to recover the data, see \"A node that lost its disk\" in docs/guides/backup.md"
        )
        context.effects.exit = 1
    }

    func resyncCompleted() {
        // Peers that this node has not met yet may also remember incarnations that its disk forgot. Those no longer matter.
        for peer in transport.peers {
            peer.knownState.knownIn = context.incarnation
            persistKnownState(of: peer)
        }
        disk.log.append(isResyncing: false)
        replica.endWithholding()
        disk.noteAppend()
        lossReason = ""
        recovered = (HardState(term: replica.raft.term, vote: replica.raft.vote), replica.raft.durableIndex)
        context.log(.notice, "this node has its state back: it votes and serves clients again")
    }

    // MARK: what this node remembers of its peers

    /// A peer has sent more than its hello, so it has checked what this node remembers of it.
    func noteHelloAccepted(by node: NodeID) {
        guard let peer = transport[node], peer.knownState.incarnation != peer.incarnation else { return }
        peer.knownState.incarnation = peer.incarnation
        persistKnownState(of: peer)
    }

    func persistKnownState(of peer: Peer) {
        if peer.knownState == disk.log.knownState(of: peer.id) { return }
        disk.log.append(knownState: peer.knownState)
        disk.noteAppend()
    }

    /// Remembers the vote or acknowledgement in a message.
    func noteVoteOrAcknowledgement(in message: Message) {
        switch message.body {
        case .appendResponse(let response):
            guard case .accepted(let matchIndex) = response.outcome else { return }
            transport[message.from]?.knownState.noteDurable(through: matchIndex, in: message.term)
        case .installStateFileResponse(let matchIndex, succeeded: true):
            transport[message.from]?.knownState.noteDurable(through: matchIndex, in: message.term)
        case .voteResponse(granted: true):
            guard let peer = transport[message.from] else { return }
            peer.knownState.votedIn = max(peer.knownState.votedIn, message.term)
        default: return
        }
    }
}
