import Base
import Consensus
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// What `RejoinGuard` concludes from votes and acknowledgements. `RejoinGuardTests` covers forgotten incarnations.
@Suite struct DataLossDetectionTests {
    private let bench: Bench

    init() throws { bench = try Bench() }

    /// Whether a disk that ends in term 5 without entries passes the hello of node 1, which remembers this of it.
    private func passes(votedFor vote: UInt32? = nil, _ remember: (inout KnownPeerState) -> Void) -> Bool {
        var state: RecoveredState = bench.recovered.raftState
        state.hardState = HardState(term: Term(5), vote: vote.map { NodeID($0) })
        let rejoin = RejoinGuard(bench.context, bench.disk, bench.transport, bench.replica, recovered: state)
        var memory = KnownPeerState(node: bench.context.id)
        remember(&memory)
        let options: NodeOptions = bench.context.options
        let hello = PeerHello(
            clusterID: options.clusterID, sender: NodeID(1), receiver: options.id, incarnation: Incarnation(3),
            release: options.release, knownState: memory)
        return rejoin.checkForDataLoss(hello) && !bench.replica.raft.isResyncing
    }

    @Test func aForgottenTermIsDataLoss() {
        #expect(passes { $0.term = Term(5) })
        #expect(!passes { $0.term = Term(6) })
    }

    @Test func aForgottenAcknowledgementIsDataLossUnlessALaterTermMayHaveTruncatedIt() {
        #expect(passes { $0.noteDurable(through: LogIndex(1), in: Term(4)) })
        #expect(!passes { $0.noteDurable(through: LogIndex(1), in: Term(5)) })
    }

    @Test func aForgottenVoteIsDataLoss() {
        #expect(passes(votedFor: 1) { $0.votedIn = Term(5) })
        #expect(!passes(votedFor: 3) { $0.votedIn = Term(5) })
    }

    @Test func onlyGrantedVotesAndAcceptedAppendsArePromises() throws {
        let peer = try #require(bench.transport[NodeID(1)])
        let bodies: [(UInt64, Message.Body)] = [
            (2, .voteResponse(granted: true)), (3, .voteResponse(granted: false)), (4, .preVoteResponse(granted: true)),
            (4, .appendResponse(.init(outcome: .accepted(matchIndex: LogIndex(7)), readRound: 0))),
            (5, .installStateFileResponse(index: LogIndex(9), succeeded: false)),
        ]
        for (term, body) in bodies {
            bench.components.replication.rejoin.noteVoteOrAcknowledgement(
                in: Message(from: peer.id, to: bench.context.id, term: Term(term), body: body))
        }
        #expect(peer.knownState.votedIn == Term(2) && peer.knownState.term == Term(4) && peer.knownState.index == LogIndex(7))
    }

    @Test func aNewIncarnationIsHigherEvenIfTheClockWentBack() {
        let wall = WallTime(microseconds: 50_000)
        expectEqual(RejoinGuard.newIncarnation(after: Incarnation(0), wall: wall), Incarnation(50))
        expectEqual(RejoinGuard.newIncarnation(after: Incarnation(70), wall: wall), Incarnation(71))
    }
}
