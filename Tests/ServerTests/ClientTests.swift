import Base
import Glibc
import Node
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

/// Client connections through the whole event loop, on real sockets.
@Suite struct ClientTests {
    @Test(arguments: NetworkMode.available)
    func everyConnectionGetsItsBytesBackInOrder(network: NetworkMode) throws {
        let harness = try Harness(network)
        let clients = try (0..<200).map { _ in try TestClient(port: harness.clientPort) }
        var expected = [String](repeating: "", count: clients.count)
        for round in 0..<20 {
            for (number, client) in clients.enumerated() where (number + round) % 3 != 0 {
                let text = "<\(number):\(round)>"
                client.send(text)
                expected[number] += text
            }
            try harness.turns(1)
        }
        try harness.turn(until: "all is echoed") { zip(clients, expected).allSatisfy { $0.text == $1 } }
        expectEqual(harness.statistics.accepts, 200)
        expectEqual(harness.statistics.turns, harness.statistics.waits)
    }

    @Test(arguments: NetworkMode.available)
    func allReadableConnectionsAreReadInOneTurnWithOneReadEach(network: NetworkMode) throws {
        let harness = try Harness(network)
        let clients = try (0..<100).map { _ in try TestClient(port: harness.clientPort) }
        try harness.turn(until: "all are accepted") { harness.handler.clientOutputs.count == 100 }
        try harness.turns(2)
        let before = (harness.statistics.reads, harness.statistics.writes)
        for client in clients { client.send("x") }
        try harness.turns(1)
        expectEqual(harness.statistics.reads - before.0, 100)
        expectEqual(harness.statistics.writes - before.1, 100)
        for client in clients { expectEqual(client.text, "x") }
    }

    @Test(.long, arguments: NetworkMode.available)
    func aFullSocketBuffersOutputWhileOthersAreServed(network: NetworkMode) throws {
        let harness = try Harness(network)
        let slow = try TestClient(port: harness.clientPort, receiveBuffer: 4096)
        let other = try TestClient(port: harness.clientPort)
        try harness.turn(until: "both are accepted") { harness.handler.clientOutputs.count == 2 }
        let large = (0..<(16 << 20)).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 3) }
        harness.wish { harness.handler.send(1, large, &$0) }
        try harness.turn(until: "the socket is full") { harness.statistics.shortWrites > 0 }
        let writes = harness.statistics.writes
        other.send("hello")
        try harness.turn(until: "the other one is served") { other.text == "hello" }
        try harness.turns(5)
        // No write is attempted on a full socket. The one write was the other client's.
        expectEqual(harness.statistics.writes, writes + 1)
        try harness.turn(until: "the slow client has all its output") {
            slow.receive()
            return slow.received.count == large.count
        }
        expectEqual(slow.received, large)
    }

    @Test(arguments: NetworkMode.available)
    func aClientThatNeverReadsIsDroppedAfterTheLingerTime(network: NetworkMode) throws {
        var options = ServerOptions()
        options.lingerTime = .milliseconds(30)
        let harness = try Harness(network, options: options)
        let client = try TestClient(port: harness.clientPort, receiveBuffer: 4096)
        try harness.turn(until: "it is accepted") { harness.handler.clientOutputs.count == 1 }
        harness.wish { harness.handler.send(1, [UInt8](repeating: 7, count: 16 << 20), &$0) }
        harness.wish { $0.closeClients.append((ConnectionID(1), afterOutput: true)) }
        try harness.turn(until: "it is closed") { harness.handler.closes(of: 1) == 1 }
        try harness.turns(5)
        expectEqual(harness.handler.closes(of: 1), 1)
        #expect(harness.server.clients.isEmpty && harness.server.closing.isEmpty)
        #expect(client.descriptor >= 0)
    }

    /// The node needs this event, because some commands wait until their client has read.
    @Test(arguments: NetworkMode.available)
    func theNodeIsNotifiedOnceWhenAwaitedOutputIsSent(network: NetworkMode) throws {
        let harness = try Harness(network)
        let client = try TestClient(port: harness.clientPort, receiveBuffer: 4096)
        try harness.turn(until: "it is accepted") { harness.handler.clientOutputs.count == 1 }
        func told() -> Int { harness.handler.events.filter { $0 == "output left 1" }.count }
        // With no pending output, the node is notified at once.
        harness.wish { $0.awaitOutput.append((ConnectionID(1), through: .max)) }
        try harness.turn(until: "the node is notified") { told() == 1 }
        harness.wish { effects in
            harness.handler.send(1, [UInt8](repeating: 7, count: 8 << 20), &effects)
            effects.awaitOutput.append((ConnectionID(1), through: .max))
        }
        try harness.turn(until: "the socket is full") { harness.statistics.shortWrites > 0 }
        try harness.turns(5)
        expectEqual(told(), 1)
        try harness.turn(until: "the client has read") {
            client.receive()
            return client.received.count == 8 << 20
        }
        try harness.turns(3)
        #expect(told() == 2 && harness.server.awaited.isEmpty)
        // When the node awaits an offset, output after that offset may stay unsent.
        client.received = []
        harness.wish { effects in
            harness.handler.send(1, [UInt8](repeating: 7, count: 8 << 20), &effects)
            effects.awaitOutput.append((ConnectionID(1), through: 8 << 20 + 1000))
        }
        try harness.turn(until: "the node is notified") { told() == 3 }
        #expect(harness.handler.output(of: ConnectionID(1))?.isEmpty == false && harness.server.awaited.isEmpty)
    }

    /// The linger timeout of a closing connection restarts whenever its client reads.
    @Test(arguments: NetworkMode.available)
    func aSlowReaderGetsAllOfItsLastOutput(network: NetworkMode) throws {
        var options = ServerOptions()
        options.lingerTime = .milliseconds(200)
        let harness = try Harness(network, options: options)
        let client = try TestClient(port: harness.clientPort, receiveBuffer: 4096)
        try harness.turn(until: "it is accepted") { harness.handler.clientOutputs.count == 1 }
        harness.wish { effects in
            harness.handler.send(1, [UInt8](repeating: 7, count: 16 << 20), &effects)
            effects.closeClients.append((ConnectionID(1), afterOutput: true))
        }
        try harness.turn(until: "the close has begun") { !harness.server.closing.isEmpty }
        let begin = try #require(harness.server.closing[ConnectionID(1)])
        try harness.turn(until: "the deadline has moved") {
            client.receive()
            return harness.server.closing[ConnectionID(1)].map { $0 > begin } ?? false
        }
    }

    @Test(arguments: NetworkMode.available)
    func repliesAreSentBeforeAGracefulCloseWhileTheClientStillSends(network: NetworkMode) throws {
        let harness = try Harness(network)
        let client = try TestClient(port: harness.clientPort)
        client.send("QUIT")
        try harness.turn(until: "it is read") { harness.handler.bytesFromClient[1] == 4 }
        // With unread input, a plain close would reset the connection and discard the reply.
        client.send(String(repeating: "x", count: 100_000))
        harness.handler.echoes = false
        harness.wish { effects in
            harness.handler.send(1, Array("goodbye".utf8), &effects)
            effects.closeClients.append((ConnectionID(1), afterOutput: true))
        }
        try harness.turn(until: "the client sees the end") {
            client.receive()
            return client.hasEnded
        }
        expectEqual(client.text, "QUITgoodbye")
        expectEqual(client.error, 0)
        try harness.turn(until: "the node is notified") { harness.handler.closes(of: 1) == 1 }
    }

    @Test(arguments: NetworkMode.available)
    func aHalfClosedClientGetsItsReplies(network: NetworkMode) throws {
        let harness = try Harness(network)
        let client = try TestClient(port: harness.clientPort)
        client.send("last words")
        client.endSending()
        try harness.turn(until: "the server closes") {
            client.receive()
            return client.hasEnded
        }
        expectEqual(client.text, "last words")
        try harness.turn(until: "the node is notified") { harness.handler.closes(of: 1) == 1 }
    }

    /// A half-closed and a fully closed client look the same at first. Only the half-closed one receives the output.
    @Test(arguments: [true, false], NetworkMode.available)
    func outputIsReportedAsDeliveredOrLost(_ stillReads: Bool, network: NetworkMode) throws {
        let harness = try Harness(network)
        harness.handler.closesHalfClosed = false
        var client: TestClient? = try TestClient(port: harness.clientPort)
        client?.endSending()
        if !stillReads { client = nil }
        try harness.turn(until: "the node is notified") { harness.handler.events.contains("input ended 1") }
        harness.wish { effects in
            harness.handler.send(1, [7], &effects)
            effects.awaitArrival.append(ConnectionID(1))
            effects.awaitOutput.append((ConnectionID(1), through: .max))
            effects.closeClients.append((ConnectionID(1), afterOutput: true))
        }
        try harness.turn(until: "the node is notified of the close") { harness.handler.closes(of: 1) == 1 }
        expectEqual(harness.handler.events.suffix(2), [stillReads ? "output left 1" : "output lost 1", "closed 1"])
        #expect(harness.server.unacknowledged.isEmpty && harness.server.awaitingAcknowledgement.isEmpty)
        client?.receive()
        if let client { expectEqual(client.text, "\u{7}") }
    }

    /// The client closes its connection between the read phase and the reply. That window is long if the process is paused.
    @Test(.long, arguments: NetworkMode.available)
    func outputToAClientThatClosedUnnoticedIsReportedLost(network: NetworkMode) throws {
        let harness = try Harness(network)
        var client: TestClient? = try TestClient(port: harness.clientPort)
        try harness.turn(until: "it is accepted") { harness.handler.clientOutputs.count == 1 && client != nil }
        harness.wish { effects in
            client = nil
            harness.handler.send(1, [7], &effects)
            effects.awaitArrival.append(ConnectionID(1))
            effects.awaitOutput.append((ConnectionID(1), through: .max))
        }
        try harness.turn(until: "the node is notified of the close") { harness.handler.closes(of: 1) == 1 }
        #expect(harness.handler.events.contains("output lost 1") && !harness.handler.events.contains("output left 1"))
    }

    @Test(arguments: NetworkMode.available)
    func aResetConnectionIsClosedOnce(network: NetworkMode) throws {
        let harness = try Harness(network)
        do {
            let client = try TestClient(port: harness.clientPort)
            client.send("x")
            try harness.turn(until: "it is served") { client.text == "x" }
            client.resetOnClose()
        }
        try harness.turn(until: "the node is notified") { harness.handler.closes(of: 1) == 1 }
        try harness.turns(3)
        expectEqual(harness.handler.closes(of: 1), 1)
    }

    @Test(arguments: NetworkMode.available)
    func aPausedClientIsReadCompletelyWhenItResumes(network: NetworkMode) throws {
        let harness = try Harness(network)
        harness.handler.echoes = false
        let client = try TestClient(port: harness.clientPort)
        try harness.turn(until: "it is accepted") { harness.handler.clientOutputs.count == 1 }
        harness.wish { $0.reading.append((ConnectionID(1), enabled: false)) }
        try harness.turns(2)
        let before = harness.handler.bytesFromClient[1] ?? 0
        client.send("abc")
        client.endSending()
        try harness.turns(5)
        expectEqual(harness.handler.bytesFromClient[1] ?? 0, before)
        expectEqual(harness.handler.closes(of: 1), 0)
        harness.wish { $0.reading.append((ConnectionID(1), enabled: true)) }
        try harness.turn(until: "the end is seen") { harness.handler.closes(of: 1) == 1 }
        expectEqual(harness.handler.bytesFromClient[1], 3)
    }

    /// One event reports the last input, the FIN and the reset. TLS pauses reading when that input is a `close_notify`.
    @Test(arguments: NetworkMode.available, [("", false), ("abc", false), ("abc", true)])
    func aSlowReaderThatHalfClosesAndResetsIsClosed(network: NetworkMode, last: (input: String, pausesReading: Bool)) throws {
        let harness = try Harness(network)
        harness.handler.closesHalfClosed = false
        do {
            let client = try TestClient(port: harness.clientPort)
            try harness.turn(until: "it is accepted") { harness.handler.clientOutputs.count == 1 }
            harness.handler.clientOutputs[1]?.append(zeros: 12 << 20)
            harness.wish { $0.clientOutput.append(ConnectionID(1)) }
            try harness.turns(3)
            try #require(harness.handler.clientOutputs[1]?.isEmpty == false, "the socket is full")
            client.send(last.input)
            client.endSending()
        }
        if last.pausesReading { harness.wish { $0.reading.append((ConnectionID(1), enabled: false)) } }
        try harness.turn(until: "the node is notified") { harness.handler.closes(of: 1) == 1 }
        expectEqual(harness.handler.bytesFromClient[1, default: 0], last.input.count)
    }

    @Test(arguments: NetworkMode.available)
    func aPausedClientThatIsResetIsClosed(network: NetworkMode) throws {
        let harness = try Harness(network)
        do {
            let client = try TestClient(port: harness.clientPort)
            try harness.turn(until: "it is accepted") { harness.handler.clientOutputs.count == 1 }
            harness.wish { $0.reading.append((ConnectionID(1), enabled: false)) }
            try harness.turns(2)
            client.resetOnClose()
        }
        try harness.turn(until: "the node is notified") { harness.handler.closes(of: 1) == 1 }
    }

    @Test(arguments: NetworkMode.available, [false, true])
    func inputBeforeAResetIsDelivered(network: NetworkMode, isPaused: Bool) throws {
        var backend = SocketBackend.Options()
        backend.readBytes = 4096
        backend.turnBytesMax = 4096
        let harness = try Harness(network, backend: backend)
        do {
            let client = try TestClient(port: harness.clientPort)
            try harness.turn(until: "it is accepted") { harness.handler.clientOutputs.count == 1 }
            harness.wish { $0.reading.append((ConnectionID(1), enabled: !isPaused)) }
            try harness.turns(2)
            client.send(String(repeating: "x", count: 20_000))
            client.resetOnClose()
        }
        try harness.turn(until: "the node is notified") { harness.handler.closes(of: 1) == 1 }
        expectEqual(harness.handler.bytesFromClient[1], 20_000)
    }

    @Test(arguments: NetworkMode.available)
    func bytesReadPerConnectionAndTurnAreLimited(network: NetworkMode) throws {
        var backend = SocketBackend.Options()
        backend.readBytes = 8192
        backend.turnBytesMax = 32_768
        let harness = try Harness(network, backend: backend)
        harness.handler.echoes = false
        let flood = try TestClient(port: harness.clientPort)
        let other = try TestClient(port: harness.clientPort)
        try harness.turn(until: "both are accepted") { harness.handler.clientOutputs.count == 2 }
        let chunk = [UInt8](repeating: 1, count: 1 << 20)
        var sent = 0
        try harness.turn(until: "the flood is read") {
            sent += flood.send(chunk[..<min(chunk.count, (8 << 20) - sent)])
            other.send("x")
            return sent == 8 << 20 && harness.handler.bytesFromClient[1] == sent
        }
        #expect(harness.handler.turnBytesMost >= 8192)
        #expect(harness.handler.turnBytesMost <= backend.turnBytesMax)
        #expect(harness.handler.bytesFromClient[2] ?? 0 > 0)
    }

    @Test(arguments: NetworkMode.available)
    func aClientAboveTheLimitGetsAnErrorUntilASlotIsFree(network: NetworkMode) throws {
        var options = ServerOptions()
        options.clientsMax = 3
        let harness = try Harness(network, options: options)
        var clients = try (0..<3).map { _ in try TestClient(port: harness.clientPort) }
        try harness.turn(until: "three are connected") { harness.handler.clientOutputs.count == 3 }
        let refused = try TestClient(port: harness.clientPort)
        try harness.turn(until: "the fourth is refused") {
            refused.receive()
            return refused.hasEnded
        }
        expectEqual(refused.text, "-ERR max number of clients reached\r\n")
        expectEqual(harness.statistics.refusedClients, 1)
        clients.removeLast()
        try harness.turn(until: "one has disconnected") { harness.handler.clientOutputs.count == 2 }
        let next = try TestClient(port: harness.clientPort)
        next.send("in")
        try harness.turn(until: "the next is served") { next.text == "in" }
    }

    @Test func withoutDescriptorsConnectionsAreRefusedWithoutSpinning() async {
        await #expect(processExitsWith: .success) {
            let harness = try Harness()
            let first = try TestClient(port: harness.clientPort)
            try harness.turn(until: "one is connected") { harness.handler.clientOutputs.count == 1 }
            // These connect before the descriptors run out. The kernel completes the handshake.
            let waiting = try (0..<3).map { _ in try TestClient(port: harness.clientPort) }
            var taken: [Int32] = []
            while true {
                let descriptor = dup(first.descriptor)
                if descriptor < 0 { break }
                taken.append(descriptor)
            }
            try harness.turn(until: "all are refused") {
                waiting.allSatisfy {
                    $0.receive()
                    return $0.hasEnded
                }
            }
            for client in waiting { guard client.text == "-ERR max number of clients reached\r\n" else { exit(2) } }
            let errors = harness.statistics.acceptErrors
            try harness.turns(10)
            guard harness.statistics.acceptErrors == errors else { exit(3) }
            first.send("still here")
            try harness.turn(until: "the first is served") { first.text == "still here" }
            for descriptor in taken { close(descriptor) }
            let late = try TestClient(port: harness.clientPort)
            late.send("x")
            try harness.turn(until: "a new client is served") { late.text == "x" }
        }
    }

    @Test func withoutAReserveDescriptorTheListenerBacksOffAndRecovers() async {
        await #expect(processExitsWith: .success) {
            var backend = SocketBackend.Options()
            backend.acceptPause = .milliseconds(3_600_000)
            let harness = try Harness(backend: backend)
            close(harness.server.backend.lower.reserve)
            harness.server.backend.lower.reserve = -1
            let client = try TestClient(port: harness.clientPort)
            var taken: [Int32] = []
            while true {
                let descriptor = dup(client.descriptor)
                if descriptor < 0 { break }
                taken.append(descriptor)
            }
            try harness.turn(until: "it fails") { harness.statistics.acceptErrors > 0 }
            let turns = harness.statistics.turns
            let errors = harness.statistics.acceptErrors
            try harness.turns(3)
            // The listener doesn't retry at once, so the pending connection causes no further event.
            guard harness.statistics.acceptErrors == errors, harness.statistics.turns == turns + 3 else { exit(2) }
            for descriptor in taken { close(descriptor) }
            // End the backoff.
            for index in harness.server.backend.lower.slots.indices
            where harness.server.backend.lower.slots[index].role == .listener {
                harness.server.backend.lower.setDeadline(index, SystemClock.instant())
            }
            client.send("x")
            try harness.turn(until: "it is served") { client.text == "x" }
        }
    }

    @Test(arguments: NetworkMode.available)
    func manyConnectionsComeAndGo(network: NetworkMode) throws {
        let harness = try Harness(network)
        for _ in 0..<20 {
            // Each round waits until the server has seen all earlier connections close.
            try harness.turn(until: "all have disconnected") { harness.handler.clientOutputs.isEmpty }
            let clients = try (0..<50).map { _ in try TestClient(port: harness.clientPort) }
            for client in clients { client.send("abc") }
            try harness.turn(until: "all are served") { clients.allSatisfy { $0.text == "abc" } }
        }
        try harness.turn(until: "all have disconnected") { harness.handler.clientOutputs.isEmpty }
        #expect(harness.server.clients.isEmpty)
        // Slots are reused.
        #expect(harness.server.backend.lower.slots.count < 110)
        expectEqual(harness.handler.events.filter { $0.hasPrefix("closed") }.count, 1000)
    }

    @Test(arguments: NetworkMode.available)
    func aHandlerThatAlwaysWantsATurnIsThrottled(network: NetworkMode) throws {
        let harness = try Harness(network)
        harness.handler.wantsTurns = true
        try harness.turns(harness.server.options.emptyTurnsMax + 1)
        let before = SystemClock.instant()
        try harness.turns(5)
        // This is a lower bound, so it holds on a busy machine too.
        #expect(SystemClock.instant() - before >= .milliseconds(5))
        let client = try TestClient(port: harness.clientPort)
        client.send("x")
        try harness.turn(until: "clients are still served") { client.text == "x" }
    }
}
