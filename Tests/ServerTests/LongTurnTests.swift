import Base
import Glibc
import Node
import Storage
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

/// Periods in which the event loop doesn't poll its sockets: deferred client polling, and turns blocked by a command.
@Suite struct LongTurnTests {
    /// A server with one client and one peer. Both have sent data.
    private func start(_ mode: NetworkMode, _ options: ServerOptions = ServerOptions()) throws -> (
        Harness, client: TestClient, peer: TestClient
    ) {
        let harness = try Harness(mode, options: options)
        let (client, peer) = (try TestClient(port: harness.clientPort), try TestClient(port: harness.peerPort))
        client.send("a")
        peer.send("a")
        try harness.turn(until: "both inputs are read") {
            harness.handler.bytesFromClient[1] == 1 && harness.handler.events.contains("peer 1 says a")
        }
        try harness.turns(2)
        return (harness, client, peer)
    }

    /// Makes the next turn request busy keepalives, then work until `isOver` or for `milliseconds`.
    private func holdUp(
        _ harness: Harness, milliseconds: Int, hangs: Bool = false, ownShardCount: Int = 1,
        until isOver: @escaping () -> Bool = { false }
    ) throws {
        harness.wish { effects in
            var request = BusyKeepaliveRequest(frame: Array("p".utf8), links: [PeerLinkID(1)])
            request.ownShardCount = ownShardCount
            harness.handler.beginBusyKeepalives?(request)
            harness.handler.linkOutputs[1]?.buffer.append("!")
            effects.peerOutput.append(PeerLinkID(1))
            let end = SystemClock.instant() + .milliseconds(UInt64(milliseconds))
            if hangs { usleep(UInt32(milliseconds) * 1000) }
            while SystemClock.instant() < end && !isOver() {}
            _ = harness.handler.endBusyKeepalives?()
        }
        try harness.turns(1)
    }

    private func readToMark(_ harness: Harness, _ peer: TestClient) throws {
        try harness.turn(until: "the turn's own output has arrived") {
            peer.receive()
            return peer.received.last == UInt8(ascii: "!")
        }
    }

    /// Whether a deferral can last its whole span. Unread input would end each one. The kernel ends some with EINTR: it
    /// interrupts this thread whenever it frees an io_uring that an earlier test has used on it.
    private func sleepsThrough(_ harness: Harness, wakingFor sockets: [SocketID]) -> Bool {
        (0..<50).contains { _ in
            let before = SystemClock.instant()
            harness.server.backend.deferPolling(for: .milliseconds(20), wakingFor: sockets)
            return SystemClock.instant() - before >= .milliseconds(20)
        }
    }

    @Test(arguments: [NetworkMode.auto, .epoll]) func busyKeepalivesAreSentOnlyDuringTheTurn(_ mode: NetworkMode) throws {
        let (harness, _, peer) = try start(mode)
        for _ in 0..<2 {
            peer.received = []
            try holdUp(harness, milliseconds: 20_000) {
                peer.receive()
                return peer.received.count >= 3
            }
            try harness.turns(20)
            try readToMark(harness, peer)
            #expect(peer.received.starts(with: "ppp".utf8))
        }
    }

    @Test func anotherShardGetsFewerBusyKeepalives() throws {
        let (harness, _, peer) = try start(.auto)
        try holdUp(harness, milliseconds: 20_000, ownShardCount: 0) {
            peer.receive()
            return peer.received.count >= 2
        }
        #expect(peer.received.starts(with: "pp".utf8) && harness.server.busyKeepaliveRounds >= 20)
    }

    @Test func afterALongTurnAPeerIsReadAtOnceDespiteManyClients() throws {
        let (harness, _, peer) = try start(.auto)
        let clients = try (0..<300).map { _ in try TestClient(port: harness.clientPort) }
        for client in clients { client.send("a") }
        try harness.turn(until: "all input is read") { harness.handler.bytesFromClient.count == 301 }
        try harness.turns(2)
        try holdUp(harness, milliseconds: 20_000) {
            peer.receive()
            return !peer.received.isEmpty
        }
        for client in clients + [peer] { client.send("b") }
        // Wait until the bytes have reached the server's socket.
        var unacknowledged: Int32 = 1
        for _ in 0..<20_000 where unacknowledged > 0 {
            usleep(1000)
            _ = ioctl(peer.descriptor, UInt(TIOCOUTQ), &unacknowledged)
        }
        try harness.turns(1)
        #expect(harness.handler.events.contains("peer 1 says b"))
    }

    @Test(arguments: [true, false]) func busyKeepalivesDoNotInterruptAPartlySentFrame(isRead: Bool) throws {
        let (harness, _, peer) = try start(.auto)
        harness.wish { effects in
            harness.handler.linkOutputs[1]?.buffer.append(zeros: 12 << 20)
            effects.peerOutput.append(PeerLinkID(1))
        }
        try harness.turns(1)
        try holdUp(harness, milliseconds: isRead ? 20_000 : 100) {
            if isRead { peer.receive() }
            return peer.received.count > 12 << 20
        }
        try readToMark(harness, peer)
        expectEqual(peer.received.withView { $0.firstIndex(of: UInt8(ascii: isRead ? "p" : "!")) }, 12 << 20)
    }

    /// A working loop would send 20.
    @Test func busyKeepalivesStopWhileTheLoopUsesNoCPU() throws {
        let (harness, _, peer) = try start(.auto)
        try holdUp(harness, milliseconds: 500, hangs: true)
        try readToMark(harness, peer)
        let count = peer.received.count
        #expect(count <= 5)
    }

    @Test func busyKeepalivesStopWhenATurnHangs() throws {
        var options = ServerOptions()
        options.busyKeepaliveTimeMax = .milliseconds(60)
        let (harness, _, peer) = try start(.auto, options)
        try holdUp(harness, milliseconds: 300)
        try readToMark(harness, peer)
        #expect(peer.received.count <= 3)
    }

    @Test(arguments: [NetworkMode.auto, .epoll]) func peerInputEndsDeferredClientPollingAndNoInputIsLost(_ mode: NetworkMode)
        throws
    {
        let (harness, client, peer) = try start(mode)
        let server = harness.server
        client.send("b")
        #expect(sleepsThrough(harness, wakingFor: Array(server.peers.values)), "client input doesn't end the wait")
        peer.send("b")
        try harness.turn(until: "the peer has ended the wait and both inputs are read") {
            if harness.handler.events.contains("peer 1 says b") { return harness.handler.bytesFromClient[1] == 2 }
            // This is longer than the timeout of `turn(until:)`.
            server.backend.deferPolling(for: .milliseconds(21_000), wakingFor: server.peers.values)
            return false
        }
        harness.handler.canDeferClientPolling = true
        client.send("c")
        try harness.turn(until: "a client is read while the peers are idle") { harness.handler.bytesFromClient[1] == 3 }
    }

    @Test func eachDiskCompletionEndsDeferredClientPollingOnce() throws {
        let (harness, _, _) = try start(.auto)
        for number: UInt64 in 1...2 {
            harness.disk.submit([DiskOperation(number: number, action: .remove(name: FileName("none")))])
            try harness.disk.advance()
            try harness.turn(until: "the completion has ended the wait") {
                if harness.handler.diskFinished.contains(number) { return true }
                // This is longer than the timeout of `turn(until:)`.
                harness.server.backend.deferPolling(for: .milliseconds(21_000), wakingFor: [])
                return false
            }
            #expect(sleepsThrough(harness, wakingFor: []), "an old completion doesn't end the wait")
        }
    }
}
