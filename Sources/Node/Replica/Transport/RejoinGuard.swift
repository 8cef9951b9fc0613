import Base
import Consensus
import Storage

/// Detects that this node has lost data that it had promised to keep (docs/design.md, 10.3).
///
/// Each node stores the last incarnation, votes and acknowledgements of its peers (`KnownPeerState`), and sends each peer's entry
/// to that peer in its hello. If the entry is newer than the receiver's disk at start-up, the receiver's directory was emptied or
/// replaced by an older copy, or the end of its log was damaged. The receiver then neither votes nor serves until it has resynced
/// (`Raft+Resync`). It makes the data-loss mark durable before it sends anything more.
final class RejoinGuard {
    private let context: NodeContext
    private let disk: Disk
    private let transport: PeerTransport
    private let replica: Replica
    /// The Raft state on disk at start-up, or when the resync completed.
    private var recovered: (hardState: HardState, lastIndex: LogIndex)
    private let committedAtStart: LogIndex
    /// The evidence that this node lost data, for the operator; empty if it has not.
    private(set) var lossReason: String = ""
    /// The members from which this process has had a hello. Only they can know its incarnation.
    private var metPeers: [NodeID] = []
    /// An earlier incarnation had this one's number or a higher one, so the node must restart.
    private(set) var needsNewIncarnation: Bool = false

    init(_ context: NodeContext, _ disk: Disk, _ transport: PeerTransport, _ replica: Replica, recovered state: RecoveredState) {
        self.context = context
        self.disk = disk
        self.transport = transport
        self.replica = replica
        recovered = (state.hardState, state.lastIndex)
        committedAtStart = replica.raft.commitIndex
    }

    /// A number that no earlier incarnation had, even after a disk loss: the wall clock in milliseconds, or the last number plus
    /// one if that is higher.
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

    /// This node may have lost promises that its peers know of, so it must not vote before it has received their hellos. A node
    /// with an empty directory can't distinguish a new cluster from one in which other nodes lost their data too, so it waits for
    /// a handshake with every member.
    private func withholdVote() {
        // A random first term keeps the log of a node that started alone from being mistaken for that of a cluster that it is added to.
        replica.skipTerms(context.random.next() & 0xFFFF)
        if transport.peers.isEmpty { return awaitOtherShards() }
        replica.assumeForgottenPromise()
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

    /// Empty unsharded nodes may be shard 0 of a cluster that has grown, and find that out only when another shard dials them
    /// (`ForgottenShardDetector`). Each member that connects starts the wait again.
    private func awaitOtherShards() {
        let wait: Nanoseconds = context.options.firstElectionDelay
        let timeout: Nanoseconds = context.options.raft.electionTimeoutMin
        guard replica.isBlank, !context.topology.hasLinks, wait > timeout else { return }
        replica.restartElectionTimer(at: context.now.instant + Nanoseconds(wait.rawValue - timeout.rawValue))
    }

    /// Call if there is no log. That is normal for a restored state, which has no sessions of nodes. If it has some, the node's
    /// log was removed, and with it all entries after the state file and all of the node's votes and acknowledgements.
    private func checkMissingLog() {
        if let place = context.options.damagedFiles {
            return noteDataLoss("its files were damaged, and are kept in '\(place)'", .error, vote: nil)
        }
        if replica.machine.nodesWithSessions.allSatisfy(replica.machine.isSenderOfMessages) { return }
        let loss: String = "its log is missing, including all writes after entry \(replica.appliedIndex)"
        if transport.peers.isEmpty { return context.log(.error, "\(loss): continuing without them") }
        noteDataLoss(loss, .error, vote: nil)
    }

    // MARK: hellos

    /// Writes a WAL record before this incarnation first talks to a peer, so that the peer never knows of an incarnation that is
    /// not on this node's disk. Returns true if the hello must wait for that write.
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

    /// Compares the peer's last known state of this node with the recovered state. Returns false if all links were closed,
    /// because the node must first make the data-loss mark durable.
    func checkForDataLoss(_ hello: PeerHello) -> Bool {
        let knownState: KnownPeerState = hello.knownState
        var loss: String? = loss(shownBy: hello)
        let isVoteLost: Bool =
            knownState.incarnation != context.incarnation && !isSuperseded(knownState) && knownState.votedIn > .zero
            && knownState.votedIn == recovered.hardState.term && recovered.hardState.vote != hello.sender
        if isVoteLost { loss = loss ?? "it had voted for node \(hello.sender) in term \(knownState.votedIn)" }
        guard let loss else { return true }
        if knownState.incarnation > context.incarnation || isNumberReused(hello), !needsNewIncarnation {
            restart(above: knownState.incarnation)
        }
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

    /// Describes the state that the sender knows of and this node's disk lacks; nil if nothing is missing.
    private func loss(shownBy hello: PeerHello) -> String? {
        let (knownState, term) = (hello.knownState, recovered.hardState.term)
        if isSuperseded(knownState) { return nil }
        if isNumberReused(hello) {
            return "its directory has no record of an earlier start with incarnation \(context.incarnation)"
        }
        if knownState.incarnation == context.incarnation { return nil }
        let known: Incarnation = disk.log.knownState(of: hello.sender).knownIn
        if knownState.incarnation > known {
            return replica.isBlank
                ? "its directory was empty, and this node has been a member before"
                : "its directory has no record of incarnation \(knownState.incarnation), which connected to that node"
        }
        // The directory may be new, or may have been emptied before the sender first connected. The two cases look the same, so
        // the node must not vote.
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

    /// Whether the sender has met this node since this directory was last in use. It is then an older copy, or on a replaced machine.
    func isDirectoryOutdated(by hello: PeerHello) -> Bool {
        let known: Incarnation = disk.log.knownState(of: hello.sender).knownIn
        return known != Incarnation(0) && known < hello.knownState.incarnation && loss(shownBy: hello) != nil
    }

    /// While the clock is behind, numbers are counted up from the disk's. An older copy of the disk then repeats one.
    private func isNumberReused(_ hello: PeerHello) -> Bool {
        hello.knownState.incarnation == context.incarnation && !metPeers.contains(hello.sender)
    }

    /// Call after each hello, also a rejected one.
    func noteHello(from node: NodeID) { if transport[node] != nil && !metPeers.contains(node) { metPeers.append(node) } }

    /// Whether this incarnation has seen a commit in a term newer than `knownState`. Promises lost from older terms can then no
    /// longer mislead any node, and without this node's vote the others might be stuck forever. The recovered commit index proves
    /// nothing, because the disk may be an older copy.
    private func isSuperseded(_ knownState: KnownPeerState) -> Bool {
        let commitIndex: LogIndex = replica.raft.commitIndex
        if commitIndex <= committedAtStart { return false }
        return knownState.incarnation <= context.incarnation
            && replica.raft.term(at: commitIndex) ?? .zero > max(knownState.term, knownState.votedIn)
    }

    /// Call when a peer's hello has passed `checkForDataLoss`.
    func noteHandshakeCompleted(_ peer: Peer) {
        peer.hasCompletedHandshake = true
        if transport.peers.allSatisfy(\.hasCompletedHandshake) { replica.endWithholding() }
        awaitOtherShards()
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

    /// Call when the clock was set back and the disk has lost this or a higher incarnation number. This incarnation's commands would be
    /// skipped as old, so the node sends nothing more and exits. The next start gets a higher number.
    private func restart(above known: Incarnation) {
        let reason: String = "incarnation \(context.incarnation) is not above the earlier \(known): the clock was set back"
        context.log(.error, "\(reason); exiting, start the node again")
        disk.log.append(incarnation: Incarnation(known.rawValue + 1))
        needsNewIncarnation = true
        context.lifecycle.awaitedRecords += 1
    }

    /// Exits because a committed entry differs between this log and the leader's. Overwriting either would lose acknowledged
    /// writes.
    func exitForConflictingCommit(at index: LogIndex) {
        context.log(
            .error,
            "entry \(index) is committed here, but the leader, node \(replica.raft.leader ?? context.id), has a different entry or none: the disks of other nodes have lost acknowledged writes, or this node started its own cluster before it was added to this one (a new node starts with an empty directory). This node is exiting with its data unchanged; to recover the data, see \"Most disks are lost\" in docs/guides/troubleshooting.md"
        )
        context.effects.exit = 1
    }

    func resyncCompleted() {
        // Peers that have not connected yet may also know incarnations that this node's disk lost. Those no longer matter.
        for peer in transport.peers {
            peer.knownState.knownIn = context.incarnation
            persistKnownState(of: peer)
        }
        disk.log.append(isResyncing: false)
        replica.endWithholding()
        disk.noteAppend()
        recovered = (HardState(term: replica.raft.term, vote: replica.raft.vote), replica.raft.durableIndex)
    }

    func resyncEndIsDurable() {
        replica.endResync()
        lossReason = ""
        context.lifecycle.mayBeReplaced = false
        context.isTurnWanted = true
        context.log(.notice, "this node has its state back: it votes and serves clients again")
    }

    // MARK: last known peer state

    /// Call when a peer has sent a frame after its hello, which shows that it has checked this node's `KnownPeerState` for it.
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
        // Recovery would reject a record with larger numbers.
        let numberMax: UInt64 = Raft.numberMax
        if message.term.rawValue > numberMax { return }
        switch message.body {
        case .appendResponse(let response):
            guard case .accepted(let matchIndex) = response.outcome, matchIndex.rawValue <= numberMax else { return }
            transport[message.from]?.knownState.noteDurable(through: matchIndex, in: message.term)
        case .installStateFileResponse(let matchIndex, succeeded: true) where matchIndex.rawValue <= numberMax:
            transport[message.from]?.knownState.noteDurable(through: matchIndex, in: message.term)
        case .voteResponse(granted: true):
            guard let peer = transport[message.from] else { return }
            peer.knownState.votedIn = max(peer.knownState.votedIn, message.term)
        default: return
        }
    }
}
