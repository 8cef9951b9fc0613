import Base
import Database
import DistributedSnapshot
import Storage

/// A node of another shard.
final class RemoteNode {
    /// On a leader: the node is a guest that sends its commands here and gets its feed.
    struct Attachment {
        let id: UInt64
        let link: PeerLink
        var position: LogIndex
        /// The last `FeedHeader.appliedMessages` that it was sent.
        var appliedMessages: UInt64 = 0
        /// The records after `position` that are being sent in several frames.
        var transmission: Transmission?
    }

    struct Transmission {
        var header: FeedHeader
        let byteCount: Int
        var sentBytes: Int = 0
        /// The feed's `droppedThrough` at the start. If that passes `position`, the records are no longer the same.
        let droppedThrough: LogIndex
    }

    /// Only the node whose client waits for a change of the settings needs to hear of it at once.
    struct SettingsProgress {
        /// The highest version that this node has asked it for, and that it has asked this node for.
        var asked: UInt64 = 0
        var awaited: UInt64 = 0
        /// The highest version that this node has reported to it.
        var reported: UInt64 = 0
    }

    let peer: Peer
    /// Nil unless the link is open.
    fileprivate(set) var link: PeerLink?
    /// Its last status on that link. Nil while there is none, or while the node is ignored.
    fileprivate(set) var status: ShardStatus?
    /// Its last status on that link was rejected.
    fileprivate(set) var isIgnored: Bool = false
    /// From its hello on that link.
    fileprivate(set) var hello: ShardHello?
    fileprivate(set) var attachment: Attachment?
    /// When its last attachment ended.
    fileprivate(set) var detachedAt: Instant
    /// It may have received the feed's records up to this entry from this node.
    var mayKnowThrough: LogIndex
    /// What it has last reported to be wrong with its own shard.
    var fault: RepairState.Fault?
    /// Versions of the settings on that link.
    var settings: SettingsProgress = SettingsProgress()

    var id: NodeID { peer.id }
    /// How often it needs an unchanged status.
    var statusPeriod: StatusPeriod { hello?.statusPeriod ?? .everyRound }

    fileprivate init(_ peer: Peer, now: Instant, mayKnowThrough: LogIndex) {
        (self.peer, detachedAt, self.mayKnowThrough) = (peer, now, mayKnowThrough)
    }

    func setTransmission(_ transmission: Transmission?) { attachment?.transmission = transmission }

    func noteFeedSent(through index: LogIndex, appliedMessages: UInt64) {
        attachment?.position = index
        attachment?.appliedMessages = appliedMessages
        mayKnowThrough = max(mayKnowThrough, index)
    }
}

/// The links to the nodes of the other shards, and what those nodes report.
///
/// They have a transport of their own, because everything in a Raft group takes `PeerTransport.peers` to be its members. There may be
/// hundreds, so no work of an ordinary turn depends on their number.
final class ShardLinks: NodeComponent {
    /// What is known about another shard.
    struct Shard {
        /// In order of id.
        fileprivate(set) var nodes: [RemoteNode] = []
        /// The linked node that claims to lead in the highest term.
        fileprivate(set) var leader: RemoteNode?
        /// The highest term in which a leader was seen.
        fileprivate(set) var term: Term = .zero
        fileprivate(set) var settingsVersion: UInt64 = 0
        /// These four are as its last known leader reported.
        fileprivate(set) var quorumReplicas: Int = 0
        fileprivate(set) var clusterVersion: ClusterVersion = .floor
        fileprivate(set) var keyCounts: [KeyCounts] = []
        fileprivate(set) var stateBytes: Int = 0
        /// The highest `stateBytes` so far.
        fileprivate(set) var peakBytes: Int = 0
        /// Why one of its nodes is ignored; nil if none is.
        fileprivate(set) var conflict: Conflict?

        var problem: String? { conflict?.text }
    }

    /// Why two shards don't belong together.
    struct Conflict: Equatable {
        /// The shard that has the wrong data, which may be this node's own.
        let shard: ShardID
        let reason: String
        var advice: String = ""

        var text: String { advice.isEmpty ? reason : "\(reason); \(advice)" }
    }

    static let keepaliveInterval: Nanoseconds = .milliseconds(1_500)
    /// The most nodes of one shard: its members, and some that have just joined or left.
    private static let nodesOfShardMax: Int = 32

    let transport: PeerTransport
    private let context: NodeContext
    private let replica: Replica
    private var nodes: NumberMap<RemoteNode> = NumberMap()
    /// By shard. There is always one more than the cluster has, for a shard that waits to be added.
    private(set) var shards: [Shard] = []
    /// The nodes that have no attachment.
    private(set) var detached: [RemoteNode] = []
    /// Since when this node tells the other shards that it leads; nil if it doesn't. `ShardDirectory` sets it.
    var acceptsGuestsSince: Instant?
    /// Counts the changes of nodes, links and roles, so that other components know when to look again.
    private(set) var changes: UInt64 = 0
    /// The shards that those changes concern, since `takeChangedShards`; nil for all.
    private var changedShards: Set<ShardID>?
    private(set) var activeDeadline: Instant = Instant(nanoseconds: 0)
    /// This node's latest measurements, for its next status.
    var ownResources: ShardStatus.Resources = ShardStatus.Resources()

    init(_ context: NodeContext, _ replica: Replica) {
        (self.context, self.replica) = (context, replica)
        transport = PeerTransport(context, pacer: DialPacer(context.id, context.incarnation))
        followTopology()
    }

    var slots: SlotMap { context.topology.slots }

    func followTopology() {
        while shards.count <= slots.shardCount { shards.append(Shard()) }
        for node in shards[slots.shardCount...].flatMap(\.nodes) { detach(node) }
        noteChange()
    }

    /// Whether the node's shard belongs to the cluster.
    func isInCluster(_ node: RemoteNode) -> Bool { node.id.shard.rawValue < slots.shardCount }

    subscript(id: NodeID) -> RemoteNode? { nodes[UInt64(id.rawValue)] }
    subscript(shard: ShardID) -> Shard { shard.rawValue < shards.count ? shards[shard.rawValue] : Shard() }

    /// In order of id.
    var all: [RemoteNode] { shards.flatMap(\.nodes) }

    /// Whether the other shards refuse this node's shard. A leftover node of a removed or replaced shard can't cause that while
    /// the real one has a leader.
    var isOwnShardRefused: Bool {
        let others: ArraySlice<Shard> = shards.prefix(slots.shardCount)
        return others.contains { $0.conflict?.shard == context.id.shard } && others.allSatisfy { $0.leader == nil }
    }

    /// The sum of a value over the linked nodes' reports.
    func sum(_ value: (ShardStatus.Resources) -> Int) -> Int {
        nodes.values.reduce(0) { $0 &+ ($1.status.map { value($0.resources) } ?? 0) }
    }

    // MARK: nodes

    @discardableResult func add(_ id: NodeID) -> RemoteNode {
        while shards.count <= id.shard.rawValue { shards.append(Shard()) }
        let peer: Peer = Peer(
            id: id, address: "", knownState: KnownPeerState(node: id), now: context.now.instant,
            retryDelay: context.options.dialRetryMin)
        let node: RemoteNode = RemoteNode(peer, now: context.now.instant, mayKnowThrough: replica.raft.commitIndex)
        transport.add(peer)
        nodes[UInt64(id.rawValue)] = node
        shards[id.shard.rawValue].nodes = (self[id.shard].nodes + [node]).ordered { $0.id < $1.id }
        detached.append(node)
        noteChange(of: id.shard)
        return node
    }

    /// Removes a node that has no link.
    func remove(_ node: RemoteNode) {
        transport.remove(node.peer)
        _ = nodes.removeValue(forKey: UInt64(node.id.rawValue))
        shards[node.id.shard.rawValue].nodes.removeAll { $0 === node }
        detached.removeAll { $0 === node }
        noteChange(of: node.id.shard)
    }

    func setAddress(_ address: String, of node: RemoteNode) {
        if address.isEmpty || address == node.peer.address { return }
        node.peer.address = address
        context.effects.addresses.append((node.id, address))
    }

    func attach(_ node: RemoteNode, _ attachment: RemoteNode.Attachment) {
        if node.attachment == nil { detached.removeAll { $0 === node } }
        node.attachment = attachment
    }

    func detach(_ node: RemoteNode) {
        if node.attachment.take() == nil { return }
        node.detachedAt = context.now.instant
        detached.append(node)
    }

    // MARK: links

    /// Makes the next turn look at dials and timeouts.
    ///
    /// - Parameter shard: nil if the change may concern any shard.
    func noteChange(of shard: ShardID? = nil) {
        changes += 1
        activeDeadline = Instant(nanoseconds: 0)
        guard let shard else {
            changedShards = nil
            return
        }
        if shard.rawValue < shards.count { changedShards?.insert(shard) }
    }

    /// In order. Only `ShardDirectory` calls it.
    func takeChangedShards() -> [ShardID] { exchange(&changedShards, with: [])?.ordered() ?? shards.indices.map(ShardID.init) }

    func noteDialFailed() { activeDeadline = Instant(nanoseconds: 0) }

    func beforeProposing() {
        if activeDeadline > context.now.instant { return }
        let count: Int = transport.links.count
        transport.prepareTurn()
        if transport.links.count != count { noteChange() }
        transport.beforeProposing()
        activeDeadline = min(transport.deadline, transport.activeDeadline)
    }

    func finishTurn() { transport.finishTurn() }

    func dialled(_ id: PeerLinkID, to node: NodeID) {
        defer { noteChange(of: node.shard) }
        guard let peer = transport[node] else { return context.effects.closePeers.append(id) }
        if context.lifecycle.mayBeReplaced {
            context.effects.closePeers.append(id)
            return transport.dialFailed(to: node, reason: replacedText)
        }
        if let link = transport.dialled(id, to: node, address: peer.address) { sendHello(on: link, to: node) }
    }

    func closeAll() {
        for link in transport.orderedLinks { transport.close(link) }
        noteChange()
    }

    private var replacedText: String { "node \(context.id) has an outdated directory, and may be on a replaced machine" }

    /// Sends a frame that snapshots count, unless the link has ended.
    @inline(__always)
    func sendCounted(_ type: PeerFrameType, on link: PeerLink, _ payload: (ByteBuffer) -> Void) {
        guard let node = link.peer, self[node]?.link === link else { return }
        context.causalClock.follow(replica.machine)
        transport.sendCounted(type, to: node, on: link, payload)
    }

    private func sendHello(on link: PeerLink, to node: NodeID) {
        var hello: PeerHello = PeerHello(
            clusterID: context.options.clusterID, sender: context.id, receiver: node, incarnation: context.incarnation,
            release: context.options.release
        )
        hello.shard = ShardHello(context, replica)
        hello.shard?.flags.insert(.offersChannel)
        link.statusPeriod = context.options.statusPeriod(nodes: nodes.count)
        hello.shard?.statusPeriod = link.statusPeriod
        if misses(node.shard) { hello.shard?.flags.insert(.missesReceiver) }
        hello.encodeFrame(into: link.output.buffer)
        context.statistics.peerFramesOut += 1
        transport.listForOutput(link)
    }

    /// Only a leader says so, because a single node may be left over from an earlier cluster.
    private func misses(_ shard: ShardID) -> Bool {
        guard let state = replica.shardState, state.record.status == .member, replica.shardFault == nil else { return false }
        return replica.canServe && state.members(of: shard) != nil && self[shard].leader == nil
    }

    /// Opens a link. Returns the node, or nil if the hello is rejected or the link is not needed.
    func take(_ hello: PeerHello, on link: PeerLink) -> RemoteNode? {
        defer { noteChange(of: (link.peer ?? hello.sender).shard) }
        if let reason = rejectionReason(hello, on: link) {
            transport.reject(link, reason, hello: hello)
            return nil
        }
        let node: RemoteNode = self[hello.sender] ?? add(hello.sender)
        if let earlier = node.peer.link, earlier != link.id, let old = transport.links[earlier.rawValue] {
            // If both nodes have dialled, both keep the link that the node with the larger id dialled.
            let keepsOld: Bool = old.isDialled && !old.isOpen && !link.isDialled && context.id > hello.sender
            transport.close(keepsOld ? link : old)
            if keepsOld { return nil }
        }
        transport.open(link, to: node.peer)
        if !link.isDialled { sendHello(on: link, to: node.id) }
        (node.link, node.peer.incarnation, node.peer.release) = (link, hello.incarnation, hello.release)
        node.peer.listeners = ListenerAddresses()
        node.hello = hello.shard
        context.log(.debug, "linked with node \(node.id) of shard \(node.id.shard) at \(link.address)", as: .linked(node.id))
        return node
    }

    private func rejectionReason(_ hello: PeerHello, on link: PeerLink) -> String? {
        if let authenticated = link.authenticatedPeer?.node, authenticated != hello.sender {
            return "it claims to be node \(hello.sender), but authenticated as node \(authenticated)"
        }
        if let reason = hello.mismatch(with: context.options) { return reason }
        if context.lifecycle.mayBeReplaced { return replacedText }
        if let expected = link.peer, expected != hello.sender {
            return "node \(hello.sender) answers at the address of node \(expected): check the list of peers"
        }
        if !(slots.resized(to: slots.shardCount + 1) ?? slots).admits(hello.sender) {
            return
                "node \(hello.sender) is neither in one of this cluster's \(slots.shardCount) shards nor in the next: check --id"
        }
        if self[hello.sender] == nil && self[hello.sender.shard].nodes.count >= ShardLinks.nodesOfShardMax {
            return "\(ShardLinks.nodesOfShardMax) nodes of shard \(hello.sender.shard) are known already, which is the limit"
        }
        return admission.rejectionReason(hello)
    }

    private var admission: ShardAdmission { ShardAdmission(links: self, replica: replica, now: context.now.instant) }

    func linkEnded(to id: NodeID) {
        guard let node = self[id] else { return }
        (node.link, node.status, node.isIgnored) = (nil, nil, false)
        node.fault = nil
        node.settings = RemoteNode.SettingsProgress()
        detach(node)
        findLeader(of: id.shard)
    }

    // MARK: reports

    /// Takes a node's status, unless it shows that the two nodes don't belong together.
    func take(_ status: ShardStatus, from node: RemoteNode) {
        let shard: ShardID = node.id.shard
        let problem: Conflict? = problem(with: status, from: node)
        if let problem, problem != self[shard].conflict { context.log(.error, problem.text) }
        if problem == nil, node.isIgnored, let link = node.link {
            // The node may believe that it is attached. It attaches again on a new link.
            return transport.close(link, because: "its earlier requests were ignored")
        }
        node.isIgnored = problem != nil
        if node.isIgnored { detach(node) }
        let accepted: ShardStatus? = problem == nil ? status : nil
        let hasChanged: Bool =
            accepted?.role.withoutSettings != node.status?.role.withoutSettings
            || accepted?.members?.members != node.status?.members?.members
            || accepted?.receiverIdentity != node.status?.receiverIdentity
        node.status = accepted
        if problem != nil || status.role.leads { shards[shard.rawValue].conflict = problem }
        shards[shard.rawValue].settingsVersion = max(self[shard].settingsVersion, accepted?.role.settingsVersion ?? 0)
        if hasChanged { findLeader(of: shard) }
        guard let leader = self[shard].leader?.status else { return }
        shards[shard.rawValue].quorumReplicas = leader.role.quorumReplicas
        shards[shard.rawValue].clusterVersion = leader.role.clusterVersion
        shards[shard.rawValue].keyCounts = leader.keyCounts
        shards[shard.rawValue].stateBytes = min(leader.stateBytes, KeyCounts.numberMax)
        shards[shard.rawValue].peakBytes = max(self[shard].peakBytes, self[shard].stateBytes)
    }

    /// Asks a shard's leader to report as soon as it has that version of the settings.
    func askForSettings(_ version: UInt64, of shard: ShardID) {
        guard let leader = self[shard].leader, let link = leader.link, leader.settings.asked < version else { return }
        leader.settings.asked = version
        transport.send(.settingsQuery, on: link) { $0.append(integer: version) }
    }

    /// Call when this shard's record or directory has changed, because a status is checked against them.
    func checkStatusesAgain(of shard: ShardID) {
        for node in self[shard].nodes {
            if let link = node.link, let hello = node.hello, isInCluster(node), admission.isFormer(hello, of: node.id.shard) {
                transport.close(link, because: ShardAdmission.formerShardText(node.id))
            }
            if let status = node.status, problem(with: status, from: node) != nil { take(status, from: node) }
        }
    }

    private func problem(with status: ShardStatus, from node: RemoteNode) -> Conflict? {
        if status.role.clusterVersion < .floor {
            return Conflict(
                shard: node.id.shard, reason: "shard \(node.id.shard) has cluster version \(status.role.clusterVersion)",
                advice: Release.upgradeAdvice)
        }
        guard let own = replica.shardState else { return nil }
        if status.shardCount != own.record.initialCount && status.shardCount > 0 && own.record.initialCount > 0 {
            return Conflict(
                shard: node.id.shard,
                reason:
                    "shard \(node.id.shard) was created with --shards \(status.shardCount), but shard \(own.record.shard) with "
                    + "\(own.record.initialCount). A shard for a running cluster needs --new-shard and empty data directories")
        }
        let lost: ShardID
        if let known = own.members(of: node.id.shard), status.role.identity != 0, status.role.identity != known.identity {
            lost = node.id.shard
        } else if status.receiverIdentity != 0 && status.receiverIdentity != own.record.identity {
            lost = own.record.shard
        } else {
            return node.fault.map { Conflict(shard: node.id.shard, reason: $0.text(for: node.id.shard)) }
        }
        return Conflict(
            shard: lost, reason: "shard \(lost) has lost its data or was replaced, so the other shards refuse its nodes",
            advice: "start them with their current data directories, or run 'kvctl shard replace \(lost)'")
    }

    private func findLeader(of shard: ShardID) {
        let leaders: [RemoteNode] = self[shard].nodes.filter { $0.status?.role.leads == true }
        shards[shard.rawValue].leader = leaders.max { $0.status?.role.term ?? .zero < $1.status?.role.term ?? .zero }
        shards[shard.rawValue].term = max(self[shard].term, self[shard].leader?.status?.role.term ?? .zero)
        noteChange(of: shard)
    }
}
