import Base
import Glibc
import Node
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

extension NetworkMode {
    /// The modes that this machine supports.
    static let available: [NetworkMode] = (try? Ring()) == nil ? [.epoll] : [.epoll, .ring]
}

/// Batches of receives and sends. `ClientTests` covers the behaviour that both modes share.
@Suite(.enabled(if: NetworkMode.available.contains(.ring))) struct RingTests {
    private func connect(_ harness: Harness) throws -> TestClient {
        let client = try TestClient(port: harness.clientPort)
        client.send("x")
        try harness.turn(until: "it is served") { client.text == "x" }
        client.received = []
        return client
    }

    @Test func eachRequestHasItsOwnResultAndNoneWaits() throws {
        let ring = try Ring()
        var pair: [Int32] = [0, 0]
        try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &pair) == 0)
        defer { close(pair[1]) }
        let (output, input) = (ByteBuffer(), UnsafeMutableRawPointer.allocate(byteCount: 8, alignment: 1))
        defer { input.deallocate() }
        output.append(Array("abc".utf8))
        // Enough rounds for the queues to wrap around in the middle of a batch.
        for _ in 0..<Ring.capacity {
            ring.receive(pair[1], into: input, count: 8)
            ring.send(pair[0], output.view)
            ring.receive(pair[1], into: input, count: 8)
            expectEqual(ring.execute().prefix(3), [-EAGAIN, 3, 3])
        }
        expectEqual(ByteView(start: input, count: 3).text, "abc")
        // A child process of another test may hold a copy of the descriptor.
        shutdown(pair[0], Int32(SHUT_RDWR))
        close(pair[0])
        ring.send(pair[1], output.view)
        ring.receive(pair[1], into: input, count: 8)
        expectEqual(ring.execute().prefix(2), [-EPIPE, 0])
    }

    /// Like an I/O thread whose channel is full, it sends to its other connection while it handles the input of one.
    private final class SendingSink: NetworkSink {
        let backend: SocketBackend
        var sockets: [SocketID] = []
        var beforeSending: () -> Void = {}
        var events: [String] = []

        init(_ backend: SocketBackend) { self.backend = backend }

        func received(_ socket: SocketID, _ bytes: ByteView) {
            events.append(bytes.text)
            guard events.count == 1 else { return }
            beforeSending()
            let reply = ByteBuffer()
            reply.append(text: "+OK")
            for other in sockets where other != socket { _ = backend.send(other, from: reply) }
        }

        func ended(_ socket: SocketID, reason: String?) { events.append("end") }
        func inputEnded(_ socket: SocketID) -> Bool { false }
        func woke() {}
        func refusal(on purpose: SocketPurpose, outOfDescriptors: Bool) -> StaticString? { nil }
        func accepted(_ socket: SocketID, on purpose: SocketPurpose, address: SocketAddress, local: SocketAddress) {}
        func refused(on purpose: SocketPurpose, outOfDescriptors: Bool) {}
        func connected(_ socket: SocketID) {}
        func writable(_ socket: SocketID) {}
        func notified(_ purpose: SocketPurpose) {}
    }

    @Test func inputThatABatchHasReceivedSurvivesAFailedSend() throws {
        let sink = SendingSink(try SocketBackend(options: .init(mode: .ring), statistics: DriverStatistics()))
        var remotes: [Int32] = []
        for _ in 0..<SocketBackend.receivesMax {
            var pair: [Int32] = [0, 0]
            try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0, &pair) == 0)
            let socket = sink.backend.insert(pair[0], role: .open, purpose: Purpose.clients)
            try sink.backend.register(socket, bits: sink.backend.streamBits)
            sink.sockets.append(socket)
            remotes.append(pair[1])
            expectEqual(write(pair[1], "x", 1), 1)
        }
        sink.beforeSending = { for remote in remotes { close(remote) } }
        for _ in 0..<3 { _ = try sink.backend.wait(until: SystemClock.instant(), now: SystemClock.instant(), sink: sink) }
        expectEqual(sink.events, remotes.map { _ in "x" } + remotes.map { _ in "end" })
    }

    @Test func bytesKeepTheirOrderThroughPausesAndFloods() throws {
        let harness = try Harness(.ring)
        let clients = try (0..<4).map { _ in try connect(harness) }
        var random = RandomGenerator(seed: 1)
        let source = (0..<600_000).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        var sent = [[UInt8]](repeating: [], count: 4)
        for step in 0..<600 {
            let number = Int(random.next() % 4)
            let piece = source[step...].prefix(step % 40 == 0 ? 500_000 : 1 + Int(random.next() % 9000))
            sent[number] += piece.prefix(clients[number].send(piece))
            let change = (ConnectionID(1 + random.next() % 4), enabled: random.next() % 4 != 0)
            harness.wish { $0.reading.append(change) }
            if step % 3 == 0 { try harness.turns(1) }
        }
        harness.wish { $0.reading += (1...4).map { (ConnectionID($0), enabled: true) } }
        try harness.turn(until: "all is echoed") {
            for client in clients { client.receive() }
            return zip(clients, sent).allSatisfy { $0.received.count >= $1.count }
        }
        #expect(zip(clients, sent).allSatisfy { $0.received == $1 })
    }

    /// More clients than one batch of receives or sends holds, with less input than one read, exactly as much, and more.
    @Test func eachClientOfABatchGetsItsOwnBytesBack() throws {
        var backend = SocketBackend.Options()
        backend.readBytes = 4096
        let harness = try Harness(.ring, backend: backend)
        let clients = try (0..<Ring.capacity + 44).map { _ in try connect(harness) }
        let texts = clients.indices.map { String(repeating: "\(1000 + $0)", count: [1, 1024, 2500][$0 % 3]) }
        for (client, text) in zip(clients, texts) { expectEqual(client.send(text), text.utf8.count) }
        try harness.turn(until: "all is echoed") { zip(clients, texts).allSatisfy { $0.text == $1 } }
    }

    @Test func aShortSendInABatchIsContinued() throws {
        let harness = try Harness(.ring)
        let clients = try (0..<3).map { _ in try connect(harness) }
        let sizes = [1, 12 << 20, 1]
        harness.wish { effects in
            for (index, size) in sizes.enumerated() {
                harness.handler.clientOutputs[UInt64(index + 1)]?.append(zeros: size)
                effects.clientOutput.append(ConnectionID(UInt64(index + 1)))
            }
        }
        try harness.turn(until: "all output has arrived") {
            for client in clients { client.receive() }
            return clients.map(\.received.count) == sizes
        }
    }

    @Test func aBatchCountsTowardsAClientsShareOfTheTurn() throws {
        var backend = SocketBackend.Options()
        (backend.readBytes, backend.turnBytesMax) = (4096, 8192)
        let harness = try Harness(.ring, backend: backend)
        let clients = try (0..<2).map { _ in try connect(harness) }
        let text = String(repeating: "y", count: 20_000)
        for client in clients { expectEqual(client.send(text), text.utf8.count) }
        try harness.turn(until: "all is echoed") { clients.allSatisfy { $0.text == text } }
        expectEqual(harness.handler.turnBytesMost, 8192)
    }

    @Test func aHalfClosedClientAmongOthersIsAnsweredAndClosed() throws {
        let harness = try Harness(.ring)
        let clients = try (0..<5).map { _ in try connect(harness) }
        for client in clients { client.send("abc") }
        clients[2].endSending()
        try harness.turn(until: "all are answered") { clients.allSatisfy { $0.text == "abc" } && clients[2].hasEnded }
        expectEqual(clients.count(where: \.hasEnded), 1)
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
        expectEqual(client.text, "A")
    }

    /// As in many containers, a seccomp filter makes io_uring_setup (425) or io_uring_enter (426) fail with EPERM.
    @Test(arguments: [425, 426] as [UInt64]) func autoModeFallsBackToEpollWhenIOUringIsForbidden(call: UInt64) async {
        await #expect(processExitsWith: .success) { [call = call as UInt64] in
            typealias Control = @convention(c) (Int32, UInt, UnsafeRawPointer?, UInt, UInt) -> Int32
            let control = unsafeBitCast(try #require(dlsym(nil, "prctl")), to: Control.self)
            // Load the system call number; fail if it is the forbidden one, otherwise allow.
            let filter: [UInt64] = [0x20, call << 32 | 0x0100_0015, 0x0005_0001 << 32 | 0x06, 0x7FFF_0000 << 32 | 0x06]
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
