import Base
import Storage

/// One connection to another node. It carries two channels, one in each direction; a reconnection makes a new link.
final class PeerLink {
    let id: PeerLinkID
    /// Whether this node dialled.
    let isDialled: Bool
    /// The remote address, for log messages.
    let address: String
    let openedAt: Instant
    /// Bytes that are not yet a whole frame.
    let input = ByteBuffer(capacity: 4096)
    /// Unsent frames. The driver consumes them.
    let output: PeerOutput = PeerOutput()
    /// The other side, known for a dialled link at once and for an accepted one after its hello.
    var peer: NodeID?
    /// The peer's authenticated identity, if authentication is enabled. Its hello must name the same node.
    var authenticatedPeer: (node: NodeID, by: PeerProof)?
    /// Whether the peer's hello was accepted. No other frame is accepted before that.
    var isOpen = false
    var isListedForOutput = false
    /// When a partly received frame last counted as a heartbeat.
    var partialFrameHeartbeatAt = Instant(nanoseconds: 0)
    /// When bytes last arrived.
    var heardAt: Instant
    /// Between shards: what this node has asked for in its hello.
    var statusPeriod: StatusPeriod = .everyRound
    /// The peer's monotonic time in its last keepalive, and when that keepalive arrived.
    var peerInstant: (reported: Instant, heardAt: Instant)?
    /// The peer has sent a frame after its hello.
    var hasSentFrame = false
    /// The peer was refused. Nothing more is read, and the driver closes the link after sending the reason.
    var isClosing = false

    init(id: PeerLinkID, isDialled: Bool, address: String, peer: NodeID?, openedAt: Instant) {
        self.id = id
        self.isDialled = isDialled
        self.address = address
        self.peer = peer
        self.openedAt = openedAt
        heardAt = openedAt
    }
}
