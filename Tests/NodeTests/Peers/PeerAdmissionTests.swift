import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct PeerAdmissionTests {
    static let cluster = ClusterID(high: 1, low: 2)
    static let wrongSecret = "the two nodes have different secrets, or belong to different clusters"

    /// One end of a connection.
    final class Side {
        let input = ByteBuffer()
        let output = ByteBuffer()
        var admission: PeerAdmission
        var failure: PeerAdmission.Failure?
        var heard: [UInt8] = []

        init(
            _ node: UInt32, dials: UInt32? = nil, _ evidence: PeerAdmission.Evidence = .secrets([[1]]), nonce: UInt8 = 0,
            cluster: ClusterID = PeerAdmissionTests.cluster
        ) {
            admission = PeerAdmission(
                cluster: cluster, node: NodeID(node), dialled: dials.map { NodeID($0) }, evidence: evidence,
                nonce: [UInt8](repeating: nonce, count: PeerAdmission.nonceBytes), output: output)
        }

        /// Receives the bytes one at a time.
        func hear(_ bytes: [UInt8]) {
            heard += bytes
            for byte in bytes where failure == nil {
                input.append(byte: byte)
                do { try admission.receive(input, output: output) } catch { failure = error }
            }
        }

        func meet(_ other: Side) {
            for (from, to) in [(self, other), (other, self), (self, other), (other, self)] {
                to.hear(from.output.view.array)
                from.output.removeAll()
            }
        }
    }

    private let challengeBytes = PeerFrame.headerBytes + 4 + PeerAdmission.nonceBytes

    @Test func nodesAuthenticateAtEveryStepOfASecretRotation() {
        let steps: [[[UInt8]]] = [[[1]], [[1], [2]], [[2], [1]], [[2]]]
        for (one, other) in Array(zip(steps, steps.dropFirst())) + Array(zip(steps.dropFirst(), steps)) {
            let (dialler, acceptor) = (Side(2, dials: 1, .secrets(one)), Side(1, .secrets(other)))
            dialler.meet(acceptor)
            #expect(dialler.admission.peer == NodeID(1) && acceptor.admission.peer == NodeID(2))
            acceptor.hear([7, 8])
            expectEqual(acceptor.input.view.array, [7, 8])
        }
    }

    @Test func anotherSecretOrClusterIsRefusedAndGetsNoProof() {
        for dialler in [Side(2, dials: 1, .secrets([[9]])), Side(2, dials: 1, cluster: ClusterID(high: 1, low: 3))] {
            let acceptor = Side(1)
            dialler.meet(acceptor)
            #expect(acceptor.failure == .rejected(Self.wrongSecret) && dialler.heard.count == challengeBytes)
        }
    }

    @Test func aNodeOtherThanTheDialledOneGetsNoProof() {
        let (dialler, acceptor) = (Side(3, dials: 2), Side(1))
        dialler.meet(acceptor)
        #expect(dialler.failure != nil && acceptor.heard.count == challengeBytes)
    }

    @Test func aProofCannotBeReplayedOrReflected() {
        let (dialler, acceptor) = (Side(2, dials: 1), Side(1))
        dialler.meet(acceptor)
        let (laterDialler, laterAcceptor, mirrored) = (Side(2, dials: 1, nonce: 1), Side(1, nonce: 1), Side(1, dials: 1))
        laterDialler.hear(dialler.heard)
        laterAcceptor.hear(acceptor.heard)
        mirrored.hear(mirrored.output.view.array)
        mirrored.hear(mirrored.output.view.dropFirst(challengeBytes).array)
        for side in [laterDialler, laterAcceptor, mirrored] { expectEqual(side.failure, .rejected(Self.wrongSecret)) }
    }

    @Test func aCertificateMustNameTheNode() {
        let own = "coracle://\(Self.cluster)/"
        for (name, flaw) in [
            (own + "2", nil), (own + "22", "is for another node"), ("coracle://0f/2", "is for another cluster"),
            ("urn:other", "names no node"),
        ] {
            let acceptor = Side(1, .certificate(names: [name]))
            Side(2, dials: 1, .certificate(names: [own + "1"])).meet(acceptor)
            expectEqual(acceptor.failure, flaw.map { .rejected("the certificate of node 2 \($0)") })
            expectEqual(acceptor.admission.peer == NodeID(2), flaw == nil)
        }
    }

    @Test func generatedFramesNeverAuthenticate() {
        var random = RandomGenerator(seed: 1)
        let types: [PeerFrameType] = [.challenge, .proof, .refusal, .hello, .removal]
        var proofsJudged = 0
        for round in 0..<500 {
            let frames = ByteBuffer()
            for place in 0..<2 {
                let count = random.chance(3, in: 4) ? [36, 32][place] : random.index(below: 40)
                let payload = ([1, 0, 0, 0] + (0..<36).map { _ in UInt8(random.index(below: 256)) }).prefix(count)
                let type = types[random.chance(3, in: 4) ? place : random.index(below: types.count)]
                Array(payload).withView { PeerFrame.encode(type, payload: $0, into: frames) }
            }
            if random.chance(1, in: 4) { frames.overwrite(at: random.index(below: frames.count), integer: UInt8(round % 256)) }
            let side = Side(2, dials: round % 2 == 0 ? 1 : nil)
            side.hear(frames.view.array)
            #expect(side.admission.peer == nil)
            if side.failure == .rejected(Self.wrongSecret) { proofsJudged += 1 }
            if case .refused(let words) = side.failure { #expect(words.utf8.allSatisfy { $0 >= 0x20 && $0 < 0x7F }) }
        }
        #expect(proofsJudged > 100)
    }

    @Test func aHelloMustMatchTheAuthenticatedNode() throws {
        let cluster = try MiniCluster(3)
        try #require(cluster.elect() >= 0)
        let machine = cluster.machines[0]
        let node = try #require(machine.node)
        let (link, hello) = (PeerLinkID(1 << 40), ByteBuffer())
        PeerHello(
            clusterID: node.options.clusterID, sender: NodeID(2), receiver: NodeID(1), incarnation: Incarnation(1),
            release: .current
        )
        .encodeFrame(into: hello)
        node.handle(.peerAccepted(link, address: "x:1"), now: cluster.now, into: &machine.effects)
        node.handle(.peerAuthenticated(link, node: NodeID(3), by: .certificate), now: cluster.now, into: &machine.effects)
        node.handle(.peerBytes(link, hello.view), now: cluster.now, into: &machine.effects)
        expectEqual(machine.effects.closePeers, [link])
        expectEqual(node.output(of: link)?.view.text.contains("claims to be node 2, but authenticated as node 3"), true)
    }
}
