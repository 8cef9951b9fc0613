import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// A member that lost data, and its leader (docs/internals/standing.md).
@Suite struct ResyncTests {
    private func resyncing(_ terms: [UInt64] = [], term: UInt64 = 2, vote: NodeID? = nil) -> Solo {
        var member: Solo = Solo(terms, term: term, vote: vote)
        member.raft.noteDataLoss(vote: nil, now: member.now)
        member.drain()
        return member
    }

    @Test func aMemberReportsItsLossOnceAndOnEveryNewLink() {
        var member: Solo = resyncing()
        #expect(member.words(to: 2) == ["lost data"] && member.words(to: 3) == ["lost data"] && member.effects.statusChanged)
        member.raft.noteDataLoss(vote: nil, now: member.now)
        member.setLink(to: 2, isConnected: false)
        #expect(member.effects.messages.isEmpty && !member.effects.statusChanged)
        // Node 9 may be a leader that joined after this member's configuration.
        for peer in [UInt32(2), 9] {
            let heartbeat: Message.Body = .heartbeat(.init(commitIndex: .zero, readRound: 0))
            member.raft.receive(
                Message(from: NodeID(peer), to: NodeID(1), term: Term(1), body: heartbeat), now: member.now, random: 0)
            member.setLink(to: peer, isConnected: true)
            expectEqual(member.words(to: peer), ["lost data", "heartbeat answer"])
        }
    }

    @Test(arguments: [false, true]) func aMemberThatMayHaveLostDataNeitherVotesNorCampaigns(isKnown: Bool) {
        var member: Solo = isKnown ? resyncing() : Solo(term: 2)
        let end: Instant = member.now.instant + .milliseconds(600)
        if !isKnown { member.raft.withhold(votesUntil: end, acknowledgementsUntil: member.now.instant) }
        member.pass(Nanoseconds.milliseconds(600).justBefore)
        member.receive(.timeoutNow, from: 2)
        #expect(member.raft.role == .follower && member.wait == .milliseconds(375) && !member.raft.awaitsAllMembers)
        for isOver in [false, true] {
            member.receive(.preVoteRequest(voteRequest(last: 9, term: 2)), from: 2, term: 3)
            expectEqual(member.bodies(to: 2), [.preVoteResponse(granted: isOver && !isKnown)])
            member.receive(.voteRequest(voteRequest(last: 9, term: 2)), from: 2)
            member.sync()
            expectEqual(member.bodies(to: 2), [.voteResponse(granted: isOver && !isKnown)])
            member.skip(Nanoseconds(1))
        }
        member.raft.withhold(votesUntil: .never, acknowledgementsUntil: .never)
        #expect(member.raft.awaitsAllMembers && member.raft.mayAcknowledge == isKnown)
    }

    @Test(arguments: [false, true]) func aVoteThatWasNotSentYetIsWithdrawn(isDurable: Bool) {
        var member: Solo = Solo()
        member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 2, term: 1)
        if isDurable, let sequence = member.disk.sync() { member.raft.persisted(sequence, now: member.now) }
        member.raft.noteDataLoss(vote: nil, now: member.now)
        member.drain()
        expectEqual(member.words(to: 2), ["lost data"])
        member.sync()
        #expect(!member.bodies(to: 2).contains(.voteResponse(granted: true)))
    }

    @Test func aVoteThatAPeerRemembersIsRestored() {
        let rows: [(own: UInt32?, term: UInt64, expected: HardState?)] = [
            (nil, 1, nil), (nil, 2, HardState(term: Term(2), vote: NodeID(3))), (2, 2, nil),
            (2, 5, HardState(term: Term(5), vote: NodeID(3))),
        ]
        for (own, term, expected) in rows {
            var member: Solo = resyncing(vote: own.map { NodeID($0) })
            member.raft.noteDataLoss(vote: (NodeID(3), Term(term)), now: member.now)
            member.drain()
            expectEqual(member.effects.persist?.hardState, expected)
        }
        var leader: Solo = Solo.eagerLeader()
        leader.raft.noteDataLoss(vote: nil, now: leader.now)
        #expect(leader.raft.role == .follower && leader.raft.leader == nil)
    }

    @Test func aMemberAcceptsOnlyAReadmissionThatItsDiskCovers() {
        for vote in [nil, NodeID(3)] {
            var member: Solo = resyncing([1], vote: vote)
            member.receiveAppend(from: 2, term: 2, previous: (1, 1), entries: [2])
            for index in [UInt64(1), 2, 3] { member.receive(.readmission(index: LogIndex(index)), from: 2) }
            #expect(member.raft.isResyncing, "an older term, not durable, not in the log")
            member.sync()
            member.receive(.readmission(index: LogIndex(2)), from: 2)
            #expect(member.effects.isResyncComplete && member.raft.isResyncing && member.effects.messages.isEmpty)
            member.raft.endResync(now: member.now)
            member.drain()
            #expect(!member.raft.isResyncing && member.words(to: 3) == ["is healthy again"])
            expectEqual(member.raft.vote, vote ?? NodeID(2), "it can't vote for another candidate of this term")
            for _ in 0..<2 {
                member.receive(.readmission(index: LogIndex(2)), from: 2)
                #expect(!member.effects.isResyncComplete && member.effects.messages.isEmpty)
            }
        }
        var member: Solo = resyncing()
        _ = member.raft.installed(index: LogIndex(5), term: Term(1), now: member.now)
        let readmission: Message = Message(from: NodeID(2), to: NodeID(1), term: Term(2), body: .readmission(index: LogIndex(5)))
        member.raft.receive(readmission, now: member.now, random: 0)
        member.drain()
        #expect(member.effects.isResyncComplete, "a state file covers the entry")
        member.raft.receive(readmission, now: member.now, random: 0)
        member.raft.endResync(now: member.now)
        member.raft.noteDataLoss(vote: nil, now: member.now)
        member.drain()
        #expect(!member.effects.isResyncComplete, "a new loss cancels the notice")
    }

    @Test(arguments: [[2, 3], [3, 2]] as [[UInt32]]) func aPeerIsReadmittedAfterANewEntryCommitsWithoutIt(order: [UInt32]) {
        var leader: Solo = Solo.eagerLeader()
        leader.receive(.resyncStatus(isResyncing: true), from: 3, term: 0)
        expectEqual(leader.words(to: 3), ["append after 1/1 [2/1:empty] commit 1"])
        #expect(leader.raft.peers.map(\.isResyncing) == [false, true] && leader.raft.peers[1].matchIndex == .zero)
        leader.sync()
        leader.accept(2, from: order[0])
        #expect(leader.raft.commitIndex == LogIndex(order[0] == 2 ? 2 : 1) && leader.words(to: 3).isEmpty)
        leader.accept(2, from: order[1])
        expectEqual(leader.words(to: 3), ["readmitted at 2"])
        leader.replicate()
        leader.accept(3, from: 3)
        #expect(leader.raft.commitIndex == LogIndex(2) && leader.words(to: 3).isEmpty)
        expectEqual(leader.raft.transferLeadership(to: NodeID(3), now: leader.now), .noCandidate)
        leader.receive(.resyncStatus(isResyncing: false), from: 3)
        #expect(leader.raft.commitIndex == LogIndex(3) && leader.raft.lastIndex == LogIndex(3))
    }

    @Test func eachReportOfALossNeedsItsOwnEntry() {
        var leader: Solo = Solo.eagerLeader()
        for _ in 0..<2 {
            leader.receive(.resyncStatus(isResyncing: true), from: 3)
            leader.sync()
        }
        for peer in [UInt32(3), 2] { leader.accept(2, from: peer) }
        #expect(!leader.words(to: 3).contains("readmitted at 2"))
        for peer in [UInt32(3), 2] { leader.accept(3, from: peer) }
        expectEqual(leader.words(to: 3), ["readmitted at 3"])
    }

    @Test func aNewLinkForgetsWhatAResyncingPeerAcknowledged() {
        var leader: Solo = Solo.eagerLeader()
        leader.receive(.resyncStatus(isResyncing: true), from: 3)
        leader.accept(2, from: 3)
        leader.setLink(to: 3, isConnected: false)
        #expect(leader.raft.peers[1].isResyncing)
        leader.setLink(to: 3, isConnected: true)
        leader.sync()
        #expect(!leader.raft.peers[1].isResyncing && leader.raft.commitIndex == LogIndex(1))
        leader.accept(2, from: 3)
        #expect(leader.raft.commitIndex == LogIndex(2) && !leader.words(to: 3).contains("readmitted at 2"))
    }

    @Test func aNewLeaderReadmitsAtItsFirstEntryAndNeedsAHealthyQuorum() {
        var member: Solo = Solo([1])
        member.receive(.resyncStatus(isResyncing: true), from: 3, term: 7)
        #expect(member.raft.term == Term(1) && member.raft.lastIndex == LogIndex(1))
        member.becomeServingLeader()
        #expect(member.words(to: 3).contains("readmitted at 2"))
        member.skip(.milliseconds(500))
        member.accept(2, from: 3)
        member.pass(Nanoseconds(0))
        expectEqual(member.raft.role, .follower)
    }

    @Test func theHighestWithheldAcknowledgementIsSentAtTheDeadline() {
        var member: Solo = Solo([1, 1, 1], commit: 3)
        member.raft.withhold(votesUntil: .never, acknowledgementsUntil: member.now.instant + .milliseconds(100))
        member.receive(.installStateFile(index: LogIndex(2), term: Term(1)), from: 2)
        #expect(member.effects.messages.isEmpty && member.wait == .milliseconds(100))
        member.receiveAppend(from: 2, term: 1, previous: (1, 1))
        member.receive(.installStateFile(index: LogIndex(1), term: Term(1)), from: 2)
        member.pass(member.wait)
        #expect(member.bodies(to: 2) == [accepted(2)] && member.wait == .milliseconds(275))
    }

    @Test func onlyTheFirstCampaignSkipsTerms() {
        var member: Solo = Solo(term: 1)
        member.raft.termsToSkip = 10
        for term in [UInt64(12), 13] {
            member.receive(.timeoutNow, from: 2)
            expectEqual(member.raft.term, Term(term))
        }
    }

    /// A leader has every committed entry, unless a disk lost data. The member must stop instead of following it.
    @Test func aLeaderThatLacksACommittedEntryIsReported() {
        let rows: [(previous: (UInt64, UInt64), entries: [UInt64], conflict: UInt64?)] = [
            ((2, 3), [], 2), ((3, 1), [], 2), ((0, 0), [1, 3], 2), ((0, 0), [3], 1), ((3, 3), [], nil), ((0, 0), [1, 2, 3], nil),
        ]
        for (previous, entries, conflict) in rows {
            var member: Solo = Solo([1, 2, 2], term: 3, commit: 2)
            member.receiveAppend(from: 2, term: 3, previous: previous, entries: entries)
            expectEqual(member.effects.conflictingCommit?.rawValue, conflict, "\(previous) \(entries)")
            if conflict != nil { #expect(member.effects.messages.isEmpty && member.terms == [1, 2, 2]) }
            for _ in 0..<2 { member.drain() }
            #expect(member.effects.conflictingCommit == nil)
        }
    }
}
