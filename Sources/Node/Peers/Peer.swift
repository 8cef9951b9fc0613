import Base
import Consensus
import Storage

/// What a node knows about another member.
final class Peer {
    let id: NodeID
    /// Its peer address. Empty until the log names it, if the member was added while this node was away.
    var address: String

    // The connection (`PeerTransport`).
    /// The link in use, open or in its handshake.
    var link: PeerLinkID?
    var isDialling: Bool = false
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
    var memory: PeerMemory
    /// Whether this incarnation has completed a handshake with it.
    var wasMet: Bool = false

    // From its keepalives (`Keepalives`).
    /// The nodes that it has links to.
    var connectedTo: [NodeID] = []
    var diskSpace: DiskSpaceReport = DiskSpaceReport()
    var vitals: Vitals?
    /// This node's commit index when `vitals` arrived. Later commits don't count as its lag.
    var commitAtVitals: LogIndex = .zero
    var clock: ClusterClock.Reading?

    init(id: NodeID, address: String, memory: PeerMemory, now: Instant, retryDelay: Nanoseconds) {
        self.id = id
        self.address = address
        self.memory = memory
        self.retryDelay = retryDelay
        dialAt = now
        unlinkedSince = now
    }
}
