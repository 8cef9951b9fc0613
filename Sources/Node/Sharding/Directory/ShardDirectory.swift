import Base
import Consensus
import Database

/// Keeps the shards informed of each other. Every node sends its status to the other shards' nodes. A shard stores what other
/// leaders report about their members, and every node links to the stored members.
final class ShardDirectory: NodeComponent {
    /// After this many rounds of keepalives without a shard's leader, its stored members may be out of date. An election is shorter.
    private static let leaderlessRoundsMax: UInt64 = 3

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let links: ShardLinks
    private let membership: Membership
    private let absentNodes: AbsentNodeTracker
    private let space: DiskSpace
    private let scripts: ScriptSupervisor
    private let upgrader: ClusterUpgrader
    let rollbacks: RollbackDetector
    let addresses: AddressLookup
    /// By shard: the nodes that this one was started with.
    private var givenMembers: [ShardID: [ShardMembers.Member]] = [:]
    /// By shard: the last round of keepalives in which it had a known leader.
    private var lastRoundWithLeader: [ShardID: UInt64] = [:]
    /// What the other shards were last told.
    private(set) var role: ShardStatus.Role = ShardStatus.Role()
    private(set) var activeDeadline: Instant = Instant(nanoseconds: 0)
    /// Counts the rounds of keepalives.
    private(set) var keepalives: UInt64 = 0
    /// `ShardLinks.changes` and the state of the stored directory, when they were last compared. `directory` is nil
    /// until the shard has its record.
    private var followed: (links: UInt64, directory: UInt64?, generation: UInt64)?
    /// The nodes whose `settingsQuery` has arrived in this turn.
    private var asking: [RemoteNode] = []
    /// `ShardState.directoryChanges` and the status, when that last had news for all nodes.
    private var announcedDirectory: UInt64?
    private var announcedStatus: ShardStatus = ShardStatus()
    /// The last proposal with another shard's members.
    private var lastProposal: UInt64 = 0
    /// Whether the last status was that of a leader in a move. The next move depends on the `OnceLoad` after it.
    private var wasMoving: Bool = false
    private var hasUnstoredMembers: Bool = false
    private var hasDialledAll: Bool = false
    /// The slot map that this node last sent as a leader, and `Topology.changes` then.
    private var announced: (slots: SlotMap, changes: UInt64)?

    init(_ context: NodeContext, _ replication: ReplicaComponents) {
        self.context = context
        replica = replication.replica
        proposer = replication.proposer
        links = replication.shardLinks
        membership = replication.membership
        absentNodes = replication.absentNodes
        space = replication.space
        scripts = replication.scripts
        upgrader = replication.upgrader
        rollbacks = RollbackDetector(context, replication)
        addresses = AddressLookup(context, replication)
        for node in context.options.otherShards {
            givenMembers[node.id.shard, default: []].append(ShardMembers.Member(id: node.id, address: node.address))
        }
    }

    // MARK: members of other shards

    func beforeProposing() {
        let machine: StateMachine = replica.machine
        rollbacks.checkReports()
        if followed.map({ $0 != (links.changes, machine.shard?.directoryChanges, replica.generation) }) ?? true {
            if followed?.directory != machine.shard?.directoryChanges || followed?.generation != replica.generation {
                links.noteChange()
            }
            followDirectory(of: links.takeChangedShards())
            followed = (links.changes, machine.shard?.directoryChanges, replica.generation)
            hasUnstoredMembers = true
            // Another shard may have ended a hold or reported the hash seed, and a shard of one node has no keepalives of its own.
            upgrader.raiseVersionIfSupported()
        }
        if replica.resync != nil && !hasDialledAll { dialAll() }
        if hasUnstoredMembers && (role.leads || role.serves) && proposer.queue.appliedThrough >= lastProposal {
            storeReportedMembers()
        }
    }

    /// A node that has lost its data may be on a new machine, so it doesn't wait for the others to dial its old address.
    private func dialAll() {
        hasDialledAll = true
        for node in links.all where node.link == nil { node.peer.unlinkedSince = Instant(nanoseconds: 0) }
        links.noteChange()
    }

    private func followDirectory(of shards: [ShardID]) {
        var hasChanged: Bool = false
        for shard in shards where shard != context.id.shard {
            links.checkStatusesAgain(of: shard)
            let given: [ShardMembers.Member] = shard.rawValue < links.slots.shardCount ? givenMembers[shard] ?? [] : []
            let stored: [ShardMembers.Member] = replica.shardState?.members(of: shard)?.members ?? given
            // All stored members may have been replaced during a partition, and their successors may know none of this shard's.
            let candidates: [ShardMembers.Member] =
                isLost(shard) ? given.filter { one in !stored.contains { $0.id == one.id } } : []
            let members: [ShardMembers.Member] = stored + candidates
            for member in members {
                hasChanged = hasChanged || links[member.id] == nil
                let node: RemoteNode = links[member.id] ?? links.add(member.id)
                let address: String? = node.peer.listeners.announced.peer?.text ?? given.first { $0.id == member.id }?.address
                links.setAddress(address ?? member.address, of: node)
            }
            // A candidate may not know this node, so don't wait for it to dial.
            for candidate in candidates where links[candidate.id]?.link == nil {
                links[candidate.id]?.peer.unlinkedSince = Instant(nanoseconds: 0)
            }
            // A node that has dialled this one may have joined just now, so it stays while it is linked.
            for node in links[shard].nodes where node.peer.link == nil && !members.contains(where: { $0.id == node.id }) {
                links.remove(node)
                hasChanged = true
            }
        }
        if hasChanged || !absentNodes.removed.isEmpty { absentNodes.trackRemovedNodes() }
    }

    private func isLost(_ shard: ShardID) -> Bool {
        links[shard].leader == nil && keepalives - lastRoundWithLeader[shard, default: 0] >= ShardDirectory.leaderlessRoundsMax
    }

    /// Call once for each round of keepalives.
    private func findLostShards() {
        for shard in links.slots.shards where shard != context.id.shard {
            if links[shard].leader != nil { lastRoundWithLeader[shard] = keepalives }
            if keepalives - lastRoundWithLeader[shard, default: 0] == ShardDirectory.leaderlessRoundsMax {
                links.noteChange(of: shard)
            }
        }
    }

    /// A follower proposes changes too, because it may be the only node of its shard that is linked to the other leader.
    private func storeReportedMembers() {
        hasUnstoredMembers = false
        for shard in links.slots.shards {
            guard let reported = links[shard].leader?.status?.members, reported.shard == shard else { continue }
            if let stored = replica.shardState?.members(of: shard) {
                if stored.members == reported.members || stored.index >= reported.index || stored.identity != reported.identity {
                    continue
                }
            } else if !role.leads {
                continue
            }
            let bytes: ByteBuffer = ByteBuffer()
            bytes.append(byte: InternalCommand.shardMembers.rawValue)
            reported.encode(into: bytes)
            proposer.propose(bytes, argumentEnds: [1, bytes.count])
            lastProposal = proposer.lastNumber
        }
    }

    // MARK: this node's status

    func afterProposing() {
        rollbacks.followState()
        let current: ShardStatus.Role = currentRole
        let isDue: Bool = activeDeadline <= context.now.instant
        if current.leads && announced?.changes != context.topology.changes { announceSlots() }
        let isMoving: Bool = current.leads && replica.machine.shard?.moves.isIdle == false
        let hasMoved: Bool = exchange(&wasMoving, with: isMoving) && !isMoving
        if current == role && !isDue && !hasMoved { return answerSettingsQueries() }
        // Adding or removing a shard counts as a setting, and that shard waits to hear of it.
        let directory: UInt64? = replica.machine.shard?.directoryChanges
        let concernsAll: Bool = hasMoved || current.withoutSettings != role.withoutSettings || directory != announcedDirectory
        announcedDirectory = directory
        if role.leads && (!current.leads || current.term != role.term) { for node in links.all { links.detach(node) } }
        if current.leads != role.leads || current.term != role.term {
            links.acceptsGuestsSince = current.leads ? context.now.instant : nil
        }
        if current.leads && !role.leads { (hasUnstoredMembers, context.isTurnWanted) = (true, true) }
        if current.leads && current.settingsVersion != role.settingsVersion { announceSettings() }
        role = current
        if isDue {
            closeSilentLinks()
            findLostShards()
            addresses.ask()
        }
        let status: ShardStatus = status
        let isNews: Bool = concernsAll || isDue && !status.repeats(announcedStatus)
        if isNews { announcedStatus = status }
        for node in links.all {
            let isRegular: Bool = concernsAll || isDue && node.statusPeriod.includes(round: keepalives, of: context.id)
            if isRegular && (role.leads || replica.shardFault != nil) { rollbacks.report(to: node) }
            if isRegular || isNews || awaitsSettings(node) { send(status, to: node) }
        }
        asking.clear()
    }

    /// Returns false if the frame is malformed.
    func receiveSettingsQuery(_ payload: ByteView, from node: RemoteNode) -> Bool {
        var reader: ByteReader = ByteReader(payload)
        guard let version = reader.integer(UInt64.self) else { return false }
        node.settings.awaited = max(node.settings.awaited, version)
        if !asking.contains(where: { $0 === node }) { asking.append(node) }
        return true
    }

    /// The change often arrives before the query.
    private func answerSettingsQueries() {
        if asking.isEmpty { return }
        for node in exchange(&asking, with: []) where awaitsSettings(node) { send(status, to: node) }
    }

    private func awaitsSettings(_ node: RemoteNode) -> Bool {
        node.settings.reported < min(node.settings.awaited, role.settingsVersion)
    }

    /// It precedes the feeds, so a guest knows the new owner when its command is bounced. Only the two shards of a move announce it.
    private func announceSlots() {
        let (slots, earlier): (SlotMap, SlotMap?) = (links.slots, announced?.slots)
        announced = (slots, context.topology.changes)
        if slots.epoch == 0 || earlier?.slots(of: context.id.shard) == slots.slots(of: context.id.shard) { return }
        for link in links.all.compactMap(\.link) { links.transport.send(.slotMap, on: link, slots.append) }
        for peer in replica.raft.peerIDs { replica.announceCommit(to: peer) }
        context.isTurnWanted = true
    }

    /// A follower's client may wait for the change, and the follower would not apply it before the next heartbeat.
    private func announceSettings() {
        for peer in replica.raft.peerIDs { replica.announceCommit(to: peer) }
        context.isTurnWanted = true
    }

    private var currentRole: ShardStatus.Role {
        let record: ShardRecord? = replica.machine.shard?.record
        var current: ShardStatus.Role = ShardStatus.Role(term: replica.raft.term, identity: record?.identity ?? 0)
        current.status = record?.status ?? .member
        current.serves = replica.leader != nil && !replica.isRefusingCommands && !context.lifecycle.isStopping
        guard let record, replica.raft.role == .leader, replica.canServe, !replica.isRefusingCommands,
            replica.appliedIndex >= replica.raft.termStart, !rollbacks.isInDoubt
        else { return current }
        (current.leads, current.settingsVersion, current.refusedWrites) = (true, record.settingsVersion, space.refused)
        current.quorumReplicas = replica.raft.configuration.voters.count / 2
        current.isOutOfMemory = replica.budget.maxmemoryRemaining <= 0 && replica.machine.memory.parameters.policy == .noEviction
        current.isBusy = scripts.isOverdue
        current.clusterVersion = replica.clusterVersion
        return current
    }

    private var status: ShardStatus {
        var status: ShardStatus = ShardStatus()
        (status.role, status.seed, status.appliedIndex) = (role, replica.machine.seed, replica.appliedIndex)
        status.shardCount = replica.machine.shard?.record.initialCount ?? 0
        (status.resources, status.stateBytes) = (links.ownResources, replica.usedMemory)
        if !role.leads { return status }
        status.workBytes = replica.budget.workBytes
        status.keyCounts = KeyCounts.all(of: replica.machine)
        status.onceLoad = OnceLoad(replica.machine, at: context.now.wall)
        status.diskError = role.refusedWrites == .nothing ? "" : space.error
        let index: LogIndex = replica.raft.commitIndex
        let members: [ShardMembers.Member] = replica.raft.configuration(at: index).members.ordered().map {
            // A node's own address may be a wildcard, which no other node can dial.
            let address: String = membership.address(of: $0)
            return ShardMembers.Member(id: $0, address: ClientAddress.isAny(ClientAddress.host(of: address)) ? "" : address)
        }
        status.members = ShardMembers(shard: context.id.shard, identity: role.identity, index: index, members: members)
        return status
    }

    /// Sends what a node needs to know first on a new link.
    func linkOpened(to node: RemoteNode) {
        guard let link = node.link else { return }
        links.transport.sendOwnAddresses(on: link)
        rollbacks.report(to: node)
        send(status, to: node)
        if links.slots.epoch > 0 { links.transport.send(.slotMap, on: link, links.slots.append) }
    }

    private func send(_ status: ShardStatus, to node: RemoteNode) {
        guard let link = node.link else { return }
        var status: ShardStatus = status
        status.receiverIdentity = replica.shardState?.members(of: node.id.shard)?.identity ?? 0
        node.settings.reported = max(node.settings.reported, status.role.settingsVersion)
        context.causalClock.follow(replica.machine)
        links.transport.send(.shardStatus, on: link) { status.encode(into: $0) }
    }

    private func closeSilentLinks() {
        let now: Instant = context.now.instant
        // If this node was paused, the silence on its links is not the other nodes' fault.
        let wasPaused: Bool = now - activeDeadline > ShardLinks.keepaliveInterval
        let silenceMax: Nanoseconds = context.options.shardLinkSilenceMax
        activeDeadline = now + ShardLinks.keepaliveInterval
        keepalives += 1
        for link in links.all.compactMap(\.link) {
            if wasPaused { link.heardAt = now }
            if now - link.heardAt > silenceMax {
                links.transport.close(link, because: "received nothing for \((now - link.heardAt).rawValue / 1_000_000) ms")
            } else if link.output.count > context.options.limits.peerOutputBytesMax {
                links.transport.close(link, because: "\(link.output.count) bytes wait to be sent, over the limit")
            }
        }
    }
}
