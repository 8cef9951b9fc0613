import Base
import Posix

/// The encryption and authentication that a node requires, and the files for them.
package struct SecurityOptions: Sendable {
    /// Whether a port uses TLS, or the peer secret.
    package enum Mode: String, CaseIterable, Sendable {
        case off
        /// Accepts connections with and without it, detected from the first bytes. Outgoing connections use it.
        case optional
        case required
        /// Required, and clients must present a certificate.
        case mutual
    }

    package let cluster: ClusterID
    package let node: NodeID
    package var clientTLS = Mode.off
    package var webTLS = Mode.off
    package var peerTLS = Mode.off
    /// Whether peer links without TLS authenticate with the shared secret.
    package var peerSecret = Mode.off
    /// The TLS files for the client and HTTP ports.
    package var files: TLSFiles?
    package var peerFiles: TLSFiles?
    package var secretPath: String?

    /// Handshake timeout for clients. It is long because, when thousands connect at once, the last one waits for all the others.
    var clientHandshakeTime = Nanoseconds.milliseconds(60_000)
    /// Timeout of a handshake on the HTTP port, and of each step of one between nodes.
    var handshakeTime = Nanoseconds.milliseconds(5_000)
    /// How long a dialling node waits for the first answer, if its own message has not arrived or the name has other addresses.
    var dialledHandshakeTime = Nanoseconds.milliseconds(1_000)
    /// How long a rejected dial to another shard lasts. Hundreds of nodes with a bad certificate would otherwise take all CPU time.
    var rejectionPause: Nanoseconds = .milliseconds(1_000)
    /// The most bytes received before a handshake completes.
    var handshakeBytesMax = 64 << 10
    /// The most concurrent handshakes on the peer port, besides one for each known node. On other ports they count as connections.
    var peerHandshakesMax = 32
    /// Approximate time per turn for the TLS handshakes of clients, and again for those of nodes. A thousand at once must not
    /// delay the leader's heartbeats.
    var turnHandshakeTime = Nanoseconds.milliseconds(2)
    /// The most bytes encrypted for one connection in one turn, for the same reason.
    var sendBytesMax = 1 << 20

    /// Options with everything off.
    package init(cluster: ClusterID, node: NodeID) {
        self.cluster = cluster
        self.node = node
    }

    var authenticatesPeers: Bool { peerTLS != .off || peerSecret != .off }

    func tls(on purpose: SocketPurpose) -> Mode {
        switch purpose {
        case Purpose.clients, Purpose.clusterClients, Purpose.sentinelClients: clientTLS
        case Purpose.web: webTLS
        case Purpose.peers: peerTLS
        default: .off
        }
    }
}
