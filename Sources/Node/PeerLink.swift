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
    var signOfLifeAt = Instant(nanoseconds: 0)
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

/// What a node knows of another member.
struct PeerState {
    let id: NodeID
    /// Empty until the log says it, of a node that came while this one was away.
    var address: String
    /// The link in use, open or in its handshake.
    var link: PeerLinkID?
    var isDialling = false
    /// When to dial (again).
    var dialAt: Instant
    var retryDelay: Nanoseconds
    /// The run of the peer that was heard last.
    var incarnation = Incarnation(0)
    /// What it runs, when it has said so.
    var release: Release?
    /// What it promised.
    var memory: PeerMemory
    /// With whom it has said that it has links.
    var reaches: [NodeID] = []
    /// What it has said of its disk.
    var room = DiskRoom()
    /// How it is, as it has said.
    var vitals: Vitals?
    /// What was committed here when they came: what is committed later is no lag of theirs.
    var commitAtVitals = LogIndex.zero
    /// What its wall clock showed last.
    var clock: ClusterClock.Reading?
    /// It was heard in this run.
    var wasMet = false
    /// Where it takes clients, when it has said so.
    var clientAddress: ClientAddress?
    /// Since when there is no open link with it; nil while there is one.
    var unlinkedSince: Instant?
    /// When this node last said in the log that it is absent (`Group+AbsentNodes`).
    var toldAbsentAt = Instant(nanoseconds: 0)
    /// What the last failure said, so that the same line is not logged at every try.
    var lastFailure = ""
}
