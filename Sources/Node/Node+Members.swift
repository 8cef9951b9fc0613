import Base
import Consensus
import Storage

/// Who is in the cluster: what the log says (`Raft+Membership`), whatever this node was started with. The nodes that it was started with count for
/// the first configuration alone, and their addresses wherever it has to dial them.
extension Node {
    /// Goes by a new configuration: lets go of those who went, and is ready for those who came.
    func followMembers() {
        let present = group.raft.peerIDs
        // A node that learns follows a leader that its log does not know yet (thesis, section 4.1).
        for peer in peers where !present.contains(peer.id) && !(group.raft.leader == peer.id && isNewer(peer.id)) {
            if !isPlanted("stayAfterRemoval") { dismiss(peer) }
        }
        for peer in present where peerPosition(peer) == nil {
            let place = insert(peer)
            log(
                .notice,
                "node \(peer) joins at \(peers[place].address.isEmpty ? "an address not known here" : peers[place].address)")
        }
        for index in peers.indices where peers[index].address.isEmpty { peers[index].address = address(of: peers[index].id) }
        followDeparted()
        learnAddresses()
        isTurnWanted = true
    }

    private func insert(_ peer: NodeID) -> Int {
        let place = peers.firstIndex { peer < $0.id } ?? peers.count
        peers.insert(newPeer(peer), at: place)
        return place
    }

    /// Whether a node can have come after what this node's log says of the members.
    private func isNewer(_ node: NodeID) -> Bool { node > group.raft.configuration.newestID }

    /// A node that this one's log does not know may have come while this one was away: who may have more of the log is heard, or nobody might be left
    /// from whom this node learns it. What is not committed here counts for nothing: it may be of a lost term, and longer than all that came after.
    func admitNewcomer(_ hello: PeerHello, on link: PeerLink) {
        guard hello.clusterID == options.clusterID, hello.receiver == id, peerPosition(hello.sender) == nil,
            isNewer(hello.sender),
            hello.lastIndex > (isPlanted("newcomerByLength") ? group.raft.lastIndex : group.raft.commitIndex),
            group.raft.leader == nil,
            peers.count < Configuration.membersMax
        else { return }
        let place = insert(hello.sender)
        // Who is refused would be waited for, and never be met.
        if objection(to: hello, on: link) != nil { peers.remove(at: place) }
    }

    /// The nodes that this one was started with, and whose addition its log has not come to yet.
    var nodesAheadOfLog: [NodeID] { options.members.map(\.id).filter { $0 != id && isNewer($0) && peerPosition($0) == nil } }

    /// A new node goes through the log from its beginning, and on the way knows only members that may be long gone. If it is removed then, nobody
    /// dials it any more. So without a leader it says hello to those that it was started with: they answer as newcomers, or tell it of its removal.
    func inquire() {
        let nodes = group.raft.leader == nil ? nodesAheadOfLog : []
        if nodes.isEmpty {
            inquiryAt = .never
            return
        }
        let isDue = inquiryAt <= now.instant
        if isDue { effects.dial += nodes }
        if isDue || inquiryAt == .never { inquiryAt = now.instant + options.forlornAfter }
    }

    func newPeer(_ peer: NodeID) -> PeerState {
        PeerState(
            id: peer, address: address(of: peer), dialAt: now.instant, retryDelay: options.dialRetryMin,
            memory: log.memory(of: peer), unlinkedSince: now.instant)
    }

    /// Where a member is reached from here: as this node was told at its start, else as the cluster has it.
    func address(of member: NodeID) -> String {
        let told = options.members.first { $0.id == member }?.address ?? ""
        return told.isEmpty ? group.raft.configuration.address(of: member) : told
    }

    /// Tells the driver of addresses that it was not started with.
    func learnAddresses() {
        for peer in peers where options.members.first(where: { $0.id == peer.id })?.address.isEmpty ?? true {
            if !peer.address.isEmpty { effects.addresses.append((peer.id, peer.address)) }
        }
    }

    /// A node is a member no more: its removal is committed and applied, or its addition was undone or is still to come in this log.
    private func dismiss(_ peer: PeerState) {
        peers.removeAll { $0.id == peer.id }
        let isCertain = wasRemoved(peer.id)
        log(
            .notice,
            "node \(peer.id) " + (isCertain ? "was removed from the cluster" : "is no member as far as this node's log goes"))
        guard let link = peer.link.flatMap({ links[$0.rawValue] }) else { return }
        if link.isOpen {
            channelClosed(to: peer.id)
            tellUnheard(peer.id, since: min(link.heardAt, now.instant))
        }
        if link.isOpen && isCertain { tellRemoval(of: peer.id, on: link) } else { closeLink(link) }
    }

    // MARK: the node that was removed

    /// Whether the cluster has removed this node for good: a member that is only known elsewhere yet is not meant.
    func wasRemoved(_ node: NodeID) -> Bool {
        let certain = group.raft.configuration(at: group.raft.commitIndex)
        if isPlanted("stayAfterRemoval") { return false }
        return node <= certain.newestID && !certain.members.contains(node) && peerPosition(node) == nil
    }

    /// Tells a node that it is a member no more, and closes the link behind that.
    func tellRemoval(of node: NodeID, on link: PeerLink) {
        let start = PeerFrame.begin(.removal, group: .first, colour: .none, in: link.output)
        link.output.append(integer: options.clusterID.high)
        link.output.append(integer: options.clusterID.low)
        link.output.append(integer: node.rawValue)
        PeerFrame.end(start, in: link.output)
        listForOutput(link)
        link.isOpen = false
        link.isClosing = true
        effects.closePeers.append(link.id)
    }

    /// Another member says that this one was removed: nobody will hear it any more, so it ends.
    func toldOfRemoval(_ payload: ByteView, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard reader.integer(UInt64.self) == options.clusterID.high, reader.integer(UInt64.self) == options.clusterID.low,
            reader.integer(UInt32.self) == id.rawValue
        else {
            log(.warning, "closed the link with \(link.address): it speaks of the removal of another node")
            return closeLink(link)
        }
        closeLink(link)
        if shutdown != nil { return }
        log(
            .error,
            "this node was removed from its cluster, as \(link.address) says, and ends: its id never comes back. Its directory is not needed any more; "
                + "to bring the machine back, add it with 'kvctl member add' and start it with the new id and an empty directory")
        shutdownRequested()
        // Nobody carries out any more what is on its way.
        shutdown?.deadline = now.instant
    }
}
