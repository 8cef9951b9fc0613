import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// Which peers get a request, and when they get it again.
@Suite struct AddresseeTests {
    private func addressees(of member: Solo) -> [UInt32] { member.effects.messages.map(\.to.rawValue) }

    @Test(arguments: [false, true]) func aNewLinkGetsARequestOnlyIfItsPeerHasNotAnswered(isPreVote: Bool) {
        var member: Solo = Solo(voters: 5)
        member.pass(.milliseconds(600))
        if isPreVote {
            member.receive(.preVoteResponse(granted: true), from: 2, term: 1)
            member.receive(.preVoteResponse(granted: false), from: 3, term: 0)
        } else {
            for peer: UInt32 in [4, 5] { member.receive(.preVoteResponse(granted: true), from: peer, term: 1) }
            member.sync()
            member.receive(.voteResponse(granted: true), from: 2)
            member.receive(.voteResponse(granted: false), from: 3)
        }
        var asked: [UInt32] = []
        for peer: UInt32 in 2...5 {
            member.setLink(to: peer, isConnected: true)
            asked += addressees(of: member)
        }
        expectEqual(asked, [4, 5])
    }

    @Test func aLearnerIsNeitherAskedNorCountedForVotesReadRoundsAndLeases() {
        let members = Configuration(voters: [NodeID(1), NodeID(2)], learners: [NodeID(3)])
        var candidate: Solo = Solo(configuration: members)
        candidate.pass(.milliseconds(600))
        expectEqual(addressees(of: candidate), [2])
        candidate.setLink(to: 3, isConnected: true)
        #expect(candidate.effects.messages.isEmpty)
        candidate.receive(.preVoteResponse(granted: true), from: 3, term: 1)
        expectEqual(candidate.raft.role, .preCandidate)

        var leader: Solo = Solo(configuration: members) { $0.thrifty = false }
        leader.raft.setLeaseDuration(.milliseconds(100))
        leader.becomeServingLeader()
        leader.raft.requestRead(id: 1, acceptsLease: true, now: leader.now)
        leader.raft.settleLeases(now: leader.now)
        leader.drain()
        expectEqual(addressees(of: leader), [2, 2])
        leader.receive(.heartbeatResponse(readRound: 1), from: 3)
        #expect(leader.effects.readable.isEmpty)
    }

    @Test func aSuccessorIsToldOnceAndMustHaveAnsweredRecently() {
        var leader: Solo = Solo.eagerLeader()
        leader.skip(.milliseconds(300))
        leader.accept(1, from: 2)
        leader.pass(.milliseconds(200))
        expectEqual(leader.raft.transferLeadership(to: NodeID(3), now: leader.now), .noCandidate)
        _ = leader.raft.transferLeadership(to: NodeID(2), now: leader.now)
        for expected in [["campaign now"], []] {
            leader.accept(1, from: 2)
            expectEqual(leader.words(to: 2), expected)
        }
    }

    @Test(arguments: [0, 1]) func aProbeCarriesAtMost64KiB(excess: Int) {
        var leader: Solo = Solo.eagerLeader()
        leader.setLink(to: 3, isConnected: false)
        for count in [65_535 + excess, 1, 1] { _ = leader.propose(String(repeating: "x", count: count)) }
        leader.setLink(to: 3, isConnected: true)
        expectEqual(leader.appends(to: 3).map(\.entries.count), [2 - excess])
    }

    @Test func aRejectionNamesTheLastEntryAtWhichTheLogsMayAgree() {
        let rows: [(index: UInt64, term: UInt64, hint: String)] = [
            (9, 6, "7/5"), (7, 6, "6/4"), (7, 4, "6/4"), (7, 3, "4/3"), (7, 2, "3/2"), (7, 1, "1/1"), (2, 1, "1/1"),
        ]
        for (index, term, hint) in rows {
            var follower: Solo = Solo([1, 2, 2, 3, 4, 4, 5], term: 6)
            follower.receiveAppend(from: 2, term: 6, previous: (index, term))
            expectEqual(follower.words(to: 2), ["rejected after \(index), try \(hint)"])
        }
    }

    @Test func aLeaderProbesAtItsLastEntryThatIsNotNewerThanTheHint() {
        let rows: [(index: UInt64, term: UInt64, previous: UInt64)] = [(5, 3, 4), (4, 2, 4), (3, 2, 3), (5, 1, 2), (0, 0, 0)]
        for (index, term, previous) in rows {
            var leader: Solo = Solo([1, 1, 2, 2, 4, 4])
            leader.becomeLeader()
            leader.receive(rejected(6, hint: index, term: term), from: 2)
            expectEqual(leader.appends(to: 2).map(\.previousIndex.rawValue), [previous])
        }
    }

    @Test func aLearnerIsPromotedAloneWhileAnotherLags() {
        var leader: Solo = Solo(configuration: Configuration(voters: [NodeID(1), NodeID(2)], learners: [NodeID(3), NodeID(4)]))
        leader.becomeServingLeader()
        leader.setLink(to: 3, isConnected: false)
        leader.replicate()
        for _ in 0..<6 {
            leader.pass(.milliseconds(50))
            leader.sync()
            for peer: UInt32 in [2, 4] { leader.accept(leader.raft.lastIndex.rawValue, from: peer) }
        }
        expectEqual(leader.raft.configuration.voters.map(\.rawValue), [1, 2, 4])
        expectEqual(leader.raft.configuration.learners, [NodeID(3)])
    }

    @Test func aLeaseIsRenewedFourTimesPerPeriodAndEndsWhenLeasesAreTurnedOff() {
        var leader: Solo = Solo.eagerLeader()
        leader.raft.setLeaseDuration(.milliseconds(40))
        leader.raft.requestRead(id: 1, acceptsLease: true, now: leader.now)
        leader.raft.settleLeases(now: leader.now)
        leader.drain()
        leader.receive(.heartbeatResponse(readRound: 1), from: 2)
        // A late response to an earlier request doesn't shorten the lease.
        for milliseconds: UInt64 in [32, 1] {
            leader.receive(.leaseResponse(expiry: leader.now.instant + .milliseconds(milliseconds)), from: 2)
        }
        expectEqual(leader.wait, .milliseconds(10))
        leader.pass(leader.wait)
        #expect(addressees(of: leader) == [2, 3] && leader.raft.holdsLease(at: leader.now.instant))
        leader.raft.setLeaseDuration(Nanoseconds(0))
        #expect(!leader.raft.holdsLease(at: leader.now.instant))
    }
}
