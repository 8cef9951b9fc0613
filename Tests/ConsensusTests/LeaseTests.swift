import Base
import Testing

@testable import Consensus
@testable import TestSupport

extension Solo {
    fileprivate var holdsLease: Bool { raft.holdsLease(at: now.instant) }

    fileprivate mutating func settle() {
        raft.settleLeases(now: now)
        drain()
    }

    /// Ends a turn with a lease read. Returns whether it was granted in that turn.
    @discardableResult fileprivate mutating func leaseRead(_ id: UInt64) -> Bool {
        raft.requestRead(id: id, acceptsLease: true, now: now)
        settle()
        return effects.readable.contains { $0.id == id }
    }

    fileprivate func leaseRequest(to peer: UInt32) -> Message.LeaseRequest? {
        bodies(to: peer).lazy.compactMap { if case .leaseRequest(let request) = $0 { request } else { nil } }.first
    }

    fileprivate mutating func promise(_ request: Message.LeaseRequest?, from peer: UInt32) throws {
        receive(.leaseResponse(expiry: try #require(request).expiry), from: peer, term: raft.term.rawValue)
    }

    /// Waits for the next renewal, and lets one voter answer it.
    fileprivate mutating func renew(by peer: UInt32) throws {
        pass(.milliseconds(25))
        try promise(leaseRequest(to: peer), from: peer)
    }

    fileprivate mutating func grantsPreVote() -> Bool {
        receive(.preVoteRequest(voteRequest(last: 9, term: 1)), from: 3, term: 2)
        return bodies(to: 3) == [.preVoteResponse(granted: true)]
    }

    fileprivate mutating func grantsVote(isTransfer: Bool = false) -> Bool {
        receive(.voteRequest(voteRequest(last: 9, term: 1, isTransfer: isTransfer)), from: 3, term: 2)
        return raft.vote == NodeID(3)
    }
}

/// Lease reads (thesis, section 6.4.1).
@Suite struct LeaseTests {
    private let request = Message.LeaseRequest(duration: .milliseconds(100), expiry: Instant(nanoseconds: 77))

    private func leader(voters: UInt32 = 3) -> Solo {
        var member = Solo(voters: voters)
        member.raft.setLeaseDuration(.milliseconds(100))
        member.becomeServingLeader()
        return member
    }

    /// A leader of three that has just got a promise from member 2.
    private func holder() throws -> Solo {
        var member: Solo = leader()
        member.leaseRead(1)
        try member.promise(member.leaseRequest(to: 2), from: 2)
        return member
    }

    /// A follower that has just promised member 2 for 100 ms, and then lost its link to it.
    private func promiser() -> Solo {
        var member = Solo([1], term: 1)
        member.receive(.leaseRequest(request), from: 2, term: 1)
        member.settle()
        member.raft.peerReset(NodeID(2), isConnected: false, now: member.now, random: 0)
        return member
    }

    // MARK: The leader

    @Test func theFirstReadTakesARoundAndLaterOnesSendNothing() throws {
        var member: Solo = leader()
        let isGranted: Bool = member.leaseRead(1)
        #expect(!isGranted && member.heartbeats(to: 2).first?.readRound == 1 && member.leaseRequest(to: 3) != nil)
        try member.promise(member.leaseRequest(to: 2), from: 2)
        member.leaseRead(2)
        expectEqual(member.effects.readable, [.init(id: 2, index: member.raft.commitIndex, wall: member.now.wall)])
        #expect(member.effects.messages.isEmpty && member.raft.lease.hits == 1 && member.raft.lease.misses == 1)
    }

    @Test func aLinearizableReadNeitherUsesNorRequestsALease() throws {
        for var member in [leader(), try holder()] {
            member.raft.requestRead(id: 5, now: member.now)
            member.settle()
            #expect(member.effects.readable.isEmpty && member.leaseRequest(to: 2) == nil)
        }
    }

    @Test func withLeasesOffNoLeaseMessageIsSent() {
        var (head, follower) = (leader(), Solo([1], term: 1))
        head.raft.setLeaseDuration(Nanoseconds(0))
        head.leaseRead(1)
        follower.receiveAppend(from: 2, term: 1, previous: (1, 1))
        follower.leaseRead(1)
        #expect(head.leaseRequest(to: 2) == nil && follower.bodies(to: 2) == [.readIndexRequest(id: 1)])
        follower.raft.setLeaseDuration(.milliseconds(100))
        follower.leaseRead(2)
        expectEqual(follower.bodies(to: 2), [.leaseReadRequest(id: 2)])
    }

    @Test func theLeaseEndsAtFourFifthsOfThePromiseCountedFromTheRequest() throws {
        var member: Solo = leader()
        let start: Instant = member.now.instant
        member.leaseRead(1)
        let sent: Message.LeaseRequest? = member.leaseRequest(to: 2)
        member.now.instant = start + .milliseconds(70)
        try member.promise(sent, from: 2)
        #expect(member.raft.holdsLease(at: start + .milliseconds(79)) && !member.raft.holdsLease(at: start + .milliseconds(80)))
    }

    @Test func theLeaseNeedsAQuorumOfPromises() throws {
        var member: Solo = leader(voters: 5)
        member.leaseRead(1)
        let sent: Message.LeaseRequest? = member.leaseRequest(to: 2)
        try member.promise(sent, from: 2)
        #expect(!member.holdsLease)
        try member.promise(sent, from: 5)
        #expect(member.holdsLease)
    }

    @Test func aNewLeaderHasNoLeaseBeforeItsFirstCommit() throws {
        var member = Solo([1, 1], term: 1)
        member.raft.setLeaseDuration(.milliseconds(100))
        member.becomeLeader()
        member.leaseRead(1)
        try member.promise(member.leaseRequest(to: 2), from: 2)
        #expect(!member.holdsLease)
    }

    @Test func thePromiseOfARemovedOrResyncingVoterDoesNotCount() throws {
        var (shrunk, damaged) = (try holder(), try holder())
        _ = shrunk.raft.changeMembers(.remove(NodeID(2)), now: shrunk.now)
        damaged.receive(.resyncStatus(isResyncing: true), from: 2, term: 1)
        #expect(shrunk.raft.configuration.voters.count == 2 && !shrunk.holdsLease && !damaged.holdsLease)
    }

    @Test func aForwardedReadIsJudgedByTheTimeAtTheEndOfTheTurn() throws {
        for pause in [0, 80] as [UInt64] {
            var member: Solo = try holder()
            let message = Message(from: NodeID(3), to: NodeID(1), term: Term(1), body: .leaseReadRequest(id: 9))
            member.raft.receive(message, now: member.now, random: 0)
            member.now.instant = member.now.instant + .milliseconds(pause)
            member.settle()
            let grant: Message.Body = .readIndexResponse(id: 9, index: LogIndex(1), wall: member.now.wall)
            expectEqual(member.bodies(to: 3).contains(grant), pause == 0)
        }
    }

    @Test func renewalsStopASecondAfterTheLastRead() throws {
        var member: Solo = try holder()
        for _ in 0..<39 { try member.renew(by: 2) }
        #expect(member.holdsLease)
        member.pass(.milliseconds(25))
        #expect(member.leaseRequest(to: 2) == nil && member.raft.lease.renewAt == .never)
    }

    /// The target's `timeoutNow` may still be under way when the leader gives up.
    @Test func afterAnAbortedTransferTheLeaseWaitsForANewCommit() throws {
        var member: Solo = try holder()
        _ = member.raft.transferLeadership(to: NodeID(3), now: member.now)
        member.drain()
        #expect(member.bodies(to: 3).contains(.timeoutNow) && !member.holdsLease)
        while member.raft.transfer != nil { try member.renew(by: 2) }
        #expect(member.raft.lastIndex == LogIndex(2) && !member.holdsLease)
        member.sync()
        member.accept(2, from: 2)
        #expect(member.holdsLease)
    }

    @Test func aDeposedLeaderHasNoLease() throws {
        var member: Solo = try holder()
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 3, term: 2)
        #expect(!member.holdsLease && member.raft.lease.renewAt == .never)
    }

    @Test func aResponseThatNoRequestAskedForIsIgnored() {
        var member: Solo = leader()
        member.receive(.leaseResponse(expiry: member.now.instant + .milliseconds(201)), from: 2, term: 1)
        #expect(!member.holdsLease)
    }

    // MARK: A voter

    @Test func aPromiseCountsFromTheEndOfTheTurn() {
        var member = Solo([1], term: 1)
        member.receive(.leaseRequest(request), from: 2, term: 1)
        #expect(member.effects.messages.isEmpty)
        member.now.instant = member.now.instant + .milliseconds(500)
        member.settle()
        expectEqual(member.bodies(to: 2), [.leaseResponse(expiry: request.expiry)])
        expectEqual(member.raft.lease.promisedUntil, member.now.instant + .milliseconds(100))
    }

    @Test(arguments: [99, 100] as [UInt64]) func aPromiseOutlastsTheLinkToTheLeader(milliseconds: UInt64) {
        var member: Solo = promiser()
        member.now.instant = member.now.instant + .milliseconds(milliseconds)
        let grants: [Bool] = [member.grantsPreVote(), member.grantsVote()]
        expectEqual(grants, [milliseconds == 100, milliseconds == 100])
    }

    @Test func theCampaignAfterALostLinkBeginsShortlyAfterThePromise() {
        var member: Solo = promiser()
        member.pass(.milliseconds(99))
        expectEqual(member.raft.role, .follower)
        member.pass(.milliseconds(31))
        expectEqual(member.raft.role, .preCandidate)
    }

    @Test func aTransferOverridesThePromise() {
        var (voter, target) = (promiser(), promiser())
        let isGranted: Bool = voter.grantsVote(isTransfer: true)
        target.receive(.timeoutNow, from: 2, term: 1)
        #expect(isGranted && target.raft.role == .candidate)
    }

    @Test(arguments: [199, 200] as [UInt64]) func aRestartedVoterKeepsTheLongestPromise(milliseconds: UInt64) {
        var member = Solo([1], term: 1)
        member.raft.assumeForgottenPromise(now: member.now)
        member.now.instant = member.now.instant + .milliseconds(milliseconds)
        let isGranted: Bool = member.grantsVote()
        expectEqual(isGranted, milliseconds == 200)
    }

    @Test func noPromiseFollowsAVoteInTheSameTurn() {
        var member = Solo([1], term: 1)
        member.receive(.leaseRequest(request), from: 2, term: 1)
        _ = member.grantsVote(isTransfer: true)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 3, term: 2)
        member.settle()
        #expect(member.effects.messages.isEmpty)
    }

    @Test func aVoterThatMayHaveLostAVotePromisesNothing() {
        var member = Solo([1], term: 1)
        member.raft.withhold(votesUntil: .never, acknowledgementsUntil: .never)
        member.receive(.leaseRequest(request), from: 2, term: 1)
        member.settle()
        #expect(member.effects.messages.isEmpty)
    }

    @Test func aPromiseBeyondTheLongestIsNotMade() {
        var member = Solo([1], term: 1)
        member.receive(.leaseRequest(.init(duration: .milliseconds(201), expiry: request.expiry)), from: 2, term: 1)
        member.settle()
        #expect(member.effects.messages.isEmpty)
    }
}
