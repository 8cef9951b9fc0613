import Base
import Storage

/// One connection to another node: two channels, one in each direction, of one incarnation of the connection.
final class PeerLink {
    let id: PeerLinkID
    /// Whether this node dialled.
    let isDialled: Bool
    /// Where it leads or came from, for the operator.
    let address: String
    let openedAt: Instant
    /// Bytes that are not yet a whole frame.
    let input = ByteBuffer(capacity: 4096)
    /// Frames on their way out. The driver consumes from it.
    let output = ByteBuffer(capacity: 1 << 16)
    /// The other side, known for a dialled link at once and for an accepted one after its hello.
    var peer: NodeID?
    /// Who the other side has proven to be, where that is demanded: its hello has to say the same.
    var proven: (node: NodeID, by: PeerProof)?
    /// Whether the other side's hello was accepted: nothing else is believed before.
    var isOpen = false
    var isListedForOutput = false
    /// When a piece of a frame last counted as a heartbeat.
    var partialFrameHeartbeatAt = Instant(nanoseconds: 0)
    /// When bytes came last.
    var heardAt: Instant
    /// What the other side's monotonic clock showed in its last sign of life, and when that came.
    var peerInstant: (told: Instant, heardAt: Instant)?
    /// The other side has said more than hello.
    var hasSpoken = false
    /// Refused: nothing more is read, and the driver closes it when it has sent why.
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
