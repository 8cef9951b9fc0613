import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// Which messages may be sent before a write is durable, and which only after (docs/design.md, 4.1 and 4.2).
@Suite struct PersistenceTests {
    @Test func aVoteIsSentOnlyWhenItIsDurable() {
        var member = Solo()
        member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 2, term: 3)
        #expect(member.effects.messages.isEmpty)
        expectEqual(member.effects.persist?.hardState, HardState(term: Term(3), vote: NodeID(2)))
        member.sync()
        expectEqual(member.bodies(to: 2), [.voteResponse(granted: true)])
    }

    @Test func anAcknowledgementIsSentOnlyWhenItsEntriesAreDurable() {
        var member = Solo(term: 1)
        member.receiveAppend(from: 2, term: 1, entries: [1, 1])
        member.receiveAppend(from: 2, term: 1, previous: (2, 1), entries: [1])
        #expect(member.effects.messages.isEmpty)
        member.sync()
        expectEqual(member.bodies(to: 2), [accepted(2)])
        member.sync()
        expectEqual(member.bodies(to: 2), [accepted(3)])
    }

    @Test func anAcknowledgementAlsoWaitsUntilItsTermIsDurable() {
        // The entry is on disk already; the term in which it is acknowledged is not.
        var member = Solo([1], term: 1)
        member.receiveAppend(from: 2, term: 4, previous: (0, 0), entries: [1])
        #expect(member.effects.messages.isEmpty)
        member.sync()
        expectEqual(member.bodies(to: 2), [accepted(1)])
    }

    @Test func durableEntriesAreAcknowledgedAtOnce() {
        var member = Solo([1, 1], term: 1)
        member.receiveAppend(from: 2, term: 1, previous: (2, 1), entries: [1])
        // A write is in flight, but this acknowledgement doesn't depend on it.
        member.receiveAppend(from: 2, term: 1, previous: (0, 0), entries: [1, 1])
        expectEqual(member.bodies(to: 2), [accepted(2)])
        member.sync()
        expectEqual(member.bodies(to: 2), [accepted(3)])
    }

    @Test func rejectionsAndHeartbeatResponsesDoNotWaitForTheDisk() {
        var member = Solo(term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 5)), from: 2, term: 3)
        expectEqual(member.bodies(to: 2), [.heartbeatResponse(readRound: 5)])
        member.receiveAppend(from: 2, term: 3, previous: (9, 3))
        expectEqual(member.bodies(to: 2), [rejected(9, hint: 0, term: 0)])
    }

    @Test func pendingResponsesOfAnOlderTermAreDropped() {
        var member = Solo(term: 1)
        member.receiveAppend(from: 2, term: 1, entries: [1])
        member.receive(.voteRequest(voteRequest(last: 5, term: 1, isTransfer: true)), from: 3, term: 2)
        member.sync()
        member.sync()
        #expect(member.sent(to: 2).isEmpty)
        expectEqual(member.bodies(to: 3), [.voteResponse(granted: true)])
    }

    @Test func aWriteContainsOnlyNewState() {
        var member = Solo(term: 1)
        member.receiveAppend(from: 2, term: 2, entries: [1, 2], commit: 1)
        let write = member.effects.persist
        expectEqual(write?.sequence, 1)
        expectEqual(write?.hardState, HardState(term: Term(2)))
        expectEqual(write?.entries.map(\.index), [LogIndex(1), LogIndex(2)])
        expectEqual(write?.commitHint, LogIndex(1))
        member.receiveAppend(from: 2, term: 2, previous: (2, 2), entries: [2], commit: 2)
        expectEqual(member.effects.persist?.sequence, 2)
        #expect(member.effects.persist?.hardState == nil)
        expectEqual(member.effects.persist?.entries.map(\.index), [LogIndex(3)])
        // A new commit index alone causes no write.
        member.receive(.heartbeat(.init(commitIndex: LogIndex(3), readRound: 0)), from: 2, term: 2)
        #expect(member.effects.persist == nil)
    }

    /// The race described in `Raft+Persistence`: an entry is written, replaced and written again.
    @Test func theCompletionOfAReplacedWriteDoesNotCountForItsRewrite() {
        var member = Solo([1, 1, 1, 1], term: 2, commit: 4)
        member.receiveAppend(from: 2, term: 2, previous: (4, 1), entries: [2])
        member.receiveAppend(from: 3, term: 3, previous: (4, 1), entries: [3])
        member.receiveAppend(from: 2, term: 4, previous: (4, 1), entries: [2])
        expectEqual(member.disk.pending.map(\.sequence), [1, 2, 3])
        expectEqual(member.raft.durableIndex, LogIndex(4))
        member.sync()
        expectEqual(member.raft.durableIndex, LogIndex(4))
        #expect(member.effects.messages.isEmpty)
        member.sync()
        expectEqual(member.raft.durableIndex, LogIndex(4))
        #expect(member.effects.messages.isEmpty)
        member.sync()
        expectEqual(member.raft.durableIndex, LogIndex(5))
        expectEqual(member.sent(to: 2).map(\.term), [Term(4)])
        expectEqual(member.bodies(to: 2), [accepted(5)])
    }

    @Test func aLeadersOwnEntryCountsOnlyWhenDurable() {
        var member = Solo()
        member.becomeServingLeader()
        _ = member.propose("a")
        member.drain()
        _ = member.propose("b")
        member.drain()
        member.accept(3, from: 2)
        expectEqual(member.raft.commitIndex, LogIndex(1))
        member.sync()
        expectEqual(member.raft.commitIndex, LogIndex(2))
        member.sync()
        expectEqual(member.raft.commitIndex, LogIndex(3))
    }

    @Test func completionsMayBeReportedTogether() {
        var member = Solo()
        member.becomeServingLeader()
        for text in ["a", "b", "c"] {
            _ = member.propose(text)
            member.drain()
        }
        let last = member.disk.pending.last?.sequence ?? 0
        member.raft.persisted(last, now: member.now)
        member.raft.persisted(last, now: member.now)
        member.raft.persisted(last - 1, now: member.now)
        expectEqual(member.raft.durableIndex, LogIndex(4))
    }

    @Test func aRestartRecoversTheDurableState() {
        var member = Solo(term: 1)
        member.receiveAppend(from: 2, term: 3, entries: [1, 2], commit: 1)
        member.sync()
        var recovered = member.disk.recovered
        recovered.appliedIndex = LogIndex(1)
        let raft = Raft(
            options: RaftOptions(id: NodeID(1)), configuration: member.raft.configuration, recovered: recovered,
            now: member.now, random: 0)
        expectEqual(raft.term, Term(3))
        expectEqual(raft.lastIndex, LogIndex(2))
        expectEqual(raft.lastTerm, Term(2))
        expectEqual(raft.durableIndex, LogIndex(2))
        expectEqual(raft.commitIndex, LogIndex(1))
        expectEqual(raft.role, .follower)
        #expect(raft.leader == nil)
    }
}
