import Base
import Consensus
import Storage

/// Keeps the transport's peers in line with the Raft configuration (`Raft+Membership`).
///
/// The log defines the membership. The nodes given at start-up only provide the initial configuration and addresses.
final class Membership: NodeComponent {
    private let context: NodeContext
    private let disk: Disk
    private let transport: PeerTransport
    private let replica: Replica
    private let absentNodes: AbsentNodeTracker
    /// When to dial `nodesAheadOfLog` next.
    private var nextDialAt: Instant = .never

    init(_ context: NodeContext, _ disk: Disk, _ transport: PeerTransport, _ replica: Replica, _ absentNodes: AbsentNodeTracker) {
        self.context = context
        self.disk = disk
        self.transport = transport
        self.replica = replica
        self.absentNodes = absentNodes
    }

    /// Creates the peers of the recovered configuration.
    func start(after last: Incarnation) {
        for node in replica.raft.peerIDs {
            let peer: Peer = add(node)
            if disk.log.hasKnownState(node) { continue }
            // In a directory of an earlier release, the last incarnation counts as known to all peers.
            peer.knownState.knownIn = last
            disk.log.append(knownState: peer.knownState)
        }
    }

    func followConfiguration() {
        let members: [NodeID] = replica.raft.peerIDs
        // Keep the leader even if this node's log does not list it yet: a learner may follow such a leader (Raft thesis, section
        // 4.1).
        for peer in transport.peers
        where !members.contains(peer.id) && !(replica.raft.leader == peer.id && isNewerThanLog(peer.id)) {
            dropRemovedPeer(peer)
        }
        for node in members where transport[node] == nil {
            let address: String = add(node).address
            context.log(
                .notice, "node \(node) joins \(address.isEmpty ? "(its peer address is not known yet)" : "at " + address)")
        }
        for peer in transport.peers where peer.address.isEmpty { peer.address = address(of: peer.id) }
        for peer in transport.connectedPeers { replica.noteLinked(peer.id) }
        absentNodes.trackRemovedNodes()
        reportAddresses()
        context.isTurnWanted = true
    }

    private func add(_ node: NodeID) -> Peer {
        let peer = Peer(
            id: node, address: address(of: node), knownState: disk.log.knownState(of: node), now: context.now.instant,
            retryDelay: context.options.dialRetryMin)
        transport.add(peer)
        return peer
    }

    /// A member's peer address: the one that it announces, or else the one that this node was started with, or else the one in
    /// the configuration.
    func address(of member: NodeID) -> String {
        let listeners: ListenerAddresses? = member == context.id ? context.options.server.listeners : transport[member]?.listeners
        if let announced = listeners?.announced.peer { return announced.text }
        let configured: String = context.options.peerAddress(of: member)
        let logged: String = replica.raft.configuration.address(of: member)
        // This node's own entry defaults to --peer-listen, which may stand for all addresses.
        let isUsable: Bool = !configured.isEmpty && !ClientAddress.isAny(ClientAddress.host(of: configured))
        return isUsable || logged.isEmpty ? configured : logged
    }

    /// Tells the driver the addresses that it was not started with.
    func reportAddresses() {
        for peer in transport.peers where !peer.address.isEmpty && peer.address != context.options.peerAddress(of: peer.id) {
            context.effects.addresses.append((peer.id, peer.address))
        }
    }

    /// Stores the addresses that a peer has sent, and dials it at its announced peer address from now on.
    func setListeners(_ listeners: ListenerAddresses, of peer: Peer) {
        let before: ClientAddress? = peer.listeners.announced.peer
        peer.listeners = listeners
        if listeners.announced.peer == before { return }
        peer.address = address(of: peer.id)
        if !peer.address.isEmpty { context.effects.addresses.append((peer.id, peer.address)) }
    }

    // MARK: nodes that are not in the log yet

    private func isNewerThanLog(_ node: NodeID) -> Bool { node > replica.raft.configuration.newestID }

    /// Adds the sender of a hello as a peer although the log does not list it. It may have been added while this node was down,
    /// and may be the only remaining node that has that entry. It is admitted if its log extends beyond this node's commit index.
    /// Uncommitted local entries don't count: they may be from a lost term, and outnumber all later entries.
    func admitUnknownNode(_ hello: PeerHello) -> Peer? {
        guard hello.clusterID == context.options.clusterID, hello.receiver == context.id, transport[hello.sender] == nil,
            isNewerThanLog(hello.sender), hello.sender != context.id,
            hello.lastIndex > replica.raft.commitIndex,
            replica.raft.leader == nil, transport.peers.count < Configuration.membersMax
        else { return nil }
        return add(hello.sender)
    }

    /// The nodes given at start-up whose addition this node's log has not reached yet.
    var nodesAheadOfLog: [NodeID] {
        context.options.members.compactMap {
            $0.id != context.id && isNewerThanLog($0.id) && transport[$0.id] == nil ? $0.id : nil
        }
    }

    /// A new node replays the log from its start, and meanwhile knows only members that may be long gone. If it is removed during
    /// that time, no node dials it any more. So without a leader it dials the nodes given at start-up, which let it catch up or
    /// report its removal.
    func beforeProposing() {
        if context.lifecycle.isStopping { return }
        let nodes: [NodeID] = replica.raft.leader == nil ? nodesAheadOfLog : []
        if nodes.isEmpty {
            nextDialAt = .never
            return
        }
        let isDue: Bool = nextDialAt <= context.now.instant
        if isDue { context.effects.dial += nodes }
        if isDue || nextDialAt == .never { nextDialAt = context.now.instant + context.options.reverseDialTimeout }
    }

    var activeDeadline: Instant { context.lifecycle.isStopping ? .never : nextDialAt }

    // MARK: removal

    /// Drops a peer that is not in the configuration: its removal is applied, or its addition was rolled back or comes later in
    /// the log.
    private func dropRemovedPeer(_ peer: Peer) {
        transport.remove(peer)
        let isCertain: Bool = wasRemoved(peer.id)
        context.log(
            .notice,
            "node \(peer.id) " + (isCertain ? "was removed from the cluster" : "is not a member according to this node's log"))
        guard let link = transport.releaseLink(ofRemoved: peer) else { return }
        if link.isOpen && isCertain { sendRemoval(of: peer.id, on: link) } else { transport.close(link) }
    }

    /// Whether a node's removal is committed. False for a node whose addition this log has not reached yet.
    func wasRemoved(_ node: NodeID) -> Bool {
        let committed: Configuration = replica.raft.configuration(at: replica.raft.commitIndex)
        return node <= committed.newestID && !committed.members.contains(node) && transport[node] == nil
    }

    func sendRemoval(of node: NodeID, on link: PeerLink) {
        transport.send(.removal, on: link) { output in
            output.append(integer: context.options.clusterID.high)
            output.append(integer: context.options.clusterID.low)
            output.append(integer: node.rawValue)
        }
        link.isOpen = false
        transport.closeAfterOutput(link)
    }

    /// Handles a member's report that this node was removed. Returns whether the node must now shut down.
    func receiveRemoval(_ payload: ByteView, on link: PeerLink) -> Bool {
        var reader = ByteReader(payload)
        let cluster: ClusterID = context.options.clusterID
        guard reader.integer(UInt64.self) == cluster.high, reader.integer(UInt64.self) == cluster.low,
            reader.integer(UInt32.self) == context.id.rawValue
        else {
            context.log(.warning, "closed the link with \(link.address): it sent a removal notice for another node")
            transport.close(link)
            return false
        }
        transport.close(link)
        if context.lifecycle.isStopping { return false }
        context.log(
            .error,
            "this node was removed from its cluster, as reported by \(link.address), and is exiting. Its id can't be reused and its directory is no longer needed; "
                + "to bring the machine back, add it with 'kvctl member add' and start it with the new id and an empty directory")
        return true
    }
}
