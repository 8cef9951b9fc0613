import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// Elections where a write takes longer than the election timeout of 250 to 500 ms.
@Suite struct SlowDiskTests {
    /// Each case lists the write latency of every member, in milliseconds.
    @Test(arguments: [[700, 700, 700], [0, 900, 900], [3_000, 3_000, 3_000], [0, 0, 800, 1_500, 2_000]] as [[UInt64]])
    func aLeaderIsElectedInAFewTerms(writeTimes: [UInt64]) {
        for seed in 1...5 as ClosedRange<UInt64> {
            let cluster = TestCluster(writeTimes.count, seed: seed)
            var spent = writeTimes.map { _ in UInt64(0) }
            for _ in 0..<6_000 where cluster.leader?.raft?.canServe != true {
                cluster.advance(.milliseconds(10))
                for (place, member) in cluster.members.enumerated() {
                    if !member.disk.pending.isEmpty { spent[place] += 10 }
                    if spent[place] >= writeTimes[place], cluster.sync(member) { spent[place] = 0 }
                    if cluster.raft(place + 1).nextDeadline <= cluster.now.instant { cluster.tick(member) }
                    while !cluster.network.isEmpty { cluster.deliver(cluster.network.removeFirst()) }
                }
            }
            expectEqual(cluster.leader?.raft?.canServe, true, "seed \(seed)")
            #expect(cluster.raft(1).term <= Term(5), "seed \(seed)")
            expectEqual(cluster.violations, [])
        }
    }

    /// A candidate of term 1 whose election has timed out.
    private func timedOutCandidate(voters: UInt32 = 3) -> Solo {
        var member = Solo(voters: voters)
        member.pass(.milliseconds(600))
        for peer in 2...voters { member.receive(.preVoteResponse(granted: true), from: peer, term: 1) }
        member.sync()
        member.pass(.milliseconds(600))
        expectEqual(member.raft.role, .preCandidate)
        return member
    }

    @Test func lateVotesCountOnceEachAndPreVotesDoNot() {
        var member = timedOutCandidate(voters: 5)
        member.receive(.preVoteResponse(granted: true), from: 4, term: 2)
        for _ in 0..<2 { member.receive(.voteResponse(granted: true), from: 2, term: 1) }
        expectEqual(member.raft.role, .preCandidate)
        member.receive(.voteResponse(granted: true), from: 3, term: 1)
        #expect(member.raft.role == .leader && member.raft.term == Term(1))
    }

    @Test func aLateVoteDoesNotReelectALeaderThatSteppedDown() {
        var member = timedOutCandidate()
        member.receive(.voteResponse(granted: true), from: 2, term: 1)
        member.sync()
        for _ in 0..<2 { member.pass(.milliseconds(600)) }
        member.receive(.voteResponse(granted: true), from: 3, term: 1)
        expectEqual(member.raft.role, .preCandidate)
    }

    @Test func preVoteIsRefusedWhileAVoteIsBeingPersisted() {
        var member = Solo()
        member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 2, term: 1)
        member.pass(.milliseconds(600))
        expectEqual(member.raft.role, .follower)
        member.receive(.preVoteRequest(voteRequest(last: 0, term: 0)), from: 3, term: 2)
        expectEqual(member.bodies(to: 3), [.preVoteResponse(granted: false)])
        member.sync()
        member.receive(.preVoteRequest(voteRequest(last: 0, term: 0)), from: 3, term: 2)
        expectEqual(member.bodies(to: 3), [.preVoteResponse(granted: true)])
    }
}
