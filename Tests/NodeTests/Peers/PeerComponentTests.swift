import Base
import Consensus
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

@Suite struct PeerTransportTests {
    @Test func theLargerIDDialsFirstAndTheOtherOnlyAfterATimeout() throws {
        let bench = try Bench()
        bench.transport.beforeProposing()
        expectEqual(bench.context.effects.dial, [NodeID(1)])
        expectEqual(bench.transport.activeDeadline, bench.context.now.instant + bench.context.options.reverseDialTimeout)
        bench.pass(milliseconds: 5_000)
        bench.transport.beforeProposing()
        expectEqual(bench.context.effects.dial, [NodeID(1), NodeID(3)])
    }

    @Test func failedDialsBackOffAndAreLoggedOnce() throws {
        let bench = try Bench()
        let peer = try #require(bench.transport[NodeID(1)])
        let delays = (0..<7).map { _ in
            bench.transport.dialFailed(to: peer.id, reason: "refused")
            return (peer.dialAt - bench.context.now.instant).rawValue / 1_000_000
        }
        expectEqual(delays, [20, 40, 80, 160, 320, 500, 500])
        expectEqual(bench.context.effects.log.count, 1)
    }

    @Test func aLinkWithoutAHelloIsClosed() throws {
        let bench = try Bench()
        bench.transport.accepted(PeerLinkID(9), address: "10.0.0.9:1")
        bench.pass(milliseconds: 4_999)
        bench.transport.prepareTurn()
        #expect(bench.context.effects.closePeers.isEmpty)
        bench.pass(milliseconds: 1)
        bench.transport.prepareTurn()
        #expect(bench.context.effects.closePeers == [PeerLinkID(9)] && bench.endedLinks.isEmpty)
    }

    @Test func framesAreReassembledAndACorruptOneEndsTheLink() throws {
        let bench = try Bench()
        let link = bench.link(to: 1)
        bench.transport.send(.keepalive, on: link) { $0.append(text: "a") }
        bench.transport.sendCounted(.raft, to: NodeID(1), on: link) { $0.append(text: "b") }
        var bytes = link.output.view.array
        for byte in bytes { [byte].withView { bench.transport.receive($0, on: link) } }
        #expect(bench.frames == [.keepalive, .raft] && link.input.isEmpty)
        bytes[bytes.count - 1] ^= 1
        bytes.withView { bench.transport.receive($0, on: link) }
        expectEqual(bench.frames, [.keepalive, .raft, .keepalive])
        #expect(bench.endedLinks == [NodeID(1)] && bench.transport.openLink(to: NodeID(1)) == nil)
    }
}

@Suite struct RejoinGuardTests {
    private let bench: Bench
    private let rejoin: RejoinGuard

    init() throws {
        bench = try Bench()
        rejoin = RejoinGuard(bench.context, bench.disk, bench.transport, bench.replica, recovered: bench.recovered.raftState)
    }

    /// A hello from node 1, which remembers the given incarnation of this node.
    private func hello(remembering incarnation: UInt64) -> PeerHello {
        var memory = bench.disk.log.knownState(of: bench.context.id)
        memory.incarnation = Incarnation(incarnation)
        return PeerHello(
            clusterID: bench.context.options.clusterID, sender: NodeID(1), receiver: bench.context.id,
            incarnation: Incarnation(3),
            release: bench.context.options.release, knownState: memory, lastIndex: .zero)
    }

    @Test func aFirstMeetingIsLoggedBeforeTheNodeAnswers() {
        #expect(rejoin.recordsFirstContact(before: hello(remembering: 0)) && !bench.context.lifecycle.isActive)
        #expect(!rejoin.recordsFirstContact(before: hello(remembering: 0)))
        #expect(rejoin.checkForDataLoss(hello(remembering: 0)) && !bench.replica.raft.isResyncing)
    }

    @Test func aForgottenIncarnationIsDataLoss() {
        bench.link(to: 3)
        #expect(!rejoin.checkForDataLoss(hello(remembering: 5)))
        #expect(bench.replica.raft.isResyncing && bench.disk.log.isResyncing && !bench.context.lifecycle.isActive)
        #expect(bench.endedLinks == [NodeID(3)] && !rejoin.needsNewIncarnation)
    }

    @Test func aForgottenLaterIncarnationRequiresARestart() {
        #expect(!rejoin.checkForDataLoss(hello(remembering: 11)) && rejoin.needsNewIncarnation)
    }
}
