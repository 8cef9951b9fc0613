import Base
import Consensus
import Database

/// Signs of life on every link, whoever leads.
///
/// TCP waits ever longer between its attempts to deliver, so after a minute without a network a link stays silent for most of another one,
/// though the network is back. Nobody but the nodes can tell that from a link on which there is nothing to say. So each side says
/// something a few times in an election timeout, and closes a link on which nothing came for two of them; the dialling side opens a new one.
extension Node {
    /// A link on which nothing came for this long is closed.
    var silenceMax: Nanoseconds { max(.milliseconds(1000), Nanoseconds(options.raft.electionTimeoutMax.rawValue * 2)) }
    /// How often a node says on each link that it is there: the same on all nodes, whatever their election timeouts.
    static let presenceInterval = Nanoseconds.milliseconds(250)

    /// Says that this node is there, and closes links on which nobody else does.
    func keepLinksAlive() {
        guard links.values.contains(where: \.isOpen) else {
            presenceAt = .never
            if clock.voters.quorum != group.raft.configuration.majority { compareClocks() }
            return
        }
        if presenceAt == .never { presenceAt = now.instant }
        guard presenceAt <= now.instant else { return }
        // A node that stood still itself heard nothing meanwhile.
        let stoodStill = now.instant - presenceAt > Node.presenceInterval
        presenceAt = now.instant + Node.presenceInterval
        // What the others promised must be known after a power loss of all nodes, too.
        for index in peers.indices { keepMemory(index) }
        compareClocks()
        countAnswered()
        recentTimes.turn(now.instant)
        let vitals = group.machine.clusterVersion >= .third ? self.vitals : nil
        for link in links.values.filter(\.isOpen).ordered(by: { $0.id < $1.id }) {
            if stoodStill { link.heardAt = now.instant }
            if let peer = link.peer, now.instant - link.heardAt > group.silenceMax(of: peer) {
                log(
                    .warning,
                    "closed the link with node \(peer): nothing came for \((now.instant - link.heardAt).rawValue / 1_000_000) ms")
                closeLink(link)
                if let position = peerPosition(peer) { peers[position].unlinkedSince = link.heardAt }
            } else {
                sayPresence(on: link, vitals)
            }
        }
        leadFromTheMiddle()
        group.raiseVersion()
        group.requestDigests()
        group.lookAfterWaiting()
    }

    /// Says what room there is, who is reached, what the clock shows, and of a leader how far its own disk is, so that the others remember it (`PeerMemory`).
    func sayPresence(on link: PeerLink, _ vitals: Vitals? = nil) {
        let raft = group.raft
        let start = PeerFrame.begin(.presence, group: .first, colour: .none, in: link.output)
        link.output.append(integer: raft.term.rawValue)
        link.output.append(integer: raft.role == .leader ? raft.durableIndex.rawValue : 0)
        room.encode(into: link.output)
        encodeReach(into: link.output)
        encodeClock(on: link)
        if let vitals { vitals.encode(into: link.output) }
        PeerFrame.end(start, in: link.output)
        listForOutput(link)
    }

    func takePresence(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let term = reader.integer(UInt64.self), let index = reader.integer(UInt64.self), term <= 1 << 62, index <= 1 << 62,
            let position = peerPosition(peer)
        else {
            log(.warning, "closed the link with node \(peer): a sign of life is malformed")
            return closeLink(link)
        }
        if index > 0 { peers[position].memory.has(through: LogIndex(index), in: Term(term)) }
        if let room = DiskRoom(&reader), room != peers[position].room {
            peers[position].room = room
            judgeRoom()
        }
        if let nodes = Node.reach(&reader) { peers[position].reaches = nodes }
        takeClock(&reader, of: position, on: link)
        if let vitals = Vitals(&reader) {
            peers[position].vitals = vitals
            peers[position].commitAtVitals = group.raft.commitIndex
        }
    }
}
