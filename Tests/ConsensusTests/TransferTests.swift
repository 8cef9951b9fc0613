import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// Leadership transfer (thesis, section 3.10).
@Suite struct TransferTests {
    @Test func transferStopsProposalsAndSendsTimeoutNowToACaughtUpTarget() {
        var member = Solo()
        member.becomeServingLeader()
        expectEqual(member.raft.transferLeadership(to: NodeID(3), now: member.now), .started(NodeID(3)))
        member.drain()
        expectEqual(member.bodies(to: 3), [.timeoutNow])
        expectEqual(member.propose("x"), .transferring)
        expectEqual(member.raft.transferLeadership(to: nil, now: member.now), .alreadyInProgress)
    }

    @Test func transferBringsTheTargetUpToDateFirst() {
        var member = Solo()
        member.becomeServingLeader()
        member.pass(.milliseconds(50))
        _ = member.propose("x")
        expectEqual(member.raft.transferLeadership(to: NodeID(3), now: member.now), .started(NodeID(3)))
        member.drain()
        // Entries for member 3 are normally delayed, but not during a transfer.
        expectEqual(member.appends(to: 3).map(\.entries.count), [1])
        #expect(!member.bodies(to: 3).contains(.timeoutNow))
        member.accept(2, from: 3)
        expectEqual(member.bodies(to: 3), [.timeoutNow])
    }

    @Test func transferChoosesTheMostUpToDatePeer() {
        var member = Solo(voters: 5)
        member.becomeServingLeader()
        _ = member.propose("x")
        member.drain()
        member.accept(2, from: 4)
        expectEqual(member.raft.transferLeadership(to: nil, now: member.now), .started(NodeID(4)))
    }

    @Test func transferNeedsAConnectedVoter() {
        var member = Solo()
        expectEqual(member.raft.transferLeadership(to: nil, now: member.now), .notLeader(hint: nil))
        member.becomeServingLeader()
        expectEqual(member.raft.transferLeadership(to: NodeID(1), now: member.now), .noCandidate)
        expectEqual(member.raft.transferLeadership(to: NodeID(9), now: member.now), .noCandidate)
        member.raft.peerReset(NodeID(2), isConnected: false, now: member.now, random: 0)
        expectEqual(member.raft.transferLeadership(to: NodeID(2), now: member.now), .noCandidate)
        expectEqual(member.raft.transferLeadership(to: nil, now: member.now), .started(NodeID(3)))
    }

    @Test func transferIsAbortedAfterAnElectionTimeout() {
        var member = Solo()
        member.becomeServingLeader()
        _ = member.raft.transferLeadership(to: NodeID(3), now: member.now)
        member.drain()
        for _ in 0..<10 {
            expectEqual(member.propose("x"), .transferring)
            member.pass(.milliseconds(50))
            member.receive(.heartbeatResponse(readRound: 0), from: 2, term: 1)
        }
        expectEqual(member.raft.role, .leader)
        expectEqual(member.propose("x"), .appended(index: LogIndex(2), term: Term(1)))
    }

    @Test func transferIsAbortedWhenTheLinkToTheTargetIsLost() {
        var member = Solo()
        member.becomeServingLeader()
        _ = member.raft.transferLeadership(to: NodeID(3), now: member.now)
        member.raft.peerReset(NodeID(3), isConnected: false, now: member.now, random: 0)
        expectEqual(member.propose("x"), .appended(index: LogIndex(2), term: Term(1)))
    }

    @Test func timeoutNowSkipsPreVoteAndSetsTheTransferFlag() {
        var member = Solo([1], term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.receive(.timeoutNow, from: 2, term: 1)
        expectEqual(member.raft.role, .candidate)
        expectEqual(member.raft.term, Term(2))
        member.sync()
        expectEqual(member.bodies(to: 3), [.voteRequest(voteRequest(last: 1, term: 1, isTransfer: true))])
    }

    @Test func membersVoteInATransferDespiteAnActiveLeader() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.receive(.voteRequest(voteRequest(last: 0, term: 0, isTransfer: true)), from: 3, term: 2)
        member.sync()
        expectEqual(member.bodies(to: 3), [.voteResponse(granted: true)])
    }

    @Test func timeoutNowFromAnOlderTermIsIgnored() {
        var member = Solo(term: 5)
        member.receive(.timeoutNow, from: 2, term: 4)
        expectEqual(member.raft.role, .follower)
        expectEqual(member.raft.term, Term(5))
    }

    @Test func transferCompletesWithoutWaitingForATimer() {
        let cluster = TestCluster(3)
        cluster.elect(1)
        for number in 0..<10 { _ = cluster.propose(cluster[1], "x\(number)") }
        let now = cluster.now
        cluster.step(cluster[1]) { $0.transferLeadership(to: NodeID(2), now: now) }
        cluster.settle()
        #expect(cluster.raft(2).canServe)
        expectEqual(cluster.raft(1).leader, NodeID(2))
        expectEqual(cluster[2].applied.count, 12)
        expectEqual(cluster.violations, [])
    }
}
