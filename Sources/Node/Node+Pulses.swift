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
        let frame = ByteBuffer(capacity: 64)
        let start = PeerFrame.begin(.pulse, group: group.id, colour: .none, in: frame)
        frame.append(integer: group.raft.term.rawValue)
        frame.append(byte: group.raft.role == .leader ? 1 : 0)
        PeerFrame.end(start, in: frame)
        // A pulse overtakes what this turn has for the link; who has spoken on it has had the hello.
        beginPulses(Pulse(frame: frame.view.array, links: links.values.filter { $0.isOpen && $0.hasSpoken }.map(\.id)))
    }

    /// Counts as a heartbeat, or the answer to one, that commits nothing and confirms no read: it only delays an election.
    func takePulse(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let term = reader.integer(UInt64.self), let leads = reader.integer(UInt8.self) else {
            log(.warning, "closed the link with node \(peer): a pulse is malformed")
            return closeLink(link)
        }
        guard term == group.raft.term.rawValue, group.raft.leader == (leads == 1 ? peer : id) else { return }
        let body: Message.Body =
            leads == 1 ? .heartbeat(.init(commitIndex: .zero, readRound: 0)) : .heartbeatResponse(readRound: 0)
        group.raft.receive(Message(from: peer, to: id, term: group.raft.term, body: body), now: now, random: random.next())
    }
}
