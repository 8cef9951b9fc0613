import Base

/// One node's role in its cluster's distributed snapshots. It is a value without references to the outside. Call a method, then
/// execute the effects from `takeEffects` before sending or processing anything else.
///
/// The caller reports:
/// - `channelOpened` and `channelClosed` when a link to a peer finishes its handshake or closes (both directions at once).
/// - `frameSent` for each frame that it encodes. The result is the colour for the frame's header.
/// - `frameArrived` for each frame, *before* processing it, and `messageArrived` for a frame with a `SnapshotMessage`.
/// - `initiate`, `abort`, `partProgressed`, `recordWritten`, `recordFailed` and `partStored`, and `tick` at `nextDeadline`.
///
/// An earlier time than before leaves the clock unchanged.
package struct SnapshotParticipant: Sendable {
    package let options: SnapshotOptions
    package var node: NodeID { options.node }
    /// The other nodes that have been seen, ascending by id. The list never shrinks within an incarnation.
    var peers: [SnapshotPeer] = []
    /// Counts the newer incarnations that this node has learned of.
    var newsCount: UInt64 = 0
    /// Snapshots that are not over, in the order in which this node heard of them.
    var open: [OpenSnapshot] = []
    /// Snapshots that are over, oldest first, at most `endedMax`.
    var ended: [SnapshotID] = []
    /// The outcomes of the snapshots that this node started, oldest first, at most `endedMax`. A peer that reports again has
    /// missed the outcome and is sent it again.
    var concluded: [(id: SnapshotID, outcome: SnapshotOutcome)] = []
    /// The largest id that this node, or a node that it heard from, has forgotten. For an unlisted snapshot up to this id, it is
    /// unknown which nodes recorded it.
    var floor = SnapshotID.none
    /// The largest id seen.
    package internal(set) var newest = SnapshotID.none
    /// The snapshot that this node last recorded or forwarded. It goes into the header of every frame.
    package internal(set) var colour = SnapshotID.none
    /// How many parts are still recording channels. When it is zero, a frame costs nothing extra.
    var recordings = 0
    /// Bytes recorded for all snapshots and not yet handed over.
    package internal(set) var recordedBytes: UInt64 = 0
    /// When the current reply hold began.
    package internal(set) var holdingSince: Instant?
    var clock: Instant
    var effects: [SnapshotEffect] = []

    /// Creates the participant of a new incarnation. It needs no knowledge of what earlier ones recorded.
    package init(options: SnapshotOptions, now: Instant) {
        options.checkValid()
        self.options = options
        clock = now
    }

    /// Whether there are effects to execute.
    package var hasEffects: Bool { !effects.isEmpty }

    /// Returns the pending effects, in order.
    package mutating func takeEffects() -> [SnapshotEffect] {
        checkInvariants()
        let taken = effects
        effects = []
        return taken
    }

    /// Ids of the snapshots that are not over, oldest first.
    package var openIDs: [SnapshotID] { open.map(\.id) }

    /// The newest known incarnation of a peer; 0 for none.
    package func newestIncarnation(of peer: NodeID) -> Incarnation {
        position(peer).map { peers[$0].newestIncarnation } ?? Incarnation(0)
    }
    /// Whether replies to clients are held.
    package var holdsReplies: Bool { holdingSince != nil }
    /// The newest known incarnation of each node, including this one, ascending by id.
    package var incarnations: [NodeIncarnation] {
        var incarnations = peers.map { NodeIncarnation($0.node, $0.newestIncarnation) }
        incarnations.insert(NodeIncarnation(node, options.incarnation), at: peers.firstIndex { $0.node > node } ?? peers.count)
        return incarnations
    }

    // MARK: Begin and end

    /// Begins a snapshot: records the local state and sends the markers (Chandy and Lamport, 1985, section 3.1, the
    /// marker-sending rule).
    package mutating func initiate(_ request: SnapshotRequest, now: Now) throws(SnapshotRefusal) -> SnapshotID {
        advance(now.instant)
        if request.participants.isEmpty { throw .noParticipants }
        let count: Int = request.participants.count + request.unreachable.count
        if count > SnapshotOptions.participantsMax { throw .tooManyParticipants(limit: SnapshotOptions.participantsMax) }
        if request.timeLimit.rawValue == 0 || request.timeLimit > options.timeLimitMax { throw .timeLimitOutOfRange }
        if node.rawValue > SnapshotID.nodeNumberMax { throw .nodeNumberTooLarge(limit: SnapshotID.nodeNumberMax) }
        if open.reduce(0, { $0 + ($1.part == nil ? 0 : 1) }) >= options.recordingsMax {
            throw .tooManyOpen(limit: options.recordingsMax)
        }
        if open.count >= options.openMax { throw .tooManyOpen(limit: options.openMax) }
        var members = incarnations
        for participant in request.participants where !members.contains(where: { $0.node == participant }) {
            members.append(NodeIncarnation(participant, Incarnation(0)))
        }
        // A node with a full table no longer passes on all news of restarts.
        if members.count >= SnapshotOptions.membersMax { throw .tooManyMembers(limit: SnapshotOptions.membersMax) }
        members = members.ordered { $0.node < $1.node }
        guard let id = SnapshotID.make(above: newest, wall: now.wall, node: node, incarnation: options.incarnation)
        else { throw .idsExhausted }
        let marker = SnapshotMarker(
            id: id, initiator: node, isStrict: request.isStrict, isEnded: false, timeLimit: request.timeLimit,
            channelBytesMax: request.channelBytesMax,
            members: members.map { .init(nodeIncarnation: $0, isParticipant: request.participants.contains($0.node)) })
        adopt(marker, request: request)
        finishStep()
        return id
    }

    /// Aborts a snapshot that this node started. Returns false if it is not in progress or another node started it.
    package mutating func abort(_ id: SnapshotID, now: Instant) -> Bool {
        advance(now)
        guard let index = open.firstIndex(where: { $0.id == id }), open[index].collection != nil else { return false }
        announceEnd(id, .aborted)
        close(id, .aborted)
        finishStep()
        return true
    }

    // MARK: Parts

    /// More of a node's part was written or verified. The node may be this one.
    package mutating func partProgressed(_ id: SnapshotID, on writer: NodeID, now: Instant) {
        advance(now)
        guard let index = open.firstIndex(where: { $0.id == id }), open[index].marker.member(writer)?.isParticipant == true
        else { return }
        if let collection = open[index].collection {
            guard collection.waitsForProgress,
                collection.answers.contains(where: { $0.nodeIncarnation.node == writer && $0.report == nil })
            else { return }
        }
        open[index].progress.removeAll { $0.node == writer }
        open[index].progress.append((writer, clock))
    }

    /// The local state is written.
    package mutating func recordWritten(_ id: SnapshotID, digest: UInt64, bytes: UInt64, now: Instant) {
        advance(now)
        guard let index = open.firstIndex(where: { $0.id == id }), open[index].part != nil else { return }
        check(open[index].part?.written == nil, "a local state is written once")
        open[index].part?.written = (digest, bytes)
        finishStep()
    }

    /// The local state, or the part, could not be written.
    package mutating func recordFailed(_ id: SnapshotID, now: Instant) {
        advance(now)
        guard let index = open.firstIndex(where: { $0.id == id }), open[index].part != nil else { return }
        dropPart(index)
        sendReport(index, .missing(.recordFailed))
        finishStep()
    }

    /// The whole part is stored, so it can be reported to the initiator.
    package mutating func partStored(_ id: SnapshotID, now: Instant) {
        advance(now)
        guard let index = open.firstIndex(where: { $0.id == id }), let summary = open[index].part?.completed else { return }
        let owner: NodeIncarnation = NodeIncarnation(node, options.incarnation)
        sendReport(index, .part(open[index].marker.hasAbridgedReports ? summary.abridged(for: owner) : summary))
        finishStep()
    }

    // MARK: Helpers

    mutating func advance(_ now: Instant) { clock = max(clock, now) }

    func position(_ node: NodeID) -> Int? {
        var (low, high): (Int, Int) = (0, peers.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if peers[middle].node == node { return middle }
            if peers[middle].node < node { low = middle + 1 } else { high = middle }
        }
        return nil
    }

    mutating func addPeer(_ nodeIncarnation: NodeIncarnation) {
        let place: Int = peers.firstIndex { $0.node > nodeIncarnation.node } ?? peers.count
        peers.insert(SnapshotPeer(node: nodeIncarnation.node, newestIncarnation: nodeIncarnation.incarnation), at: place)
    }

    /// Sends a message on the channel to the peer, if it is open.
    mutating func send(_ message: SnapshotMessage, to peer: NodeID) {
        guard let index = position(peer), peers[index].outgoing != nil else { return }
        if let news = takeNews(at: index) { effects.append(.send(to: peer, payload: news)) }
        effects.append(.send(to: peer, payload: (message.shortened ?? message).encoded()))
    }

    mutating func broadcast(_ message: SnapshotMessage, except source: NodeID? = nil) {
        let payload = (message.shortened ?? message).encoded()
        for index in peers.indices where peers[index].outgoing != nil && peers[index].node != source {
            if let news = takeNews(at: index) { effects.append(.send(to: peers[index].node, payload: news)) }
            effects.append(.send(to: peers[index].node, payload: payload))
        }
    }

    /// Checks the invariants that must hold after every step.
    func checkInvariants() {
        check(
            open.count <= options.openMax && ended.count <= options.endedMax, "the lists of open and ended snapshots are bounded")
        check(concluded.count <= options.endedMax, "the list of concluded snapshots is bounded")
        check(holdsReplies == open.contains { $0.part?.isHolding == true }, "replies are held exactly while a part requires it")
        check(recordedBytes <= options.recordedBytesMax, "recorded bytes are within the limit")
        check(colour <= newest, "the colour is not newer than the newest known snapshot")
        for snapshot in open {
            check(!ended.contains(snapshot.id), "an open snapshot has not ended")
            if let part = snapshot.part, part.completed != nil {
                check(part.hasAllChannels, "a complete part has all its channels")
            }
        }
    }
}
