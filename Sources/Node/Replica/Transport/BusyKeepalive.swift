import Base
import Consensus
import Database

/// A frame that the driver sends repeatedly on these links, between whole frames, while commands keep the node busy.
package struct BusyKeepaliveRequest: Sendable {
    package var frame: [UInt8]
    package var links: [PeerLinkID]
    /// The first so many links are within the shard. The others may be hundreds and time out later, so they get fewer frames.
    package var ownShardCount: Int
    /// Added to the driver's time limit, because a command such as KEYS takes longer with more data.
    package var extraTime: Nanoseconds = Nanoseconds(0)

    package init(frame: [UInt8], links: [PeerLinkID]) {
        self.frame = frame
        self.links = links
        ownShardCount = links.count
    }
}

/// Keeps peers from timing out during a long turn. A command can't pause, nor can a script within the compiler or a
/// library function. Meanwhile the driver tells the peers that this node is alive (docs/decisions/0057-pulses.md).
/// The payload is:
///
///     UInt64 term | UInt8 1 from the leader, else 0
final class BusyKeepalive: NodeComponent {
    /// For `BusyKeepaliveRequest.extraTime`: 10 s per GB.
    private static let nanosecondsPerByte: UInt64 = 10

    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let otherShards: ShardLinks
    /// The driver's callbacks, if it can send busy keepalives. `end` returns whether it has sent any.
    var begin: ((BusyKeepaliveRequest) -> Void)?
    var end: (() -> Bool)?
    /// The calls of `enter` that have no `leave` yet.
    private var depth: Int = 0
    private var hasBegun: Bool = false
    private var mayStart: Bool = false
    private var lastsForTurn: Bool = false
    /// The driver has sent busy keepalives since the last turn began to end.
    private var wasLong: Bool = false
    /// Nearly every turn passes it on, so it is built again only when it changes.
    private var request: BusyKeepaliveRequest = BusyKeepaliveRequest(frame: [], links: [])
    private var builtFor: (term: Term, leads: Bool, until: Instant) = (.zero, false, Instant(nanoseconds: 0))

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, otherShards: ShardLinks) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.otherShards = otherShards
    }

    func prepareTurn() {
        mayStart = true
        wasLong = false
    }

    func finishTurn() {
        mayStart = false
        if exchange(&lastsForTurn, with: false) { leave() }
    }

    /// Covers the rest of the turn. It is for scripts, which are also compiled outside commands.
    func startOncePerTurn() {
        guard mayStart else { return }
        mayStart = false
        lastsForTurn = true
        enter()
    }

    /// Call before executing commands, and `leave` afterwards. A node that hangs anywhere else falls silent at once.
    func enter() {
        depth += 1
        guard depth == 1, let begin, linkCount != 0, context.lifecycle.isActive else { return }
        if !isRequestCurrent { buildRequest() }
        hasBegun = true
        begin(request)
    }

    func leave() {
        depth -= 1
        if depth == 0, exchange(&hasBegun, with: false), end?() == true { wasLong = true }
    }

    private var linkCount: Int { transport.links.values.count &+ otherShards.transport.links.values.count }

    /// Links to other shards are not compared. A new one is added when the request expires.
    private var isRequestCurrent: Bool {
        var count: Int = 0
        for link in transport.links.values where link.isOpen && link.hasSentFrame {
            if count == request.ownShardCount || request.links[count] != link.id { return false }
            count += 1
        }
        return count == request.ownShardCount && builtFor.term == replica.raft.term
            && builtFor.leads == (replica.raft.role == .leader) && context.now.instant < builtFor.until
    }

    private func buildRequest() {
        builtFor = (replica.raft.term, replica.raft.role == .leader, context.now.instant + Keepalives.interval)
        let frame: ByteBuffer = ByteBuffer(capacity: 64)
        let start: Int = PeerFrame.begin(.busyKeepalive, group: replica.id, colour: .none, in: frame)
        frame.append(integer: builtFor.term.rawValue)
        frame.append(byte: builtFor.leads ? 1 : 0)
        PeerFrame.end(start, in: frame)
        request.frame = frame.view.array
        request.links = transport.links.values.filter { $0.isOpen && $0.hasSentFrame }.map(\.id)
        addLinksToOtherShards()
        request.extraTime = Nanoseconds(UInt64(replica.machine.dataBytes) * BusyKeepalive.nanosecondsPerByte)
    }

    @inline(never)
    private func addLinksToOtherShards() {
        request.ownShardCount = request.links.count
        for shard in otherShards.shards {
            // A status shows that the node has this one's hello, which a keepalive must not pass.
            for node in shard.nodes where node.status != nil {
                if let link = node.link { request.links.append(link.id) }
            }
        }
    }

    /// After a long turn, any input from a peer counts as a Raft response: the real responses may be queued after megabytes of
    /// proposals.
    func noteInput(on link: PeerLink) {
        if wasLong, link.isOpen, let peer = link.peer { replica.noteBusy(peer) }
    }

    /// Handles a busy keepalive. One from the leader counts as a heartbeat; one from a follower keeps the leader from stepping
    /// down.
    func take(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let term = reader.integer(UInt64.self), let leads = reader.integer(UInt8.self) else {
            return transport.close(link, malformed: "busy keepalive")
        }
        guard term == replica.raft.term.rawValue, replica.raft.leader == (leads == 1 ? peer : context.id) else { return }
        if leads == 1 { replica.receiveHeartbeat(from: peer) } else { replica.noteBusy(peer) }
    }
}
