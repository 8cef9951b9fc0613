import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// A log defined by the terms of its entries.
struct TermList: LogReader {
    var terms: [UInt64]
    var lastIndex: LogIndex { LogIndex(UInt64(terms.count)) }
    func term(at index: LogIndex) -> Term? {
        index > .zero && index <= lastIndex ? Term(terms[Int(index.rawValue) - 1]) : nil
    }
}

private func violation(_ body: () throws(InvariantViolation) -> Void) -> InvariantViolation.Kind? {
    do throws(InvariantViolation) {
        try body()
        return nil
    } catch {
        return error.kind
    }
}

@Suite struct ElectionSafetyTests {
    @Test func oneLeaderPerTermIsAccepted() throws {
        var checker = ElectionSafety()
        #expect(try checker.leads(NodeID(1), in: Term(1)))
        #expect(try !checker.leads(NodeID(1), in: Term(1)))
        #expect(try checker.leads(NodeID(2), in: Term(2)))
        expectEqual(checker.count, 2)
    }

    @Test func twoLeadersInOneTermAreDetected() {
        var checker = ElectionSafety()
        let found = violation { () throws(InvariantViolation) in
            try checker.leads(NodeID(1), in: Term(3))
            try checker.leads(NodeID(2), in: Term(3))
        }
        expectEqual(found, .electionSafety)
    }
}

@Suite struct CommittedLogTests {
    @Test func matchingCommitsAreAccepted() throws {
        var committed = CommittedLog()
        let log = TermList(terms: [1, 1, 2])
        try committed.commits(NodeID(1), in: Term(2), after: .zero, through: LogIndex(3), log: log)
        try committed.commits(NodeID(2), in: Term(2), after: .zero, through: LogIndex(2), log: TermList(terms: [1, 1, 1]))
        expectEqual(committed.lastIndex, LogIndex(3))
        expectEqual(committed.term(at: LogIndex(3)), Term(2))
    }

    @Test func aDifferentEntryAtACommittedIndexIsDetected() throws {
        var committed = CommittedLog()
        try committed.commits(NodeID(1), in: Term(2), after: .zero, through: LogIndex(2), log: TermList(terms: [1, 2]))
        let found = violation { () throws(InvariantViolation) in
            try committed.commits(NodeID(2), in: Term(3), after: LogIndex(1), through: LogIndex(2), log: TermList(terms: [1, 3]))
        }
        expectEqual(found, .stateMachineSafety)
    }

    @Test func aCommitWithoutAnEntryIsDetected() {
        var committed = CommittedLog()
        let found = violation { () throws(InvariantViolation) in
            try committed.commits(NodeID(2), in: Term(3), after: .zero, through: LogIndex(2), log: TermList(terms: [1]))
        }
        expectEqual(found, .stateMachineSafety)
    }

    @Test func aLeaderWithoutACommittedEntryIsDetected() throws {
        var committed = CommittedLog()
        try committed.commits(NodeID(1), in: Term(2), after: .zero, through: LogIndex(2), log: TermList(terms: [1, 2]))
        for log in [TermList(terms: [1]), TermList(terms: [1, 1, 3])] {
            let found = violation { () throws(InvariantViolation) in try committed.leads(NodeID(2), in: Term(3), log: log) }
            expectEqual(found, .leaderCompleteness)
        }
        try committed.leads(NodeID(2), in: Term(3), log: TermList(terms: [1, 2, 3]))
    }

    @Test func aLeaderOfAnOlderTermMayLackEntriesCommittedLater() throws {
        var committed = CommittedLog()
        try committed.commits(NodeID(1), in: Term(4), after: .zero, through: LogIndex(2), log: TermList(terms: [1, 4]))
        try committed.leads(NodeID(2), in: Term(3), log: TermList(terms: [1, 3]))
    }
}

@Suite struct LogMatchingTests {
    private func compare(_ one: [UInt64], _ other: [UInt64]) -> InvariantViolation.Kind? {
        violation { () throws(InvariantViolation) in
            try LogMatching.compare(
                TermList(terms: one), of: NodeID(1), TermList(terms: other), of: NodeID(2), above: .zero)
        }
    }

    @Test func logsMayDivergeAfterACommonPrefix() {
        #expect(compare([1, 1, 2], [1, 1, 3, 3]) == nil)
        #expect(compare([1, 1, 2], [1, 1]) == nil)
        #expect(compare([], [1]) == nil)
    }

    @Test func logsThatDifferBeforeAMatchingEntryAreDetected() {
        expectEqual(compare([1, 1, 3], [1, 2, 3]), .logMatching)
        expectEqual(compare([1, 2, 2, 4], [1, 3, 2]), .logMatching)
    }
}
