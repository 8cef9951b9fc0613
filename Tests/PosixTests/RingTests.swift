import Base
import Glibc
import Node
import Testing

@testable import Posix
@testable import Server

extension NetworkMode {
    /// The modes that this machine supports.
    static let available: [NetworkMode] = (try? Ring()) == nil ? [.epoll] : [.epoll, .ring]
}

/// Connections that move to io_uring and back to epoll. `ClientTests` covers the behaviour that both modes share.
@Suite(.enabled(if: NetworkMode.available.contains(.ring))) struct RingTests {
    /// Connects a client whose input is received through io_uring.
    private func connect(_ harness: Harness) throws -> TestClient {
        let client = try TestClient(port: harness.clientPort)
        client.send("x")
        try harness.turn(until: "it is served") { client.text == "x" }
        client.received = []
        return client
    }

    private func inRing(_ harness: Harness) -> Int {
        harness.server.backend.lower.slots.count { $0.role == .open && $0.receiver == .ring }
    }

    @Test func bytesKeepTheirOrderThroughPausesAndFloods() throws {
        let harness = try Harness(.ring)
        let clients = try (0..<4).map { _ in try connect(harness) }
        var random = RandomGenerator(seed: 1)
        let source = (0..<600_000).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        var sent = [[UInt8]](repeating: [], count: 4)
        var counts = Set<Int>()
        for step in 0..<600 {
            let number = Int(random.next() % 4)
            let piece = source[step...].prefix(step % 40 == 0 ? 500_000 : 1 + Int(random.next() % 9000))
            sent[number] += piece.prefix(clients[number].send(piece))
            let change = (ConnectionID(1 + random.next() % 4), enabled: random.next() % 4 != 0)
            harness.wish { $0.reading.append(change) }
            if step % 3 == 0 { try harness.turns(1) }
            counts.insert(inRing(harness))
        }
        harness.wish { $0.reading += (1...4).map { (ConnectionID($0), enabled: true) } }
        try harness.turn(until: "all is echoed") {
            for client in clients { client.receive() }
            return zip(clients, sent).allSatisfy { $0.received.count >= $1.count }
        }
        #expect(zip(clients, sent).allSatisfy { $0.received == $1 })
        #expect(counts.count > 2, "connections moved to io_uring and back")
    }

    @Test func inputBeyondTheRingsBuffersIsNotLost() throws {
        let harness = try Harness(.ring)
        let clients = try (0..<300).map { _ in try connect(harness) }
        #expect(inRing(harness) == 300)
        let text = String(repeating: "y", count: 3 * Ring.bufferBytes)
        for client in clients { #expect(client.send(text) == text.utf8.count) }
        try harness.turn(until: "all is echoed") { clients.allSatisfy { $0.text == text } }
    }

    @Test(arguments: [false, true]) func aCloseCancelsTheReceiveAndEndsTheConnection(afterOutput: Bool) throws {
        let harness = try Harness(.ring)
        let client = try connect(harness)
        #expect(inRing(harness) == 1)
        harness.wish { $0.closeClients.append((ConnectionID(1), afterOutput: afterOutput)) }
        try harness.turn(until: "the client sees the close") { client.text.isEmpty && client.hasEnded }
        _ = try connect(harness)
        #expect(harness.handler.closes(of: 1) == 1)
    }

    @Test func aPausedClientIsReadCompletelyWhenItResumes() throws {
        let harness = try Harness(.ring)
        let client = try connect(harness)
        harness.wish { $0.reading.append((ConnectionID(1), enabled: false)) }
        try harness.turns(1)
        client.send("abc")
        client.endSending()
        try harness.turns(5)
        #expect(client.text.isEmpty && !client.hasEnded)
        harness.wish { $0.reading.append((ConnectionID(1), enabled: true)) }
        try harness.turn(until: "it is answered and closed") { client.text == "abc" && client.hasEnded }
    }

    @Test func aConnectionThatIsListedTwiceGetsItsOutputOnce() throws {
        let harness = try Harness(.ring)
        let client = try connect(harness)
        harness.wish { effects in
            harness.handler.send(1, [65], &effects)
            effects.clientOutput.append(ConnectionID(1))
        }
        try harness.turns(3)
        #expect(client.text == "A")
    }

    /// As in many containers, a seccomp filter makes io_uring_setup fail with EPERM.
    @Test func autoModeFallsBackToEpollWhenIOUringIsForbidden() async {
        await #expect(processExitsWith: .success) {
            typealias Control = @convention(c) (Int32, UInt, UnsafeRawPointer?, UInt, UInt) -> Int32
            let control = unsafeBitCast(try #require(dlsym(nil, "prctl")), to: Control.self)
            // Load the system call number; fail if it is 425 (io_uring_setup), otherwise allow.
            let filter: [UInt64] = [0x20, 425 << 32 | 0x0100_0015, 0x0005_0001 << 32 | 0x06, 0x7FFF_0000 << 32 | 0x06]
            let (noNewPrivileges, seccomp): (Int32, Int32) = (38, 22)
            let isSet = filter.withUnsafeBytes {
                control(noNewPrivileges, 1, nil, 0, 0) == 0
                    && control(seccomp, 2, [4, UInt(bitPattern: $0.baseAddress)], 0, 0) == 0
            }
            guard isSet, (try? Harness(.ring)) == nil else { exit(2) }
            let harness = try Harness(.auto)
            guard harness.statistics.network == "epoll" else { exit(3) }
            let client = try TestClient(port: harness.clientPort)
            client.send("x")
            try harness.turn(until: "it is served") { client.text == "x" }
        }
    }
}
