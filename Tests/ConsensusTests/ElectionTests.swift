import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// PreVote (thesis, section 9.6), CheckQuorum (section 6.2), disruptive servers (section 4.2.3), and the fast election after the
/// link to the leader is lost.
@Suite struct ElectionTests {
    // MARK: PreVote

    @Test func preVoteAsksForTheNextTermWithoutIncrementingIt() {
        var member = Solo([1], term: 4)
        member.pass(.milliseconds(600))
        expectEqual(member.sent(to: 2).map(\.term), [Term(5)])
        expectEqual(member.raft.term, Term(4))
        #expect(member.effects.persist == nil)
    }

    @Test func preVoteIsGrantedForTheRequestedTermAndPersistsNothing() {
        var member = Solo([1], term: 4)
        member.receive(.preVoteRequest(voteRequest(last: 1, term: 1)), from: 2, term: 5)
        expectEqual(member.sent(to: 2).map(\.term), [Term(5)])
        expectEqual(member.bodies(to: 2), [.preVoteResponse(granted: true)])
        expectEqual(member.raft.term, Term(4))
        #expect(member.raft.vote == nil)
        #expect(member.effects.persist == nil)
        // A pre-vote is not a vote, so it can also be granted to another candidate.
        member.receive(.preVoteRequest(voteRequest(last: 1, term: 1)), from: 3, term: 5)
        expectEqual(member.bodies(to: 3), [.preVoteResponse(granted: true)])
    }

    @Test func preVoteIsRefusedForAStaleLogOrTerm() {
        var member = Solo([1, 2], term: 4)
        member.receive(.preVoteRequest(voteRequest(last: 9, term: 1)), from: 2, term: 5)
        expectEqual(member.bodies(to: 2), [.preVoteResponse(granted: false)])
        member.receive(.preVoteRequest(voteRequest(last: 9, term: 2)), from: 2, term: 4)
        expectEqual(member.bodies(to: 2), [.preVoteResponse(granted: false)])
        member.receive(.preVoteRequest(voteRequest(last: 9, term: 2)), from: 2, term: 3)
        expectEqual(member.sent(to: 2).map(\.term), [Term(4)])
    }

    @Test func preVoteIsRefusedWhileALeaderIsActive() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 3, term: 1)
        member.now.instant = member.now.instant + .milliseconds(249)
        member.receive(.preVoteRequest(voteRequest(last: 9, term: 1)), from: 2, term: 2)
        expectEqual(member.bodies(to: 2), [.preVoteResponse(granted: false)])
        member.now.instant = member.now.instant + .milliseconds(1)
        member.receive(.preVoteRequest(voteRequest(last: 9, term: 1)), from: 2, term: 2)
        expectEqual(member.bodies(to: 2), [.preVoteResponse(granted: true)])
    }

    @Test func preVoteGrantsForAnotherTermAreIgnored() {
        var member = Solo(term: 4)
        member.pass(.milliseconds(600))
        member.receive(.preVoteResponse(granted: true), from: 2, term: 4)
        expectEqual(member.raft.role, .preCandidate)
        member.receive(.preVoteResponse(granted: true), from: 2, term: 6)
        expectEqual(member.raft.role, .preCandidate)
        expectEqual(member.raft.term, Term(4))
    }

    @Test func aNewerTermInAPreVoteRefusalIsAdopted() {
        var member = Solo(term: 4)
        member.pass(.milliseconds(600))
        member.receive(.preVoteResponse(granted: false), from: 2, term: 9)
        expectEqual(member.raft.role, .follower)
        expectEqual(member.raft.term, Term(9))
    }

    @Test func aMemberRejoiningAfterAPartitionCausesNoElection() {
        let cluster = TestCluster(3)
        cluster.elect(1)
        // Member 3 is partitioned for a long time and campaigns repeatedly.
        for _ in 0..<20 {
            cluster.advance(.milliseconds(100))
            for id in [1, 2, 3] { cluster.tick(cluster[id]) }
            cluster.network.removeAll { $0.from == NodeID(3) || $0.to == NodeID(3) }
            cluster.settle()
        }
        expectEqual(cluster.raft(3).role, .preCandidate)
        expectEqual(cluster.raft(3).term, Term(1))
        cluster.run(.milliseconds(100))
        expectEqual(cluster.raft(1).role, .leader)
        expectEqual(cluster.raft(1).term, Term(1))
        expectEqual(cluster.raft(3).leader, NodeID(1))
        expectEqual(cluster.violations, [])
    }

    // MARK: Disruptive servers

    @Test func voteRequestsAreIgnoredWhileALeaderIsActive() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 3, term: 1)
        member.receive(.voteRequest(voteRequest(last: 9, term: 1)), from: 2, term: 7)
        #expect(member.effects.messages.isEmpty)
        expectEqual(member.raft.term, Term(1))
        member.now.instant = member.now.instant + .milliseconds(250)
        member.receive(.voteRequest(voteRequest(last: 9, term: 1)), from: 2, term: 7)
        expectEqual(member.raft.term, Term(7))
        expectEqual(member.raft.vote, NodeID(2))
    }

    @Test func aLeaderIgnoresVoteRequestsButStepsDownForANewerTerm() {
        var member = Solo()
        member.becomeServingLeader()
        member.receive(.voteRequest(voteRequest(last: 9, term: 1)), from: 2, term: 7)
        expectEqual(member.raft.role, .leader)
        // The candidate answers the leader's next message with its own term, so it isn't excluded forever.
        var other = Solo(term: 7)
        other.receive(.heartbeat(.init(commitIndex: .zero, readRound: 3)), from: 2, term: 1)
        expectEqual(other.sent(to: 2).map(\.term), [Term(7)])
        member.receive(.heartbeatResponse(readRound: 0), from: 2, term: 7)
        expectEqual(member.raft.role, .follower)
        expectEqual(member.raft.term, Term(7))
    }

    // MARK: CheckQuorum

    @Test func checkQuorumMakesAnIsolatedLeaderStepDown() {
        var member = Solo()
        member.becomeServingLeader()
        member.pass(.milliseconds(400))
        expectEqual(member.raft.role, .leader)
        // One of two peers is enough.
        member.receive(.heartbeatResponse(readRound: 0), from: 3, term: 1)
        member.pass(.milliseconds(400))
        expectEqual(member.raft.role, .leader)
        member.pass(.milliseconds(150))
        expectEqual(member.raft.role, .follower)
        #expect(member.raft.leader == nil)
        expectEqual(member.raft.term, Term(1))
        expectEqual(member.propose("x"), .notLeader(hint: nil))
    }

    @Test func learnersNeitherCampaignNorCountTowardsAQuorum() {
        let configuration = Configuration(
            voters: [NodeID(2), NodeID(3)], learners: [NodeID(1)])
        var learner = Solo(configuration: configuration)
        learner.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        learner.pass(.milliseconds(600))
        expectEqual(learner.raft.role, .follower)
        #expect(learner.raft.leader == nil)
        #expect(learner.effects.messages.isEmpty)

        var leader = Solo(configuration: Configuration(voters: [NodeID(1), NodeID(2)], learners: [NodeID(3)]))
        leader.becomeLeader()
        leader.sync()
        leader.accept(1, from: 2)
        _ = leader.propose("w")
        leader.drain()
        leader.sync()
        leader.accept(2, from: 3)
        expectEqual(leader.raft.commitIndex, LogIndex(1))
        leader.accept(2, from: 2)
        expectEqual(leader.raft.commitIndex, LogIndex(2))
        // Keep the learner one entry behind, or it would be promoted.
        _ = leader.propose("x")
        for _ in 0..<12 {
            leader.pass(.milliseconds(50))
            leader.receive(.heartbeatResponse(readRound: 0), from: 3, term: 1)
        }
        expectEqual(leader.raft.role, .follower)
    }

    /// An entry is proposed every 50 ms, and the learner's acknowledgements lag by `lag` entries.
    @Test(arguments: [(3, true), (15, false)] as [(UInt64, Bool)])
    func aLearnerIsPromotedUnderLoadOnlyIfItsLagIsSmall(lag: UInt64, votes: Bool) {
        var leader = Solo(configuration: Configuration(voters: [NodeID(1), NodeID(2)], learners: [NodeID(3)]))
        leader.becomeLeader()
        for _ in 0..<40 {
            _ = leader.propose("x")
            leader.pass(.milliseconds(50))
            leader.sync()
            let last = leader.raft.lastIndex.rawValue
            leader.accept(last, from: 2)
            if last > lag { leader.accept(last - lag, from: 3) }
        }
        #expect(leader.raft.role == .leader && leader.raft.configuration.isVoter(NodeID(3)) == votes)
    }

    // MARK: Lost links

    @Test func aFollowerCampaignsEarlyWhenItsLinkToTheLeaderIsLost() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.raft.peerReset(NodeID(2), isConnected: false, now: member.now, random: 1 << 63)
        member.drain()
        member.pass(.milliseconds(31))
        expectEqual(member.raft.role, .preCandidate)
        // The second attempt waits five times as long. After that the normal timeout applies.
        member.pass(.milliseconds(151))
        expectEqual(member.sent(to: 3).count, 1)
        member.pass(.milliseconds(240))
        #expect(member.effects.messages.isEmpty)
        member.pass(.milliseconds(260))
        expectEqual(member.sent(to: 3).count, 1)
    }

    @Test func aLostLinkToAnotherFollowerChangesNothing() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.raft.peerReset(NodeID(3), isConnected: false, now: member.now, random: 0)
        member.drain()
        member.pass(.milliseconds(200))
        expectEqual(member.raft.role, .follower)
    }

    @Test func preVoteIsGrantedOnceTheLinkToTheLeaderIsLost() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.receive(.preVoteRequest(voteRequest(last: 0, term: 0)), from: 3, term: 2)
        expectEqual(member.bodies(to: 3), [.preVoteResponse(granted: false)])
        member.raft.peerReset(NodeID(2), isConnected: false, now: member.now, random: 0)
        member.receive(.preVoteRequest(voteRequest(last: 0, term: 0)), from: 3, term: 2)
        expectEqual(member.bodies(to: 3), [.preVoteResponse(granted: true)])
        // After another heartbeat from the leader, it refuses again.
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.receive(.preVoteRequest(voteRequest(last: 0, term: 0)), from: 3, term: 2)
        expectEqual(member.bodies(to: 3), [.preVoteResponse(granted: false)])
    }

    @Test func aRestoredLinkCancelsTheEarlyElection() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.raft.peerReset(NodeID(2), isConnected: false, now: member.now, random: 0)
        member.raft.peerReset(NodeID(2), isConnected: true, now: member.now, random: 0)
        member.drain()
        member.pass(.milliseconds(200))
        expectEqual(member.raft.role, .follower)
    }

    @Test func oneLostLinkDoesNotDeposeAHealthyLeader() {
        let cluster = TestCluster(3)
        cluster.elect(1)
        cluster.reset(cluster[3], peer: 1, isConnected: false)
        cluster.reset(cluster[1], peer: 3, isConnected: false)
        for _ in 0..<200 {
            cluster.advance(.milliseconds(1))
            for member in cluster.members { cluster.tick(member) }
            cluster.network.removeAll { [$0.from, $0.to].sorted() == [NodeID(1), NodeID(3)] }
            cluster.settle()
        }
        expectEqual(cluster.raft(1).role, .leader)
        expectEqual(cluster.raft(1).term, Term(1))
        cluster.reset(cluster[3], peer: 1, isConnected: true)
        cluster.reset(cluster[1], peer: 3, isConnected: true)
        cluster.settle()
        expectEqual(cluster.raft(3).leader, NodeID(1))
        expectEqual(cluster.raft(1).term, Term(1))
    }

    /// Timeouts are random. A new leader serves within 100 ms for nearly all seeds, and within 500 ms for all.
    @Test func aNewLeaderServesSoonAfterALeaderCrash() {
        var slow = 0
        for seed in 1...UInt64(100) {
            let cluster = TestCluster(3, seed: seed)
            cluster.elect(1)
            for number in 0..<5 { _ = cluster.propose(cluster[1], "x\(number)") }
            cluster.settle()
            cluster.crash(cluster[1])
            let death = cluster.now.instant
            cluster.reset(cluster[2], peer: 1, isConnected: false)
            cluster.reset(cluster[3], peer: 1, isConnected: false)
            cluster.run(.milliseconds(2000)) { cluster.leader?.raft?.canServe == true }
            let delay = cluster.now.instant - death
            #expect(delay < .milliseconds(500), "seed \(seed)")
            if delay > .milliseconds(100) { slow += 1 }
            expectEqual(cluster.violations, [])
        }
        #expect(slow < 10)
    }

    @Test func voteRequestsAreResentWhenALinkOpens() {
        var member = Solo()
        member.pass(.milliseconds(600))
        member.raft.peerReset(NodeID(2), isConnected: true, now: member.now, random: 0)
        member.drain()
        expectEqual(member.bodies(to: 2), [.preVoteRequest(voteRequest(last: 0, term: 0))])
        member.receive(.preVoteResponse(granted: true), from: 2, term: 1)
        // The request waits for the candidate's own vote to be durable.
        member.raft.peerReset(NodeID(3), isConnected: true, now: member.now, random: 0)
        member.drain()
        #expect(member.effects.messages.isEmpty)
        member.sync()
        member.raft.peerReset(NodeID(3), isConnected: true, now: member.now, random: 0)
        member.drain()
        expectEqual(member.bodies(to: 3), [.voteRequest(voteRequest(last: 0, term: 0))])
    }

    @Test func aCandidateWithASlowDiskWaitsForItInsteadOfRaisingTheTerm() {
        var member = Solo()
        member.pass(.milliseconds(600))
        member.receive(.preVoteResponse(granted: true), from: 2, term: 1)
        for _ in 0..<5 { member.pass(.milliseconds(600)) }
        expectEqual(member.raft.term, Term(1))
        expectEqual(member.raft.role, .candidate)
        member.sync()
        expectEqual(member.bodies(to: 2), [.voteRequest(voteRequest(last: 0, term: 0))])
    }
}
