import Base
import Posix

/// What a node demands of those who connect, and the files that it needs for that.
package struct SecurityOptions: Sendable {
    /// Whether something is spoken on a port.
    package enum Mode: String, CaseIterable, Sendable {
        case off
        /// With and without, told apart by the first bytes. Nodes are dialled with it.
        case optional
        case required
        /// Required, and clients show a certificate.
        case mutual
    }

    package let cluster: ClusterID
    package let node: NodeID
    package var clientTLS = Mode.off
    package var webTLS = Mode.off
    package var peerTLS = Mode.off
    /// For links without TLS.
    package var peerSecret = Mode.off
    /// For clients and HTTP.
    package var files: TLSFiles?
    package var peerFiles: TLSFiles?
    package var secretPath: String?

    /// How long a client's handshake may take. When thousands connect at once, the last one waits for all others, here and in its own process.
    var clientHandshakeTime = Nanoseconds.milliseconds(60_000)
    /// That of a connection to another port.
    var handshakeTime = Nanoseconds.milliseconds(5_000)
    /// That of a dialled one: it leaves some of `ServerOptions.dialTime` for a name's other addresses.
    var dialledHandshakeTime = Nanoseconds.milliseconds(1_000)
    /// Bytes that may come before a handshake is done.
    var handshakeBytesMax = 64 << 10
    /// Handshakes on the peer port at a time. (On other ports they count as connections.)
    var peerHandshakesMax = 32
    /// What a turn spends on handshakes of clients, about: a thousand at once must not cost a leader its heartbeats.
    var turnHandshakeTime = Nanoseconds.milliseconds(2)
    /// Bytes encrypted for one connection at a time, for the same reason.
    var sendBytesMax = 1 << 20

    /// Nothing is demanded.
    package init(cluster: ClusterID, node: NodeID) {
        self.cluster = cluster
        self.node = node
    }

    var guardsPeers: Bool { peerTLS != .off || peerSecret != .off }

    func tls(on purpose: SocketPurpose) -> Mode {
        switch purpose {
        case Purpose.clients: clientTLS
        case Purpose.web: webTLS
        case Purpose.peers: peerTLS
        default: .off
        }
    }
}
