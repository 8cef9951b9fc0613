import Base
import Consensus
import Database
import Storage

/// Opens a peer link. Both sides send a hello first. No other frame is accepted until the hello's protocol version, cluster,
/// sender and receiver are checked.
///
/// A node with an outdated directory may be on a replaced machine, so it gets only the links that the members dial
/// (docs/internals/standing.md).
final class Handshake {
    private let context: NodeContext
    private let disk: Disk
    private let transport: PeerTransport
    private let shardLinks: ShardLinks
    private let replica: Replica
    private let proposer: Proposer
    private let rejoin: RejoinGuard
    private let membership: Membership
    private let upgrader: ClusterUpgrader
    private let keepalives: Keepalives
    private let snapshots: SnapshotCoordinator
    private let forgottenShards: ForgottenShardDetector

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ snapshots: SnapshotComponents, _ keepalives: Keepalives,
        _ forgottenShards: ForgottenShardDetector
    ) {
        self.context = context
        disk = replication.disk
        transport = replication.transport
        shardLinks = replication.shardLinks
        replica = replication.replica
        proposer = replication.proposer
        rejoin = replication.rejoin
        membership = replication.membership
        upgrader = replication.upgrader
        self.keepalives = keepalives
        self.forgottenShards = forgottenShards
        self.snapshots = snapshots.coordinator
    }

    func dialled(_ id: PeerLinkID, to node: NodeID) {
        guard transport[node] != nil || membership.nodesAheadOfLog.contains(node) else {
            return context.effects.closePeers.append(id)
        }
        let address: String = transport[node]?.address ?? membership.address(of: node)
        if let link = transport.dialled(id, to: node, address: address) { sendHello(on: link, to: node) }
    }

    private func sendHello(on link: PeerLink, to node: NodeID) {
        var hello: PeerHello = PeerHello(
            clusterID: context.options.clusterID, sender: context.id, receiver: node, incarnation: context.incarnation,
            release: context.options.release, knownState: transport[node]?.knownState ?? disk.log.knownState(of: node),
            lastIndex: replica.raft.lastIndex
        )
        if replica.machine.shard != nil { hello.shard = ShardHello(context, replica) }
        hello.encodeFrame(into: link.output.buffer)
        context.statistics.peerFramesOut += 1
        transport.listForOutput(link)
    }

    /// False if the hello contradicts the link's authentication, or must wait until the first contact with its sender is durable.
    func canReceive(_ hello: PeerHello, on link: PeerLink) -> Bool {
        if let authenticatedPeer = link.authenticatedPeer, authenticatedPeer.node != hello.sender {
            transport.reject(link, "it claims to be node \(hello.sender), but authenticated as node \(authenticatedPeer.node)")
            return false
        }
        let newPeer: Peer? = membership.admitUnknownNode(hello)
        if rejectionReason(hello, on: link) == nil && !comesFromOutdatedDirectory(hello, on: link) {
            if mustBeDialled(by: hello) {
                // A record of this contact would make the directory look current.
                if link.isDialled { return true }
                context.lifecycle.mayBeReplaced = false
            }
            return !rejoin.recordsFirstContact(before: hello)
        }
        // Remove a rejected new peer, or this node would wait forever for a handshake with it.
        if let newPeer { transport.remove(newPeer) }
        return true
    }

    /// Takes a frame on a link that is not open yet.
    func take(_ frame: PeerFrame, on link: PeerLink) {
        switch frame.type {
        case .hello:
            if let hello = PeerHello(payload: frame.payload) { return take(hello, on: link) }
            context.log(.warning, "closed the peer connection with \(link.address): its hello is malformed", as: .badFrame)
        case .challenge: return transport.reject(link, PeerAdmission.lacksSecret)
        case .refusal: return receiveRejection(frame.payload, on: link)
        default: context.log(.warning, "closed the peer connection with \(link.address): its first frame was not a hello")
        }
        transport.close(link)
    }

    /// Handles a refusal frame, which gives the reason why the peer rejected this node's hello.
    func receiveRejection(_ payload: ByteView, on link: PeerLink) {
        defer { transport.close(link) }
        if let node = link.peer {
            // A node from `Membership.nodesAheadOfLog` may lag as much as this one. Its rejection is not an error.
            guard let peer = transport[node], peer.lastFailure != payload.text else { return }
            peer.lastFailure = payload.text
        }
        context.log(.error, "the node at \(link.address) refused this one: \(payload.text)")
    }

    private func take(_ hello: PeerHello, on link: PeerLink) {
        forgottenShards.note(hello)
        defer { rejoin.noteHello(from: hello.sender) }
        if hello.clusterID == context.options.clusterID, hello.receiver == context.id, !hasOtherIdentity(hello),
            membership.wasRemoved(hello.sender)
        {
            return membership.sendRemoval(of: hello.sender, on: link)
        }
        // This node dialled one of `Membership.nodesAheadOfLog`, and that node's log is not ahead after all.
        if link.isDialled, link.peer.flatMap({ transport[$0] }) == nil { return transport.close(link) }
        if let reason = rejectionReason(hello, on: link) { return transport.reject(link, reason, hello: hello) }
        guard let peer = transport[hello.sender] else { return transport.close(link) }
        if comesFromOutdatedDirectory(hello, on: link) { return rejectOutdatedDirectory(of: peer, hello, on: link) }
        if link.isDialled && mustBeDialled(by: hello) { return waitToBeDialled(hello, on: link) }
        if !rejoin.checkForDataLoss(hello) { return }
        rejoin.noteHandshakeCompleted(peer)
        if let earlier = peer.link, earlier != link.id, let old = transport.links[earlier.rawValue] {
            // If both nodes have dialled, both keep the link that the node with the larger id dialled.
            if old.isDialled && !old.isOpen && !link.isDialled && context.id > hello.sender { return transport.close(link) }
            // The peer opened a new link before this node noticed the end of the old one.
            transport.close(old)
        }
        transport.open(link, to: peer)
        if !link.isDialled { sendHello(on: link, to: peer.id) }
        peer.incarnation = hello.incarnation
        peer.release = hello.release
        membership.setListeners(ListenerAddresses(), of: peer)
        let proof: String = link.authenticatedPeer.map { ", authenticated by \($0.by.rawValue)" } ?? ""
        context.log(
            .info, "linked with node \(hello.sender), incarnation \(hello.incarnation), at \(link.address)\(proof)",
            as: .linked(hello.sender))
        transport.sendOwnAddresses(on: link)
        snapshots.channelOpened(to: peer.id, incarnation: hello.incarnation, on: link)
        // Send a keepalive before any vote, so that an elected leader knows the clocks of a majority.
        keepalives.send(on: link)
        replica.linkChanged(to: peer.id, isConnected: true)
        proposer.linkChanged(to: peer.id)
    }

    /// A peer of the previous release may never dial, so the node resyncs from it as before.
    private func mustBeDialled(by hello: PeerHello) -> Bool {
        hello.release.newest > .floor && rejoin.isDirectoryOutdated(by: hello)
    }

    private func comesFromOutdatedDirectory(_ hello: PeerHello, on link: PeerLink) -> Bool {
        let last: Incarnation = hello.knownState.knownIn
        return !link.isDialled && last != Incarnation(0) && last < transport[hello.sender]?.knownState.incarnation ?? last
    }

    /// This node's hello shows the sender what it has missed.
    private func rejectOutdatedDirectory(of peer: Peer, _ hello: PeerHello, on link: PeerLink) {
        peer.awaitsDial = true
        sendHello(on: link, to: peer.id)
        let reason: String =
            "node \(peer.id) has an outdated directory, so it can join only at \(peer.address); stop it if its machine was replaced"
        transport.reject(link, reason, hello: hello)
    }

    private func waitToBeDialled(_ hello: PeerHello, on link: PeerLink) {
        if rejoin.checkForDataLoss(hello) { transport.close(link) }
        if exchange(&context.lifecycle.mayBeReplaced, with: true) { return }
        shardLinks.closeAll()
        context.log(
            .error,
            "node \(context.id) has run with another directory since this one, so it joins only if the members dial its address. "
                + "If this machine was replaced, stop this node. If the node has moved, start it with an empty directory")
    }

    /// A later shard with the same number has another log, but Raft would take equal terms for equal entries.
    private func hasOtherIdentity(_ hello: PeerHello) -> Bool {
        guard let theirs = hello.shard?.identity, let own = replica.machine.shard?.record.identity else { return false }
        return theirs != 0 && theirs != own
    }

    /// Why a hello is rejected, for the operators of both sides; nil if it is fine.
    private func rejectionReason(_ hello: PeerHello, on link: PeerLink) -> String? {
        let id: NodeID = context.id
        if let reason = hello.mismatch(with: context.options) { return reason }
        if hello.shard != nil && hello.sender.shard != id.shard && !context.topology.hasLinks {
            if let fault = replica.shardFaultText { return fault }
            return "the cluster is not sharded yet; 'kvctl shard add 1' adds the nodes with ids from 10001"
        }
        if hasOtherIdentity(hello) {
            return "nodes \(id) and \(hello.sender) have the data of different shards with the number \(id.shard): stop the one "
                + "whose shard was removed or replaced"
        }
        if let reason = upgrader.refusal(of: hello.release) { return reason }
        guard let peer = transport[hello.sender] else {
            if transport.peers.isEmpty && replica.raft.lastIndex > .zero && hello.lastIndex > .zero {
                return "the directory of node \(id) holds a cluster of its own: to join another one, start it with an empty "
                    + "directory and list the other nodes in --peers"
            }
            return "node \(hello.sender) is not a member of this cluster; add it with 'kvctl member add'"
        }
        if let expected = link.peer, expected != hello.sender {
            return "node \(hello.sender) answers at the address of node \(expected): check the list of peers"
        }
        // Reject a second process with the id of a running node. Otherwise the running node would later seem to have lost the
        // votes and acknowledgements of the second process.
        guard let known = transport.openLink(to: peer.id), known.id != link.id, peer.incarnation != hello.incarnation,
            !comesFromOutdatedDirectory(hello, on: link),
            context.now.instant - known.heardAt < Nanoseconds(Keepalives.interval.rawValue * 2)
        else { return nil }
        return "node \(hello.sender) is already connected, as incarnation \(peer.incarnation) at \(known.address): "
            + "two processes have the same id, unless the first has just exited"
    }

    // MARK: client addresses

    func takeListenerAddresses(_ payload: ByteView, from node: NodeID) {
        if let peer = transport[node] { membership.setListeners(ListenerAddresses(payload), of: peer) }
    }

    func receiveClientAddress(_ payload: ByteView, from peer: NodeID) {
        transport[peer]?.setClientAddress(payload)
    }
}

extension PeerHello {
    /// Why this node can't talk to the sender, whatever its shard; nil if it can.
    func mismatch(with options: NodeOptions) -> String? {
        if clusterID != options.clusterID {
            // The sender gets this text, and must not learn this cluster's id.
            return "node \(sender) has the cluster id \(clusterID): it belongs to another cluster"
        }
        if release.newest < .floor {
            return "node \(sender) runs a release before \(Version.previous), which can't be in a cluster with this one: "
                + Release.upgradeAdvice
        }
        if !release.agrees(with: options.release) {
            return "release \(release.name) executes commands differently from release \(options.release.name), "
                + "or stores them differently: run the same release on all nodes"
        }
        if receiver != options.id { return "it looks for node \(receiver), this is node \(options.id): check the list of peers" }
        if incarnation.rawValue == 0 { return "incarnation 0 is invalid" }
        return nil
    }
}
