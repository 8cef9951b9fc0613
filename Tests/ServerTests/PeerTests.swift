import Base
import Consensus
import Glibc
import Node
import Synchronization
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

/// Dialling and accepting peers.
@Suite final class PeerTests {
    func options(_ address: String) throws -> ServerOptions {
        var options = ServerOptions()
        options.peers = [NodeID(2): try HostAndPort(address)]
        return options
    }

    /// A port that refuses connections. One that was just closed could be reused.
    private let refusing: BoundSocket

    init() throws { refusing = try BoundSocket(SocketAddress.resolve(HostAndPort("127.0.0.1:0"), numericOnly: true)) }

    func dial(_ harness: Harness) { harness.wish { $0.dial.append(NodeID(2)) } }

    @Test func aDialledPeerIsConnectedAndBytesGoBothWays() throws {
        let there = try Harness()
        let here = try Harness(options: options("127.0.0.1:\(there.peerPort)"))
        dial(here)
        try here.turn(until: "it is open") { here.handler.events == ["dialled 2"] }
        here.wish { effects in
            here.handler.linkOutputs[1]?.buffer.append("hello")
            effects.peerOutput.append(PeerLinkID(1))
        }
        try here.turns(2)
        try there.turn(until: "it arrives") { there.handler.events == ["accepted 1", "peer 1 says hello"] }
        there.wish { effects in
            there.handler.linkOutputs[1]?.buffer.append("welcome")
            effects.peerOutput.append(PeerLinkID(1))
            effects.closePeers.append(PeerLinkID(1))
        }
        try there.turn(until: "it is closed") { there.handler.events.last == "link closed 1" }
        try here.turn(until: "all events have arrived") {
            here.handler.events == ["dialled 2", "peer 1 says welcome", "link closed 1"]
        }
    }

    /// More parts than one vectored write takes, and more bytes than the socket's buffer.
    @Test func outputInManyPartsArrivesInOrder() throws {
        let there = try Harness()
        let here = try Harness(options: options("127.0.0.1:\(there.peerPort)"))
        dial(here)
        try here.turn(until: "it is open") { here.handler.events == ["dialled 2"] }
        let output = try #require(here.handler.linkOutputs[1])
        let pool = PayloadPool(sharedBytesMin: 1)
        var expected: [UInt8] = []
        for number in 0..<60 {
            let bytes = [UInt8](repeating: 65 + UInt8(number % 26), count: number < 30 ? 100 : 300_000)
            output.buffer.append(text: "\(number)")
            output.append(bytes.withView { pool.copy($0) })
            expected += Array("\(number)".utf8) + bytes
        }
        here.wish { $0.peerOutput.append(PeerLinkID(1)) }
        try here.turns(2)
        var received: [UInt8] = []
        try there.turn(until: "everything arrives") {
            if !output.isEmpty { try? here.turns(1) }
            for event in there.handler.events where event.hasPrefix("peer 1 says ") {
                received += Array(event.utf8.dropFirst(12))
            }
            there.handler.events = []
            return received.count >= expected.count
        }
        let isEqual = received.withView { a in expected.withView { a.equals($0) } }
        #expect(isEqual && output.isEmpty)
    }

    @Test func aNameIsResolvedOffTheEventLoop() throws {
        let there = try Harness()
        let here = try Harness(options: options("localhost:\(there.peerPort)"))
        dial(here)
        try here.turn(until: "it is open") { here.handler.events == ["dialled 2"] }
        #expect(here.server.dialler.resolver != nil)
        here.server.dialler.resolver?.stop()
    }

    @Test func aRefusedDialReportsTheReason() throws {
        let here = try Harness(options: options(refusing.address.text))
        dial(here)
        try here.turn(until: "it fails") { here.handler.events == ["dial failed 2: Connection refused"] }
        // The dial can be retried.
        dial(here)
        try here.turn(until: "it fails again") { here.handler.events.count == 2 }
        #expect(here.statistics.dials == 2 && here.statistics.dialFailures == 2)
    }

    @Test func anUnansweredDialTimesOut() throws {
        let deaf = try UnresponsiveListener()
        var options = try options(deaf.address.text)
        options.dialTime = .milliseconds(50)
        let here = try Harness(options: options)
        dial(here)
        try here.turn(until: "it times out") { here.handler.events == ["dial failed 2: no answer in time"] }
    }

    /// A node with a peer whose name resolves to these addresses.
    private func node(_ addresses: String...) throws -> Harness {
        var options = try options("peer.test:1")
        let found = try addresses.map { try SocketAddress.resolve(HostAndPort($0), numericOnly: true) }
        options.lookUp = { _ in found }
        return try Harness(options: options)
    }

    @Test func allAddressesOfANameAreTried() throws {
        let there = try Harness()
        let closed = refusing.address.text
        let here = try node(closed, "127.0.0.1:\(there.peerPort)")
        defer { here.server.dialler.resolver?.stop() }
        dial(here)
        try here.turn(until: "it is open") { here.handler.events == ["dialled 2"] }
        #expect(here.statistics.dials == 1 && here.statistics.dialFailures == 0)

        let alone = try node(closed, "[::1]:\(there.peerPort)")
        defer { alone.server.dialler.resolver?.stop() }
        dial(alone)
        try alone.turn(until: "it fails") { !alone.handler.events.isEmpty }
        let said = alone.handler.events[0]
        #expect(said.hasPrefix("dial failed 2: \(closed): Connection refused; [::1]:\(there.peerPort): "), "\(said)")
        expectEqual(alone.statistics.dialFailures, 1)
    }

    @Test func aNameIsLookedUpAgainForEachDial() throws {
        let there = try Harness()
        let old = refusing.address
        let new = try SocketAddress.resolve(HostAndPort("127.0.0.1:\(there.peerPort)"), numericOnly: true)
        let asked = Mutex(0)
        var options = try options("peer.test:1")
        options.lookUp = { _ in
            asked.withLock { asked in
                asked += 1
                return asked == 1 ? [old] : [new]
            }
        }
        let here = try Harness(options: options)
        defer { here.server.dialler.resolver?.stop() }
        dial(here)
        try here.turn(until: "it fails") { here.handler.events == ["dial failed 2: Connection refused"] }
        dial(here)
        try here.turn(until: "it is open") { here.handler.events.last == "dialled 2" }
    }

    @Test func aStalledLookupDelaysNoOtherNameAndServesALaterDial() throws {
        let there = try Harness()
        let address = try SocketAddress.resolve(HostAndPort("127.0.0.1:\(there.peerPort)"), numericOnly: true)
        let release = try Mailbox<Bool>(capacity: 1, isWatched: false)
        let stalledLookups = Mutex(0)
        var options = try options("stalled.test:1")
        options.peers[NodeID(3)] = try HostAndPort("quick.test:1")
        options.lookUp = { name in
            if name.host == "quick.test" { return [address] }
            stalledLookups.withLock { $0 += 1 }
            _ = release.waitAndTakeAll()
            return [address]
        }
        let here = try Harness(options: options)
        defer {
            release.close()
            here.server.dialler.resolver?.stop()
        }
        dial(here)
        here.wish { $0.dial.append(NodeID(3)) }
        try here.turn(until: "node 3 is reached") { here.handler.events.contains("dialled 3") }
        try here.turn(until: "the dial fails") { here.handler.events.contains("dial failed 2: the DNS lookup timed out") }
        dial(here)
        try here.turn(until: "the next dial waits") { here.server.dialler.isDialling(NodeID(2)) }
        #expect(release.post(true))
        try here.turn(until: "node 2 is reached") { here.handler.events.contains("dialled 2") }
        expectEqual(stalledLookups.withLock { $0 }, 1)
    }

    @Test func anAnswerBetweenTwoDialsIsUsedOnceAndOnlyWhileItIsFresh() throws {
        let name: HostAndPort = try HostAndPort("peer.test:1")
        var dialler: Dialler = Dialler(addresses: [NodeID(2): name])
        let (early, late): (Instant, Instant) = (Instant(nanoseconds: 1), Instant(nanoseconds: 2))
        dialler.keepLateAnswer([refusing.address], for: name, until: late)
        expectEqual(dialler.takeLateAnswer(for: name, early)?.map(\.text), [refusing.address.text])
        #expect(dialler.takeLateAnswer(for: name, early) == nil)
        dialler.keepLateAnswer([refusing.address], for: name, until: late)
        #expect(dialler.takeLateAnswer(for: name, late) == nil)
    }

    /// A name may still resolve to the address of a removed machine, where another server now answers.
    @Test func anAddressWithAShortLivedLinkIsTriedLast() throws {
        let addresses = try ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"].map {
            try SocketAddress.resolve(HostAndPort($0), numericOnly: true)
        }
        var dialler = Dialler(addresses: [:])
        func order(_ now: UInt64) -> [UInt16] {
            dialler.order(addresses, of: NodeID(2), Instant(nanoseconds: now * 1_000_000_000)).map(\.port)
        }
        func connect(_ port: UInt16, _ now: UInt64) {
            dialler.connecting(NodeID(2), Dialler.Attempts(address: "127.0.0.1:\(port)"), deadline: .never)
            dialler.connected(NodeID(2), Instant(nanoseconds: now * 1_000_000_000))
        }
        expectEqual(order(10), [1, 2, 3])
        connect(1, 10)
        expectEqual(order(11), [2, 3, 1])
        // A dial that connects nowhere doesn't change the order, however late the next one is.
        expectEqual(order(100), [2, 3, 1])
        connect(2, 100)
        expectEqual(order(101), [3, 1, 2])
        connect(3, 101)
        expectEqual(order(200), [3, 1, 2])
        connect(3, 200)
        expectEqual(order(201), [1, 2, 3])
    }

    @Test func anAddressThatDoesNotAnswerLeavesTimeForTheOthers() throws {
        let there = try Harness()
        let deaf = try UnresponsiveListener()
        let here = try node(deaf.address.text, "127.0.0.1:\(there.peerPort)")
        defer { here.server.dialler.resolver?.stop() }
        dial(here)
        try here.turn(until: "it is open") { here.handler.events == ["dialled 2"] }
    }

    @Test func anUnknownHostFailsWithinTheDialTimeout() throws {
        var options = try options("no-such-host.invalid:7101")
        options.dialTime = .milliseconds(100)
        let here = try Harness(options: options)
        dial(here)
        try here.turn(until: "it fails") { here.handler.events.first?.hasPrefix("dial failed 2:") == true }
        try here.turns(5)
        expectEqual(here.handler.events.count, 1)
    }

    @Test func aNodeWithoutAddressIsNotDialled() throws {
        let here = try Harness()
        dial(here)
        try here.turn(until: "it fails") { here.handler.events == ["dial failed 2: the address of node 2 is unknown"] }
    }

    @Test func thePeerPortHasAConnectionLimit() throws {
        var options = ServerOptions()
        options.peersMax = 2
        let harness = try Harness(options: options)
        let peers = try (0..<3).map { _ in try TestClient(port: harness.peerPort) }
        try harness.turn(until: "the third is refused") {
            peers[2].receive()
            return peers[2].hasEnded
        }
        expectEqual(harness.handler.events, ["accepted 1", "accepted 2"])
        #expect(peers[2].text.isEmpty)
    }

    @Test func acceptedConnectionsInheritTheListenersOptions() throws {
        let harness = try Harness()
        let client = try TestClient(port: harness.clientPort)
        client.send("x")
        try harness.turn(until: "it is served") { client.text == "x" }
        let slot = harness.server.backend.lower.slots.first { $0.role == .open }
        var value: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        #expect(getsockopt(slot?.descriptor ?? -1, Int32(IPPROTO_TCP), TCP_NODELAY, &value, &length) == 0 && value != 0)
        #expect(getsockopt(slot?.descriptor ?? -1, SOL_SOCKET, SO_KEEPALIVE, &value, &length) == 0 && value != 0)
        #expect(getsockopt(slot?.descriptor ?? -1, Int32(IPPROTO_TCP), TCP_KEEPIDLE, &value, &length) == 0 && value == 300)
    }
}

/// A listener with a full backlog, so the kernel drops new connection attempts.
private final class UnresponsiveListener {
    let address: SocketAddress
    private var descriptors: [Int32]

    init() throws {
        let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        descriptors = [listener]
        let any = try SocketAddress.resolve(HostAndPort("127.0.0.1:0"), numericOnly: true)
        #expect(any.withRaw { bind(listener, $0, $1) } == 0 && listen(listener, 0) == 0)
        address = SocketAddress.local(of: listener)
        for _ in 0..<4 {
            let filler = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0)
            _ = address.withRaw { connect(filler, $0, $1) }
            descriptors.append(filler)
        }
    }

    deinit { for descriptor in descriptors { close(descriptor) } }
}
