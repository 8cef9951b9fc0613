import Base
import Database
import DistributedSnapshot

/// Receives frames and link events from `PeerTransport`.
protocol PeerTransportDelegate: AnyObject {
    /// Whether the hello at the front of a link's input can be processed now. If not, it stays in the input.
    func canReceive(_ hello: PeerHello, on link: PeerLink) -> Bool
    func take(_ frame: PeerFrame, on link: PeerLink)
    /// An open link has ended. `isMember` is false if the peer has just left the configuration.
    func linkEnded(_ link: PeerLink, to peer: Peer, isMember: Bool)
    /// The snapshot colour for the next counted frame to a peer. It may send a frame that must precede that one.
    func colour(ofFrameTo peer: NodeID) -> SnapshotID
}

/// Manages the links to the other nodes: dialling, framing and closing. It does not depend on Raft or interpret payloads.
///
/// There is one link per pair of nodes, and the node with the larger id dials.
final class PeerTransport: NodeComponent {
    private static let helloTimeout: Nanoseconds = .milliseconds(5_000)
    /// The most links that may be in their handshake at once, besides one for each node of other shards. Further ones are refused.
    private static let handshakesMax: Int = 64
    /// The most input capacity that is allocated for a frame before its bytes arrive.
    private static let reservedBytesMax: Int = 6 << 20
    /// How often the same rejection is logged.
    private static let rejectionLogInterval: Nanoseconds = .milliseconds(60_000)

    /// Set once during start-up; the node owns it.
    unowned(unsafe) var delegate: (any PeerTransportDelegate)!
    private let context: NodeContext
    /// In order of id.
    private(set) var peers: [Peer] = []
    private var peersByID: NumberMap<Peer> = NumberMap()
    private(set) var links: NumberMap<PeerLink> = NumberMap()
    private var rejectionLoggedAt: [String: Instant] = [:]
    /// Nil for the links within a shard, which are few and never wait.
    private let pacer: DialPacer?

    init(_ context: NodeContext, pacer: DialPacer? = nil) {
        self.context = context
        self.pacer = pacer
    }

    // MARK: peers

    subscript(id: NodeID) -> Peer? { peersByID[UInt64(id.rawValue)] }

    func openLink(to id: NodeID) -> PeerLink? {
        guard let number = self[id]?.link, let link = links[number.rawValue], link.isOpen else { return nil }
        return link
    }

    var connectedPeers: [Peer] { peers.filter { openLink(to: $0.id) != nil } }
    var hasUnlinkedPeer: Bool { peers.contains { $0.unlinkedSince != nil } }
    var orderedLinks: [PeerLink] { links.values.ordered { $0.id < $1.id } }

    func add(_ peer: Peer) {
        peers.insert(peer, at: peers.firstIndex { peer.id < $0.id } ?? peers.count)
        peersByID[UInt64(peer.id.rawValue)] = peer
    }

    /// Removes a peer. The caller must close its link, if it has one.
    func remove(_ peer: Peer) {
        peers.removeAll { $0 === peer }
        if self[peer.id] === peer { peersByID[UInt64(peer.id.rawValue)] = nil }
    }

    /// Reports that a removed peer's link is no longer in use, and returns the link so that the caller can send a last frame.
    func releaseLink(ofRemoved peer: Peer) -> PeerLink? {
        guard let link = peer.link.flatMap({ links[$0.rawValue] }) else { return nil }
        if link.isOpen { delegate.linkEnded(link, to: peer, isMember: false) }
        return link
    }

    // MARK: dialling

    /// When to dial a peer next. After `reverseDialTimeout` without a link, the node with the smaller id dials too. It may know
    /// an address that the other node lacks, or it may have been removed, in which case no node dials it any more.
    private func dialDue(_ peer: Peer) -> Instant {
        if peer.link != nil || peer.isDialling { return .never }
        if context.id > peer.id || peer.awaitsDial { return peer.dialAt }
        return peer.unlinkedSince.map { max(peer.dialAt, $0 + context.options.reverseDialTimeout) } ?? .never
    }

    func beforeProposing() {
        if context.lifecycle.isStopping { return }
        if let pacer { return pacer.choose(from: peers, due: dialDue, now: context.now.instant).forEach(dial) }
        for peer in peers where dialDue(peer) <= context.now.instant { dial(peer) }
    }

    private func dial(_ peer: Peer) {
        peer.isDialling = true
        context.effects.dial.append(peer.id)
    }

    var activeDeadline: Instant {
        context.lifecycle.isStopping ? .never : pacer?.deadline ?? peers.reduce(.never) { min($0, dialDue($1)) }
    }

    /// Registers a connection that this node has dialled. Returns nil, and closes it, if the peer already has a link.
    func dialled(_ id: PeerLinkID, to node: NodeID, address: String) -> PeerLink? {
        if let peer = self[node] {
            peer.isDialling = false
            if peer.link != nil {
                context.effects.closePeers.append(id)
                return nil
            }
            peer.link = id
        }
        let link = PeerLink(id: id, isDialled: true, address: address, peer: node, openedAt: context.now.instant)
        links[id.rawValue] = link
        return link
    }

    func dialFailed(to node: NodeID, reason: String) {
        guard let peer = self[node] else { return }
        peer.isDialling = false
        backOff(peer)
        if peer.lastFailure == reason { return }
        peer.lastFailure = reason
        context.log(
            .info, "can't reach node \(node)\(peer.address.isEmpty ? "" : " at \(peer.address)"): \(reason); trying again")
    }

    private func backOff(_ peer: Peer) {
        peer.dialAt = context.now.instant + (pacer?.jittered(peer.retryDelay) ?? peer.retryDelay)
        peer.retryDelay = min(Nanoseconds(peer.retryDelay.rawValue * 2), context.options.dialRetryMax)
    }

    func accepted(_ id: PeerLinkID, address: String) {
        let pending: Int = links.values.count { !$0.isOpen && !$0.isClosing }
        if pending >= PeerTransport.handshakesMax + context.options.otherShards.count {
            context.log(
                .warning, "refused a peer connection from \(address): \(pending) other connections are still in their handshake")
            return context.effects.closePeers.append(id)
        }
        links[id.rawValue] = PeerLink(id: id, isDialled: false, address: address, peer: nil, openedAt: context.now.instant)
    }

    /// Passes a link that is not open yet to another transport, and drops its input.
    func move(_ link: PeerLink, to other: PeerTransport) {
        other.links[link.id.rawValue] = links.removeValue(forKey: link.id.rawValue)
        link.input.removeAll()
    }

    /// Marks a link as open after a successful handshake.
    func open(_ link: PeerLink, to peer: Peer) {
        link.peer = peer.id
        link.isOpen = true
        link.input.charge(to: context.account)
        link.output.buffer.charge(to: context.account)
        peer.link = link.id
        peer.unlinkedSince = nil
        peer.awaitsDial = false
        peer.retryDelay = context.options.dialRetryMin
        peer.lastFailure = ""
    }

    // MARK: closing

    /// The driver reports that a connection has ended.
    func closed(_ id: PeerLinkID) {
        if let link = links.removeValue(forKey: id.rawValue) { detach(link) }
    }

    func close(_ link: PeerLink) {
        guard links.removeValue(forKey: link.id.rawValue) != nil else { return }
        context.effects.closePeers.append(link.id)
        detach(link)
    }

    /// Closes an open link for a protocol error.
    func close(_ link: PeerLink, because reason: String, as event: LogLine.Event? = nil) {
        context.log(.warning, "closed the link with \(link.peer.map { "node \($0)" } ?? link.address): \(reason)", as: event)
        close(link)
    }

    func close(_ link: PeerLink, malformed frame: String) { close(link, because: "a \(frame) is malformed", as: .badFrame) }

    /// Closes a link after its output is sent. It stays in `links` until the driver reports the close.
    func closeAfterOutput(_ link: PeerLink) {
        link.isClosing = true
        context.effects.closePeers.append(link.id)
    }

    /// Tells the other side why its hello is rejected, and closes the link.
    func reject(_ link: PeerLink, _ reason: String, hello: PeerHello? = nil) {
        context.peerRejections.note(reason, of: hello, from: link.address, at: context.now.instant)
        if link.isDialled, let node = link.peer { self[node]?.lastFailure = reason }
        // Rate-limit the log line, because a misconfigured node redials constantly.
        if rejectionLoggedAt.count >= PeerTransport.handshakesMax { rejectionLoggedAt.removeAll(keepingCapacity: true) }
        if rejectionLoggedAt[reason].map({ context.now.instant - $0 >= PeerTransport.rejectionLogInterval }) ?? true {
            rejectionLoggedAt[reason] = context.now.instant
            context.log(.warning, "refused the peer at \(link.address): \(reason)")
        }
        send(.refusal, on: link) { $0.append(text: reason) }
        closeAfterOutput(link)
    }

    private func detach(_ link: PeerLink) {
        guard let peer = link.peer.flatMap({ self[$0] }), peer.link == link.id else { return }
        peer.link = nil
        if !link.isOpen {
            if peer.lastFailure.isEmpty { peer.lastFailure = "the connection ended before the node had answered" }
            return backOff(peer)
        }
        context.log(.info, "the link to node \(peer.id) is closed")
        peer.unlinkedSince = context.now.instant
        peer.dialAt = context.now.instant
        peer.retryDelay = context.options.dialRetryMin
        delegate.linkEnded(link, to: peer, isMember: true)
    }

    private func helloDeadline(_ link: PeerLink) -> Instant {
        link.isOpen || link.isClosing ? .never : link.openedAt + PeerTransport.helloTimeout
    }

    var deadline: Instant { links.values.reduce(.never) { min($0, helloDeadline($1)) } }

    func prepareTurn() {
        if deadline > context.now.instant { return }
        for link in orderedLinks.filter({ helloDeadline($0) <= context.now.instant }) {
            context.log(.warning, "closed a peer connection with \(link.address): no hello within 5 seconds")
            close(link)
        }
    }

    // MARK: receiving

    /// Buffers input while the node must not answer: its hello would name an incarnation that is not durable yet.
    func buffer(_ bytes: ByteView, on link: PeerLink) {
        if link.input.count > (link.isDialled ? 1 << 20 : PeerFrame.helloBytesMax * 4) { return close(link) }
        link.input.append(bytes)
    }

    /// Passes complete frames to the delegate. They are not copied unless earlier bytes are buffered.
    func receive(_ bytes: ByteView, on link: PeerLink) {
        if link.input.isEmpty {
            let consumed: Int = receiveFrames(bytes, on: link)
            if links[link.id.rawValue] != nil { link.input.append(bytes.dropFirst(consumed)) }
            return
        }
        if link.isOpen && link.input.count >= PeerFrame.headerBytes {
            // Grow to the frame's size in one step, because each step copies what has arrived.
            let length: Int = min(Int(link.input.view.integer(at: 0, as: UInt32.self)), PeerTransport.reservedBytesMax)
            _ = link.input.reserve(max(0, PeerFrame.headerBytes + length - link.input.count))
        }
        link.input.append(bytes)
        let consumed: Int = receiveFrames(link.input.view, on: link)
        if links[link.id.rawValue] == nil { return }
        link.input.consume(consumed)
        if link.input.isEmpty { link.input.removeAll(keeping: link.isOpen ? 1 << 20 : 1 << 16) }
    }

    /// Returns the number of bytes taken.
    private func receiveFrames(_ input: ByteView, on link: PeerLink) -> Int {
        var offset: Int = 0
        while links[link.id.rawValue] != nil && !link.isClosing {
            let limit: Int = link.isOpen ? PeerFrame.payloadBytesMax : PeerFrame.helloBytesMax
            var consumed: Int = 0
            do throws(PeerFrame.DecodingError) {
                guard let frame = try PeerFrame.decode(input.dropFirst(offset), payloadLimit: limit, consumed: &consumed)
                else { break }
                if !link.isOpen, frame.type == .hello, let hello = PeerHello(payload: frame.payload),
                    !delegate.canReceive(hello, on: link)
                {
                    break
                }
                offset += consumed
                context.statistics.peerFramesIn += 1
                if link.isOpen { context.causalClock.raise(to: PeerFrame.causalTime(inHeader: frame.bytes)) }
                delegate.take(frame, on: link)
            } catch {
                if !link.isOpen && PeerAdmission.beginsTLS(input) == true {
                    reject(link, PeerAdmission.lacksTLS)
                    break
                }
                context.log(.warning, "closed the link with \(link.address): \(error)")
                close(link)
            }
        }
        return offset
    }

    // MARK: sending

    /// Sends a frame that snapshots ignore. `payload` appends to the buffer that it is given, or to `link.output`.
    @inline(__always)
    func send(_ type: PeerFrameType, colour: SnapshotID = .none, on link: PeerLink, _ payload: (ByteBuffer) -> Void) {
        let start: Int = PeerFrame.begin(type, group: .first, colour: colour, in: link.output.buffer)
        payload(link.output.buffer)
        if context.causalClock.latest.microseconds != 0 { addCausalTime(to: type, at: start, on: link) }
        link.output.endFrame(start)
        context.statistics.peerFramesOut += 1
        listForOutput(link)
    }

    private func addCausalTime(to type: PeerFrameType, at start: Int, on link: PeerLink) {
        guard type.carriesCausalTime, link.isOpen else { return }
        PeerFrame.setCausalTime(context.causalClock.latest, of: type, at: start, in: link.output.buffer)
    }

    /// Sends a frame that is part of the channel state in a distributed snapshot.
    @inline(__always)
    func sendCounted(_ type: PeerFrameType, to peer: NodeID, on link: PeerLink, _ payload: (ByteBuffer) -> Void) {
        let colour: SnapshotID = delegate.colour(ofFrameTo: peer)
        let start: Int = link.output.buffer.count
        send(type, colour: colour, on: link, payload)
        if context.channelEvents != nil {
            context.channelEvents?.append(
                .sent(link.id, checksum: link.output.buffer.view.integer(at: start + 4, as: UInt32.self)))
        }
    }

    /// Sends the addresses at which clients reach this node.
    func sendOwnAddresses(on link: PeerLink) {
        let server: ServerInformation = context.options.server
        if server.clientPort != 0 && !server.clientAddress.isEmpty {
            let address: ClientAddress = server.listeners.announced.client ?? server.ordinaryAddress
            send(.clientAddress, on: link) { $0.append(text: address.text) }
        }
        if !server.listeners.isEmpty { send(.listeners, on: link) { $0.append(text: server.listeners.text) } }
    }

    func listForOutput(_ link: PeerLink) {
        if link.isListedForOutput { return }
        link.isListedForOutput = true
        context.effects.peerOutput.append(link.id)
    }

    func finishTurn() {
        for id in context.effects.peerOutput { links[id.rawValue]?.isListedForOutput = false }
    }
}
