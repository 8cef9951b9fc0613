import Base
import Testing

@testable import Consensus

/// Changes of who is in the group, and what is known to go wrong with them.
@Suite struct MembershipTests {
    private let three = Configuration(voters: (1...3).map { NodeID($0) })

    /// Member 1 leads, everybody has everything, and everybody was heard just now.
    private func leader(_ configuration: Configuration? = nil) -> Solo {
        var member = Solo(configuration: configuration ?? three)
        member.becomeServingLeader()
        return member
    }

    /// The last entry is durable here and at `peers`.
    private func commit(_ member: inout Solo, by peers: UInt32...) {
        member.sync()
        for peer in peers { member.accept(member.raft.lastIndex.rawValue, from: peer) }
    }

    /// A heartbeat's time, in which `peers` say that they have everything.
    private func beat(_ member: inout Solo, _ peers: UInt32...) {
        member.pass(.milliseconds(50))
        member.sync()
        for peer in peers { member.accept(member.raft.lastIndex.rawValue, from: peer) }
    }

    /// If the learner alone had the new term's entry, it would refuse its vote to an earlier leader whose log has its promotion, and so needs it.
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

    @Test func aNewMemberLearnsAndVotesWhenItIsNear() {
        var member = leader()
        #expect(change(&member, .add(address: "four:7001")) == .appended(index: LogIndex(2), term: Term(1)))
        #expect(member.raft.configuration.learners == [NodeID(4)])
        #expect(member.raft.configuration.address(of: NodeID(4)) == "four:7001")
        member.raft.peerReset(NodeID(4), isConnected: true, now: member.now, random: 0)
        member.drain()
        #expect(!member.appends(to: 4).isEmpty)
        commit(&member, by: 2)
        #expect(member.raft.commitIndex == LogIndex(2), "who learns is not counted")
        // It lacks entries at two looks: nothing changes.
        beat(&member, 2, 3)
        beat(&member, 2, 3)
        #expect(member.raft.configuration.learners == [NodeID(4)])
        beat(&member, 2, 3, 4)
        beat(&member)
        #expect(member.raft.configuration.voters == (1...4).map { NodeID($0) })
        // The change itself needs three of four.
        member.accept(3, from: 2)
        #expect(member.raft.commitIndex == LogIndex(2))
        member.accept(3, from: 4)
        #expect(member.raft.commitIndex == LogIndex(3))
    }

    @Test func nothingChangesBeforeAnEntryOfTheOwnTermIsCommitted() {
        var member = Solo(configuration: three)
        member.becomeLeader()
        #expect(change(&member, .remove(NodeID(3))) == .busy)
        commit(&member, by: 2, 3)
        #expect(change(&member, .remove(NodeID(3))) == .appended(index: LogIndex(2), term: Term(1)))
    }

    @Test func aSecondChangeWaitsForTheFirst() {
        var member = leader()
        _ = change(&member, .add(address: "a:1"))
        #expect(change(&member, .add(address: "b:1")) == .busy)
        commit(&member, by: 2)
        #expect(change(&member, .add(address: "a:1")) == .taken(NodeID(4)))
        #expect(change(&member, .add(address: "b:1")) == .appended(index: LogIndex(3), term: Term(1)))
    }

    @Test func aLeaderDoesNotRemoveItselfNorTheLastVoter() {
        var member = leader()
        #expect(change(&member, .remove(NodeID(1))) == .leads)
        #expect(change(&member, .remove(NodeID(9))) == .unknown)
        var alone = Solo(configuration: Configuration(voters: [NodeID(1)]))
        alone.pass(.milliseconds(600))
        alone.sync()
        alone.sync()
        #expect(alone.raft.canServe)
        #expect(change(&alone, .remove(NodeID(1))) == .lastVoter)
    }

    @Test func afterARestartTooNobodyIsSentItsOwnRemoval() {
        var member = leader()
        _ = change(&member, .remove(NodeID(3)))
        member.sync()
        member.raft = Raft(
            options: member.raft.options, configuration: three, recovered: member.disk.recovered, now: member.now, random: 0)
        #expect(member.raft.progress.map(\.isLeaving) == [false, true])
    }

    @Test func idsNeverComeBack() {
        var member = leader()
        _ = change(&member, .add(address: "a:1"))
        commit(&member, by: 2)
        _ = change(&member, .remove(NodeID(4)))
        commit(&member, by: 2)
        _ = change(&member, .add(address: "a:1"))
        #expect(member.raft.configuration.learners == [NodeID(5)])
    }

    /// Node 3 is silent: without node 2 the two that are left would have no majority.
    @Test func whatWouldStandStillIsRefused() {
        var member = leader()
        for _ in 0..<12 { beat(&member, 2) }
        #expect(change(&member, .remove(NodeID(2))) == .standstill([NodeID(3)]))
        #expect(change(&member, .remove(NodeID(3))) == .appended(index: LogIndex(2), term: Term(1)))
        commit(&member, by: 2)
        #expect(member.raft.commitIndex == LogIndex(2))
        #expect(member.raft.peerIDs == [NodeID(2)])
    }

    /// Node 3 may turn out to have lost its state: then nodes 1 and 3 could never elect anybody.
    @Test func noChangeCountsOnAMemberThatHasNotAnsweredThisLeader() {
        var member = Solo()
        member.becomeLeader()
        member.sync()
        member.accept(1, from: 2)
        #expect(member.raft.canServe)
        #expect(change(&member, .remove(NodeID(2))) == .busy)
        member.accept(1, from: 3)
        #expect(change(&member, .remove(NodeID(2))) == .appended(index: LogIndex(2), term: Term(1)))
    }

    @Test func whatIsCutOffCountsNoMore() {
        var member = Solo([1], term: 1, configuration: three)
        member.receive(.standing(isReturning: true), from: 3, term: 1)
        member.receive(append(three.changed(by: .remove(NodeID(3))), previous: (1, 1), term: 2), from: 2, term: 2)
        #expect(member.raft.configuration.voters == [NodeID(1), NodeID(2)])
        #expect(member.effects.membersChanged)
        #expect(member.raft.peerIDs == [NodeID(2), NodeID(3)], "it may come back")
        member.receiveAppend(from: 3, term: 3, previous: (1, 1), entries: [3])
        #expect(member.raft.configuration == three)
        #expect(member.raft.progress.position(of: NodeID(3)).map { member.raft.progress[$0].isReturning } == true)
    }

    @Test func aMemberThatWasRemovedDoesNotCampaign() {
        var member = Solo([1], term: 1, configuration: three)
        member.receive(append(three.changed(by: .remove(NodeID(1))), previous: (1, 1), term: 2), from: 2, term: 2)
        member.sync()
        for _ in 0..<5 { member.pass(.milliseconds(600)) }
        #expect(member.raft.role == .follower)
        #expect(member.effects.messages.isEmpty)
        member.receive(.timeoutNow, from: 2, term: 2)
        #expect(member.raft.role == .follower)
    }

    @Test func aMemberThatWasRemovedEndsNoLeadership() {
        var member = leader()
        _ = change(&member, .remove(NodeID(3)))
        commit(&member, by: 2)
        member.receive(.heartbeatResponse(readRound: 0), from: 3, term: 7)
        member.receive(.voteRequest(voteRequest(last: 9, term: 6, isTransfer: true)), from: 3, term: 7)
        member.receive(.preVoteRequest(voteRequest(last: 9, term: 6)), from: 3, term: 8)
        #expect(member.raft.role == .leader && member.raft.term == Term(1))
        #expect(member.bodies(to: 3) == [.preVoteResponse(granted: false)])
    }

    @Test func aStartFindsTheConfigurationOfTheLog() {
        var disk = TestDisk()
        disk.entries = makeEntries([1, 1, 1])
        let four = three.changed(by: .add(address: "a:1"))
        disk.entries[1] = Entry(term: Term(1), index: LogIndex(2), kind: .configuration, payload: four.payload)
        disk.hardState = HardState(term: Term(1))
        let now = Now(instant: Instant(nanoseconds: 1), wall: WallTime(microseconds: 1))
        let raft = Raft(options: RaftOptions(id: NodeID(1)), configuration: three, recovered: disk.recovered, now: now, random: 0)
        #expect(raft.configuration == four)
        #expect(raft.configuration(at: LogIndex(1)) == three)
        #expect(raft.isChanging)
    }

    @Test func aStateFileBringsItsConfiguration() {
        var member = Solo([1], term: 1, configuration: three)
        let other = Configuration(voters: [1, 2, 7].map { NodeID($0) })
        let outcome = member.raft.installed(index: LogIndex(9), term: Term(1), configuration: other, now: member.now)
        #expect(outcome == .restarted)
        #expect(member.raft.configuration == other)
        #expect(member.raft.peerIDs == [NodeID(2), NodeID(7)])
    }

    @Test func aConfigurationIsReadAsItWasWritten() {
        let one = Configuration(
            voters: [1, 3].map { NodeID($0) }, outgoing: [NodeID(2)], learners: [NodeID(8)],
            addresses: [NodeID(3): "c:7003", NodeID(8): "h:1"], newestID: NodeID(11))
        #expect(Configuration(payload: one.payload) == one)
        #expect(one.newestID == NodeID(11))
        for length in 0..<one.payload.count { #expect(Configuration(payload: Array(one.payload.prefix(length))) == nil) }
        #expect(Configuration(payload: one.payload + [0]) == nil)
        #expect(Configuration(payload: [0, 0, 0, 0, 0, 0, 0]) == nil, "nobody votes")
    }

    /// No leader sends it; it must not end the process.
    @Test func anEntryThatHoldsNoConfigurationIsPassedOver() {
        var member = Solo([1], term: 1, configuration: three)
        let entry = Entry(term: Term(1), index: LogIndex(2), kind: .configuration, payload: [1, 2, 3])
        member.receive(
            .append(
                .init(previousIndex: LogIndex(1), previousTerm: Term(1), entries: [entry], commitIndex: .zero, readRound: 0)),
            from: 2, term: 1)
        #expect(member.raft.lastIndex == LogIndex(1))
    }
}
