import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// The rules of Figure 2 of the Raft paper, one by one.
@Suite struct Figure2Tests {
    // MARK: RequestVote

    @Test func requestVote1RepliesFalseIfTheTermIsOld() {
        var member = Solo(term: 5)
        member.receive(.voteRequest(voteRequest(last: 9, term: 4)), from: 2, term: 4)
        expectEqual(member.sent(to: 2).map(\.term), [Term(5)])
        expectEqual(member.bodies(to: 2), [.voteResponse(granted: false)])
        #expect(member.raft.vote == nil)
    }

    @Test func requestVote2GrantsOneVoteInATerm() {
        var member = Solo()
        member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 2, term: 1)
        member.sync()
        expectEqual(member.bodies(to: 2), [.voteResponse(granted: true)])
        member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 3, term: 1)
        expectEqual(member.bodies(to: 3), [.voteResponse(granted: false)])
        // The same candidate gets the vote again, because the first response may have been lost.
        member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 2, term: 1)
        expectEqual(member.bodies(to: 2), [.voteResponse(granted: true)])
        expectEqual(member.raft.vote, NodeID(2))
    }

    @Test func requestVote2VoteSurvivesARestart() {
        var member = Solo(term: 7, vote: NodeID(3))
        member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 2, term: 7)
        expectEqual(member.bodies(to: 2), [.voteResponse(granted: false)])
        member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 3, term: 7)
        expectEqual(member.bodies(to: 3), [.voteResponse(granted: true)])
    }

    /// Section 5.4.1: later last term wins, then the longer log.
    @Test(arguments: [
        (3, 2, false), (3, 3, false), (2, 4, true), (3, 4, true), (9, 3, true), (4, 3, true), (9, 2, false), (1, 9, true),
    ])
    func requestVote2GrantsOnlyToAnUpToDateLog(last: UInt64, term: UInt64, granted: Bool) {
        var member = Solo([1, 2, 3, 3], term: 10)
        member.receive(.voteRequest(voteRequest(last: last, term: term)), from: 2, term: 11)
        member.sync()
        expectEqual(member.bodies(to: 2).contains(.voteResponse(granted: granted)), granted)
        expectEqual(member.raft.vote, granted ? NodeID(2) : nil)
    }

    // MARK: AppendEntries

    @Test func appendEntries1RepliesFalseIfTheTermIsOld() {
        var member = Solo([1], term: 3)
        member.receiveAppend(from: 2, term: 2, previous: (1, 1), entries: [2])
        expectEqual(member.sent(to: 2).map(\.term), [Term(3)])
        expectEqual(member.bodies(to: 2), [rejected(1, hint: 0, term: 0)])
        expectEqual(member.raft.lastIndex, LogIndex(1))
    }

    @Test func appendEntries2RepliesFalseIfThePreviousEntryIsMissing() {
        var member = Solo([1, 1], term: 3)
        member.receiveAppend(from: 2, term: 3, previous: (5, 3), entries: [3])
        expectEqual(member.bodies(to: 2), [rejected(5, hint: 2, term: 1)])
    }

    @Test func appendEntries2RepliesFalseIfThePreviousEntryDiffers() {
        var member = Solo([1, 2, 2, 2], term: 3)
        member.receiveAppend(from: 2, term: 3, previous: (4, 3), entries: [3])
        expectEqual(member.bodies(to: 2), [rejected(4, hint: 3, term: 2)])
        // The hint skips terms that the leader can't have at that index.
        member.receiveAppend(from: 2, term: 3, previous: (3, 1), entries: [3])
        expectEqual(member.bodies(to: 2), [rejected(3, hint: 1, term: 1)])
        expectEqual(member.terms, [1, 2, 2, 2])
    }

    @Test func appendEntries3DeletesFromTheFirstConflictOn() {
        var member = Solo([1, 2, 2, 2], term: 3)
        member.receiveAppend(from: 2, term: 3, previous: (1, 1), entries: [2, 3])
        expectEqual(member.terms, [1, 2, 3])
        expectEqual(member.effects.persist?.entries.map(\.index), [LogIndex(3)])
        expectEqual(member.raft.durableIndex, LogIndex(2))
        member.sync()
        expectEqual(member.bodies(to: 2), [accepted(3)])
    }

    @Test func appendEntries3KeepsEntriesThatAreAlreadyThere() {
        var member = Solo([1, 1, 1], term: 1)
        // A delayed old append doesn't truncate the entries after its own.
        member.receiveAppend(from: 2, term: 1, previous: (0, 0), entries: [1])
        expectEqual(member.terms, [1, 1, 1])
        expectEqual(member.bodies(to: 2), [accepted(1)])
        #expect(member.effects.persist == nil)
    }

    @Test func appendEntries4AppendsNewEntries() {
        var member = Solo([1], term: 1)
        member.receiveAppend(from: 2, term: 1, previous: (1, 1), entries: [1, 1])
        expectEqual(member.terms, [1, 1, 1])
        expectEqual(member.effects.persist?.entries.map(\.index), [LogIndex(2), LogIndex(3)])
    }

    @Test func appendEntries5CommitsUpToTheLastNewEntry() {
        var member = Solo([1, 1, 1], term: 2)
        // Entry 3 is not known to match the leader's log, although the leader's commit index is higher.
        member.receiveAppend(from: 2, term: 2, previous: (1, 1), entries: [1], commit: 9)
        expectEqual(member.raft.commitIndex, LogIndex(2))
        expectEqual(member.effects.committed.map(\.index), [LogIndex(1), LogIndex(2)])
        // The commit index never decreases.
        member.receiveAppend(from: 2, term: 2, previous: (1, 1), commit: 1)
        expectEqual(member.raft.commitIndex, LogIndex(2))
    }

    // MARK: Rules for servers

    @Test func allServersApplyCommittedEntriesInOrder() {
        var member = Solo([1, 1, 1], term: 1, commit: 2)
        expectEqual(member.raft.commitIndex, LogIndex(2))
        expectEqual(member.raft.appliedIndex, LogIndex(2))
        member.receive(.heartbeat(.init(commitIndex: LogIndex(3), readRound: 0)), from: 2, term: 1)
        expectEqual(member.effects.committed.map(\.index), [LogIndex(3)])
    }

    @Test func allServersAdoptANewerTermAndBecomeFollowers() {
        var member = Solo()
        member.becomeServingLeader()
        member.receive(.heartbeatResponse(readRound: 0), from: 2, term: 9)
        expectEqual(member.raft.role, .follower)
        expectEqual(member.raft.term, Term(9))
        #expect(member.raft.vote == nil)
        #expect(member.effects.statusChanged)
        expectEqual(member.effects.persist?.hardState, HardState(term: Term(9)))
    }

    @Test func followersStartAnElectionWhenTheTimeoutElapses() {
        var member = Solo([1], term: 1)
        member.pass(.milliseconds(100))
        #expect(member.effects.messages.isEmpty)
        member.pass(.milliseconds(400))
        expectEqual(member.raft.role, .preCandidate)
        expectEqual(
            member.effects.messages,
            [2, 3].map {
                Message(from: NodeID(1), to: NodeID($0), term: Term(2), body: .preVoteRequest(voteRequest(last: 1, term: 1)))
            })
    }

    @Test func followersDoNotCampaignWhileHeartbeatsArrive() {
        var member = Solo()
        for _ in 0..<20 {
            member.pass(.milliseconds(100))
            member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: 1)
        }
        expectEqual(member.raft.role, .follower)
        expectEqual(member.raft.leader, NodeID(2))
    }

    @Test func candidatesIncrementTheTermVoteForThemselvesAndRequestVotes() {
        var member = Solo([1], term: 1)
        member.pass(.milliseconds(600))
        member.receive(.preVoteResponse(granted: true), from: 2, term: 2)
        expectEqual(member.raft.role, .candidate)
        expectEqual(member.raft.term, Term(2))
        expectEqual(member.effects.persist?.hardState, HardState(term: Term(2), vote: NodeID(1)))
        // No request is sent before the candidate's own vote is durable.
        #expect(member.effects.messages.isEmpty)
        member.sync()
        expectEqual(
            member.effects.messages,
            [2, 3].map {
                Message(from: NodeID(1), to: NodeID($0), term: Term(2), body: .voteRequest(voteRequest(last: 1, term: 1)))
            })
    }

    @Test func candidatesLeadWithTheVotesOfAMajority() {
        var member = Solo(voters: 5)
        member.pass(.milliseconds(600))
        for peer in [2, 3] as [UInt32] { member.receive(.preVoteResponse(granted: true), from: peer, term: 1) }
        member.sync()
        member.receive(.voteResponse(granted: true), from: 2, term: 1)
        member.receive(.voteResponse(granted: true), from: 2, term: 1)
        member.receive(.voteResponse(granted: false), from: 4, term: 1)
        expectEqual(member.raft.role, .candidate)
        member.receive(.voteResponse(granted: true), from: 3, term: 1)
        expectEqual(member.raft.role, .leader)
        #expect(member.effects.becameLeader)
    }

    @Test func candidatesFollowALeaderOfTheirTerm() {
        var member = Solo()
        member.pass(.milliseconds(600))
        member.receive(.preVoteResponse(granted: true), from: 2, term: 1)
        member.sync()
        member.receiveAppend(from: 3, term: 1)
        expectEqual(member.raft.role, .follower)
        expectEqual(member.raft.leader, NodeID(3))
        member.receive(.voteResponse(granted: true), from: 2, term: 1)
        expectEqual(member.raft.role, .follower)
    }

    @Test func candidatesStartANewElectionWhenTheTimeoutElapses() {
        var member = Solo()
        member.pass(.milliseconds(600))
        member.receive(.preVoteResponse(granted: true), from: 2, term: 1)
        member.sync()
        member.pass(.milliseconds(600))
        expectEqual(member.raft.role, .preCandidate)
        expectEqual(member.sent(to: 2).map(\.term), [Term(2)])
        expectEqual(member.raft.term, Term(1))
    }

    @Test func newLeadersSendAnEmptyEntryAtOnce() {
        var member = Solo([1], term: 1)
        member.becomeLeader()
        for peer in [2, 3] as [UInt32] {
            expectEqual(member.appends(to: peer).count, 1)
            expectEqual(member.appends(to: peer).first?.previousIndex, LogIndex(1))
            expectEqual(member.appends(to: peer).first?.entries.map(\.kind), [.empty])
        }
        expectEqual(member.effects.persist?.entries.map(\.kind), [.empty])
    }

    @Test func leadersSendHeartbeatsWhenIdle() {
        var member = Solo()
        member.becomeServingLeader()
        member.pass(.milliseconds(50))
        expectEqual(member.heartbeats(to: 2).count, 1)
        expectEqual(member.heartbeats(to: 3).count, 1)
        member.pass(.milliseconds(10))
        #expect(member.effects.messages.isEmpty)
    }

    @Test func leadersAppendACommandAndReplicateIt() {
        var member = Solo()
        member.becomeServingLeader()
        expectEqual(member.propose("x"), .appended(index: LogIndex(2), term: Term(1)))
        member.drain()
        // The entry goes to the peer and to the local disk in the same turn.
        expectEqual(member.appends(to: 2).first?.entries.map(\.index), [LogIndex(2)])
        expectEqual(member.effects.persist?.entries.map(\.index), [LogIndex(2)])
        #expect(member.effects.committed.isEmpty)
        member.accept(2, from: 2)
        #expect(member.effects.committed.isEmpty)
        member.sync()
        expectEqual(member.effects.committed.map(\.index), [LogIndex(2)])
    }

    @Test func leadersCommitOnAFollowerMajorityBeforeTheirOwnFsync() {
        var member = Solo()
        member.becomeServingLeader()
        _ = member.propose("x")
        member.drain()
        member.accept(2, from: 2)
        member.accept(2, from: 3)
        expectEqual(member.raft.durableIndex, LogIndex(1))
        expectEqual(member.effects.committed.map(\.index), [LogIndex(2)])
    }

    @Test func leadersBacktrackToTheHintAfterARejection() {
        var member = Solo([1, 1, 1, 4, 4, 5, 5, 6, 6, 6], term: 6)
        member.becomeLeader()
        member.sync()
        // The follower's log is 1 1 1 2 2 2 3 3 3 3 3 (Figure 7, f).
        member.receive(rejected(10, hint: 10, term: 3), from: 2, term: 7)
        expectEqual(member.appends(to: 2).map(\.previousIndex), [LogIndex(3)])
        expectEqual(member.appends(to: 2).map(\.previousTerm), [Term(1)])
        member.accept(3, from: 2)
        expectEqual(member.raft.peers.first?.state, .replicate)
        expectEqual(member.appends(to: 2).first?.entries.map(\.term.rawValue), [4, 4, 5, 5, 6, 6, 6, 7])
    }

    /// Section 5.4.2 and Figure 8.
    @Test func leadersCommitOlderEntriesOnlyWithOneOfTheCurrentTerm() {
        var member = Solo([1, 2], term: 3)
        member.becomeLeader()
        member.sync()
        member.accept(2, from: 2)
        member.accept(2, from: 3)
        expectEqual(member.raft.commitIndex, .zero)
        #expect(!member.raft.canServe)
        member.accept(3, from: 2)
        expectEqual(member.raft.commitIndex, LogIndex(3))
        expectEqual(member.effects.committed.map(\.index), [LogIndex(1), LogIndex(2), LogIndex(3)])
        #expect(member.raft.canServe)
    }

    @Test func aSingleVoterCommitsOnceAnEntryIsDurable() {
        var member = Solo(voters: 1)
        member.pass(.milliseconds(600))
        expectEqual(member.raft.role, .candidate)
        member.sync()
        expectEqual(member.raft.role, .leader)
        _ = member.propose("x")
        member.drain()
        expectEqual(member.raft.commitIndex, .zero)
        while !member.disk.pending.isEmpty { member.sync() }
        expectEqual(member.raft.commitIndex, LogIndex(2))
    }
}
