import Base

/// How a node has shown that it belongs to the cluster.
package enum PeerProof: String, Sendable {
    case certificate, secret
}

/// What two nodes say before their hellos where membership has to be proven. A driver runs it, and reports the link when it is done.
///
///     dialler                        acceptor
///     challenge (node, nonce)  -->
///                              <--   challenge (node, nonce)
///     proof                    -->
///                              <--   proof
///
/// With a secret, a proof is an HMAC of the sender's role, the cluster and both challenges: it is of no use on another connection or in the other
/// direction. The dialler proves first, so that who merely connects gets nothing to guess the secret from. Inside TLS the certificate has to
/// name the node of the challenge, and a proof is empty: it says that the sender is satisfied.
package struct PeerAdmission {
    /// What the other side is judged by.
    package enum Evidence {
        /// The first one is used, each is accepted.
        case secrets([[UInt8]])
        /// The URIs in its certificate, which TLS has verified.
        case certificate(names: [String])
    }

    /// Why there is no link.
    package enum Failure: Error, Equatable {
        /// This side objects. The words are for the other side, too.
        case objection(String)
        /// The other side does.
        case refused(String)
    }

    /// Random bytes of a challenge.
    package static let nonceBytes = 32
    /// Why a dialler is refused that offers more than a node knows.
    package static let lacksTLS = "the node that was dialled has no TLS between nodes (--peer-tls)"
    package static let lacksSecret = "the node that was dialled has no secret (--peer-secret-file)"

    /// The other side, once it is proven.
    package private(set) var peer: NodeID?
    private let cluster: ClusterID
    private let dialled: NodeID?
    private let evidence: Evidence
    private let ownChallenge: [UInt8]
    private var other: (node: NodeID, challenge: [UInt8])?

    /// Begins; the dialler's first frame goes to `output`.
    ///
    /// - Parameter dialled: whom this node dialled; nil where it accepted the connection.
    package init(cluster: ClusterID, node: NodeID, dialled: NodeID?, evidence: Evidence, nonce: [UInt8], output: ByteBuffer) {
        check(nonce.count == PeerAdmission.nonceBytes, "a challenge has its random bytes")
        self.cluster = cluster
        self.dialled = dialled
        self.evidence = evidence
        ownChallenge = withUnsafeBytes(of: node.rawValue.littleEndian) { [UInt8]($0) } + nonce
        if dialled != nil { PeerAdmission.write(.challenge, ownChallenge, to: output) }
    }

    /// The URI by which a certificate names a node.
    package static func certificateName(cluster: ClusterID, node: NodeID) -> String { "coracle://\(cluster)/\(node)" }

    /// Whether a connection begins with an admission; nil while too little has come.
    package static func begins(_ input: ByteView) -> Bool? {
        input.count < PeerFrame.headerBytes ? nil : input[8] == PeerFrameType.challenge.rawValue
    }

    /// Whether a connection begins with a handshake record of TLS, as no command, request or first frame does; nil while too little has come.
    package static func beginsTLS(_ input: ByteView) -> Bool? {
        if !input.isEmpty && input[0] != 0x16 { return false }
        return input.count < 2 ? nil : input[1] == 0x03
    }

    /// Appends a refusal, which nodes of all releases log.
    package static func refuse(_ reason: String, to output: ByteBuffer) { write(.refusal, Array(reason.utf8), to: output) }

    /// Takes its frames out of `input` and answers them. What follows the other side's proof stays.
    package mutating func receive(_ input: ByteBuffer, output: ByteBuffer) throws(Failure) {
        while peer == nil {
            var consumed = 0
            let frame: PeerFrame?
            do throws(PeerFrame.DecodingError) {
                frame = try PeerFrame.decode(input.view, payloadLimit: PeerFrame.helloBytesMax, consumed: &consumed)
            } catch { throw .objection(error.description) }
            guard let frame else { return }
            if frame.type == .refusal {
                throw .refused(String(decoding: frame.payload.array.map { $0 < 0x20 || $0 > 0x7E ? 0x3F : $0 }, as: UTF8.self))
            } else if frame.type == .challenge, other == nil, frame.payload.count == ownChallenge.count {
                try takeChallenge(frame.payload, output: output)
            } else if frame.type == .proof, let other {
                try requireProof(frame.payload.array, for: other.challenge)
                if dialled == nil { prove(for: other.challenge, to: output) }
                peer = other.node
            } else {
                throw .objection("a frame of type \(frame.type) is unexpected before the peer is authenticated")
            }
            input.consume(consumed)
        }
    }

    private mutating func takeChallenge(_ challenge: ByteView, output: ByteBuffer) throws(Failure) {
        let node = NodeID(challenge.integer(at: 0, as: UInt32.self))
        if case .certificate(let names) = evidence, let flaw = PeerAdmission.flaw(of: names, cluster: cluster, node: node) {
            throw .objection("the certificate of node \(node) \(flaw)")
        }
        // Before the proof: whoever has the address of one node must not get a proof to pass on to another.
        if let dialled, dialled != node {
            throw .objection("node \(node) answers at the address of node \(dialled): check the list of peers")
        }
        other = (node, challenge.array)
        if dialled == nil { return PeerAdmission.write(.challenge, ownChallenge, to: output) }
        prove(for: challenge.array, to: output)
    }

    /// Why a certificate with these URIs is not that of a node: "is for another node". Nil when it is.
    package static func flaw(of names: [String], cluster: ClusterID, node: NodeID) -> String? {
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
        throw .objection("the two nodes have different secrets, or belong to different clusters")
    }

    private func statement(ofDialler: Bool, _ challenges: [UInt8]) -> [UInt8] {
        Array("coracle \(ofDialler ? "dialler" : "acceptor") \(cluster)".utf8) + challenges
    }

    private static func write(_ type: PeerFrameType, _ payload: [UInt8], to output: ByteBuffer) {
        payload.withView { PeerFrame.encode(type, payload: $0, into: output) }
    }
}
