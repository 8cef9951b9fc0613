import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// Precautions against a member that may have lost data.
@Suite struct DataLossPrecautionTests {
    /// The peer may have restarted from an older copy of its data and not have reported that yet.
    @Test func noCommitIndexIsSentOnANewLinkUntilThePeerResponds() {
        var member = Solo()
        member.becomeServingLeader()
        _ = member.propose("a")
        member.drain()
        member.sync()
        member.accept(2, from: 2)
        member.accept(2, from: 3)
        member.pass(.milliseconds(50))
        expectEqual(member.heartbeats(to: 2).map(\.commitIndex), [LogIndex(2)])
        member.raft.peerReset(NodeID(2), isConnected: true, now: member.now, random: 0)
        member.drain()
        expectEqual(member.appends(to: 2).map(\.previousIndex), [LogIndex(2)])
        for _ in 0..<3 {
            member.raft.announceCommit(to: NodeID(2))
            member.pass(.milliseconds(50))
            #expect(member.heartbeats(to: 2).allSatisfy { $0.commitIndex == .zero })
        }
        member.accept(2, from: 2)
        member.pass(.milliseconds(50))
        expectEqual(member.heartbeats(to: 2).map(\.commitIndex), [LogIndex(2)])
    }

    /// The member may have lost a newer term that only another peer remembers, so its current leader may be stale.
    @Test func aMemberWithholdsAcknowledgementsUntilItHasMetAllPeers() {
        for endsByTime in [false, true] {
            var member = Solo([1], term: 1)
            let end = member.now.instant + .milliseconds(1000)
            member.raft.withhold(votesUntil: end, acknowledgementsUntil: end)
            member.receiveAppend(from: 2, term: 1, previous: (1, 1), entries: [1, 1], commit: 1, round: 7)
            member.sync()
            member.receive(.heartbeat(.init(commitIndex: LogIndex(1), readRound: 8)), from: 2, term: 1)
            expectEqual(member.bodies(to: 2), [.heartbeatResponse(readRound: 0)])
            #expect(member.raft.nextDeadline <= end)
            if endsByTime {
                member.now.instant = end
            } else {
                member.raft.endWithholding()
            }
            member.drain()
            member.receive(.heartbeat(.init(commitIndex: LogIndex(1), readRound: 8)), from: 2, term: 1)
            #expect(member.bodies(to: 2).contains(.heartbeatResponse(readRound: 8)))
            #expect(member.raft.withheldIndex == nil)
        }
    }

    @Test func aRejectionConfirmsNoReadRoundWhileAcknowledgementsAreWithheld() {
        var member = Solo([1], term: 1)
        member.raft.withhold(votesUntil: .never, acknowledgementsUntil: .never)
        member.receiveAppend(from: 2, term: 1, previous: (5, 1), round: 7)
        expectEqual(member.bodies(to: 2), [rejected(5, hint: 1, term: 1)])
    }

    @Test func withheldAcknowledgementsAreDroppedInANewTerm() {
        var member = Solo([1], term: 1)
        member.raft.withhold(votesUntil: .never, acknowledgementsUntil: .never)
        member.receiveAppend(from: 2, term: 1, previous: (1, 1), entries: [1])
        member.sync()
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 3, term: 2)
        member.raft.endWithholding()
        member.drain()
        #expect(member.effects.messages.isEmpty)
        member.receiveAppend(from: 3, term: 2, previous: (1, 1))
        member.sync()
        expectEqual(member.bodies(to: 3), [accepted(1)])
    }
}
