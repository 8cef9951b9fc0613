import Base
import Database
import DistributedSnapshot

/// Routes the events and frames of the links to other shards.
final class ShardFrameRouter: PeerTransportDelegate {
    /// Set once during start-up; the node owns it.
    unowned var health: HealthExchange?
    private let context: NodeContext
    private let links: ShardLinks
    private let directory: ShardDirectory
    private let host: GuestHost
    private let forwarder: Forwarder
    private let killSender: ScriptKillSender
    private let killReceiver: ScriptKillReceiver
    private let guestInterests: GuestInterests
    private let remoteInterests: RemoteInterests
    private let profiling: ShardProfiling
    private let endpoints: ShardEndpoints
    private let orders: ClientOrders
    private let raft: RaftDriver
    private let snapshots: SnapshotCoordinator

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ snapshots: SnapshotComponents, directory: ShardDirectory,
        host: GuestHost, forwarder: Forwarder, killSender: ScriptKillSender, killReceiver: ScriptKillReceiver,
        guestInterests: GuestInterests, remoteInterests: RemoteInterests, clients: ClientComponents, raft: RaftDriver
    ) {
        self.context = context
        links = replication.shardLinks
        self.directory = directory
        self.host = host
        self.forwarder = forwarder
        self.killSender = killSender
        self.killReceiver = killReceiver
        self.guestInterests = guestInterests
        self.remoteInterests = remoteInterests
        profiling = clients.profiler.shards
        endpoints = clients.endpoints
        orders = clients.orders
        self.raft = raft
        self.snapshots = snapshots.coordinator
    }

    func isInOtherShard(_ node: NodeID) -> Bool { node.shard != context.id.shard }

    /// Takes over an accepted link whose hello comes from another shard. The dialler sends nothing else before it has an answer.
    func adopt(_ link: PeerLink, _ hello: PeerHello, from transport: PeerTransport) {
        transport.move(link, to: links.transport)
        take(hello, on: link)
    }

    func bytesArrived(_ id: PeerLinkID, _ bytes: ByteView) {
        guard let link = links.transport.links[id.rawValue], !link.isClosing else { return }
        link.heardAt = context.now.instant
        if !link.isOpen { links.noteChange(of: link.peer?.shard) }
        links.transport.receive(bytes, on: link)
    }

    func dialFailed(to node: NodeID, reason: String) {
        links.transport.dialFailed(to: node, reason: reason)
        links.noteDialFailed()
    }

    func closed(_ id: PeerLinkID) {
        guard let link = links.transport.links[id.rawValue] else { return }
        links.transport.closed(id)
        links.noteChange(of: link.peer?.shard)
    }

    // MARK: PeerTransportDelegate

    func canReceive(_ hello: PeerHello, on link: PeerLink) -> Bool { true }
    func colour(ofFrameTo peer: NodeID) -> SnapshotID {
        if links[peer]?.link == nil { return .none }
        snapshots.sendNews(to: peer)
        return snapshots.colour(ofFrameTo: peer)
    }

    func linkEnded(_ link: PeerLink, to peer: Peer, isMember: Bool) {
        links.linkEnded(to: peer.id)
        forwarder.noteChange(of: peer.id.shard)
        snapshots.channelClosed(to: peer.id)
    }

    func take(_ frame: PeerFrame, on link: PeerLink) {
        if frame.type == .refusal { return receiveRejection(frame.payload.text, on: link) }
        guard link.isOpen, let node = link.peer.flatMap({ links[$0] }) else {
            if frame.type == .hello, let hello = PeerHello(payload: frame.payload) { return take(hello, on: link) }
            if frame.type == .shardHistory && directory.rollbacks.receive(frame.payload, from: nil) { return }
            return links.transport.close(link, because: "its first frame was not a valid hello")
        }
        if frame.type.isCounted && !snapshots.admits(frame, from: node.id, on: link) { return }
        if !take(frame, from: node, on: link) {
            links.transport.close(link, because: "a frame of type \(frame.type) is malformed or unexpected", as: .badFrame)
        }
    }

    private func take(_ hello: PeerHello, on link: PeerLink) {
        directory.rollbacks.reportIfReplaced(senderOf: hello, on: link)
        guard let node = links.take(hello, on: link) else { return }
        snapshots.channelOpened(to: node.id, incarnation: hello.incarnation, on: link)
        directory.linkOpened(to: node)
    }

    private func take(_ frame: PeerFrame, from node: RemoteNode, on link: PeerLink) -> Bool {
        switch frame.type {
        case .proposals: return host.receiveProposals(frame.payload, from: node)
        case .guestReads: return host.receiveReads(frame.payload, from: node, on: link)
        case .guestAttach: return host.receiveAttach(frame.payload, from: node, on: link)
        case .guestFeed: return forwarder.receiveFeed(frame.payload, from: node.id.shard, on: link)
        case .guestReplies: return forwarder.receiveReplies(frame.payload, from: node.id.shard, on: link)
        case .scriptKill: return killReceiver.receiveRequest(frame.payload, from: node, on: link)
        case .scriptKillOutcome: return killSender.receiveOutcome(frame.payload, on: link)
        case .keyInterests: return guestInterests.receive(frame.payload, from: node)
        case .keyChanges: return remoteInterests.receive(frame.payload, from: node.id.shard, on: link)
        case .shardStatus:
            guard let status = ShardStatus(frame.payload) else { return false }
            links.take(status, from: node)
            directory.rollbacks.noteStatus(of: node)
            forwarder.noteChange(of: node.id.shard)
        case .settingsQuery: return directory.receiveSettingsQuery(frame.payload, from: node)
        case .orderConfirmation: return orders.receiveConfirmation(frame.payload, from: node.id)
        case .shardHistory: return directory.rollbacks.receive(frame.payload, from: node)
        case .addressLookup: return directory.addresses.receive(frame.payload, from: node, on: link)
        case .slowCommand:
            return profiling.receiveReport(frame.payload, from: node.id.shard, session: endpoints.session(of: node.id.shard))
        case .linkProbe: return profiling.receiveProbe(frame.payload, from: node, on: link)
        case .slotMap:
            guard let map = SlotMap(frame.payload) else { return false }
            if node.status?.role.status == .member && links.isInCluster(node) {
                context.topology.learn(map, at: context.now.instant)
            }
        case .snapshot:
            // As on a link within the shard, Raft's messages must precede the markers. An inactive node must send none.
            if context.lifecycle.isActive { raft.drain() }
            snapshots.receiveMessage(frame.payload, from: node.id)
        case .snapshotProgress: snapshots.receiveProgress(frame.payload, from: node.id, on: link)
        case .healthRequest, .healthReport: health?.take(frame, from: node.peer, on: link, of: links.transport)
        case .clientAddress: node.peer.setClientAddress(frame.payload)
        case .listeners:
            node.peer.listeners = ListenerAddresses(frame.payload)
            links.setAddress(node.peer.listeners.announced.peer?.text ?? "", of: node)
        // A busy keepalive has done its job by arriving.
        default: return frame.type == .busyKeepalive
        }
        return true
    }

    private func receiveRejection(_ reason: String, on link: PeerLink) {
        defer { links.transport.close(link) }
        guard let peer = link.peer.flatMap({ links[$0]?.peer }), peer.lastFailure != reason else { return }
        peer.lastFailure = reason
        context.log(.error, "the node at \(link.address) refused this one: \(reason)")
    }
}
