import Base

/// How a peer proved that it belongs to the cluster.
package enum PeerProof: String, Sendable {
    case certificate, secret
}

/// The authentication handshake between two nodes, which precedes their hellos. A driver runs it, and reports the link to the
/// node when it has succeeded.
///
///     dialler                        acceptor
///     challenge (node, nonce)  -->
///                              <--   challenge (node, nonce)
///     proof                    -->
///                              <--   proof
///
/// With a shared secret, a proof is an HMAC of the sender's role, the cluster id and both challenges, so it can't be replayed on
/// another connection or in the other direction. The dialler sends its proof first, so that an attacker who merely connects gets
/// nothing to guess the secret from. With TLS, the certificate must name the node in the challenge, and a proof is empty: it only
/// says that the sender has accepted the certificate.
package struct PeerAdmission {
    /// What the peer is authenticated with.
    package enum Evidence {
        /// This node signs with the first secret and accepts any of them.
        case secrets([[UInt8]])
        /// The URIs in the peer's certificate, which TLS has verified.
        case certificate(names: [String])
    }

    /// Why the handshake failed.
    package enum Failure: Error, Equatable {
        /// This node rejects the peer. The reason is also sent to the peer.
        case rejected(String)
        /// The peer rejected this node.
        case refused(String)
    }

    /// Random bytes of a challenge.
    package static let nonceBytes = 32
    /// Reasons for refusing a dialler that uses a kind of authentication that this node is not configured for.
    package static let lacksTLS = "the node that was dialled has no TLS between nodes (--peer-tls)"
    package static let lacksSecret = "the node that was dialled has no secret (--peer-secret-file)"

    /// The peer, once it is authenticated.
    package private(set) var peer: NodeID?
    private let cluster: ClusterID
    private let dialled: NodeID?
    private let evidence: Evidence
    private let ownChallenge: [UInt8]
    private var other: (node: NodeID, challenge: [UInt8])?

    /// Starts the handshake. A dialler writes its first frame to `output`.
    ///
    /// - Parameter dialled: the node that this node dialled; nil if this node accepted the connection.
    package init(cluster: ClusterID, node: NodeID, dialled: NodeID?, evidence: Evidence, nonce: [UInt8], output: ByteBuffer) {
        check(nonce.count == PeerAdmission.nonceBytes, "a challenge's nonce has its fixed size")
        self.cluster = cluster
        self.dialled = dialled
        self.evidence = evidence
        ownChallenge = withUnsafeBytes(of: node.rawValue.littleEndian) { [UInt8]($0) } + nonce
        if dialled != nil { PeerAdmission.write(.challenge, ownChallenge, to: output) }
    }

    /// The URI by which a certificate names a node.
    package static func certificateName(cluster: ClusterID, node: NodeID) -> String { "coracle://\(cluster)/\(node)" }

    /// Whether a connection starts with this handshake; nil until enough bytes have arrived.
    package static func begins(_ input: ByteView) -> Bool? {
        input.count < PeerFrame.headerBytes ? nil : input[8] == PeerFrameType.challenge.rawValue
    }

    /// Whether a connection starts with a TLS handshake record; nil until enough bytes have arrived. No command, HTTP request or
    /// first frame starts with those bytes.
    package static func beginsTLS(_ input: ByteView) -> Bool? {
        if !input.isEmpty && input[0] != 0x16 { return false }
        return input.count < 2 ? nil : input[1] == 0x03
    }

    /// Appends a refusal, which nodes of all releases log.
    package static func refuse(_ reason: String, to output: ByteBuffer) { write(.refusal, Array(reason.utf8), to: output) }

    /// Consumes the handshake's frames from `input` and answers them. Bytes after the peer's proof stay in `input`.
    package mutating func receive(_ input: ByteBuffer, output: ByteBuffer) throws(Failure) {
        while peer == nil {
            var consumed = 0
            let frame: PeerFrame?
            do throws(PeerFrame.DecodingError) {
                frame = try PeerFrame.decode(input.view, payloadLimit: PeerFrame.helloBytesMax, consumed: &consumed)
            } catch { throw .rejected(error.description) }
            guard let frame else { return }
            if frame.type == .refusal {
                throw .refused(String(decoding: frame.payload.array.map { $0 < 0x20 || $0 > 0x7E ? 0x3F : $0 }, as: UTF8.self))
            } else if frame.type == .challenge, other == nil, frame.payload.count == ownChallenge.count {
                try receiveChallenge(frame.payload, output: output)
            } else if frame.type == .proof, let other {
                try requireProof(frame.payload.array, for: other.challenge)
                if dialled == nil { prove(for: other.challenge, to: output) }
                peer = other.node
            } else {
                throw .rejected("a frame of type \(frame.type) is unexpected before the peer is authenticated")
            }
            input.consume(consumed)
        }
    }

    private mutating func receiveChallenge(_ challenge: ByteView, output: ByteBuffer) throws(Failure) {
        let node = NodeID(challenge.integer(at: 0, as: UInt32.self))
        if case .certificate(let names) = evidence,
            let flaw = PeerAdmission.certificateProblem(of: names, cluster: cluster, node: node)
        {
            throw .rejected("the certificate of node \(node) \(flaw)")
        }
        // Check this before sending the proof: an attacker at one node's address must not get a proof that it can relay to
        // another node.
        if let dialled, dialled != node {
            throw .rejected("node \(node) answers at the address of node \(dialled): check the list of peers")
        }
        other = (node, challenge.array)
        if dialled == nil { return PeerAdmission.write(.challenge, ownChallenge, to: output) }
        prove(for: challenge.array, to: output)
    }

    /// Why a certificate with these URIs does not identify `node`, such as "is for another node"; nil if it does.
    package static func certificateProblem(of names: [String], cluster: ClusterID, node: NodeID) -> String? {
        let names = names.map { $0.lowercased() }
        if names.contains(certificateName(cluster: cluster, node: node)) { return nil }
        if names.contains(where: { $0.hasPrefix("coracle://\(cluster)/") }) { return "is for another node" }
        return names.contains { $0.hasPrefix("coracle://") } ? "is for another cluster" : "names no node"
    }

    private func prove(for challenge: [UInt8], to output: ByteBuffer) {
        guard case .secrets(let secrets) = evidence else { return PeerAdmission.write(.proof, [], to: output) }
        let message = statement(ofDialler: dialled != nil, ownChallenge + challenge)
        PeerAdmission.write(.proof, SHA256.hmac(key: secrets[0], message: message), to: output)
    }

    private func requireProof(_ proof: [UInt8], for challenge: [UInt8]) throws(Failure) {
        guard case .secrets(let secrets) = evidence else { return }
        let message = statement(ofDialler: dialled == nil, challenge + ownChallenge)
        if secrets.contains(where: { SHA256.areEqual(SHA256.hmac(key: $0, message: message), proof) }) { return }
        throw .rejected("the two nodes have different secrets, or belong to different clusters")
    }

    private func statement(ofDialler: Bool, _ challenges: [UInt8]) -> [UInt8] {
        Array("coracle \(ofDialler ? "dialler" : "acceptor") \(cluster)".utf8) + challenges
    }

    private static func write(_ type: PeerFrameType, _ payload: [UInt8], to output: ByteBuffer) {
        payload.withView { PeerFrame.encode(type, payload: $0, into: output) }
    }
}
