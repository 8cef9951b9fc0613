import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// Membership changes and their known pitfalls.
@Suite struct MembershipTests {
    private let three = Configuration(voters: (1...3).map { NodeID($0) })

    /// Member 1 is the leader. All peers are caught up and have just responded.
    private func leader(_ configuration: Configuration? = nil) -> Solo {
        var member = Solo(configuration: configuration ?? three)
        member.becomeServingLeader()
        return member
    }

    /// Makes the last entry durable on the leader and on `peers`.
    private func commit(_ member: inout Solo, by peers: UInt32...) {
        member.sync()
        for peer in peers { member.accept(member.raft.lastIndex.rawValue, from: peer) }
    }

    /// Lets one heartbeat interval pass, in which `peers` acknowledge the whole log.
    private func beat(_ member: inout Solo, _ peers: UInt32...) {
        member.pass(.milliseconds(50))
        member.sync()
        for peer in peers { member.accept(member.raft.lastIndex.rawValue, from: peer) }
    }

    /// If only the learner had the new term's entry, it would refuse to vote for an earlier leader. That leader's log may contain
    /// the learner's promotion, and then it needs the vote.
    @Test func aLearnerGetsNoEntryBeforeTheLeadersFirstCommit() {
        var member = Solo(configuration: Configuration(voters: three.voters, learners: [NodeID(4)]))
        member.becomeLeader()
        #expect(member.appends(to: 4).isEmpty)
        member.pass(.milliseconds(50))
        member.accept(0, from: 4)
        #expect(member.appends(to: 4).allSatisfy(\.entries.isEmpty) && member.raft.nextDeadline > member.now.instant)
        commit(&member, by: 2)
        member.pass(member.raft.options.thriftyDelay)
        #expect(member.raft.canServe && member.appends(to: 4).flatMap(\.entries).count == 1)
    }

    private func change(_ member: inout Solo, _ change: MembershipChange) -> Raft.ChangeOutcome {
        let outcome = member.raft.changeMembers(change, now: member.now)
        member.drain()
        return outcome
    }

    private func append(
        _ configuration: Configuration, previous: (index: UInt64, term: UInt64), term: UInt64, commit: UInt64 = 0
    ) -> Message.Body {
        let entry = Entry(
            term: Term(term), index: LogIndex(previous.index + 1), kind: .configuration, payload: configuration.payload)
        return .append(
            .init(
                previousIndex: LogIndex(previous.index), previousTerm: Term(previous.term), entries: [entry],
                commitIndex: LogIndex(commit), readRound: 0))
    }

    /// A node can link with a member that was added while it was down, before its own log lists that member.
    @Test(arguments: [false, true]) func aResyncReportFromBeforeTheSendersAdditionCountsUntilItsLinkEnds(relinks: Bool) {
        var member = Solo(configuration: three)
        member.receive(.resyncStatus(isResyncing: true), from: 4, term: 0)
        if relinks { member.raft.peerReset(NodeID(4), isConnected: true, now: member.now, random: 0) }
        member.receive(
            append(Configuration(voters: three.voters, learners: [NodeID(4)]), previous: (0, 0), term: 1), from: 2, term: 1)
        expectEqual(member.raft.progress.position(of: NodeID(4)).map { member.raft.progress[$0].isResyncing }, !relinks)
    }

    @Test func aLeaderReadmitsANodeThatReportedResyncingBeforeItWasAdded() throws {
        var member = leader()
        member.receive(.resyncStatus(isResyncing: true), from: 4, term: 1)
        _ = change(&member, .add(address: "four:7001"))
        let added = member.raft.progress[try #require(member.raft.progress.position(of: NodeID(4)))]
        #expect(added.isResyncing && added.readmissionIndex == member.raft.lastIndex)
    }

    @Test func aNewMemberJoinsAsALearnerAndIsPromotedWhenCaughtUp() {
        var member = leader()
        expectEqual(change(&member, .add(address: "four:7001")), .appended(index: LogIndex(2), term: Term(1)))
        expectEqual(member.raft.configuration.learners, [NodeID(4)])
        expectEqual(member.raft.configuration.address(of: NodeID(4)), "four:7001")
        member.raft.peerReset(NodeID(4), isConnected: true, now: member.now, random: 0)
        member.drain()
        #expect(!member.appends(to: 4).isEmpty)
        commit(&member, by: 2)
        expectEqual(member.raft.commitIndex, LogIndex(2), "a learner doesn't count towards the quorum")
        // The learner still lags at two checks, so it isn't promoted.
        beat(&member, 2, 3)
        beat(&member, 2, 3)
        expectEqual(member.raft.configuration.learners, [NodeID(4)])
        beat(&member, 2, 3, 4)
        beat(&member)
        expectEqual(member.raft.configuration.voters, (1...4).map { NodeID($0) })
        // The change itself needs three of four.
        member.accept(3, from: 2)
        expectEqual(member.raft.commitIndex, LogIndex(2))
        member.accept(3, from: 4)
        expectEqual(member.raft.commitIndex, LogIndex(3))
    }

    @Test func changesWaitUntilAnEntryOfTheCurrentTermIsCommitted() {
        var member = Solo(configuration: three)
        member.becomeLeader()
        expectEqual(change(&member, .remove(NodeID(3))), .busy)
        commit(&member, by: 2, 3)
        expectEqual(change(&member, .remove(NodeID(3))), .appended(index: LogIndex(2), term: Term(1)))
    }

    @Test func aSecondChangeWaitsForTheFirst() {
        var member = leader()
        _ = change(&member, .add(address: "a:1"))
        expectEqual(change(&member, .add(address: "b:1")), .busy)
        commit(&member, by: 2)
        expectEqual(change(&member, .add(address: "a:1")), .addressInUse(NodeID(4)))
        expectEqual(change(&member, .add(address: "b:1")), .appended(index: LogIndex(3), term: Term(1)))
    }

    @Test func aLeaderCannotRemoveItselfOrTheLastVoter() {
        var member = leader()
        expectEqual(change(&member, .remove(NodeID(1))), .targetIsLeader)
        expectEqual(change(&member, .remove(NodeID(9))), .unknown)
        var alone = Solo(configuration: Configuration(voters: [NodeID(1)]))
        alone.pass(.milliseconds(600))
        alone.sync()
        alone.sync()
        #expect(alone.raft.canServe)
        expectEqual(change(&alone, .remove(NodeID(1))), .lastVoter)
    }

    @Test func aMemberBeingRemovedIsStillMarkedLeavingAfterARestart() {
        var member = leader()
        _ = change(&member, .remove(NodeID(3)))
        member.sync()
        member.raft = Raft(
            options: member.raft.options, configuration: three, recovered: member.disk.recovered, now: member.now, random: 0)
        expectEqual(member.raft.progress.map(\.isLeaving), [false, true])
    }

    @Test func idsAreNeverReused() {
        var member = leader()
        _ = change(&member, .add(address: "a:1"))
        commit(&member, by: 2)
        _ = change(&member, .remove(NodeID(4)))
        commit(&member, by: 2)
        _ = change(&member, .add(address: "a:1"))
        expectEqual(member.raft.configuration.learners, [NodeID(5)])
    }

    /// Node 3 is unreachable. Without node 2, the remaining two nodes would have no quorum.
    @Test func aRemovalThatWouldLoseTheQuorumIsRefused() {
        var member = leader()
        for _ in 0..<12 { beat(&member, 2) }
        expectEqual(change(&member, .remove(NodeID(2))), .wouldLoseQuorum([NodeID(3)]))
        expectEqual(change(&member, .remove(NodeID(3))), .appended(index: LogIndex(2), term: Term(1)))
        commit(&member, by: 2)
        expectEqual(member.raft.commitIndex, LogIndex(2))
        expectEqual(member.raft.peerIDs, [NodeID(2)])
    }

    /// Node 3 may have lost its data. Then nodes 1 and 3 could never elect a leader.
    @Test func noChangeReliesOnAMemberThatHasNotAnsweredThisLeader() {
        var member = Solo()
        member.becomeLeader()
        member.sync()
        member.accept(1, from: 2)
        #expect(member.raft.canServe)
        expectEqual(change(&member, .remove(NodeID(2))), .busy)
        member.accept(1, from: 3)
        expectEqual(change(&member, .remove(NodeID(2))), .appended(index: LogIndex(2), term: Term(1)))
    }

    @Test func aTruncatedConfigurationChangeIsReverted() {
        var member = Solo([1], term: 1, configuration: three)
        member.receive(.resyncStatus(isResyncing: true), from: 3, term: 1)
        member.receive(append(three.changed(by: .remove(NodeID(3))), previous: (1, 1), term: 2), from: 2, term: 2)
        expectEqual(member.raft.configuration.voters, [NodeID(1), NodeID(2)])
        #expect(member.effects.membersChanged)
        expectEqual(member.raft.peerIDs, [NodeID(2), NodeID(3)], "the removal is uncommitted and may be reverted")
        member.receiveAppend(from: 3, term: 3, previous: (1, 1), entries: [3])
        expectEqual(member.raft.configuration, three)
        expectEqual(member.raft.progress.position(of: NodeID(3)).map { member.raft.progress[$0].isResyncing }, true)
    }

    @Test func aRemovedMemberDoesNotCampaign() {
        var member = Solo([1], term: 1, configuration: three)
        member.receive(append(three.changed(by: .remove(NodeID(1))), previous: (1, 1), term: 2), from: 2, term: 2)
        member.sync()
        for _ in 0..<5 { member.pass(.milliseconds(600)) }
        expectEqual(member.raft.role, .follower)
        #expect(member.effects.messages.isEmpty)
        member.receive(.timeoutNow, from: 2, term: 2)
        expectEqual(member.raft.role, .follower)
    }

    @Test func aRemovedMemberCannotDeposeTheLeader() {
        var member = leader()
        _ = change(&member, .remove(NodeID(3)))
        commit(&member, by: 2)
        member.receive(.heartbeatResponse(readRound: 0), from: 3, term: 7)
        member.receive(.voteRequest(voteRequest(last: 9, term: 6, isTransfer: true)), from: 3, term: 7)
        member.receive(.preVoteRequest(voteRequest(last: 9, term: 6)), from: 3, term: 8)
        #expect(member.raft.role == .leader && member.raft.term == Term(1))
        expectEqual(member.bodies(to: 3), [.preVoteResponse(granted: false)])
    }

    @Test func startUpUsesTheConfigurationInTheLog() {
        var disk = TestDisk()
        disk.entries = makeEntries([1, 1, 1])
        let four = three.changed(by: .add(address: "a:1"))
        disk.entries[1] = Entry(term: Term(1), index: LogIndex(2), kind: .configuration, payload: four.payload)
        disk.hardState = HardState(term: Term(1))
        let now = Now(instant: Instant(nanoseconds: 1), wall: WallTime(microseconds: 1))
        let raft = Raft(options: RaftOptions(id: NodeID(1)), configuration: three, recovered: disk.recovered, now: now, random: 0)
        expectEqual(raft.configuration, four)
        expectEqual(raft.configuration(at: LogIndex(1)), three)
        #expect(raft.isChanging)
    }

    @Test func anInstalledStateFileSetsTheConfiguration() {
        var member = Solo([1], term: 1, configuration: three)
        let other = Configuration(voters: [1, 2, 7].map { NodeID($0) })
        let outcome = member.raft.installed(index: LogIndex(9), term: Term(1), configuration: other, now: member.now)
        expectEqual(outcome, .restarted)
        expectEqual(member.raft.configuration, other)
        expectEqual(member.raft.peerIDs, [NodeID(2), NodeID(7)])
    }

    @Test func aConfigurationRoundTrips() {
        let one = Configuration(
            voters: [1, 3].map { NodeID($0) }, outgoing: [NodeID(2)], learners: [NodeID(8)],
            addresses: [NodeID(3): "c:7003", NodeID(8): "h:1"], newestID: NodeID(11))
        expectEqual(Configuration(payload: one.payload), one)
        expectEqual(one.newestID, NodeID(11))
        for length in 0..<one.payload.count { #expect(Configuration(payload: Array(one.payload.prefix(length))) == nil) }
        #expect(Configuration(payload: one.payload + [0]) == nil)
        #expect(Configuration(payload: [0, 0, 0, 0, 0, 0, 0]) == nil, "a configuration needs a voter")
    }

    /// A correct leader never sends this, but it must not crash the process.
    @Test func aMalformedConfigurationEntryIsIgnored() {
        var member = Solo([1], term: 1, configuration: three)
        let entry = Entry(term: Term(1), index: LogIndex(2), kind: .configuration, payload: [1, 2, 3])
        member.receive(
            .append(
                .init(previousIndex: LogIndex(1), previousTerm: Term(1), entries: [entry], commitIndex: .zero, readRound: 0)),
            from: 2, term: 1)
        expectEqual(member.raft.lastIndex, LogIndex(1))
    }

    @Test func anUnreachableLearnerDoesNotBlockAnotherInAnIdleCluster() {
        var leader: Solo = Solo(configuration: Configuration(voters: [NodeID(1), NodeID(2)], learners: [NodeID(3), NodeID(4)]))
        leader.becomeServingLeader()
        leader.setLink(to: 3, isConnected: false)
        for _ in 0..<6 {
            leader.pass(.milliseconds(50))
            leader.sync()
            for peer: UInt32 in [2, 4] { leader.accept(leader.raft.lastIndex.rawValue, from: peer) }
        }
        expectEqual(leader.raft.configuration.voters.map(\.rawValue), [1, 2, 4])
        expectEqual(leader.raft.configuration.learners, [NodeID(3)])
    }
}
