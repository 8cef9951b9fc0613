import Base
import Consensus
import Database

/// Sends keepalives on every link, closes silent links, and runs the checks that depend on what keepalives report.
///
/// TCP backs off between retransmissions, so after a minute without a network a link stays silent for most of another minute. So each side sends
/// a keepalive a few times per election timeout, and closes a link that was silent for two timeouts; the dialling side opens a new one.
final class Keepalives: NodeComponent {
    /// The same on all nodes, whatever their election timeouts.
    static let interval: Nanoseconds = .milliseconds(250)
    /// How much longer a follower waits for its leader's keepalive, to send its own in the same turn.
    private static let followerDelay: Nanoseconds = .milliseconds(10)

    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let time: ClusterTime
    private let rejoin: RejoinGuard
    private let space: DiskSpace
    private let placement: LeaderPlacement
    private let spreader: LeaderSpreader
    private let upgrader: ClusterUpgrader
    private let digests: DigestCheck
    private let digestRounds: DigestRounds
    private let installer: StateInstaller
    private let absentNodes: AbsentNodeTracker
    private let recorder: CommandRecorder
    private let view: NodeView
    private(set) var activeDeadline: Instant = .never
    /// Whether the node has had a peer since it last checked its cluster version as the only member.
    private var hadPeers: Bool = false
    /// Whether the last round reported a shortage of disk space.
    private var reportedShortage: Bool = false

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ files: FileComponents,
        _ view: NodeView
    ) {
        self.context = context
        transport = replication.transport
        replica = replication.replica
        time = replication.time
        rejoin = replication.rejoin
        space = replication.space
        placement = replication.placement
        spreader = replication.spreader
        upgrader = replication.upgrader
        digests = replication.digests
        digestRounds = files.digestRounds
        installer = files.installer
        absentNodes = replication.absentNodes
        recorder = clients.recorder
        self.view = view
    }

    func beforeProposing() {
        guard transport.links.values.contains(where: \.isOpen) else {
            activeDeadline = .never
            raiseVersionIfLeftAlone()
            return time.compareIfQuorumChanged()
        }
        let now: Instant = context.now.instant
        if activeDeadline == .never { activeDeadline = now }
        // Peers refuse writes only when they know of a shortage, and their writes could fill this disk before the next round.
        let isShort: Bool = space.own.level != .sufficient
        if isShort && !reportedShortage { activeDeadline = min(activeDeadline, now) }
        guard activeDeadline <= now else { return }
        reportedShortage = isShort
        // If this node was paused, the silence on its links is not the peers' fault.
        let wasPaused: Bool = now - activeDeadline > Keepalives.interval
        activeDeadline = now + Keepalives.interval
        if replica.raft.leader ?? context.id != context.id { activeDeadline = activeDeadline + Keepalives.followerDelay }
        hadPeers = true
        // The peers' last known votes and acknowledgements must survive a power loss of all nodes.
        for peer in transport.peers { rejoin.persistKnownState(of: peer) }
        time.compareClocks()
        recorder.flush()
        recorder.rotateRecentTimes()
        var health: NodeHealth? = view.health
        if replica.resync == nil { health?.counters = digests.sampleForKeepalives(of: replica.machine) }
        let shards: ShardConnectivity? = placement.shardConnectivity
        for link in transport.orderedLinks.filter(\.isOpen) {
            if wasPaused { link.heardAt = now }
            if let peer = link.peer, now - link.heardAt > silenceMax(of: peer) {
                transport.close(link, because: "received nothing for \((now - link.heardAt).rawValue / 1_000_000) ms")
                transport[peer]?.unlinkedSince = link.heardAt
            } else {
                send(on: link, health, shards)
            }
        }
        placement.transferIfStalled()
        placement.transferIfPeerIsBetterConnected()
        spreader.runRound()
        upgrader.raiseVersionIfSupported()
        digestRounds.requestIfDue()
        absentNodes.renewLiveness()
        installer.considerRareResync()
    }

    /// The last peer may have kept the cluster version back, and no round of keepalives follows its removal.
    private func raiseVersionIfLeftAlone() {
        if !transport.peers.isEmpty {
            hadPeers = true
        } else if hadPeers && !replica.machine.isSuspended {
            hadPeers = false
            upgrader.raiseVersionIfSupported()
        }
    }

    /// A leader closes a silent link sooner if the peer has blocked clients, because other clients are queued after them.
    private func silenceMax(of peer: NodeID) -> Nanoseconds {
        replica.canServe && replica.machine.hasWaiting(peer)
            ? context.options.raft.electionTimeoutMax : context.options.linkSilenceMax
    }

    /// Sends a keepalive. It carries the term, a leader's durable index (for `KnownPeerState`), disk space, connectivity, the
    /// clock and node health.
    func send(on link: PeerLink, _ health: NodeHealth? = nil, _ shards: ShardConnectivity? = nil) {
        transport.send(.keepalive, on: link) { output in
            output.append(integer: replica.raft.term.rawValue)
            output.append(integer: replica.raft.role == .leader ? replica.raft.durableIndex.rawValue : 0)
            space.own.encode(into: output)
            placement.encodeConnectivity(into: output)
            time.encodeClock(on: link)
            health?.encode(into: output)
            if health != nil { shards?.encode(into: output) }
        }
    }

    func take(_ payload: ByteView, from node: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let term = reader.integer(UInt64.self), let index = reader.integer(UInt64.self), term <= 1 << 62, index <= 1 << 62,
            let peer = transport[node]
        else { return transport.close(link, malformed: "keepalive") }
        if index > 0 { peer.knownState.noteDurable(through: LogIndex(index), in: Term(term)) }
        if let report = DiskSpaceReport(&reader), report != peer.diskSpace {
            peer.diskSpace = report
            space.evaluate()
        }
        if let nodes = LeaderPlacement.decodeConnectivity(&reader) { peer.connectedTo = nodes }
        time.receiveClock(&reader, of: peer, on: link)
        if let health = NodeHealth(&reader) {
            peer.health = health
            peer.commitAtHealthReport = replica.raft.commitIndex
            digests.receive(health.counters, of: node)
        }
        peer.shardConnectivity = ShardConnectivity(&reader)
        if node == replica.raft.leader { joinLeadersRound() }
    }

    /// A wake-up after a long sleep costs far more than the keepalives do, so the nodes of an idle shard send theirs together.
    private func joinLeadersRound() {
        let now: Instant = context.now.instant
        if activeDeadline <= now + Nanoseconds(Keepalives.interval.rawValue / 2) { activeDeadline = min(activeDeadline, now) }
    }

    func takeLeaderWish(_ payload: ByteView, from node: NodeID, on link: PeerLink) {
        spreader.receiveWish(payload, from: node, on: link)
    }

    func linkEnded(to peer: NodeID) {
        digests.receive(CounterCheck.Sample(), of: peer)
        spreader.linkEnded(to: peer)
    }

    /// A large frame from the leader delays its heartbeats, so a partly received frame counts as a heartbeat. That can only
    /// postpone an election, and the response keeps the leader from stepping down (Raft thesis, section 6.2).
    func notePartialFrame(on link: PeerLink) {
        // Only long frames count: a former leader also sends short ones, and would keep its followers from electing another.
        guard link.input.count > 1024, link.isOpen, let peer = link.peer, peer == replica.raft.leader,
            context.now.instant - link.partialFrameHeartbeatAt >= context.options.raft.heartbeatInterval
        else { return }
        link.partialFrameHeartbeatAt = context.now.instant
        replica.receiveHeartbeat(from: peer)
    }
}

extension NodeOptions {
    /// A link that is silent for this long is closed.
    var linkSilenceMax: Nanoseconds { max(.milliseconds(1000), Nanoseconds(raft.electionTimeoutMax.rawValue * 2)) }
}
