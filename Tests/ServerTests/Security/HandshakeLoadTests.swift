import Base
import Foundation
import Node
import Synchronization
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

/// Handshakes when more of them arrive than a node can finish at once.
@Suite struct HandshakeLoadTests {
    /// A mock of TLS whose handshake never ends. It answers each letter, and records it as one step of work.
    final class Context: TLSContext {
        let certificate: Certificate? = nil
        let authorityExpiry: WallTime? = nil
        let letters: Mutex<String> = Mutex("")
        var steps: String { letters.withLock { $0 } }
        func session(_ role: TLSRole, output: ByteBuffer) -> any TLSSession { Session(self, output) }
    }

    final class Session: TLSSession {
        let context: Context
        let output: ByteBuffer
        let isEstablished: Bool = false
        let hasInputEnded: Bool = false
        let remoteCertificate: Certificate? = nil
        init(_ context: Context, _ output: ByteBuffer) { (self.context, self.output) = (context, output) }
        func receive(_ bytes: ByteView, into plaintext: ByteBuffer) {
            let letters: String = bytes.text.filter(\.isLetter)
            context.letters.withLock { $0 += letters }
            output.append(text: letters)
        }
        func seal(_ plaintext: ByteView) {}
        func endOutput() {}
    }

    private let context: Context = Context()
    private let hello: String = "\u{16}\u{3}"

    /// A node that has time for one step on each port in a turn.
    private func busyNode(options: ServerOptions = ServerOptions()) throws -> Harness {
        var security: SecurityOptions = SecurityOptions(cluster: ClusterID(high: 1, low: 2), node: NodeID(1))
        security.clientTLS = .required
        security.peerTLS = .required
        security.turnHandshakeTime = Nanoseconds(1)
        security.handshakeTime = .milliseconds(60_000)
        let harness: Harness = try Harness(options: options, security: security)
        harness.server.backend.credentials.clients = context
        harness.server.backend.credentials.peers = context
        return harness
    }

    private func connect(_ count: Int, to node: Harness, asPeers: Bool) throws -> [TestClient] {
        let purpose: SocketPurpose = asPeers ? Purpose.peers : Purpose.clients
        let expected: Int = node.server.backend.handshakeCount(on: purpose) + count
        let clients: [TestClient] = try (0..<count).map { _ in try TestClient(port: asPeers ? node.peerPort : node.clientPort) }
        let accepts: UInt64 = node.statistics.accepts + UInt64(count)
        try node.turn(until: "all are accepted") { node.statistics.accepts == accepts }
        expectEqual(node.server.backend.handshakeCount(on: purpose), expected)
        return clients
    }

    @Test func peersAndClientsHaveSeparateSharesOfATurn() throws {
        let node: Harness = try busyNode()
        let clients: [TestClient] = try connect(8, to: node, asPeers: false)
        let peers: [TestClient] = try connect(8, to: node, asPeers: true)
        for client in clients { client.send(hello + "c") }
        for peer in peers { peer.send(hello + "p") }
        try node.turns(3)
        expectEqual(String(context.steps.sorted()), "cccppp")
        try node.turn(until: "all are answered") { (clients + peers).allSatisfy { $0.text.count == 1 } }
    }

    @Test(arguments: [false, true]) func aBegunHandshakeContinuesBeforeNewOnesBegin(asPeers: Bool) throws {
        let node: Harness = try busyNode()
        let clients: [TestClient] = try connect(5, to: node, asPeers: asPeers)
        for (client, letter) in zip(clients, "abcde") { client.send(hello + String(letter)) }
        try node.turn(until: "the first is answered") { clients[0].text == "a" }
        clients[0].send("A")
        try node.turn(until: "all are answered") { context.steps.count == 6 }
        expectEqual(context.steps, "aAbcde")
    }

    @Test(arguments: [false, true]) func aHandshakeThatWasGivenUpBeforeItBeganCostsNoWork(asPeers: Bool) throws {
        let node: Harness = try busyNode()
        let clients: [TestClient] = try connect(5, to: node, asPeers: asPeers)
        for (client, letter) in zip(clients, "abcde") { client.send(hello + String(letter)) }
        for client in clients.dropLast() { client.endSending() }
        try node.turn(until: "the last is answered") { clients[4].text == "e" }
        expectEqual(context.steps, "e")
        expectEqual(node.server.backend.handshakeCount(on: asPeers ? Purpose.peers : Purpose.clients), 1)
    }

    @Test func onlyAnAnsweredStepRestartsThePeersTimeLimit() throws {
        let node: Harness = try busyNode()
        let peer: TestClient = try connect(1, to: node, asPeers: true)[0]
        let handshake = try #require(node.server.backend.handshakes.values.first)
        func postpones(_ text: String) throws -> Bool {
            let (deadline, passed): (Instant, Int) = (handshake.deadline, handshake.input.passed)
            peer.send(text)
            try node.turn(until: "it is processed") { handshake.input.passed > passed }
            return handshake.deadline > deadline
        }
        expectEqual(try [hello + "a", ".", "b"].map(postpones), [true, false, true])
    }

    @Test func everyKnownNodeMayHaveAHandshakeAtOnce() throws {
        var options: ServerOptions = ServerOptions()
        for id: UInt32 in 2...61 { options.peers[NodeID(id)] = try HostAndPort("127.0.0.1:1") }
        let node: Harness = try busyNode(options: options)
        let peers: [TestClient] = try connect(32 + 60, to: node, asPeers: true)
        let excess: TestClient = try TestClient(port: node.peerPort)
        try node.turn(until: "the oldest is closed") { peers[0].text.isEmpty && peers[0].hasEnded }
        expectEqual((peers + [excess]).count { $0.text.isEmpty && $0.hasEnded }, 1)
    }

    // MARK: dialling

    private func node(_ id: UInt32, secret: UInt8 = 0x61, dials others: [Harness] = []) throws -> Harness {
        let directory: TemporaryDirectory = try TemporaryDirectory()
        directory.put("secret", Data(repeating: secret, count: 32))
        var security: SecurityOptions = SecurityOptions(cluster: ClusterID(high: 1, low: 2), node: NodeID(id))
        security.peerSecret = .required
        security.secretPath = directory.path + "/secret"
        security.handshakeTime = .milliseconds(60_000)
        security.dialledHandshakeTime = .milliseconds(20)
        var options: ServerOptions = ServerOptions()
        let addresses: [SocketAddress] = try others.map {
            try SocketAddress.resolve(HostAndPort("127.0.0.1:\($0.peerPort)"), numericOnly: true)
        }
        options.peers = [NodeID(1): try HostAndPort("peer.test:1")]
        options.lookUp = { _ in addresses }
        let harness: Harness = try withExtendedLifetime(directory) { try Harness(options: options, security: security) }
        if !others.isEmpty { harness.wish { $0.dial.append(NodeID(1)) } }
        return harness
    }

    private func turn(_ here: Harness, _ there: Harness, until what: String, _ condition: () -> Bool) throws {
        try here.turn(until: what) {
            try there.turns(1)
            return condition()
        }
    }

    @Test func aDiallerWaitsForANodeThatHasReceivedItsFirstMessage() throws {
        let there: Harness = try node(1)
        let here: Harness = try node(2, dials: [there])
        defer { here.server.dialler.resolver?.stop() }
        try here.turn(until: "it has sent that") { here.statistics.bytesWritten > 0 }
        let later: Instant = SystemClock.instant() + .milliseconds(200)
        try here.turn(until: "the first time limit has passed") { here.server.polledAt > later }
        try turn(here, there, until: "the dial ends") { !here.handler.events.isEmpty }
        expectEqual(here.handler.events, ["dialled 1", "node 1 proven by secret"])
    }

    @Test func aSilentAddressDoesNotKeepADiallerFromTheNextOne() throws {
        let (silent, there): (Harness, Harness) = (try node(1), try node(1))
        let here: Harness = try node(2, dials: [silent, there])
        defer { withExtendedLifetime(silent) { here.server.dialler.resolver?.stop() } }
        try turn(here, there, until: "the dial ends") { !here.handler.events.isEmpty }
        expectEqual(here.handler.events, ["dialled 1", "node 1 proven by secret"])
    }

    @Test(arguments: [2, 10_001] as [UInt32]) func aRejectedNodeOfAnotherShardPausesBeforeItsDialEnds(id: UInt32) throws {
        let there: Harness = try node(1)
        let here: Harness = try node(id, secret: 0x62, dials: [there])
        defer { here.server.dialler.resolver?.stop() }
        try turn(here, there, until: "it is rejected") { here.statistics.handshakeFailures == 1 }
        expectEqual(here.server.dialler.isDialling(NodeID(1)), id == 10_001)
        try here.turn(until: "the dial ends") { !here.handler.events.isEmpty }
        let reason: String = "it refused the connection: the two nodes have different secrets, or belong to different clusters"
        expectEqual(here.handler.events, ["dial failed 1: \(reason)"])
    }
}
