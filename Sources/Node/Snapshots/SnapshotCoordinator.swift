import Base
import Consensus
import DistributedSnapshot
import Storage

/// Connects the `SnapshotParticipant` to the links, the reply gate and the part writer (docs/design.md, section 7).
///
/// The participant is notified of every channel and every frame, and its effects are executed before anything else is sent or
/// received. The algorithm itself is in `SnapshotParticipant`.
final class SnapshotCoordinator: NodeComponent {
    private let context: NodeContext
    private let transport: PeerTransport
    private let links: ShardLinks
    private var otherShards: ShardLinks? { context.topology.isSharded ? links : nil }
    private let replica: Replica
    private let proposer: Proposer
    private let gate: ReplyGate
    private let archive: SnapshotArchive
    private let parts: SnapshotPartWriter
    private var participant: SnapshotParticipant
    private var isExecutingEffects: Bool = false
    /// Parts that were recorded in the middle of a script. Their view of the database is taken when its entry is applied.
    private var deferred: [(id: SnapshotID, state: LocalState, members: Configuration, part: SnapshotPart?)] = []

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ parts: SnapshotPartWriter) {
        self.context = context
        transport = replication.transport
        links = replication.shardLinks
        replica = replication.replica
        proposer = replication.proposer
        gate = clients.gate
        archive = replication.archive
        self.parts = parts
        var options: SnapshotOptions = context.options.snapshots
        options.node = context.id
        options.incarnation = context.incarnation
        participant = SnapshotParticipant(options: options, now: context.now.instant)
    }

    var openIDs: [SnapshotID] { inPlace(&participant) { $0.openIDs } }
    func newestIncarnation(of peer: NodeID) -> Incarnation { inPlace(&participant) { $0.newestIncarnation(of: peer) } }
    var activeDeadline: Instant { inPlace(&participant) { $0.nextDeadline } }
    var leak: String? { participant.recordedBytes == 0 && parts.isIdle ? nil : "work on snapshots" }

    // MARK: channels

    func channelOpened(to peer: NodeID, incarnation: Incarnation, on link: PeerLink) {
        context.channelEvents?.append(.opened(link.id))
        update {
            $0.channelOpened(
                peer, incarnation: incarnation, defersNews: transport(to: peer) !== transport, now: context.now.instant)
        }
    }

    func channelClosed(to peer: NodeID) { update { $0.channelClosed(peer, now: context.now.instant) } }

    /// Counts a frame that is about to be sent, and returns its colour.
    func colour(ofFrameTo peer: NodeID) -> SnapshotID { participant.frameSent(to: peer) }

    /// Call before a counted frame to another shard.
    func sendNews(to peer: NodeID) {
        guard let news = participant.takeNews(for: peer), let link = transport(to: peer).openLink(to: peer) else { return }
        transport(to: peer).send(.snapshot, colour: participant.colour, on: link) { $0.append(news) }
    }

    /// Whether a frame may be processed. If not, its link is closed.
    func admits(_ frame: PeerFrame, from peer: NodeID, on link: PeerLink) -> Bool {
        if case .refuse = update({ $0.frameArrived(from: peer, colour: frame.colour, bytes: frame.bytes) }) {
            transport(to: peer).close(link)
            return false
        }
        if context.channelEvents != nil {
            context.channelEvents?.append(.delivered(link.id, checksum: frame.bytes.integer(at: 4, as: UInt32.self)))
        }
        return true
    }

    /// Raft must be drained before this and before `begin`, because both may record the local state.
    func receiveMessage(_ payload: ByteView, from peer: NodeID) {
        update { $0.messageArrived(from: peer, payload: payload, now: context.now.instant) }
    }

    private func transport(to peer: NodeID) -> PeerTransport {
        if context.topology.hasLinks, peer.shard != context.id.shard { links.transport } else { transport }
    }

    // MARK: snapshots

    /// A request for the parts of all nodes. Nil while a new sharded cluster's members are not known.
    ///
    /// In a sharded cluster a node without a link is not asked. Waiting for its markers would take the hold to its time limit, and the
    /// shards would then not be recorded at one point in time.
    var requestForAllNodes: SnapshotRequest? {
        let own: [NodeID] = replica.raft.configuration.members
        guard let otherShards, context.topology.slots.shardCount > 1 else { return SnapshotRequest(participants: own) }
        guard let state = replica.shardState, state.knowsAllShards else { return nil }
        let shards: [[NodeID]] = state.record.slots.shards.map { state.members(of: $0)?.members.map(\.id) ?? own }
        // A node of a shard that has lost its data has a link, but no accepted status.
        let reachable: [NodeID] = shards.joined().filter {
            $0 == context.id || transport.openLink(to: $0) != nil || otherShards[$0]?.status != nil
        }
        var request: SnapshotRequest = SnapshotRequest(participants: reachable)
        (request.unreachable, request.shards) = (shards.joined().filter { !reachable.contains($0) }, shards)
        return request
    }

    /// The size of the largest shard's state.
    var stateBytesMax: Int {
        (otherShards?.all ?? []).reduce(replica.usedMemory) { max($0, $1.status?.stateBytes ?? 0) }
    }

    func begin(_ request: SnapshotRequest) throws(SnapshotRefusal) -> SnapshotID {
        let id: SnapshotID = try participant.initiate(request, now: context.now)
        executeEffects()
        return id
    }

    /// False if the snapshot is not open, or was begun by another node.
    func abort(_ id: SnapshotID) -> Bool { update { $0.abort(id, now: context.now.instant) } }

    func afterProposing() {
        if activeDeadline <= context.now.instant { update { $0.tick(now: context.now.instant) } }
        parts.advance(report: take)
    }

    func diskCompleted(_ operation: UInt64) -> Bool { parts.diskCompleted(operation, report: take) }
    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool { parts.diskRefused(operation, reason, report: take) }

    private func take(_ progress: SnapshotPartWriter.Progress, _ id: SnapshotID) {
        let now: Instant = context.now.instant
        switch progress {
        case .advanced: announceProgress(id)
        case .stateWritten(let digest, let bytes): update { $0.recordWritten(id, digest: digest, bytes: bytes, now: now) }
        case .stored: update { $0.partStored(id, now: now) }
        case .failed: update { $0.recordFailed(id, now: now) }
        }
    }

    /// Notifies every node, because those that have finished must still wait for the outcome.
    private func announceProgress(_ id: SnapshotID) {
        participant.partProgressed(id, on: context.id, now: context.now.instant)
        for peer in transport.peers + links.all.map(\.peer) {
            guard let link = transport(to: peer.id).openLink(to: peer.id) else { continue }
            transport(to: peer.id).send(.snapshotProgress, on: link) { $0.append(integer: id.rawValue) }
        }
    }

    func receiveProgress(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        guard payload.count == 8 else {
            return transport(to: peer).close(link, malformed: "snapshot progress frame")
        }
        participant.partProgressed(SnapshotID(payload.integer(at: 0, as: UInt64.self)), on: peer, now: context.now.instant)
    }

    // MARK: recording

    /// If the state can't be recorded, the part fails and the node continues.
    private func record(_ id: SnapshotID) {
        archive.record(id, now: context.now)
        // A restore relies on a part's log, and this one lacks entries that the node had acknowledged.
        if replica.raft.isResyncing { return fail(id, "this node lost data and is resyncing, so it can't record a part") }
        // The marker may come from another shard, before any node that could tell this one of a loss has connected.
        if otherShards != nil && replica.raft.withholdsVote(at: context.now.instant) {
            return fail(id, "this node has just started and doesn't know yet whether it lost data, so it can't record a part")
        }
        if replica.resync != nil { return fail(id, "this node is replacing its state and can't record a part") }
        let state = LocalState(context, replica, proposer.queue)
        // The view can be taken later: the result of the current entry depends on no future input, except for its script's
        // quotas.
        let members: Configuration = replica.raft.configuration
        if replica.isSuspended { deferred.append((id, state, members, nil)) } else { beginPart(id, state, members) }
    }

    private func beginPart(_ id: SnapshotID, _ state: LocalState, _ members: Configuration) {
        if !parts.begin(id, state, members: members) {
            fail(id, "\(SnapshotPartWriter.viewsMax) point-in-time views are open, which is the limit")
        }
    }

    private func fail(_ id: SnapshotID, _ reason: String) {
        context.log(.warning, "snapshot \(id): \(reason)")
        participant.recordFailed(id, now: context.now.instant)
    }

    /// Call when a script has finished.
    @inline(__always)
    func recordDeferredParts() {
        if !deferred.isEmpty { beginDeferredParts() }
    }

    private func beginDeferredParts() {
        let waiting = deferred
        deferred.removeAll()
        for (id, var state, members, part) in waiting {
            state.advance(to: replica)
            beginPart(id, state, members)
            if let part { channelsEnded(part) }
        }
    }

    /// Call when a suspended script is dropped.
    func failDeferredParts() {
        for (id, _, _, _) in deferred { take(.failed, id) }
        deferred.removeAll()
    }

    private func channelsEnded(_ part: SnapshotPart) {
        archive.partCreated(part)
        for job in archive.jobs where job.id == part.id { job.part = part }
        for index in deferred.indices where deferred[index].id == part.id { deferred[index].part = part }
    }

    // MARK: effects

    @inline(__always)
    private func update<Result>(_ body: (inout SnapshotParticipant) -> Result) -> Result {
        let result: Result = body(&participant)
        if inPlace(&participant, { $0.hasEffects }) { executeEffects() }
        return result
    }

    /// Executes the participant's pending effects. Effects caused by those run afterwards, in order.
    private func executeEffects() {
        if isExecutingEffects { return }
        isExecutingEffects = true
        defer { isExecutingEffects = false }
        while participant.hasEffects {
            for effect in participant.takeEffects() { execute(effect) }
        }
    }

    private func execute(_ effect: SnapshotEffect) {
        switch effect {
        case .record(let id):
            record(id)
            context.channelEvents?.append(.recorded(id))
        case .send(let peer, let payload):
            guard let link = transport(to: peer).openLink(to: peer) else { return }
            transport(to: peer).send(.snapshot, colour: participant.colour, on: link) { $0.append(payload) }
        case .holdReplies: gate.hold()
        case .releaseReplies: gate.release()
        case .reset(let peer, _): if let link = transport(to: peer).openLink(to: peer) { transport(to: peer).close(link) }
        case .partComplete(let part):
            channelsEnded(part)
            context.channelEvents?.append(.partCreated(part))
        case .finished(let manifest):
            parts.write(manifest)
            context.channelEvents?.append(.concluded(manifest))
            context.log(.notice, SnapshotCoordinator.describe(manifest))
        case .ended(let id, let outcome):
            // A part whose channels have not ended by now will never be complete.
            if outcome == .aborted || outcome == .unknown || !archive.jobs.contains(where: { $0.id == id && $0.part != nil }) {
                deferred.removeAll { $0.id == id }
                parts.cancel(id)
            }
            archive.end(id, outcome, now: context.now)
            context.channelEvents?.append(.ended(id, outcome))
        case .log(let line): context.log(.warning, line)
        }
    }

    private static func describe(_ manifest: SnapshotManifest) -> String {
        let counts: [UInt64] =
            manifest.isAbridged ? manifest.parts.flatMap(\.summary.incoming).map(\.inFlight) : manifest.channels.map(\.inFlight)
        let inFlight: UInt64 = counts.reduce(0, &+)
        let missing: String = manifest.missing.map { "; node \($0.node): \($0.reason)" }.joined()
        return "snapshot \(manifest.id) is \(manifest.outcome)\(manifest.isStrict ? " and strict" : ""): "
            + "\(manifest.parts.count) parts, \(inFlight) frames in flight\(missing)"
    }
}
