import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The limits of peer links, and the input that counts as a heartbeat.
@Suite struct PeerLimitTests {
    let bench: Bench
    let transport: PeerTransport

    init() throws {
        bench = try Bench { $0.limits.peerOutputBytesMax = 1000 }
        transport = bench.transport
    }

    private func zeros(_ count: Int) -> [UInt8] { Array(repeating: 0, count: count) }

    private func accept(_ id: UInt64) throws -> PeerLink {
        transport.accepted(PeerLinkID(id), address: "there")
        return try #require(transport.links[id])
    }

    private func takeMessageCount() -> Int {
        var effects = RaftEffects()
        bench.replica.drain(into: &effects)
        return effects.messages.count
    }

    @Test func openAndRejectedLinksDoNotCountAsHandshakes() throws {
        bench.link(to: 1)
        transport.reject(try accept(9), "")
        expectEqual(transport.deadline, .never)
        for id: UInt64 in 101...165 { transport.accepted(PeerLinkID(id), address: "") }
        expectEqual(bench.context.effects.closePeers.map(\.rawValue), [9, 165])
    }

    @Test func aRejectionIsLoggedOnceAMinuteWhileFewerThan64AreKnown() throws {
        let link: PeerLink = try accept(9)
        func lines(_ reason: Int, after delay: UInt64 = 0) -> Int {
            bench.pass(milliseconds: delay)
            transport.reject(link, "\(reason)")
            return bench.takeLog().count
        }
        expectEqual([0, 59_999, 1, 0].map { lines(1, after: $0) }, [1, 0, 1, 0])
        for reason in 2...63 { _ = lines(reason) }
        expectEqual([lines(1), lines(64), lines(1)], [0, 1, 1])
        expectEqual(bench.context.effects.peerOutput, [link.id])
    }

    @Test func anInactiveNodeBuffersLimitedInput() throws {
        let dialled: PeerLink = try #require(transport.dialled(PeerLinkID(8), to: NodeID(1), address: ""))
        for (link, limit): (PeerLink, Int) in [(try accept(9), 4096), (dialled, 1 << 20)] {
            for (count, closes): (Int, Bool) in [(limit, false), (1, false), (1, true)] {
                zeros(count).withView { transport.buffer($0, on: link) }
                expectEqual(bench.hasClosed(link), closes)
            }
        }
        expectEqual(bench.peer(1).dialAt, bench.context.now.instant + .milliseconds(20))
    }

    @Test func anOpenLinkEndsTheBackoff() {
        let peer: Peer = bench.peer(1)
        transport.dialFailed(to: peer.id, reason: "refused")
        let link: PeerLink = bench.link(to: 1)
        expectEqual(peer.lastFailure, "")
        expectEqual(peer.retryDelay, .milliseconds(20))
        _ = transport.dialled(PeerLinkID(8), to: peer.id, address: "")
        expectEqual(bench.context.effects.closePeers, [PeerLinkID(8)])
        transport.dialFailed(to: peer.id, reason: "refused")
        transport.close(link)
        expectEqual(peer.retryDelay, .milliseconds(20))
        expectEqual(transport.activeDeadline, bench.context.now.instant)
        bench.context.lifecycle.isStopping = true
        transport.beforeProposing()
        expectEqual(bench.context.effects.dial, [])
        expectEqual(transport.activeDeadline, .never)
    }

    @Test func inputGrowsToItsFrameInOneBoundedStepAndShrinksAfterIt() {
        for (length, capacity): (UInt64, Int) in [(8164, 8192), (8165, 16_384), (640 << 20, 8 << 20), (671_088_641, 4096)] {
            let link: PeerLink = bench.link(to: 1)
            for part in [wireIntegers(length) + zeros(20), [0]] { part.withView { transport.receive($0, on: link) } }
            expectEqual(link.input.capacity, capacity)
        }
        let (link, frame) = (bench.link(to: 3), ByteBuffer())
        zeros(2 << 20).withView { PeerFrame.encode(.raft, payload: $0, into: frame) }
        for part in [frame.view.slice(0, 1), frame.view.dropFirst(1)] { transport.receive(part, on: link) }
        expectEqual(link.input.capacity, 1 << 20)
    }

    @Test func unsentOutputAboveTheLimitClosesTheLink() {
        bench.follow()
        for count in [1000, 1001] {
            let link: PeerLink = bench.link(to: 1)
            link.output.buffer.append(zeros: count)
            bench.replica.receiveHeartbeat(from: NodeID(1))
            bench.components.raft.drain()
            expectEqual(bench.hasClosed(link), count > 1000)
        }
        expectLines(bench.takeLog(), "warning: closed the link to node 1: 1001 bytes …", "info: …")
    }

    @Test func sharedPayloadsCountAsMemoryUntilTheyAreSent() {
        let output = PeerOutput()
        output.buffer.append(zeros: 3)
        output.append(zeros(9000).withView { bench.context.payloads.copy($0) })
        output.buffer.append(zeros: 2)
        expectEqual([0, 2, 3, 9002, 9003, 9005].map { output.view(at: $0).count }, [3, 1, 9000, 1, 2, 0])
        output.take(upTo: 1003) { _ in }
        expectEqual(output.capacity - 65_536, 8000)
        output.take(upTo: 1) { _ in }
        expectEqual(output.count, 8001)
    }

    @Test func aChecksumIsDerivedOnlyForAFinalPartOfOverHalfTheFrame() throws {
        let buffer = ByteBuffer()
        zeros(72).withView { PeerFrame.encode(.raft, payload: $0, into: buffer) }
        var consumed: Int = 0
        let frame: PeerFrame? = try PeerFrame.decode(buffer.view, payloadLimit: 72, consumed: &consumed)
        for (start, count) in [(49, 51), (50, 50), (48, 51)] {
            expectEqual(frame?.checksum(of: buffer.view.slice(start, count)) != nil, start == 49)
        }
        _ = try PeerFrame.decode(.empty, payloadLimit: 72, consumed: &consumed)
        expectEqual(consumed, 0)
    }

    @Test func aPartialFrameOfOver1024BytesIsOneHeartbeatPerInterval() {
        let link: PeerLink = bench.link(to: 1)
        bench.follow()
        for (delay, bytes, responses): (UInt64, Int, Int) in [(0, 1024, 0), (0, 1, 1), (49, 1, 0), (1, 1, 1)] {
            bench.pass(milliseconds: delay)
            link.input.append(zeros: bytes)
            bench.components.peers.keepalives.notePartialFrame(on: link)
            expectEqual(takeMessageCount(), responses)
        }
    }

    @Test func busyKeepalivesStartOnceWithinATurnOnConfirmedLinks() {
        let busy: BusyKeepalive = bench.components.replication.busyKeepalive
        var links: [[UInt64]] = []
        busy.begin = { links.append($0.links.map(\.rawValue)) }
        bench.joinCluster()
        bench.link(to: 1).hasSentFrame = true
        bench.link(to: 3)
        for step in [busy.startOncePerTurn, busy.prepareTurn, busy.finishTurn, busy.startOncePerTurn] { step() }
        expectEqual(links, [])
        for step in [busy.prepareTurn, busy.startOncePerTurn, busy.startOncePerTurn] { step() }
        expectEqual(links, [[1]])
    }

    @Test(arguments: 0...3) func anyInputKeepsALeaderOnlyAfterALongTurn(steps: Int) {
        let (busy, link) = (bench.components.replication.busyKeepalive, bench.link(to: 1))
        bench.joinCluster()
        bench.lead()
        busy.begin = { _ in }
        busy.end = { true }
        for step in [busy.enter, busy.leave, busy.prepareTurn].prefix(steps) { step() }
        for _ in 0..<30 {
            bench.pass(milliseconds: 50)
            bench.deliver([], on: link)
            bench.replica.tickIfDue()
            bench.drainRaft()
        }
        expectEqual(bench.replica.canServe, steps == 2)
    }

    @Test func aLeaderClosesASilentLinkSoonerIfItsPeerHasBlockedClients() throws {
        let (links, start) = ([bench.link(to: 1), bench.link(to: 3)], bench.context.now.instant)
        bench.joinCluster()
        try bench.execute("BLPOP l 0")
        bench.lead()
        for delay: UInt64 in [0, 500, 250] {
            bench.pass(milliseconds: delay)
            bench.components.peers.keepalives.beforeProposing()
            expectEqual(links.map(bench.hasClosed), [delay == 250, false])
        }
        expectEqual(bench.peer(1).unlinkedSince, start)
        transport.close(links[1])
        bench.components.peers.keepalives.beforeProposing()
        expectEqual(bench.components.peers.keepalives.activeDeadline, .never)
    }

    @Test func clockReadingsWidenWithAgeAndExpireAfterTwoSeconds() {
        let (time, start) = (bench.components.replication.time, bench.context.now)
        expectEqual(
            ClusterClock.Reading(offsets: 0...5, takenAt: start.instant).offsets(at: start.instant + .milliseconds(1600)),
            -100_000...100_005)
        for age: UInt64 in [2001, 2000] {
            time.set(Now(instant: start.instant + .milliseconds(age), wall: start.wall))
            for peer in transport.peers { peer.clock = .init(offsets: 0...0, takenAt: start.instant) }
            time.compareClocks()
            expectEqual(time.warning != nil, age == 2000)
        }
    }
}
