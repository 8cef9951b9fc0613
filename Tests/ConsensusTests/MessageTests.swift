import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// Messages that no correct member could send are ignored without side effects.
@Suite struct MessageTests {
    private func append(previous: UInt64, term: UInt64, _ entries: [(UInt64, UInt64)]) -> Message.Body {
        let list = entries.map { Entry(term: Term($0.1), index: LogIndex($0.0), kind: .command, payload: []) }
        return .append(
            .init(
                previousIndex: LogIndex(previous), previousTerm: Term(term), entries: list, commitIndex: LogIndex(.max),
                readRound: 0))
    }

    @Test func malformedMessagesChangeNothing() {
        let bodies: [Message.Body] = [
            append(previous: .max, term: 1, []),
            append(previous: 0, term: 0, [(2, 1)]),
            append(previous: 0, term: 0, [(1, 1), (3, 1)]),
            append(previous: 0, term: 0, [(1, 2), (2, 1)]),
            append(previous: 1, term: 2, [(2, 1)]),
            append(previous: 0, term: 0, [(1, 9)]),
            append(previous: 1, term: 9, []),
            rejected(.max, hint: 0, term: 0),
            rejected(1, hint: 2, term: 0),
        ]
        for body in bodies {
            var member = Solo([1], term: 1)
            member.receive(body, from: 2, term: 3)
            #expect(member.effects.messages.isEmpty, "\(body)")
            expectEqual(member.raft.term, Term(1), "\(body)")
        }
        var member = Solo([1], term: 1)
        member.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: 2, term: .max)
        expectEqual(member.raft.term, Term(1))
    }

    /// Random messages of every kind, with small numbers and an occasional extreme one. Messages that reveal a safety violation
    /// deliberately stop the process, so they are not generated.
    @Test func randomMessagesNeverCrashAFollower() {
        var generator = RandomGenerator(seed: 3)
        for _ in 0..<300 {
            var member = Solo([1, 1, 2], term: 2, commit: 1)
            for _ in 0..<40 {
                let term = member.raft.term.rawValue + generator.next(below: 3)
                let number = { (generator: inout RandomGenerator) -> UInt64 in
                    generator.chance(1, in: 20) ? .max - generator.next(below: 2) : generator.next(below: 6)
                }
                let first = number(&generator)
                let second = number(&generator)
                let body: Message.Body
                switch generator.next(below: 9) {
                case 0: body = .preVoteRequest(voteRequest(last: first, term: second))
                case 1: body = .voteRequest(voteRequest(last: first, term: second, isTransfer: generator.chance(1, in: 2)))
                case 2: body = .preVoteResponse(granted: generator.chance(1, in: 2))
                case 3: body = .heartbeat(.init(commitIndex: LogIndex(first), readRound: second))
                case 4: body = .readIndexResponse(id: first, index: LogIndex(second), wall: member.now.wall)
                case 5: body = .installStateFile(index: LogIndex(first), term: Term(second))
                case 6: body = rejected(first, hint: second, term: first)
                case 7: body = .readIndexRequest(id: first)
                default: body = append(previous: first, term: second, [(first &+ 1, second), (second, first)])
                }
                // Use a single sender, so that no term has two leaders.
                member.receive(body, from: 2, term: term)
                if generator.chance(1, in: 3) { member.sync() }
            }
            #expect(RaftInvariants.violation(of: member.raft) == nil)
        }
    }
}
