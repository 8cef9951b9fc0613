import Base
import Consensus
import Storage

/// This node's state for another member.
final class Peer {
    let id: NodeID
    /// Its peer address. If the member was added while this node was down, this is empty until the log provides it.
    var address: String

    // The connection (`PeerTransport`).
    /// The link in use, open or in its handshake.
    var link: PeerLinkID?
    var isDialling: Bool = false
    /// It was refused for its outdated directory, so this node dials it even if it has the larger id.
    var awaitsDial: Bool = false
    var dialAt: Instant
    var retryDelay: Nanoseconds
    /// Nil while there is an open link.
    var unlinkedSince: Instant?
    /// The last failure that was logged, so that each retry does not log it again.
    var lastFailure: String = ""

    // From its hello (`Handshake`, `RejoinGuard`).
    var incarnation: Incarnation = Incarnation(0)
    var release: Release?
    var clientAddress: ClientAddress?
    var listeners: ListenerAddresses = ListenerAddresses()
    /// Its last known incarnation, votes and acknowledgements.
    var knownState: KnownPeerState
    /// Whether this incarnation has completed a handshake with it.
    var hasCompletedHandshake: Bool = false

    // From its keepalives (`Keepalives`).
    /// The nodes that it has links to.
    var connectedTo: [NodeID] = []
    var shardConnectivity: ShardConnectivity?
    var diskSpace: DiskSpaceReport = DiskSpaceReport()
    var health: NodeHealth?
    /// This node's commit index when `health` arrived. Later commits don't count as its lag.
    var commitAtHealthReport: LogIndex = .zero
    var clock: ClusterClock.Reading?
    /// The latest round trips, from keepalives or from `ShardProfiling`. Work on either side only lengthens one, so the shortest counts.
    private(set) var roundTrips: [Nanoseconds] = []
    static let roundTripsKept: Int = 3

    /// Its last report, with the link and the time at which it arrived (`HealthExchange`). Most are never read, so it is not parsed.
    var report: (link: PeerLinkID, at: Instant, text: [UInt8])?

    init(id: NodeID, address: String, knownState: KnownPeerState, now: Instant, retryDelay: Nanoseconds) {
        self.id = id
        self.address = address
        self.knownState = knownState
        self.retryDelay = retryDelay
        dialAt = now
        unlinkedSince = now
    }

    func noteRoundTrip(_ sample: Nanoseconds) {
        if roundTrips.count == Peer.roundTripsKept { roundTrips.removeFirst() }
        roundTrips.append(sample)
    }

    /// Takes the payload of a `clientAddress` frame.
    func setClientAddress(_ payload: ByteView) {
        clientAddress = payload.count > ClientAddress.hostBytesMax + 8 ? nil : ClientAddress(text: payload.text)
    }
}
