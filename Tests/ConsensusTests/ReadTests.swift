import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// ReadIndex (thesis, section 6.4).
@Suite struct ReadTests {
    private func serving(voters: UInt32 = 3, _ edit: (inout RaftOptions) -> Void = { _ in }) -> Solo {
        var member = Solo(voters: voters, options: edit)
        member.becomeServingLeader()
        member.pass(.milliseconds(50))
        return member
    }

    @Test func readIndexStep1WaitsForAnEntryOfTheCurrentTerm() {
        var member = Solo([1, 1], term: 1)
        member.becomeLeader()
        member.raft.requestRead(id: 1, now: member.now)
        member.drain()
        #expect(member.heartbeats(to: 2).isEmpty)
        member.sync()
        member.accept(3, from: 2)
        // The heartbeat round now starts at once.
        expectEqual(member.effects.committed.count, 3)
        let round = member.heartbeats(to: 2).first?.readRound ?? 0
        #expect(round > 0)
        member.receive(.heartbeatResponse(readRound: round), from: 2, term: 2)
        expectEqual(member.effects.readable.map(\.id), [1])
        expectEqual(member.effects.readable.map(\.index), [LogIndex(3)])
    }

    @Test func readIndexStep2And3ConfirmTheInitialCommitIndexWithAQuorum() {
        var member = serving()
        member.raft.requestRead(id: 7, now: member.now)
        member.drain()
        #expect(member.effects.readable.isEmpty)
        let round = member.heartbeats(to: 2).first?.readRound ?? 0
        // An entry that commits during the round doesn't change the read index.
        _ = member.propose("x")
        member.drain()
        member.sync()
        member.accept(2, from: 3)
        expectEqual(member.raft.commitIndex, LogIndex(2))
        member.receive(.heartbeatResponse(readRound: round), from: 2, term: 1)
        expectEqual(member.effects.readable, [.init(id: 7, index: LogIndex(1), wall: member.now.wall)])
    }

    @Test func aResponseToAnEarlierMessageConfirmsNothing() {
        var member = serving()
        member.raft.requestRead(id: 7, now: member.now)
        member.drain()
        member.receive(.heartbeatResponse(readRound: 0), from: 2, term: 1)
        #expect(member.effects.readable.isEmpty)
        member.receive(accepted(1), from: 3, term: 1)
        #expect(member.effects.readable.isEmpty)
    }

    @Test func readsAreBatchedWhileARoundIsInFlight() {
        var member = serving()
        for id in 1...3 as ClosedRange<UInt64> { member.raft.requestRead(id: id, now: member.now) }
        member.drain()
        expectEqual(member.effects.messages.count, 1)
        let first = member.heartbeats(to: 2).first?.readRound ?? 0
        for id in 4...6 as ClosedRange<UInt64> {
            member.raft.requestRead(id: id, now: member.now)
            member.drain()
            #expect(member.effects.messages.isEmpty)
        }
        member.receive(.heartbeatResponse(readRound: first), from: 2, term: 1)
        expectEqual(member.effects.readable.map(\.id), [1, 2, 3])
        let second = member.heartbeats(to: 2).first?.readRound ?? 0
        expectEqual(second, first + 1)
        // A late response to the old round doesn't confirm the new one.
        member.receive(.heartbeatResponse(readRound: first), from: 3, term: 1)
        #expect(member.effects.readable.isEmpty)
        member.receive(.heartbeatResponse(readRound: second), from: 2, term: 1)
        expectEqual(member.effects.readable.map(\.id), [4, 5, 6])
    }

    @Test func roundNumbersAreNotReusedInALaterTerm() {
        let cluster = TestCluster(1)
        cluster.elect(1)
        cluster.read(cluster[1], id: 1)
        let round = cluster.raft(1).reads.round
        expectEqual(round, 1)
        cluster.step(cluster[1]) { $0.becomeFollower(term: Term(5), leader: nil) }
        cluster.settle()
        cluster.elect(1)
        cluster.read(cluster[1], id: 2)
        expectEqual(cluster.raft(1).reads.round, round + 1)
        expectEqual(cluster[1].readable.map(\.id), [1, 2])
    }

    @Test func thriftyRoundsAskTheOtherVotersAfterATimeout() {
        var member = serving()
        member.raft.requestRead(id: 1, now: member.now)
        member.drain()
        expectEqual(member.heartbeats(to: 2).count, 1)
        expectEqual(member.heartbeats(to: 3).count, 0)
        expectEqual(member.raft.nextDeadline, member.now.instant + .milliseconds(4))
        member.pass(.milliseconds(4))
        expectEqual(member.heartbeats(to: 3).map(\.readRound), [1])
        #expect(member.heartbeats(to: 2).isEmpty)
        member.receive(.heartbeatResponse(readRound: 1), from: 3, term: 1)
        expectEqual(member.effects.readable.map(\.id), [1])
    }

    @Test func nonThriftyRoundsAskEveryVoter() {
        var member = serving { $0.thrifty = false }
        member.raft.requestRead(id: 1, now: member.now)
        member.drain()
        expectEqual(member.heartbeats(to: 2).count, 1)
        expectEqual(member.heartbeats(to: 3).count, 1)
    }

    @Test func withFiveVotersARoundAsksTwoFollowers() {
        var member = serving(voters: 5)
        member.raft.requestRead(id: 1, now: member.now)
        member.drain()
        expectEqual(member.effects.messages.map(\.to), [NodeID(2), NodeID(3)])
        member.receive(.heartbeatResponse(readRound: 1), from: 2, term: 1)
        #expect(member.effects.readable.isEmpty)
        member.receive(.heartbeatResponse(readRound: 1), from: 3, term: 1)
        expectEqual(member.effects.readable.map(\.id), [1])
    }

    @Test func aRoundIsPiggybackedOnAnAppend() {
        var member = serving()
        _ = member.propose("x")
        member.raft.requestRead(id: 1, now: member.now)
        member.drain()
        #expect(member.heartbeats(to: 2).isEmpty)
        expectEqual(member.appends(to: 2).map(\.readRound), [1])
    }

    @Test func aRoundOfAnEarlierTermIsNotConfirmed() {
        var member = Solo(term: 2)
        member.receiveAppend(from: 2, term: 1, round: 9)
        let outcome: Message.AppendResponse.Outcome = .rejected(previousIndex: .zero, hintIndex: .zero, hintTerm: .zero)
        expectEqual(member.bodies(to: 2), [.appendResponse(.init(outcome: outcome, readRound: 0))])
    }

    @Test func aFollowerConfirmsARoundWithoutWaitingForItsDisk() {
        var member = Solo(term: 1)
        member.receiveAppend(from: 2, term: 1, entries: [1], round: 9)
        expectEqual(member.bodies(to: 2), [.heartbeatResponse(readRound: 9)])
        member.sync()
        expectEqual(member.bodies(to: 2), [accepted(1)])
        // With no write pending, a single response carries both.
        member.receiveAppend(from: 2, term: 1, previous: (1, 1), round: 10)
        expectEqual(member.bodies(to: 2), [accepted(1, round: 10)])
    }

    @Test func aSingleVoterConfirmsAtOnce() {
        var member = Solo(voters: 1)
        member.pass(.milliseconds(600))
        member.sync()
        member.sync()
        member.raft.requestRead(id: 1, now: member.now)
        member.drain()
        expectEqual(member.effects.readable.map(\.index), [LogIndex(1)])
    }

    // MARK: Followers

    @Test func followersRequestAReadIndexFromTheLeader() {
        var member = Solo(term: 1)
        member.raft.requestRead(id: 3, now: member.now)
        member.drain()
        expectEqual(member.effects.failedReads, [3])
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.raft.requestRead(id: 4, now: member.now)
        member.drain()
        expectEqual(member.bodies(to: 2), [.readIndexRequest(id: 4)])
        let wall = WallTime(microseconds: 77)
        member.receive(.readIndexResponse(id: 4, index: LogIndex(8), wall: wall), from: 2, term: 1)
        expectEqual(member.effects.readable, [.init(id: 4, index: LogIndex(8), wall: wall)])
        // A duplicate response is ignored.
        member.receive(.readIndexResponse(id: 4, index: LogIndex(8), wall: wall), from: 2, term: 1)
        #expect(member.effects.readable.isEmpty)
    }

    @Test func forwardedReadsFailWhenTheLeaderChanges() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.raft.requestRead(id: 4, now: member.now)
        member.drain()
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 3, term: 2)
        expectEqual(member.effects.failedReads, [4])
        // The old leader's answer comes too late.
        member.receive(.readIndexResponse(id: 4, index: .zero, wall: member.now.wall), from: 2, term: 1)
        #expect(member.effects.readable.isEmpty)
    }

    @Test func forwardedReadsFailWhenTheSameLeaderComesBackInANewTerm() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        member.raft.requestRead(id: 4, now: member.now)
        member.drain()
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 3)
        expectEqual(member.effects.failedReads, [4])
    }

    /// Node 8 was added by an entry that this member lacks.
    @Test(arguments: [2, 8] as [UInt32]) func forwardedReadsFailWhenTheLinkIsLost(leader: UInt32) {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: leader, term: 1)
        expectEqual(member.raft.leader, NodeID(leader))
        member.raft.requestRead(id: 4, now: member.now)
        member.raft.peerReset(NodeID(leader), isConnected: false, now: member.now, random: 0)
        member.raft.requestRead(id: 5, now: member.now)
        member.drain()
        expectEqual(member.effects.failedReads, [4, 5])
    }

    @Test func aLeaderAnswersFollowersAndSendsThemTheCommitIndex() {
        var member = serving()
        _ = member.propose("x")
        member.drain()
        member.sync()
        member.accept(2, from: 2)
        member.accept(2, from: 3)
        member.receive(.readIndexRequest(id: 40), from: 3, term: 1)
        let round = member.heartbeats(to: 2).first?.readRound ?? 0
        member.receive(.heartbeatResponse(readRound: round), from: 2, term: 1)
        expectEqual(
            member.bodies(to: 3),
            [
                .readIndexResponse(id: 40, index: LogIndex(2), wall: member.now.wall),
                .heartbeat(.init(commitIndex: LogIndex(2), readRound: 0)),
            ])
    }

    @Test func aLeadersOwnReadsFailWhenItStepsDown() {
        var member = serving()
        member.raft.requestRead(id: 1, now: member.now)
        member.drain()
        member.raft.requestRead(id: 2, now: member.now)
        member.receive(.readIndexRequest(id: 50), from: 2, term: 1)
        member.receive(.heartbeatResponse(readRound: 0), from: 2, term: 9)
        expectEqual(member.effects.failedReads, [1, 2])
        #expect(member.effects.readable.isEmpty)
    }

    @Test func aLostLinkDropsThePeersReadsAndTheRoundAsksAnotherVoter() {
        var member = serving()
        member.raft.requestRead(id: 1, now: member.now)
        member.drain()
        member.receive(.readIndexRequest(id: 50), from: 2, term: 1)
        member.raft.peerReset(NodeID(2), isConnected: false, now: member.now, random: 0)
        member.drain()
        expectEqual(member.heartbeats(to: 3).map(\.readRound), [1])
        member.receive(.heartbeatResponse(readRound: 1), from: 3, term: 1)
        expectEqual(member.effects.readable.map(\.id), [1])
        #expect(!member.bodies(to: 2).contains { if case .readIndexResponse = $0 { true } else { false } })
    }

    @Test func pendingReadsHaveALimit() {
        var member = Solo(term: 1, options: { $0.readsMax = 2 })
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        for id in 1...3 as ClosedRange<UInt64> { member.raft.requestRead(id: id, now: member.now) }
        member.drain()
        expectEqual(member.effects.failedReads, [3])
    }
}
