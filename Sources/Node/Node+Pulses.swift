import Base
import Consensus
import Database

/// What a driver repeats on links, between whole frames, for as long as a turn with scripts does not end.
package struct Pulse: Sendable {
    package var frame: [UInt8]
    package var links: [PeerLinkID]

    package init(frame: [UInt8], links: [PeerLinkID]) { (self.frame, self.links) = (frame, links) }
}

/// A script pauses between instructions, but not within the compiler, a library function or a command. Meanwhile the driver tells the others that this node
/// lives (docs/decisions/0057-pulses.md).
///
///     UInt64 term | UInt8 1 from its leader, else 0
extension Node {
    func askForPulses() {
        mayAskForPulses = false
        guard let beginPulses, maySpeak, group.machine.clusterVersion >= .third else { return }
        hasAskedForPulses = true
        let frame = ByteBuffer(capacity: 64)
        let start = PeerFrame.begin(.pulse, group: group.id, colour: .none, in: frame)
        frame.append(integer: group.raft.term.rawValue)
        frame.append(byte: group.raft.role == .leader ? 1 : 0)
        PeerFrame.end(start, in: frame)
        beginPulses(Pulse(frame: frame.view.array, links: links.values.filter { $0.isOpen && $0.hasSpoken }.map(\.id)))
    }

    /// The leader's counts as a heartbeat that commits nothing; a follower's keeps the leader from stepping down.
    func takePulse(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let term = reader.integer(UInt64.self), let leads = reader.integer(UInt8.self) else {
            log(.warning, "closed the link with node \(peer): a pulse is malformed")
            return closeLink(link)
        }
        guard term == group.raft.term.rawValue, group.raft.leader == (leads == 1 ? peer : id) else { return }
        if leads != 1 { return group.raft.noteBusy(peer, now: now) }
        let body = Message.Body.heartbeat(.init(commitIndex: .zero, readRound: 0))
        group.raft.receive(Message(from: peer, to: id, term: group.raft.term, body: body), now: now, random: random.next())
    }
}
