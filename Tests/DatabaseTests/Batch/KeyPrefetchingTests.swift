import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Prefetching changes no result, so no other test notices if it looks at the wrong keys.
@Suite struct KeyPrefetchingTests {
    private func payload(_ batches: [[String]]) -> [UInt8] {
        let (payload, items) = (ByteBuffer(), ByteBuffer())
        CommandBatch.beginPayload(time: WallTime(microseconds: 1), seed: 2, to: payload)
        var first: UInt64 = 1
        for commands in batches {
            items.removeAll()
            for (index, command) in commands.enumerated() {
                withArguments(command.split(separator: " ").map { Array($0.utf8) }) {
                    CommandBatch.appendItem(
                        database: index, connection: 1 << (7 * index), user: UInt64(index % 2 * 300), arguments: $0, to: items)
                }
            }
            CommandBatch.appendBatchHeader(
                owner: NodeID(1), incarnation: Incarnation(1), first: first, count: commands.count, byteCount: items.count,
                to: payload)
            payload.append(items.view)
            first += UInt64(commands.count)
        }
        return payload.view.array
    }

    /// Each key after its database number.
    private func keys(_ payload: [UInt8]) -> [String] {
        payload.withView { bytes in
            var lookahead = KeyLookahead(EntryReader(bytes))
            var found: [String] = []
            while let (database, key) = lookahead.next(CommandTable.standard.scriptCalls) {
                #expect(key.isEmpty || key.start >= bytes.start && key.start + key.count <= bytes.start + bytes.count)
                found.append("\(database) \(key.text)")
            }
            return found
        }
    }

    private let long = String(repeating: "x", count: 200)
    private var batches: [[String]] {
        [
            [], ["SET a \(long)", "FLUSHALL", "INCR \(long)", "HSET h f v g w"], [], [],
            ["evalsha \(long) 1 s v", "FCALL f 1 t", "EVAL body 0"], [],
        ]
    }

    @Test func theLookaheadFindsTheFirstKeyOfEachItemInEveryBatch() {
        expectEqual(keys(payload(batches)), ["0 a", "1 ", "2 \(long)", "3 h", "0 s", "1 t", "2 body"])
        expectEqual(keys(payload([])), [])
    }

    @Test func theLookaheadStaysInsideAMalformedEntry() {
        let whole = payload(batches)
        let expected = keys(whole)
        for count in CommandBatch.payloadHeaderBytes..<whole.count {
            #expect(expected.starts(with: keys(Array(whole.prefix(count)))))
        }
        var random = RandomGenerator(seed: 3)
        for _ in 0..<5000 {
            var damaged = whole
            for _ in 0..<3 { damaged[random.index(below: whole.count)] = UInt8(truncatingIfNeeded: random.next()) }
            #expect(keys(damaged).count < whole.count)
        }
    }

    @Test(arguments: [2, 4, 8, 9, 12, 13, 30]) func eachReadIsPrefetchedOnceAndTwoStepsAhead(count: Int) {
        let machine = StateMachine(seed: 1, table: .standard)
        var requested: [Int] = []
        for index in stride(from: 0, to: count, by: StateMachine.prefetchStep) {
            machine.prefetchKeys(before: index, of: count) {
                requested.append($0)
                return (0, ByteView("k"))
            }
            expectEqual(requested, Array(0..<min(count, index + 3 * StateMachine.prefetchStep)))
        }
    }

    @Test(arguments: [(1, 1), (2, 0), (12, 0), (13, 1), (20, 8)])
    func theFirstItemStartsThePipelineUnlessItIsTheOnlyOne(count: Int, keysLeft: Int) {
        let machine = StateMachine(seed: 1, table: .standard)
        payload(Array(repeating: ["INCR k"], count: count)).withView { bytes in
            machine.begin(payload: bytes, index: LogIndex(1), term: Term(1))
            #expect(machine.nextItem())
            var left = 0
            while machine.lookahead.next(machine.table.scriptCalls) != nil { left += 1 }
            expectEqual(left, keysLeft)
        }
    }
}
