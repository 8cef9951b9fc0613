import Base

/// Handling markers.
extension SnapshotParticipant {
    // MARK: Receiving

    /// Handles the first message of a new channel.
    mutating func take(_ opening: SnapshotOpening, from index: Int) {
        let peer = peers[index].node
        peers[index].incoming?.number = opening.channel
        peers[index].incoming?.colour = opening.colour
        // Learn the incarnations first, so that a snapshot that names an older one is declined.
        learn(opening.incarnations, except: peer)
        for marker in opening.open { take(marker, from: peer, isOpening: true) }
        for id in opening.ended { take(.ended(id), from: peer, isOpening: true) }
        guard let index = position(peer), let channel = peers[index].incomingChannel else { return }
        raiseFloor(to: opening.floor, except: peer)
        for position in open.indices {
            guard let part = open[position].part,
                let source = part.sources.firstIndex(where: {
                    $0.nodeIncarnation.node == peer && $0.end == nil && channel.from.incarnation <= $0.nodeIncarnation.incarnation
                })
            else { continue }
            if open[position].id <= opening.floor && part.sources[source].nodeIncarnation == channel.from {
                endSource(source, of: position, .unknown)
            } else if part.sources[source].channels.last.map({ $0.from != channel.from || $0.number != channel.number }) ?? true {
                // If this opening made the node record its state, the channel is already being recorded and this branch is
                // skipped.
                markCoverage("channelOpenedUnderRecord")
                open[position].part?.sources[source].begin(channel)
            }
        }
    }

    /// A marker on an established channel.
    mutating func take(_ marker: SnapshotMarker, previous: SnapshotID, from index: Int) {
        guard let incoming = peers[index].incoming else { return }
        if marker.id == incoming.colour { return }  // A duplicate marker.
        if previous != incoming.colour {
            return damage(
                index,
                "the marker of \(marker.id) follows \(previous), but the last marker had colour \(incoming.colour): a marker was lost"
            )
        }
        peers[index].incoming?.colour = marker.id
        take(marker, from: peers[index].node, isOpening: false)
    }

    private mutating func take(_ marker: SnapshotMarker, from peer: NodeID, isOpening: Bool) {
        if ended.contains(marker.id) || (marker.isEnded && hasEnded(marker.id)) { return }
        if !open.contains(where: { $0.id == marker.id }) {
            // Two kinds of snapshot cannot complete. One that an earlier incarnation of this node started has no initiator left
            // to end it. For one at or below the floor, it is unknown whether this node recorded it. The node takes no part in
            // either and forwards it as ended, because its later frames may depend on anything.
            let cannotComplete = marker.initiator == node || marker.id <= floor
            adopt(cannotComplete ? .ended(marker.id) : marker)
        }
        guard let position = open.firstIndex(where: { $0.id == marker.id }), let source = awaitedSource(of: peer, in: position)
        else { return }
        // An ended marker does not show whether the sender recorded its state.
        if marker.isEnded { return endSource(source, of: position, .unknown) }
        if !isOpening, let last = open[position].part?.sources[source].channels.indices.last {
            open[position].part?.sources[source].channels[last].isEndedByMarker = true
        }
        endSource(source, of: position, isOpening ? .opening : .marker)
    }

    func hasEnded(_ id: SnapshotID) -> Bool {
        ended.contains(id) || (id <= floor && !open.contains { $0.id == id })
    }

    /// The index of the source for `peer`, if its marker is still expected. A marker from an incarnation other than the named one
    /// does not count.
    private func awaitedSource(of peer: NodeID, in position: Int) -> Int? {
        guard let part = open[position].part, let index = self.position(peer) else { return nil }
        return part.sources.firstIndex {
            $0.nodeIncarnation.node == peer && $0.end == nil
                && peers[index].incoming.map(\.incarnation) == $0.nodeIncarnation.incarnation
        }
    }

    // MARK: Adopting

    /// Handles the first marker that this node sees of a snapshot. In one step, the node records its state if it takes part,
    /// adopts the colour and forwards the marker (docs/design.md, 7.1). A node without a part also forwards the marker. Otherwise
    /// a message that depends on another node's state after the cut could overtake the snapshot through this node.
    ///
    /// - Parameter request: set on the initiator.
    mutating func adopt(_ marker: SnapshotMarker, request: SnapshotRequest? = nil) {
        check(!ended.contains(marker.id) && !open.contains { $0.id == marker.id }, "a snapshot is opened once")
        check(marker.isEnded || marker.id > floor, "a snapshot that may have ended is not reopened")
        check(request == nil || marker.initiator == node, "only the initiator begins a snapshot")
        let previous = colour
        newest = max(newest, marker.id)
        colour = marker.id
        if marker.isEnded || open.count >= options.openMax {
            remember(marker.id)
            return broadcast(.marker(.ended(marker.id), previous: previous))
        }
        var snapshot = OpenSnapshot(
            marker: marker, since: clock, timeLimit: min(marker.timeLimit, options.timeLimitMax))
        let declineReason = declineReason(to: marker)
        let takesPart = marker.member(node)?.isParticipant == true && declineReason == nil
        if takesPart {
            effects.append(.record(marker.id))
            snapshot.part = beginPart(marker)
        }
        snapshot.collection = request.map { OpenSnapshot.Collection($0, marker) }
        open.append(snapshot)
        broadcast(.marker(marker, previous: previous))
        if takesPart && marker.isStrict { startHolding(open.count - 1) }
        if let declineReason { sendReport(open.count - 1, .missing(declineReason)) }
    }

    /// Why this node declines a snapshot that asks it for a part, or nil if it takes part.
    private func declineReason(to marker: SnapshotMarker) -> MissingReason? {
        guard let member = marker.member(node), member.isParticipant else { return nil }
        // An earlier incarnation may have recorded its state and then sent frames that others processed outside the cut.
        if member.nodeIncarnation.incarnation != options.incarnation {
            markCoverage("markerAfterRestart")
            return .restarted
        }
        // A newer incarnation of a peer has forgotten this snapshot. Its frames, and their consequences, may have arrived here
        // without a marker.
        for peer in peers where peer.newestIncarnation > (marker.member(peer.node)?.nodeIncarnation.incarnation ?? Incarnation(0))
        {
            markCoverage("newerRunMet")
            return .newerIncarnationSeen
        }
        if open.reduce(0, { $0 + ($1.part == nil ? 0 : 1) }) >= options.recordingsMax { return .tooManyRecordings }
        return nil
    }

    private mutating func beginPart(_ marker: SnapshotMarker) -> LocalPart {
        var part = LocalPart(keptHold: marker.isStrict)
        for peer in peers {
            part.outgoing += peer.closedOutgoing
            if let outgoing = peer.outgoing {
                part.outgoing.append(OutgoingChannel(to: peer.node, number: outgoing.number, sent: outgoing.sent))
            }
        }
        for member in marker.members
        where member.isParticipant && member.nodeIncarnation.node != node && member.nodeIncarnation.incarnation.rawValue > 0 {
            var source = LocalPart.Source(nodeIncarnation: member.nodeIncarnation)
            if let peer = position(member.nodeIncarnation.node).map({ peers[$0] }) {
                for channel in peer.closedIncoming where channel.from == member.nodeIncarnation { source.begin(channel) }
                if let channel = peer.incomingChannel { source.begin(channel) }
            }
            part.sources.append(source)
        }
        if !part.hasAllChannels { recordings += 1 }
        return part
    }

    // MARK: Incarnations

    /// Notes newer incarnations, and tells the other peers before any frame that may depend on them.
    ///
    /// - Parameter isUrgent: channels that defer news get it at once too.
    mutating func learn(_ incarnations: [NodeIncarnation], except source: NodeID, isUrgent: Bool = false) {
        var newer: [NodeIncarnation] = []
        for nodeIncarnation in incarnations where nodeIncarnation.node != node {
            if let index = position(nodeIncarnation.node) {
                if nodeIncarnation.incarnation <= peers[index].newestIncarnation { continue }
                peers[index].newestIncarnation = nodeIncarnation.incarnation
            } else {
                if peers.count >= SnapshotOptions.membersMax - 1 { continue }
                addPeer(nodeIncarnation)
            }
            newer.append(nodeIncarnation)
            newsCount += 1
            if let index = position(nodeIncarnation.node) { peers[index].learnedAt = newsCount }
        }
        if newer.isEmpty { return }
        for index in peers.indices where peers[index].node != source {
            guard let outgoing = peers[index].outgoing else { continue }
            if outgoing.newsSent == nil {
                send(.incarnations(newer), to: peers[index].node)
            } else if isUrgent || !open.isEmpty, let news = takeNews(at: index) {
                // An open snapshot may be waiting for a node that is gone.
                effects.append(.send(to: peers[index].node, payload: news))
            }
        }
    }

    /// The message that must precede the next frame on a channel that defers news; nil if there is none.
    package mutating func takeNews(for peer: NodeID) -> [UInt8]? { position(peer).flatMap { takeNews(at: $0) } }

    mutating func takeNews(at index: Int) -> [UInt8]? {
        guard let sent = peers[index].outgoing?.newsSent, sent < newsCount else { return nil }
        peers[index].outgoing?.newsSent = newsCount
        let news: SnapshotMessage = .incarnations(
            peers.filter { $0.learnedAt > sent }.map { NodeIncarnation($0.node, $0.newestIncarnation) })
        return (news.shortened ?? news).encoded()
    }

    /// Some node has forgotten the snapshots up to this id. Its frames may depend on what it did after recording one of them. So
    /// no node that hears from it, directly or indirectly, may start a part of such a snapshot.
    mutating func raiseFloor(to id: SnapshotID, except source: NodeID) {
        if id <= floor { return }
        floor = id
        newest = max(newest, id)
        broadcast(.floor(id), except: source)
    }

    /// Whether the incarnation has ended and no more of its frames can arrive.
    func isGone(_ nodeIncarnation: NodeIncarnation) -> Bool {
        guard let index = position(nodeIncarnation.node), peers[index].newestIncarnation > nodeIncarnation.incarnation else {
            return false
        }
        guard let incoming = peers[index].incoming else { return true }
        return incoming.incarnation > nodeIncarnation.incarnation
    }
}
