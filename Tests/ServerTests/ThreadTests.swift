import Base
import Glibc
import Node
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

/// Client connections with I/O threads. A receipt is read only in the next turn, so output is always in flight when its turn ends.
@Suite struct ThreadTests {
    private let first = ConnectionID(1)

    private func connect(_ harness: ThreadedHarness, receiveBuffer: Int32? = nil) throws -> TestClient {
        let count = harness.handler.clientOutputs.count
        let client = try TestClient(port: harness.clientPort, receiveBuffer: receiveBuffer)
        try harness.turn(until: "it is accepted") { harness.handler.clientOutputs.count == count + 1 }
        return client
    }

    private func readToEnd(_ client: TestClient, _ harness: ThreadedHarness) throws {
        try harness.turn(until: "the client sees the end") {
            client.receive()
            return client.hasEnded
        }
    }

    /// Its period is a prime, so a lost or repeated slice shows.
    private func pattern(_ count: Int) -> [UInt8] {
        var bytes = Array(0..<251 as Range<UInt8>)
        while bytes.count < count { bytes += bytes }
        return Array(bytes[..<count])
    }

    @Test func aChannelKeepsOrderAcrossItsEndAndRefusesWhatDoesNotFit() {
        let channel = Channel<Int>(capacity: 4096)
        var (writer, reader) = (Channel.Writer(channel), Channel.Reader(channel))
        func payload(_ number: Int) -> [UInt8] { [UInt8](repeating: UInt8(number % 256), count: number * 37 % 2000) }
        var (written, read) = (0, 0)
        while read < 200 {
            while payload(written).withView({ writer.write(written, $0) }) { written += 1 }
            expectEqual(reader.refresh(), false)
            expectEqual(writer.publish() && reader.refresh(), true)
            while let (number, bytes) = reader.next() {
                expectEqual(number, read)
                expectEqual(bytes.array, payload(read))
                read += 1
            }
            expectEqual(read, written)
            // Until the release, the reader may still use the payloads.
            expectEqual(payload(written).withView { writer.write(written, $0) }, false)
            expectEqual(reader.release(), true)
        }
    }

    @Test(arguments: NetworkMode.available) func everyConnectionGetsItsBytesBackInOrder(network: NetworkMode) throws {
        let harness = try ThreadedHarness(network)
        let clients = try (0..<200).map { _ in try TestClient(port: harness.clientPort) }
        var expected = [String](repeating: "", count: clients.count)
        for round in 0..<20 {
            for (number, client) in clients.enumerated() where (number + round) % 3 != 0 {
                client.send("<\(number):\(round)>")
                expected[number] += "<\(number):\(round)>"
            }
            try harness.turns(1)
        }
        try harness.turn(until: "all is echoed") { zip(clients, expected).allSatisfy { $0.text == $1 } }
        let total = UInt64(expected.joined().utf8.count)
        try harness.turn(until: "all is counted") { harness.statistics.bytesWritten == total }
        expectEqual(harness.statistics.bytesRead, total)
        expectEqual(harness.server.backend.threads.map(\.clientCount), [100, 100])
    }

    /// Together they exceed a thread's channel, and the slow one makes the thread drop the rest of many slices.
    @Test(arguments: NetworkMode.available) func longOutputsArriveCompletelyBeforeAGracefulClose(network: NetworkMode) throws {
        let harness = try ThreadedHarness(network)
        let clients = try (0..<12).map { try connect(harness, receiveBuffer: $0 == 0 ? 16 << 10 : nil) }
        let bytes = pattern(5 << 20)
        harness.wish { effects in
            for number in 1...12 as ClosedRange<UInt64> {
                harness.handler.send(number, bytes, &effects)
                effects.closeClients.append((ConnectionID(number), afterOutput: true))
            }
        }
        try harness.turn(until: "all have their output") {
            for client in clients { client.receive() }
            return clients.allSatisfy(\.hasEnded)
        }
        for client in clients { expectEqual(client.received.withView { $0.equals(bytes) }, true) }
    }

    @Test func outputIsConsumedAndReportedOnlyOnceTheKernelHasIt() throws {
        let harness = try ThreadedHarness()
        let client = try connect(harness, receiveBuffer: 16 << 10)
        let output = try #require(harness.handler.output(of: first))
        harness.wish { effects in
            harness.handler.send(1, pattern(16 << 20), &effects)
            effects.awaitOutput.append((first, through: .max))
        }
        try harness.turns(1)
        expectEqual(output.passed, 0)
        try harness.turn(until: "the socket is full") { harness.server.backend.clients.contains(where: \.isBlocked) }
        #expect(!output.isEmpty && !harness.handler.events.contains("output left 1"))
        try harness.turn(until: "the node is notified") {
            client.receive()
            return harness.handler.events.contains("output left 1")
        }
        expectEqual(output.passed, 16 << 20)
    }

    /// The node requeues a popped element unless `passed` has reached the end of its reply.
    @Test(arguments: [10, 16 << 20], [false, true]) func afterACloseTheNodeKnowsExactlyWhatWasSent(count: Int, drops: Bool) throws
    {
        let harness = try ThreadedHarness()
        let client = try connect(harness, receiveBuffer: 16 << 10)
        let output = try #require(harness.handler.output(of: first))
        harness.wish { effects in
            harness.handler.send(1, pattern(count), &effects)
            effects.closeClients.append((first, afterOutput: false))
        }
        try harness.turns(1)
        if drops { output.removeAll() }
        try harness.turn(until: "the node is notified") { harness.handler.closes(of: 1) == 1 }
        let passed = output.passed
        try readToEnd(client, harness)
        expectEqual(passed > 0 && client.received.withView { $0.equals(pattern(passed)) }, true)
    }

    /// The node shows the driver an empty buffer while it holds replies back.
    @Test func heldOutputIsNotSentWithEarlierOutput() throws {
        let harness = try ThreadedHarness()
        let client = try connect(harness, receiveBuffer: 16 << 10)
        let output = try #require(harness.handler.output(of: first))
        harness.wish { harness.handler.send(1, pattern(8 << 20), &$0) }
        try harness.turns(1)
        output.append("held")
        harness.handler.clientOutputs[1] = ByteBuffer()
        try harness.turn(until: "the earlier output is sent") {
            client.receive()
            return output.passed >= 8 << 20 && !harness.server.backend.clients.contains(where: \.isSending)
        }
        expectEqual(output.view.text, "held")
    }

    @Test(arguments: [true, false]) func outputToAClientThatClosedUnnoticedIsDeliveredOrLost(stillReads: Bool) throws {
        let harness = try ThreadedHarness()
        var client: TestClient? = try connect(harness)
        harness.wish { effects in
            if stillReads { client?.endSending() } else { client = nil }
            harness.handler.send(1, [7], &effects)
            effects.awaitArrival.append(first)
            effects.awaitOutput.append((first, through: .max))
        }
        try harness.turn(until: "the node is notified of the close") { harness.handler.closes(of: 1) == 1 }
        expectEqual(harness.handler.events.filter { $0.hasPrefix("output") }, [stillReads ? "output left 1" : "output lost 1"])
    }

    /// The reply waits behind a full socket, so only the thread can see that the client has closed by the time of the send.
    @Test func theThreadChecksForACloseWhenItSends() throws {
        let harness = try ThreadedHarness()
        let client = try connect(harness, receiveBuffer: 16 << 10)
        harness.wish { effects in
            harness.handler.send(1, pattern(16 << 20), &effects)
            effects.awaitArrival.append(first)
            effects.awaitOutput.append((first, through: .max))
            effects.reading.append((first, enabled: false))
        }
        try harness.turn(until: "the socket is full") { harness.server.backend.clients.contains(where: \.isBlocked) }
        #expect(harness.server.awaitingAcknowledgement.isEmpty)
        client.endSending()
        try harness.turn(until: "the output needs an acknowledgement") {
            client.receive()
            return harness.server.awaitingAcknowledgement.contains(first)
        }
    }

    /// The thread has read the end of the input before it learns that the connection is closing.
    @Test func aClosingClientThatHalfClosesGetsAllItsOutput() throws {
        let harness = try ThreadedHarness()
        let client = try connect(harness)
        harness.wish { effects in
            client.endSending()
            while !harness.server.backend.threads[0].events.refresh() { sched_yield() }
            harness.handler.send(1, pattern(8 << 20), &effects)
            effects.closeClients.append((first, afterOutput: true))
        }
        try readToEnd(client, harness)
        expectEqual(client.received.count, 8 << 20)
    }

    @Test func aPausedClientIsReadCompletelyWhenItResumes() throws {
        let harness = try ThreadedHarness()
        let client = try connect(harness)
        // The thread executes its commands in order, so the pause precedes the second send.
        harness.wish { $0.reading.append((first, enabled: false)) }
        try harness.turns(1)
        harness.wish { harness.handler.send(1, Array("paused ".utf8), &$0) }
        try harness.turn(until: "the thread has paused") { client.text == "paused " }
        client.send("abc")
        client.endSending()
        try harness.turns(5)
        expectEqual(harness.handler.bytesFromClient[1], nil)
        harness.wish { $0.reading.append((first, enabled: true)) }
        try readToEnd(client, harness)
        expectEqual(client.text, "paused abc")
    }

    @Test(arguments: NetworkMode.available) func inputBeforeAResetIsDeliveredAndTheCloseIsReportedOnce(network: NetworkMode)
        throws
    {
        let harness = try ThreadedHarness(network)
        for number in 1...50 as ClosedRange<UInt64> {
            do {
                let client = try connect(harness)
                client.send(String(repeating: "x", count: 20_000))
                client.resetOnClose()
            }
            try harness.turn(until: "the node is notified") { harness.handler.closes(of: number) > 0 }
            expectEqual(harness.handler.bytesFromClient[number], 20_000)
        }
        try harness.turn(until: "all are closed") { harness.server.backend.threads.allSatisfy { $0.clientCount == 0 } }
        expectEqual(harness.handler.events.count { $0.hasPrefix("closed") }, 50)
    }

    @Test(arguments: NetworkMode.available) func aThreadStopsReadingWhileTheMainThreadIsBusy(network: NetworkMode) throws {
        let harness = try ThreadedHarness(network)
        let client = try connect(harness)
        let bytes = pattern(24 << 20)
        var sent = 0
        try harness.turn(until: "all is echoed") {
            while sent < bytes.count, case let count = client.send(bytes[sent...]), count > 0 { sent += count }
            client.receive()
            return client.received.count == bytes.count
        }
        expectEqual(client.received.withView { $0.equals(bytes) }, true)
        #expect(harness.handler.turnBytesMost <= ThreadLink.channelBytes)
    }

    @Test func inputWaitsUntilTheThreadsHaveSentEarlierOutput() throws {
        let harness = try ThreadedHarness()
        let clients = try (0..<8).map { _ in try connect(harness) }
        harness.handler.echoes = false
        harness.wish { effects in
            clients[0].send("next")
            while !harness.server.backend.threads[0].events.refresh() { sched_yield() }
            for number in 1...8 as ClosedRange<UInt64> {
                harness.handler.send(number, pattern(2 << 20), &effects)
            }
        }
        // None reads, so each socket takes all of its output or gets full.
        try harness.turn(until: "the input is delivered") { harness.handler.bytesFromClient[1] == 4 }
        #expect(harness.server.backend.clients.allSatisfy { $0.isBlocked || $0.offeredBytes <= LentClient.sliceBytesMax })
    }

    @Test func theLastRepliesAreSentBeforeTheServerEnds() throws {
        let harness = try ThreadedHarness()
        let clients = try (0..<4).map { _ in try connect(harness) }
        harness.wish { effects in
            for number in 1...4 as ClosedRange<UInt64> {
                harness.handler.send(number, Array("goodbye".utf8), &effects)
                effects.closeClients.append((ConnectionID(number), afterOutput: true))
            }
            effects.exit = 0
        }
        expectEqual(harness.server.run(), .finished(code: 0))
        for client in clients { #expect(client.text == "goodbye" && client.hasEnded) }
    }

    @Test func theClientLimitCoversAllThreads() throws {
        var options = ServerOptions()
        options.clientsMax = 3
        let harness = try ThreadedHarness(options: options)
        let clients = try (0..<4).map { _ in try TestClient(port: harness.clientPort) }
        try readToEnd(clients[3], harness)
        expectEqual(clients[3].text, "-ERR max number of clients reached\r\n")
        expectEqual(harness.handler.clientOutputs.count, 3)
    }
}

extension ByteView {
    fileprivate func equals(_ bytes: [UInt8]) -> Bool { bytes.withView { equals($0) } }
}
