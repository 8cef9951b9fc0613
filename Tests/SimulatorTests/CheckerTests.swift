import Base
import Storage
import Testing

@testable import Simulator
@testable import TestSupport

func violation(_ body: () throws(Violation) -> Void) -> Violation.Kind? {
    do throws(Violation) {
        try body()
        return nil
    } catch {
        return error.kind
    }
}

@Suite struct StateDigestsTests {
    @Test func equalDigestsAreCounted() throws {
        var checker = StateDigests()
        try checker.applied(NodeID(1), through: LogIndex(4), digest: 9)
        try checker.applied(NodeID(1), through: LogIndex(4), digest: 9)
        expectEqual(checker.comparisons, 0)
        try checker.applied(NodeID(2), through: LogIndex(4), digest: 9)
        expectEqual(checker.comparisons, 1)
    }

    @Test func differentDigestsAtOneIndexAreDetected() {
        var checker = StateDigests()
        let found = violation { () throws(Violation) in
            try checker.applied(NodeID(1), through: LogIndex(4), digest: 9)
            try checker.applied(NodeID(2), through: LogIndex(4), digest: 8)
        }
        expectEqual(found, .stateDigest)
    }
}

@Suite struct DurableContentsTests {
    @Test func overwrittenEntriesAreNoLongerDurable() {
        let disk = DurableContents(of: NodeIdentity(clusterID: ClusterID(high: 1, low: 2), nodeID: NodeID(1), salt: 7))
        for (index, term) in [(1, 1), (2, 1), (3, 1), (4, 2), (3, 3)] as [(UInt64, UInt64)] {
            disk.note(LogIndex(index), Term(term))
        }
        #expect(disk.has(LogIndex(2), of: Term(1)) && disk.has(LogIndex(3), of: Term(3)))
        #expect(!disk.has(LogIndex(3), of: Term(1)) && !disk.has(LogIndex(4), of: Term(2)))
        #expect(disk.had(LogIndex(3), of: Term(1)) && disk.had(LogIndex(4), of: Term(2)))
    }
}

@Suite struct ExactlyOnceTests {
    private func counter(_ outcomes: [Simulator.Operation.Outcome], final: Int64) -> Violation.Kind? {
        var builder = HistoryBuilder()
        for outcome in outcomes { builder.answer(builder.send(1, .increment(1)), outcome) }
        return violation { () throws(Violation) in
            try ExactlyOnce.checkCounter(builder.history.operations, final: final)
        }
    }

    @Test func counterIncludesAcknowledgedIncrementsAndMayIncludeUnknownOnes() {
        let outcomes: [Simulator.Operation.Outcome] = [.reply(.integer(1)), .unknown, .refused, .reply(.integer(2)), .unknown]
        for final in 2...4 { #expect(counter(outcomes, final: Int64(final)) == nil) }
        expectEqual(counter(outcomes, final: 1), .exactlyOnce)
        expectEqual(counter(outcomes, final: 5), .exactlyOnce)
    }

    private func ledger(_ outcomes: [(String, Simulator.Operation.Outcome)], final: String) -> Violation.Kind? {
        var builder = HistoryBuilder()
        for (token, outcome) in outcomes { builder.answer(builder.send(1, .append(bytes(token))), outcome) }
        return violation { () throws(Violation) in
            try ExactlyOnce.checkLedger(builder.history.operations, final: bytes(final))
        }
    }

    /// The last read gives a key's final value. A stale read in the middle violates the order; at the end it looks like a lost write.
    @Test func aStaleReadAtTheEndCountsAsALoss() {
        func kind(_ use: KeySpace.Use, _ command: (Int) -> KeyCommand, _ replies: [Reply], reads: [Reply]) -> Violation.Kind? {
            var builder = HistoryBuilder()
            for (number, reply) in replies.enumerated() { builder.run(1, command(number), reply) }
            for read in reads { builder.run(2, .get, read) }
            return violation { () throws(Violation) in
                _ = try KeyChecker(name: bytes("key"), use: use).verify(builder.history.operations)
            }
        }
        func counter(_ reads: String...) -> Violation.Kind? {
            kind(.counter, { _ in .increment(1) }, [.integer(1), .integer(2)], reads: reads.map { .text($0) })
        }
        #expect(counter("2", "2") == nil)
        expectEqual(counter("1", "2"), .linearizability)
        expectEqual(counter("2", "1"), .exactlyOnce)
        func ledger(_ reads: String...) -> Violation.Kind? {
            kind(.ledger, { .append(bytes("\($0);")) }, [.integer(2), .integer(4)], reads: reads.map { .text($0) })
        }
        #expect(ledger("0;1;", "0;1;") == nil)
        expectEqual(ledger("0;", "0;1;"), .linearizability)
        expectEqual(ledger("0;1;", "0;"), .exactlyOnce)
    }

    @Test func anUnknownAppendMayFallBetweenConcurrentFinalReads() {
        var builder = HistoryBuilder()
        builder.answer(builder.send(1, .append(bytes("0;"))), .unknown)
        let slow = builder.send(2, .get)
        builder.run(3, .get, .null)
        builder.answer(slow, .reply(.text("0;")))
        let found = violation { () throws(Violation) in
            _ = try KeyChecker(name: bytes("key"), use: .ledger).verify(builder.history.operations)
        }
        #expect(found == nil)
    }

    @Test func aLedgerHoldsEveryAcknowledgedTokenOnce() {
        #expect(ledger([("a;", .reply(.integer(2))), ("b;", .unknown), ("c;", .reply(.integer(4)))], final: "a;c;") == nil)
        #expect(ledger([("a;", .reply(.integer(2))), ("b;", .unknown), ("c;", .reply(.integer(6)))], final: "a;b;c;") == nil)
    }

    @Test func ledgerReadsMustMatchTheAppendOrder() {
        func kind(_ reads: [(KeyCommand, Reply)], final: String = "a;b;") -> Violation.Kind? {
            var builder = HistoryBuilder()
            builder.run(1, .append(bytes("a;")), .integer(2))
            let second = builder.send(1, .append(bytes("b;")))
            for (command, reply) in reads { builder.run(2, command, reply) }
            builder.answer(second, .reply(.integer(4)))
            return violation { () throws(Violation) in
                try ExactlyOnce.checkLedger(builder.history.operations, final: bytes(final))
            }
        }
        #expect(kind([(.length, .integer(2)), (.get, .text("a;b;")), (.length, .integer(4))]) == nil)
        expectEqual(kind([(.length, .integer(0))]), .linearizability)
        expectEqual(kind([(.length, .integer(3))]), .linearizability)
        expectEqual(kind([(.length, .integer(4)), (.length, .integer(2))]), .linearizability)
        expectEqual(kind([(.get, .text("x;"))]), .linearizability)
        expectEqual(kind([(.get, .null)]), .linearizability)
    }

    @Test func errorsInALedgerAreFound() {
        let one: [(String, Simulator.Operation.Outcome)] = [("a;", .reply(.integer(2)))]
        expectEqual(ledger(one, final: ""), .exactlyOnce)
        expectEqual(ledger(one, final: "a;a;"), .exactlyOnce)
        expectEqual(ledger(one, final: "a;b;"), .exactlyOnce)
        expectEqual(ledger(one, final: "a;b"), .exactlyOnce)
        expectEqual(ledger(one + [("b;", .refused)], final: "a;b;"), .exactlyOnce)
        expectEqual(ledger(one + [("b;", .reply(.integer(6)))], final: "a;b;"), .exactlyOnce)
        // A token that was sent after the reply to "a" can't come before "a" in the ledger.
        expectEqual(ledger([("a;", .reply(.integer(4))), ("b;", .unknown)], final: "b;a;"), .exactlyOnce)
    }
}
