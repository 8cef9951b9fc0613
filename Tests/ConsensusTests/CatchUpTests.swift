import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// How a lagging member catches up: from a state file (paper, Figure 13), or from entries that the leader reads from disk.
@Suite struct CatchUpTests {
    @Test func anOfferIsFetchedOnlyIfTheLogLacksItsEntry() {
        for (index, term, commit, isFetched) in [(1, 1, 1, false), (3, 2, 3, false), (3, 3, 1, true), (4, 2, 1, true)]
            as [(UInt64, UInt64, UInt64, Bool)]
        {
            var member: Solo = Solo([1, 2, 2], term: 3, commit: 1)
            member.receive(.installStateFile(index: LogIndex(index), term: Term(term)), from: 2)
            expectEqual(
                member.effects.installs, isFetched ? [.init(from: NodeID(2), index: LogIndex(index), term: Term(term))] : [])
            #expect(
                member.words(to: 2) == (isFetched ? [] : ["state file \(index) installed"])
                    && member.raft.commitIndex == LogIndex(commit))
            member.raft.installFailed(index: LogIndex(9))
            member.drain()
            expectEqual(member.words(to: 2), ["state file 9 failed"])
            member.drain()
            #expect(member.effects.installs.isEmpty)
        }
    }

    @Test func anInstalledFileKeepsTheLogOnlyIfItMatches() {
        let rows: [(index: UInt64, term: UInt64, outcome: Raft.InstallOutcome, base: UInt64, last: UInt64, durable: UInt64)] = [
            (1, 1, .notNeeded, 0, 4, 3), (2, 2, .kept, 2, 4, 3), (4, 3, .kept, 4, 4, 4), (2, 3, .restarted, 2, 2, 2),
            (9, 3, .restarted, 9, 9, 9),
        ]
        for (index, term, outcome, base, last, durable) in rows {
            // Entry 4 is still being written.
            var member: Solo = Solo([1, 2, 2], term: 3, commit: 1)
            member.receiveAppend(from: 2, term: 3, previous: (3, 2), entries: [3])
            let four: Configuration = Configuration(voters: (1...4).map { NodeID($0) })
            expectEqual(
                member.raft.installed(index: LogIndex(index), term: Term(term), configuration: four, now: member.now), outcome)
            let raft: Raft = member.raft
            expectEqual([raft.baseIndex, raft.lastIndex, raft.durableIndex].map(\.rawValue), [base, last, durable])
            #expect(raft.commitIndex == LogIndex(index) && raft.appliedIndex == LogIndex(index))
            expectEqual(raft.peerIDs.count, outcome == .restarted ? 3 : 2)
            member.drain()
            #expect(
                member.words(to: 2) == ["state file \(index) installed"] && member.effects.committed.isEmpty
                    && member.effects.persist == nil)
            expectEqual(member.effects.membersChanged, outcome == .restarted)
        }
        var leader: Solo = Solo.eagerLeader()
        expectEqual(leader.raft.installed(index: LogIndex(9), term: Term(1), now: leader.now), .notNeeded)
        leader.raft.installFailed(index: LogIndex(9))
        leader.drain()
        #expect(leader.effects.messages.isEmpty)
    }

    /// A leader with entries 1 to 4 that has compacted through 3, and offered that state file to node 3.
    private func offering() -> Solo {
        var leader: Solo = Solo.eagerLeader()
        for index in UInt64(2)...4 {
            leader.replicate()
            leader.accept(index, from: 2)
        }
        leader.raft.compact(through: LogIndex(3))
        leader.accept(2, from: 3)
        expectEqual(leader.words(to: 3), ["state file 3/1"])
        return leader
    }

    @Test func replicationResumesOnlyAfterAFileThatIsNewEnough() {
        let probe: [String] = ["append after 3/1 [4/1:a] commit 4"]
        let rows: [(Message.Body, [String], Progress.State)] = [
            (.installStateFileResponse(index: LogIndex(2), succeeded: true), [], .stateFile),
            (.installStateFileResponse(index: LogIndex(3), succeeded: true), probe, .probe),
            (.installStateFileResponse(index: LogIndex(4), succeeded: true), ["append after 4/1 nothing commit 4"], .probe),
            (.installStateFileResponse(index: LogIndex(3), succeeded: false), [], .probe), (accepted(2), [], .stateFile),
            (accepted(3), probe, .probe),
            (rejected(4, hint: 2, term: 1), [], .stateFile), (rejected(3, hint: 2, term: 1), ["state file 3/1"], .stateFile),
        ]
        for (body, sent, state) in rows {
            var leader: Solo = offering()
            leader.receive(body, from: 3)
            #expect(leader.words(to: 3) == sent && leader.raft.peers[1].state == state, "\(body)")
        }
        var leader: Solo = offering()
        leader.receive(.installStateFileResponse(index: LogIndex(3), succeeded: false), from: 3)
        leader.pass(.milliseconds(250))
        #expect(
            leader.words(to: 3) == ["state file 3/1"] && leader.raft.peers.map(\.highestCommitSent) == [LogIndex(4), LogIndex(1)])
        leader.setLink(to: 3, isConnected: false)
        #expect(leader.words(to: 3).isEmpty)
        leader.setLink(to: 3, isConnected: true)
        expectEqual(leader.words(to: 3), ["state file 3/1"])
    }

    @Test func loadedEntriesAreSentOnlyIfTheyStillFit() {
        func entries(_ pairs: (UInt64, UInt64)...) -> [Entry] {
            pairs.map { Entry(term: Term($1), index: LogIndex($0), kind: .empty, payload: []) }
        }
        let rows: [([Entry], Bool)] = [
            (entries((3, 1)), true), (entries((3, 1), (4, 1), (5, 1)), true), ([], false), (entries((2, 1), (3, 1)), false),
            (entries((4, 1)), false),
            (entries((3, 1), (5, 1)), false), (entries((3, 2), (4, 1)), false), (entries((3, 1), (4, 2)), false),
        ]
        for (loaded, isSent) in rows {
            var leader: Solo = Solo.eagerLeader { $0.cacheBytesMax = 0 }
            for index in UInt64(2)...5 {
                leader.replicate()
                leader.accept(index, from: 2)
            }
            leader.drain()
            leader.accept(2, from: 3)
            let load: [RaftEffects.Load] = [.init(peer: NodeID(3), from: LogIndex(3), bytesMax: 1 << 20)]
            expectEqual(leader.effects.loads, load)
            leader.drain()
            #expect(leader.effects.loads.isEmpty, "one load at a time")
            for _ in 0..<2 { leader.raft.loaded(for: NodeID(3), entries: loaded, now: leader.now) }
            leader.drain()
            #expect(
                leader.appends(to: 3).map(\.entries) == (isSent ? [loaded] : []) && leader.effects.loads == (isSent ? [] : load))
        }
    }

    @Test func appendsAndProposalsFillTheirLimitsExactly() {
        var leader: Solo = Solo.eagerLeader { ($0.appendBytesMax, $0.uncommittedBytesMax) = (4, 7) }
        let outcomes: [ProposeOutcome] = ["aa", "bb", "ccc", "d"].map { leader.propose($0) }
        expectEqual(outcomes.map { $0 == .overloaded }, [false, false, false, true])
        leader.drain()
        expectEqual(leader.appends(to: 2).map(\.entries.count), [2])
        leader.accept(3, from: 2)
        leader.sync()
        #expect(leader.propose("eeeee") == .overloaded && leader.propose("eeee") != .overloaded)
    }

    @Test func aMessageOfAnOlderTermIsAnsweredWithTheCurrentOne() {
        let append: Message.Append = .init(
            previousIndex: LogIndex(1), previousTerm: Term(1), entries: [], commitIndex: LogIndex(1), readRound: 0)
        let rows: [(Message.Body, [String])] = [
            (.preVoteRequest(voteRequest(last: 9, term: 1)), ["pre-vote refused"]),
            (.voteRequest(voteRequest(last: 9, term: 1)), ["vote refused"]),
            (.append(append), ["rejected after 1, try 0/0"]),
            (.heartbeat(.init(commitIndex: LogIndex(1), readRound: 5)), ["heartbeat answer"]),
            (.installStateFile(index: LogIndex(4), term: Term(1)), ["state file 4 failed"]), (accepted(1), []), (.timeoutNow, []),
        ]
        for (body, answer) in rows {
            var member: Solo = Solo([1], term: 2)
            member.receive(body, from: 2, term: 1)
            #expect(member.words(to: 2) == answer && member.sent(to: 2).allSatisfy { $0.term == Term(2) })
            #expect(member.raft.leader == nil && member.raft.commitIndex == .zero && !member.effects.statusChanged)
        }
    }

    @Test func numbersAreWellFormedUpToTheirLimit() {
        for number in [1 << 62, (1 << 62) + 1] as [UInt64] {
            let index: LogIndex = LogIndex(number)
            let bodies: [Message.Body] = [
                .append(.init(previousIndex: index, previousTerm: Term(1), entries: [], commitIndex: .zero, readRound: 0)),
                rejected(number, hint: number, term: 0), .installStateFile(index: index, term: Term(1)),
                .readmission(index: index),
            ]
            let messages: [Message] =
                bodies.map { Message(from: NodeID(2), to: NodeID(1), term: Term(1), body: $0) }
                + [Message(from: NodeID(2), to: NodeID(1), term: Term(number), body: .timeoutNow)]
            for message in messages { expectEqual(Raft.isWellFormed(message), number == 1 << 62, "\(message)") }
        }
        var member: Solo = Solo()
        member.receive(.installStateFile(index: LogIndex(1), term: Term(2)), from: 2, term: 1)
        member.receiveHeartbeat(from: 1, term: 1)
        member.receive(accepted(0), from: 9, term: 1)
        expectEqual(member.raft.term, .zero, "a file from the future, a message from itself, a response from a stranger")
    }
}
