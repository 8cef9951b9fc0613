import Base
import Consensus
import Database
import DistributedSnapshot

/// Routes frames and link events from the transport to the components that they are for.
final class PeerRouter: PeerTransportDelegate {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let entries: EntryBuilder
    private let proposer: Proposer
    private let busyKeepalive: BusyKeepalive
    private let rejoin: RejoinGuard
    private let membership: Membership
    private let keepalives: Keepalives
    private let handshake: Handshake
    private let sender: StateFileSender
    private let fetcher: StateFileFetcher
    private let installer: StateInstaller
    private let raft: RaftDriver
    private let snapshots: SnapshotCoordinator
    private let subscribers: Subscribers
    private let volatileChannels: VolatileChannels
    private let replicaWaits: ReplicaWaits
    private let orders: ClientOrders
    private let memory: MemoryManager
    private let shutdown: Shutdown
    private let health: HealthExchange
    private let shardFrames: ShardFrameRouter
    private var otherShards: ShardFrameRouter? { context.topology.hasLinks ? shardFrames : nil }

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ snapshots: SnapshotComponents,
        _ files: FileComponents, _ sharding: ShardComponents, keepalives: Keepalives, handshake: Handshake, raft: RaftDriver,
        memory: MemoryManager, health: HealthExchange, shutdown: Shutdown
    ) {
        self.context = context
        transport = replication.transport
        replica = replication.replica
        entries = replication.entries
        proposer = replication.proposer
        busyKeepalive = replication.busyKeepalive
        rejoin = replication.rejoin
        membership = replication.membership
        self.keepalives = keepalives
        self.handshake = handshake
        sender = files.sender
        fetcher = files.fetcher
        installer = files.installer
        self.raft = raft
        self.snapshots = snapshots.coordinator
        subscribers = clients.subscribers
        volatileChannels = clients.volatileChannels
        replicaWaits = clients.replicaWaits
        orders = clients.orders
        self.memory = memory
        self.shutdown = shutdown
        self.health = health
        shardFrames = sharding.frames
    }

    func bytesArrived(_ id: PeerLinkID, _ bytes: ByteView) {
        guard let link = transport.links[id.rawValue] else { return otherShards?.bytesArrived(id, bytes) ?? () }
        if link.isClosing { return }
        link.heardAt = context.now.instant
        busyKeepalive.noteInput(on: link)
        if !context.lifecycle.isActive { return transport.buffer(bytes, on: link) }
        transport.receive(bytes, on: link)
        keepalives.notePartialFrame(on: link)
    }

    /// Processes the input that was buffered while the node was not active.
    func resumeLinks() {
        for link in transport.orderedLinks where !link.input.isEmpty { bytesArrived(link.id, .empty) }
    }

    func canReceive(_ hello: PeerHello, on link: PeerLink) -> Bool {
        isFromOtherShard(hello, on: link) || handshake.canReceive(hello, on: link)
    }

    private func isFromOtherShard(_ hello: PeerHello, on link: PeerLink) -> Bool {
        !link.isDialled && otherShards?.isInOtherShard(hello.sender) == true
    }

    func colour(ofFrameTo peer: NodeID) -> SnapshotID { snapshots.colour(ofFrameTo: peer) }

    func linkEnded(_ link: PeerLink, to peer: Peer, isMember: Bool) {
        if isMember { rejoin.persistKnownState(of: peer) }
        snapshots.channelClosed(to: peer.id)
        replicaWaits.linkEnded(to: peer.id)
        keepalives.linkEnded(to: peer.id)
        subscribers.noteLinkLost(to: peer.id, heardAt: min(link.heardAt, context.now.instant))
        if !isMember { return }
        replica.linkChanged(to: peer.id, isConnected: false)
        proposer.linkChanged(to: peer.id)
    }

    func take(_ frame: PeerFrame, on link: PeerLink) {
        guard link.isOpen, let peer = link.peer else {
            if frame.type == .hello, let otherShards, let hello = PeerHello(payload: frame.payload),
                isFromOtherShard(hello, on: link)
            {
                return otherShards.adopt(link, hello, from: transport)
            }
            return frame.type == .removal ? receiveRemoval(frame.payload, on: link) : handshake.take(frame, on: link)
        }
        // A rejection does not show that the peer has accepted this node's hello.
        if frame.type == .refusal { return handshake.receiveRejection(frame.payload, on: link) }
        if !link.hasSentFrame && frame.type != .removal {
            link.hasSentFrame = true
            rejoin.noteHelloAccepted(by: peer)
        }
        if frame.type.isCounted && !snapshots.admits(frame, from: peer, on: link) { return }
        let isOwnGroup: Bool = frame.group == replica.id
        switch frame.type {
        case .raft where isOwnGroup: receiveRaftMessage(frame, from: peer, on: link)
        case .proposals where isOwnGroup: entries.receiveForwarded(frame.payload, from: peer, on: link)
        case .removal: receiveRemoval(frame.payload, on: link)
        case .busyKeepalive: busyKeepalive.take(frame.payload, from: peer, on: link)
        case .keepalive: keepalives.take(frame.payload, from: peer, on: link)
        case .leaderWish: keepalives.takeLeaderWish(frame.payload, from: peer, on: link)
        case .snapshotProgress: snapshots.receiveProgress(frame.payload, from: peer, on: link)
        case .healthRequest, .healthReport: health.take(frame, from: transport[peer], on: link, of: transport)
        case .orderConfirmation:
            if !orders.receiveConfirmation(frame.payload, from: peer) { transport.close(link, malformed: "confirmation") }
        case .listeners: handshake.takeListenerAddresses(frame.payload, from: peer)
        case .clientAddress: handshake.receiveClientAddress(frame.payload, from: peer)
        case .keyUsage where isOwnGroup: memory.receiveKeyUsage(frame.payload, on: link)
        case .logProbe where isOwnGroup: replicaWaits.takeProbe(frame.payload, from: peer, on: link)
        case .message where isOwnGroup: volatileChannels.receiveFromPeer(frame.payload, on: link)
        case .stateFileRequest where isOwnGroup: sender.receiveRequest(frame.payload, from: peer, on: link)
        case .stateFilePiece where isOwnGroup: fetcher.receiveChunk(frame.payload, from: peer, on: link)
        case .snapshot where isOwnGroup:
            // The message may make this node record its state. Raft messages produced before that must precede the marker on the
            // channels.
            raft.drain()
            snapshots.receiveMessage(frame.payload, from: peer)
        default:
            transport.close(link, because: "a frame of type \(frame.type) for group \(frame.group) is unexpected", as: .badFrame)
        }
    }

    private func receiveRaftMessage(_ frame: PeerFrame, from peer: NodeID, on link: PeerLink) {
        let decoded: Message? = MessageCodec.decode(frame.payload, from: peer, to: context.id) {
            context.payloads.copy($0, checksum: context.payloads.shares($0.count) ? frame.checksum(of: $0) : nil)
        }
        guard var message = decoded else {
            return transport.close(link, malformed: "Raft message")
        }
        rejoin.noteVoteOrAcknowledgement(in: message)
        if replica.resync != nil || replica.isSuspended { installer.limitBacklog(&message) }
        replica.receive(message)
    }

    private func receiveRemoval(_ payload: ByteView, on link: PeerLink) {
        // No node will execute this node's pending commands any more, so there is nothing to wait for.
        if membership.receiveRemoval(payload, on: link) { shutdown.begin(waits: false) }
    }
}
