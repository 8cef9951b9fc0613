import Base

/// Channels and their frames.
extension SnapshotParticipant {
    /// A link to this incarnation of `peer` is open, with a new, empty channel in each direction. The effects start with the
    /// opening, which must be the first frame after the handshake.
    ///
    /// - Parameter defersNews: the news of restarts waits for the channel's next frame, so the caller must send `takeNews` before each.
    ///   Most links of a large cluster are idle, and a machine's restart would otherwise put a frame for each of its nodes on all.
    package mutating func channelOpened(_ peer: NodeID, incarnation: Incarnation, defersNews: Bool = false, now: Instant) {
        check(peer != node && incarnation.rawValue > 0, "a link leads to an incarnation of another node")
        advance(now)
        // A node links to its neighbours first. They would decline the snapshot of an initiator that hasn't heard of it.
        learn([NodeIncarnation(peer, incarnation)], except: peer, isUrgent: !defersNews)
        // A linked peer needs an entry even if the table is full.
        if position(peer) == nil { addPeer(NodeIncarnation(peer, incarnation)) }
        guard let index = position(peer) else { unreachable("a peer that was just added is in the table") }
        check(peers[index].incoming == nil && peers[index].outgoing == nil, "a peer has one link at a time")
        peers[index].incoming = SnapshotPeer.Incoming(incarnation: incarnation)
        peers[index].channelsOpened += 1
        peers[index].outgoing = SnapshotPeer.Outgoing(number: peers[index].channelsOpened, newsSent: defersNews ? newsCount : nil)
        let opening = SnapshotOpening(
            channel: peers[index].channelsOpened, colour: colour, floor: floor,
            open: open.map(\.marker), ended: ended, incarnations: incarnations)
        send(.opening(opening), to: peer)
        for snapshot in open {
            guard snapshot.marker.initiator == peer, let report = snapshot.report else { continue }
            send(.report(report), to: peer)
        }
        finishStep()
    }

    /// The link to `peer` has closed. Recordings keep their frames and wait for the markers on the next channel.
    package mutating func channelClosed(_ peer: NodeID, now: Instant) {
        advance(now)
        guard let index = position(peer), peers[index].outgoing != nil else { return }
        peers[index].close()
        finishStep()
    }

    /// Counts a frame that is being encoded for `peer`, and returns the colour for its header.
    package mutating func frameSent(to peer: NodeID) -> SnapshotID {
        guard let index = position(peer), peers[index].outgoing != nil else {
            unreachable("frames are sent on open channels")
        }
        check(peers[index].outgoing?.newsSent ?? newsCount == newsCount, "the news of restarts precedes a frame")
        peers[index].outgoing?.sent += 1
        return colour
    }

    /// Decides whether a frame from `peer` may be processed (docs/design.md, 7.3). While its channel is being recorded, the frame
    /// becomes part of the channel's state (docs/design.md, 7.2; Chandy and Lamport, section 3.1, the marker-receiving rule).
    package mutating func frameArrived(from peer: NodeID, colour: SnapshotID, bytes: ByteView) -> FrameVerdict {
        guard let index = position(peer), let incoming = peers[index].incoming else { return .refuse }
        if incoming.isBroken { return .refuse }
        if incoming.number == nil {
            damage(index, "a frame arrived before the channel was opened")
            return .refuse
        }
        if colour != incoming.colour {
            // The sender recorded a snapshot whose marker did not arrive here. Delivering the frame could put its receipt into a
            // cut that lacks its sending. The next channel will start with all the markers.
            damage(index, "a frame has colour \(colour), but the last marker had colour \(incoming.colour): a marker was lost")
            return .refuse
        }
        peers[index].incoming?.delivered = incoming.delivered + 1
        if recordings > 0 { record(bytes, from: index) }
        return .deliver
    }

    /// A frame with a `SnapshotMessage` has come from `peer`. Such frames are not part of any channel's state.
    package mutating func messageArrived(from peer: NodeID, payload: ByteView, now: Instant) {
        advance(now)
        guard let index = position(peer), let incoming = peers[index].incoming, !incoming.isBroken else { return }
        guard let message = SnapshotMessage.decode(payload) else { return damage(index, "a snapshot message is malformed") }
        if case .opening(let opening) = message {
            if incoming.number != nil { return damage(index, "the channel was opened twice") }
            take(opening, from: index)
        } else if incoming.number == nil {
            return damage(index, "a snapshot message arrived before the channel was opened")
        } else {
            switch message {
            case .opening: break
            case .marker(let marker, let previous): take(marker, previous: previous, from: index)
            case .incarnations(let incarnations): learn(incarnations, except: peer)
            case .floor(let id): raiseFloor(to: id, except: peer)
            case .report(let report): take(report, from: peer)
            case .end(let id, let outcome): take(end: id, outcome, from: peer)
            }
        }
        finishStep()
    }

    /// Stops trusting the link and asks for a reset.
    mutating func damage(_ index: Int, _ reason: String) {
        if peers[index].incoming?.isBroken == true { return }
        peers[index].incoming?.isBroken = true
        effects.append(.log("the link with node \(peers[index].node) is reset: \(reason)"))
        effects.append(.reset(peers[index].node, reason: reason))
    }

    /// Appends a frame to every recording of its channel.
    private mutating func record(_ bytes: ByteView, from peerIndex: Int) {
        let peer = peers[peerIndex].node
        guard let incoming = peers[peerIndex].incoming else { return }
        for index in open.indices {
            guard let part = open[index].part,
                let source = part.sources.firstIndex(where: { $0.nodeIncarnation.node == peer && $0.end == nil }),
                let channel = part.sources[source].channels.last, channel.number == incoming.number,
                channel.from.incarnation == incoming.incarnation
            else { continue }
            let limit = min(options.channelBytesMax, open[index].marker.channelBytesMax)
            let dropped = open[index].part?.sources[source].append(
                bytes, limit: limit, total: &recordedBytes, totalLimit: options.recordedBytesMax)
            if dropped == true {
                markCoverage("recordingOverLimit")
                effects.append(
                    .log(
                        "snapshot \(open[index].id): the state of the channel from node \(peer) is over the limit and is dropped")
                )
            }
        }
    }
}
