import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// Links to the other nodes: dialling, the handshake, frames.
///
/// There is one link per pair of nodes; the node with the larger id dials. Both sides say hello first. Nothing else is
/// believed before the hello is checked: protocol version, cluster, who speaks and to whom.
extension Node {
    /// A link that has not said hello for this long is closed.
    static let helloTimeout = Nanoseconds.milliseconds(5_000)
    /// Links that have not said hello yet; more are refused.
    static let strangersMax = 64
    /// How often the same refusal is logged.
    static let refusalLogInterval = Nanoseconds.milliseconds(60_000)

    /// When this node dials `peer`. One of two does it; where that leads to nothing for long, the other one tries, too: it may know an address that the
    /// first one lacks, or have been removed, and then nobody dials it any more.
    func dialDue(_ peer: PeerState) -> Instant {
        if id > peer.id { return peer.dialAt }
        guard let since = peer.unlinkedSince else { return .never }
        return max(peer.dialAt, since + options.forlornAfter)
    }

    func peerPosition(_ peer: NodeID) -> Int? { peers.indices.first { peers[$0].id == peer } }

    // MARK: dialling

    /// Dials whom it is time to dial.
    func dialPeers() {
        if !maySpeak || shutdown != nil { return }
        for index in peers.indices where peers[index].link == nil {
            let peer = peers[index]
            if peer.isDialling || dialDue(peer) > now.instant { continue }
            peers[index].isDialling = true
            effects.dial.append(peer.id)
        }
        inquire()
    }

    func peerDialled(_ link: PeerLinkID, to peer: NodeID) {
        if let index = peerPosition(peer) {
            peers[index].isDialling = false
            if peers[index].link != nil { return effects.closePeers.append(link) }
            peers[index].link = link
        } else if !nodesAheadOfLog.contains(peer) {
            return effects.closePeers.append(link)
        }
        let address = peerPosition(peer).map { peers[$0].address } ?? address(of: peer)
        let opened = PeerLink(id: link, isDialled: true, address: address, peer: peer, openedAt: now.instant)
        links[link.rawValue] = opened
        sayHello(opened, to: peer)
    }

    func peerDialFailed(to peer: NodeID, reason: String) {
        guard let index = peerPosition(peer) else { return }
        peers[index].isDialling = false
        retryLater(index)
        if peers[index].lastFailure != reason {
            peers[index].lastFailure = reason
            let place = peers[index].address.isEmpty ? "" : " at \(peers[index].address)"
            log(.info, "can't reach node \(peer)\(place): \(reason); trying again")
        }
    }

    private func retryLater(_ index: Int) {
        peers[index].dialAt = now.instant + peers[index].retryDelay
        peers[index].retryDelay = min(Nanoseconds(peers[index].retryDelay.rawValue * 2), options.dialRetryMax)
    }

    func peerAccepted(_ link: PeerLinkID, address: String) {
        let strangers = links.values.reduce(0) { $0 + ($1.isOpen || $1.isClosing ? 0 : 1) }
        if strangers >= Node.strangersMax {
            log(.warning, "refused a peer connection from \(address): \(strangers) others have not said who they are yet")
            return effects.closePeers.append(link)
        }
        links[link.rawValue] = PeerLink(id: link, isDialled: false, address: address, peer: nil, openedAt: now.instant)
    }

    func peerClosed(_ link: PeerLinkID) {
        guard let closed = links.removeValue(forKey: link.rawValue) else { return }
        detach(closed)
    }

    /// Closes a link from this side.
    func closeLink(_ link: PeerLink) {
        guard links.removeValue(forKey: link.id.rawValue) != nil else { return }
        effects.closePeers.append(link.id)
        detach(link)
    }

    private func detach(_ link: PeerLink) {
        guard let peer = link.peer, let index = peerPosition(peer), peers[index].link == link.id else { return }
        peers[index].link = nil
        if link.isOpen {
            log(.info, "the link to node \(peer) is closed")
            keepMemory(index)
            channelClosed(to: peer)
            tellUnheard(peer, since: min(link.heardAt, now.instant))
            peers[index].unlinkedSince = now.instant
            peers[index].dialAt = now.instant
            peers[index].retryDelay = options.dialRetryMin
            group.raft.peerReset(peer, isConnected: false, now: now, random: random.next())
            if group.sentTo?.leader == peer, !isPlanted("newLinkNoResend") { group.sentTo = nil }
        } else {
            retryLater(index)
        }
    }

    /// Closes links that have not introduced themselves in time.
    func closeSilentLinks() {
        if links.values.allSatisfy(\.isOpen) { return }
        for link in links.values.filter({ !$0.isOpen && !$0.isClosing && $0.openedAt + Node.helloTimeout <= now.instant })
            .ordered(by: { $0.id < $1.id })
        {
            log(.warning, "closed a peer connection with \(link.address): no hello within 5 seconds")
            closeLink(link)
        }
    }

    // MARK: the handshake

    private func sayHello(_ link: PeerLink, to peer: NodeID) {
        let memory = peerPosition(peer).map { peers[$0].memory } ?? log.memory(of: peer)
        PeerHello(
            clusterID: options.clusterID, sender: id, receiver: peer, incarnation: incarnation, release: options.release,
            memory: memory,
            lastIndex: group.raft.lastIndex
        )
        .encodeFrame(into: link.output)
        listForOutput(link)
    }

    /// Why a hello is refused, in words for the operator of either side; nil when it is fine.
    func objection(to hello: PeerHello, on link: PeerLink) -> String? {
        if hello.version < PeerHello.protocolVersionMin {
            return "peer protocol version \(hello.version) is too old, \(PeerHello.protocolVersionMin) is needed: "
                + "run the same release on all nodes"
        }
        if hello.clusterID != options.clusterID {
            return "cluster id \(hello.clusterID) is not \(options.clusterID): it belongs to another cluster"
        }
        if !hello.release.agrees(with: options.release) {
            return "release \(hello.release.name) carries out other commands than release \(options.release.name), "
                + "or stores them in another way: run the same release on all nodes"
        }
        if hello.release.newest < group.machine.clusterVersion {
            return "release \(hello.release.name) knows versions of a cluster up to \(hello.release.newest), and this one has "
                + "version \(group.machine.clusterVersion) since all nodes knew it: start the newer release again"
        }
        if hello.receiver != id { return "it looks for node \(hello.receiver), this is node \(id): check the list of peers" }
        if hello.incarnation.rawValue == 0 { return "a node's first run is 1, not 0" }
        if peerPosition(hello.sender) == nil {
            if peers.isEmpty && group.raft.lastIndex > .zero && hello.lastIndex > .zero {
                return "the directory of node \(id) holds a cluster of its own: to join another one, it starts with an empty "
                    + "directory, and with the others in --peers"
            }
            return "node \(hello.sender) is not a member of this cluster; 'kvctl member add' makes it one"
        }
        if let peer = link.peer, peer != hello.sender {
            return "node \(hello.sender) answers at the address of node \(peer): check the list of peers"
        }
        return objectionToAnotherRun(hello, on: link)
    }

    /// A second process with the id of a node that lives would end that one: what it remembers would be taken for what that one forgot.
    private func objectionToAnotherRun(_ hello: PeerHello, on link: PeerLink) -> String? {
        guard let index = peerPosition(hello.sender), let known = peers[index].link.flatMap({ links[$0.rawValue] }),
            known.isOpen, known.id != link.id, peers[index].incarnation != hello.incarnation,
            now.instant - known.heardAt < Nanoseconds(Node.presenceInterval.rawValue * 2)
        else { return nil }
        return "node \(hello.sender) is here already, in run \(peers[index].incarnation) at \(known.address): "
            + "two processes have one id, unless that one ended just now"
    }

    /// Tells the other side why its hello is refused, and closes. The link stays until the driver has sent that and reports its
    /// end.
    private func refuse(_ link: PeerLink, _ objection: String) {
        // A node with a mistake in its options dials again and again: one line a minute for each mistake.
        if refusals.count >= Node.strangersMax { refusals.removeAll(keepingCapacity: true) }
        if refusals[objection].map({ now.instant - $0 >= Node.refusalLogInterval }) ?? true {
            refusals[objection] = now.instant
            log(.warning, "refused the peer at \(link.address): \(objection)")
        }
        let start = PeerFrame.begin(.refusal, group: .first, colour: .none, in: link.output)
        link.output.append(text: objection)
        PeerFrame.end(start, in: link.output)
        listForOutput(link)
        link.isClosing = true
        effects.closePeers.append(link.id)
    }

    /// The other side says why it refused this node's hello.
    private func refused(_ reason: String, on link: PeerLink) {
        if let peer = link.peer {
            // Who is inquired of may be as far behind: that is nobody's mistake.
            guard let index = peerPosition(peer) else { return }
            if peers[index].lastFailure == reason { return }
            peers[index].lastFailure = reason
        }
        log(.error, "the node at \(link.address) refused this one: \(reason)")
    }

    private func greeted(_ hello: PeerHello, on link: PeerLink) {
        if hello.clusterID == options.clusterID, hello.receiver == id, wasRemoved(hello.sender) {
            return tellRemoval(of: hello.sender, on: link)
        }
        // The answer to an inquiry from a node that has nothing to teach. Earlier releases take any frame, also a refusal, for the word
        // that their hello was heeded (`noteRun`).
        if link.isDialled, link.peer.flatMap(peerPosition) == nil { return closeLink(link) }
        if let objection = objection(to: hello, on: link) {
            return refuse(link, objection)
        }
        guard let index = peerPosition(hello.sender) else { return closeLink(link) }
        if !remembersAll(hello) { return }
        met(index)
        if let earlier = peers[index].link, earlier != link.id, let old = links[earlier.rawValue] {
            // Both have dialled: both keep the link of the same one.
            if old.isDialled && !old.isOpen && !link.isDialled && id > hello.sender { return closeLink(link) }
            // The peer opened a new link before the end of the old one was noticed here.
            closeLink(old)
        }
        link.peer = hello.sender
        link.isOpen = true
        if !link.isDialled { sayHello(link, to: hello.sender) }
        peers[index].link = link.id
        peers[index].incarnation = hello.incarnation
        peers[index].release = hello.release
        peers[index].unlinkedSince = nil
        peers[index].retryDelay = options.dialRetryMin
        peers[index].lastFailure = ""
        let proof = link.proven.map { ", proven by \($0.by.rawValue)" } ?? ""
        log(.info, "linked with node \(hello.sender), run \(hello.incarnation), at \(link.address)\(proof)")
        tellClientAddress(on: link)
        channelOpened(to: hello.sender, incarnation: hello.incarnation, on: link)
        // Ahead of any vote: whoever is elected knows the clocks of a majority.
        sayPresence(on: link)
        group.raft.peerReset(hello.sender, isConnected: true, now: now, random: random.next())
        if group.sentTo?.leader == hello.sender, !isPlanted("newLinkNoResend") { group.sentTo = nil }
    }

    // MARK: frames

    func peerBytes(_ link: PeerLinkID, _ bytes: ByteView) {
        guard let link = links[link.rawValue], !link.isClosing else { return }
        link.heardAt = now.instant
        // Its answers to the pulses may stand behind megabytes of proposals.
        if hasAskedForPulses, link.isOpen, let peer = link.peer { group.raft.noteBusy(peer, now: now) }
        if !maySpeak {
            // A hello names this run: it is not spoken before the run's start is on disk.
            if link.input.count > (link.isDialled ? 1 << 20 : PeerFrame.helloBytesMax * 4) { return closeLink(link) }
            return link.input.append(bytes)
        }
        // Frames are taken in place when no earlier piece waits.
        if link.input.isEmpty {
            let consumed = takeFrames(link, bytes)
            if links[link.id.rawValue] != nil { link.input.append(bytes.dropFirst(consumed)) }
        } else {
            link.input.append(bytes)
            let consumed = takeFrames(link, link.input.view)
            if links[link.id.rawValue] != nil {
                link.input.consume(consumed)
                if link.input.isEmpty { link.input.removeAll(keeping: link.isOpen ? 1 << 20 : 1 << 16) }
            }
        }
        noteSignOfLife(link)
    }

    /// A large frame from the leader holds up its heartbeats for as long as it takes. Its bytes are as good a sign that the
    /// leader lives, so a piece of a frame counts as a heartbeat that says nothing else. That only delays an election; and the
    /// answer to it keeps the leader from giving up because nobody answers (thesis, section 6.2).
    private func noteSignOfLife(_ link: PeerLink) {
        // Of a long frame: short ones also come from a node that leads no more, and would keep its followers from electing another.
        guard link.input.count > 1024, link.isOpen, let peer = link.peer, peer == group.raft.leader,
            now.instant - link.signOfLifeAt >= options.raft.heartbeatInterval
        else { return }
        link.signOfLifeAt = now.instant
        let heartbeat = Message(
            from: peer, to: id, term: group.raft.term, body: .heartbeat(.init(commitIndex: .zero, readRound: 0)))
        group.raft.receive(heartbeat, now: now, random: random.next())
    }

    /// Takes what came on links before this node could speak.
    func resumeLinks() {
        for link in links.values.ordered(by: { $0.id < $1.id }) where !link.input.isEmpty { peerBytes(link.id, .empty) }
    }

    /// Takes whole frames from the front of `input`; returns the bytes taken.
    private func takeFrames(_ link: PeerLink, _ input: ByteView) -> Int {
        var offset = 0
        while links[link.id.rawValue] != nil && !link.isClosing {
            let limit = link.isOpen ? PeerFrame.payloadBytesMax : PeerFrame.helloBytesMax
            var consumed = 0
            do throws(PeerFrame.DecodingError) {
                guard let frame = try PeerFrame.decode(input.dropFirst(offset), payloadLimit: limit, consumed: &consumed)
                else { break }
                if !link.isOpen, frame.type == .hello, let hello = PeerHello(payload: frame.payload) {
                    if let proven = link.proven, proven.node != hello.sender {
                        refuse(link, "it says hello as node \(hello.sender), and has proven to be node \(proven.node)")
                        break
                    }
                    admitNewcomer(hello, on: link)
                    if notesRun(before: hello, on: link) { return offset }
                }
                offset += consumed
                statistics.peerFramesIn += 1
                take(frame, on: link)
            } catch {
                if !link.isOpen && PeerAdmission.beginsTLS(input) == true {
                    refuse(link, PeerAdmission.lacksTLS)
                    break
                }
                log(.warning, "closed the link with \(link.address): \(error)")
                closeLink(link)
            }
        }
        return offset
    }

    private func take(_ frame: PeerFrame, on link: PeerLink) {
        guard link.isOpen, let peer = link.peer else {
            switch frame.type {
            case .hello:
                if let hello = PeerHello(payload: frame.payload) { return greeted(hello, on: link) }
                log(.warning, "closed the peer connection with \(link.address): its hello is malformed")
            case .challenge:
                return refuse(link, PeerAdmission.lacksSecret)
            case .refusal:
                refused(frame.payload.text, on: link)
            case .removal:
                return toldOfRemoval(frame.payload, on: link)
            default:
                log(.warning, "closed the peer connection with \(link.address): it did not say hello first")
            }
            return closeLink(link)
        }
        // Who answers a hello so has not looked at what is remembered of it.
        if frame.type == .refusal {
            refused(frame.payload.text, on: link)
            return closeLink(link)
        }
        if !link.hasSpoken && frame.type != .removal {
            link.hasSpoken = true
            noteRun(of: peer)
        }
        if frame.type.isCounted && !admits(frame, from: peer, on: link) { return }
        switch frame.type {
        case .raft where frame.group == group.id:
            guard var message = MessageCodec.decode(frame.payload, from: peer, to: id) else {
                log(.warning, "closed the link with node \(peer): a Raft message is malformed")
                return closeLink(link)
            }
            notePromise(message)
            if group.resync != nil { group.limitBacklog(&message) }
            group.raft.receive(message, now: now, random: random.next())
        case .removal: toldOfRemoval(frame.payload, on: link)
        case .pulse: takePulse(frame.payload, from: peer, on: link)
        case .presence:
            takePresence(frame.payload, from: peer, on: link)
        case .proposals where frame.group == group.id:
            group.takeProposals(frame.payload, from: peer, on: link)
        case .keyUsage where frame.group == group.id: takeReads(frame.payload, from: peer, on: link)
        case .clientAddress: takeClientAddress(frame.payload, from: peer)
        case .message where frame.group == group.id: takeVolatileMessage(frame.payload, from: peer, on: link)
        case .snapshot where frame.group == group.id:
            takeSnapshotMessage(frame.payload, from: peer)
        case .stateFileRequest where frame.group == group.id:
            group.takeStateFileRequest(frame.payload, from: peer, on: link)
        case .stateFilePiece where frame.group == group.id:
            group.takeStateFilePiece(frame.payload, from: peer, on: link)
        default:
            log(
                .warning,
                "closed the link with node \(peer): a frame of type \(frame.type) for group \(frame.group) is out of place")
            closeLink(link)
        }
    }

    /// The open link to `peer`, or nil.
    func openLink(to peer: NodeID) -> PeerLink? {
        guard let index = peerPosition(peer), let id = peers[index].link, let link = links[id.rawValue], link.isOpen
        else { return nil }
        return link
    }

    func listForOutput(_ link: PeerLink) {
        if link.isListedForOutput { return }
        link.isListedForOutput = true
        effects.peerOutput.append(link.id)
    }

    /// Puts a Raft message on its link. Without one it is lost, which Raft is made for.
    func send(_ message: Message) {
        guard let link = openLink(to: message.to) else { return }
        if link.output.count > options.limits.peerOutputBytesMax {
            log(.warning, "closed the link to node \(message.to): \(link.output.count) bytes wait to be sent, over the limit")
            return closeLink(link)
        }
        let start = beginFrame(.raft, to: message.to, on: link)
        MessageCodec.encode(message, into: link.output)
        endFrame(start, on: link)
    }
}
