import Base
import Consensus
import Database

/// A frame that the driver sends repeatedly on these links, between whole frames, until a turn that runs a script ends.
package struct BusyKeepaliveRequest: Sendable {
    package var frame: [UInt8]
    package var links: [PeerLinkID]

    package init(frame: [UInt8], links: [PeerLinkID]) { (self.frame, self.links) = (frame, links) }
}

/// Keeps peers from timing out during a long turn. A script can pause between instructions, but not within the compiler, a
/// library function or a command. Meanwhile the driver tells the peers that this node is alive (docs/decisions/0057-pulses.md).
/// The payload is:
///
///     UInt64 term | UInt8 1 from the leader, else 0
final class BusyKeepalive: NodeComponent {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    /// The driver's callback, if it can send busy keepalives.
    var begin: ((BusyKeepaliveRequest) -> Void)?
    private var mayStart: Bool = false
    /// The last turn started busy keepalives, so it may have been long.
    private var wasStarted: Bool = false

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica) {
        self.context = context
        self.transport = transport
        self.replica = replica
    }

    func prepareTurn() { (mayStart, wasStarted) = (true, false) }
    func finishTurn() { mayStart = false }

    func startOncePerTurn() {
        guard mayStart else { return }
        mayStart = false
        guard let begin, context.lifecycle.isActive, replica.clusterVersion >= .scriptQuotas else { return }
        wasStarted = true
        let frame = ByteBuffer(capacity: 64)
        let start: Int = PeerFrame.begin(.busyKeepalive, group: replica.id, colour: .none, in: frame)
        frame.append(integer: replica.raft.term.rawValue)
        frame.append(byte: replica.raft.role == .leader ? 1 : 0)
        PeerFrame.end(start, in: frame)
        begin(
            BusyKeepaliveRequest(
                frame: frame.view.array, links: transport.links.values.filter { $0.isOpen && $0.hasSentFrame }.map(\.id)))
    }

    /// After a long turn, any input from a peer counts as a Raft response: the real responses may be queued after megabytes of
    /// proposals.
    func noteInput(on link: PeerLink) {
        if wasStarted, link.isOpen, let peer = link.peer { replica.noteBusy(peer) }
    }

    /// Handles a busy keepalive. One from the leader counts as a heartbeat; one from a follower keeps the leader from stepping
    /// down.
    func take(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let term = reader.integer(UInt64.self), let leads = reader.integer(UInt8.self) else {
            return transport.close(link, because: "a busy keepalive is malformed")
        }
        guard term == replica.raft.term.rawValue, replica.raft.leader == (leads == 1 ? peer : context.id) else { return }
        if leads == 1 { replica.receiveHeartbeat(from: peer) } else { replica.noteBusy(peer) }
    }
}
