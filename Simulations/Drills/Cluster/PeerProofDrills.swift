import Base
import Node

@testable import Simulator

/// The authentication that a driver runs before it reports a link (docs/internals/encryption.md). The drill plays node 2.
final class PeerProofDrills: PeerDialogueDrill, DrillSuite {
    static var exercises: [Exercise] { [exercise("proofs", proofs)] }

    /// Each side proves itself only after the other's challenge, the dialler first, and anything else ends the handshake.
    func proofs() throws(Violation) {
        let cluster: ClusterID = solo.options.clusterID
        let (own, other): ([UInt8], [UInt8]) = ([1, 0, 0, 0] + Array(0..<32), [2, 0, 0, 0] + Array(32..<64))
        let (asks, answers, empty): ([UInt8], [UInt8], [UInt8]) =
            (PeerNotation.frame(32, own), PeerNotation.frame(32, other), PeerNotation.frame(33, []))
        let secrets: PeerAdmission.Evidence = .secrets([[7], [8]])
        func proof(_ secret: UInt8, dials: Bool, _ challenges: [UInt8]) -> [UInt8] {
            let role: [UInt8] = Array("coracle \(dials ? "dialler" : "acceptor") \(cluster)".utf8)
            return PeerNotation.frame(33, SHA256.hmac(key: [secret], message: role + challenges))
        }
        for dials in [true, false] {
            func run(_ evidence: PeerAdmission.Evidence, _ bytes: [UInt8], sends: [UInt8], _ outcome: String) throws(Violation) {
                let (input, output): (ByteBuffer, ByteBuffer) = (ByteBuffer(), ByteBuffer())
                var admission: PeerAdmission = PeerAdmission(
                    cluster: cluster, node: NodeID(1), dialled: dials ? NodeID(2) : nil, evidence: evidence,
                    nonce: Array(own[4...]), output: output)
                let cut: Int = random.index(below: bytes.count)
                var found: String
                do throws(PeerAdmission.Failure) {
                    for part in [bytes[..<cut], bytes[cut...]] {
                        input.append(Array(part))
                        try admission.receive(input, output: output)
                    }
                    found = "node \(admission.peer ?? NodeID(0)), \(input.count) unread"
                } catch { found = "\(error)" }
                try require(found, matches: outcome, "the outcome of an authentication")
                try require(output.view.array == sends, "a node sends the wrong frames before '\(found)'")
            }
            let all: [UInt8] = asks + proof(7, dials: dials, own + other)
            let (first, second): ([UInt8], [UInt8]) = dials ? (asks, all) : ([], asks)
            try run(secrets, answers + proof(8, dials: !dials, other + own) + empty, sends: all, "node 2, 28 unread")
            try run(secrets, answers + proof(9, dials: !dials, other + own), sends: second, "rejected…different secrets…")
            try run(secrets, answers + proof(7, dials: dials, other + own), sends: second, "rejected…different secrets…")
            try run(secrets, answers + answers, sends: second, "rejected…challenge is unexpected…")
            try run(secrets, empty, sends: first, "rejected…proof is unexpected…")
            try run(secrets, PeerNotation.frame(32, other + [0]), sends: first, "rejected…challenge is unexpected…")
            try run(secrets, Array(1...28), sends: first, "rejected…over the limit of 1024…")
            try run(secrets, asks, sends: asks, dials ? "rejected…node 1 answers at the address of node 2…" : "node 0, 0 unread")
            let refusal: ByteBuffer = ByteBuffer()
            PeerAdmission.refuse("\u{1F} ~\u{7F}", to: refusal)
            try run(secrets, refusal.view.array, sends: first, "refused(\"? ~?\")")
            try run(
                .certificate(names: ["x", "CORACLE://\(cluster)/2"]), answers + empty, sends: asks + empty, "node 2, 0 unread")
            for (name, flaw) in [
                ("coracle://\(cluster)/3", "another node"), ("coracle://0/2", "another cluster"), ("x", "no node"),
            ] {
                try run(.certificate(names: [name]), answers, sends: first, "rejected…the certificate of node 2 …\(flaw)…")
            }
        }
        let starts: [[UInt8]] = [[], [0x16], [0x16, 3], [0x16, 4], Array(asks[..<27]), Array(asks[..<28]), empty]
        let kinds: [[Bool?]] = starts.map { $0.withView { [PeerAdmission.beginsTLS($0), PeerAdmission.begins($0)] } }
        let expected: [[Bool?]] = [
            [nil, nil], [nil, nil], [true, nil], [false, nil], [false, nil], [false, true], [false, false],
        ]
        try require(kinds == expected, "the first bytes of connections are taken for \(kinds)")
    }
}
