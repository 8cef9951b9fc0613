import Base
import Database
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct SessionTests {
    private func increments(_ count: Int) -> [(database: Int, words: [[UInt8]])] {
        (0..<count).map { _ in (0, [Array("INCR".utf8), Array("n".utf8)]) }
    }

    @Test func onlyTheNextNumberIsExecuted() {
        let machine = LogDriver()
        func apply(first: UInt64, count: Int) -> [UInt64] {
            machine.apply(machine.payload([machine.segment(increments(count), first: first, owner: 2)]))
        }
        expectEqual(apply(first: 1, count: 3), [1, 2, 3])
        expectEqual(apply(first: 1, count: 3), [], "repeated")
        expectEqual(apply(first: 2, count: 4), [4, 5], "only the new items after the duplicates are executed")
        expectEqual(apply(first: 7, count: 2), [], "out of order: 6 is missing")
        expectEqual(apply(first: 6, count: 2), [6, 7])
        expectEqual(machine.call("GET n"), "$1\r\n7\r\n")
        expectEqual(machine.machine.lastApplied(of: NodeID(2))?.number, 7)
        #expect(machine.machine.lastApplied(of: NodeID(3)) == nil)
    }

    @Test func newerIncarnationReplacesTheOlder() {
        let machine = LogDriver()
        func apply(_ incarnation: UInt64, first: UInt64, count: Int) -> [UInt64] {
            machine.apply(
                machine.payload([machine.segment(increments(count), first: first, owner: 2, incarnation: incarnation)]))
        }
        expectEqual(apply(1, first: 1, count: 2), [1, 2])
        expectEqual(apply(3, first: 2, count: 1), [], "an incarnation must start at number 1")
        expectEqual(machine.machine.lastApplied(of: NodeID(2))?.incarnation, Incarnation(3))
        expectEqual(machine.machine.lastApplied(of: NodeID(2))?.number, 0)
        expectEqual(apply(1, first: 3, count: 5), [], "the older incarnation has ended")
        expectEqual(apply(3, first: 1, count: 2), [1, 2])
        expectEqual(machine.call("GET n"), "$1\r\n4\r\n")
    }

    @Test func batchesOfSeveralNodesShareAnEntry() {
        let machine = LogDriver()
        let payload = machine.payload([
            machine.segment(increments(2), first: 1, owner: 3), machine.segment([], first: 1, owner: 4),
            machine.segment(increments(1), first: 1, owner: 2), machine.segment(increments(2), first: 2, owner: 2),
        ])
        expectEqual(machine.apply(payload), [1, 2, 1, 2, 3])
        expectEqual(machine.machine.lastApplied(of: NodeID(4))?.number, 0)
    }

    @Test func timeDoesNotGoBack() {
        let machine = LogDriver()
        machine.tick()
        let before = machine.machine.time
        machine.advance(milliseconds: -5000)
        expectEqual(machine.machine.time, before)
    }

    @Test func emptyEntriesAdvanceTheAppliedIndex() {
        let machine = LogDriver()
        machine.machine.applyEmpty(index: LogIndex(1), term: Term(1))
        machine.tick()
        expectEqual(machine.machine.appliedIndex, LogIndex(2))
    }

    @Test func unknownCommandInTheLogRepliesWithAnError() {
        let machine = LogDriver()
        let output = ByteBuffer()
        let words: [[UInt8]] = [Array("NEWER".utf8), Array("x".utf8)]
        machine.apply(machine.payload([machine.segment([(0, words)], first: 1)]), reply: ReplyWriter(output))
        expectEqual(output.view.text, "-ERR unknown command 'NEWER', with args beginning with: 'x' \r\n")
    }
}

@Suite struct CommandBatchTests {
    @Test func truncatedOrOverlongSegmentIsRejected() {
        let machine = LogDriver()
        let items: [(database: Int, words: [[UInt8]])] = [
            (0, [Array("SET".utf8), Array("key".utf8), [UInt8](repeating: 7, count: 300)]), (15, [Array("PING".utf8)]),
        ]
        let segment = machine.segment(items, first: 9)
        #expect(segment.withView { CommandBatch.validateBatch($0) })
        for count in 0..<segment.count { #expect(!Array(segment[..<count]).withView { CommandBatch.validateBatch($0) }) }
        #expect(!(segment + [0]).withView { CommandBatch.validateBatch($0) })
    }

    @Test func corruptSegmentsNeverTrap() {
        let machine = LogDriver()
        let segment = machine.segment([(3, [Array("SET".utf8), Array("key".utf8), Array("value".utf8)])], first: 1)
        var random = RandomGenerator(seed: 1)
        for _ in 0..<20_000 {
            var damaged = segment
            for _ in 0..<1 + random.index(below: 4) {
                damaged[random.index(below: damaged.count)] = UInt8(truncatingIfNeeded: random.next())
            }
            _ = damaged.withView { CommandBatch.validateBatch($0) }
        }
    }

    @Test func encodingMatchesTheExpectedBytes() {
        let buffer = ByteBuffer()
        CommandBatch.beginPayload(time: WallTime(microseconds: 1), seed: 2, to: buffer)
        withArguments([Array("GET".utf8), Array("k".utf8)]) { arguments in
            CommandBatch.appendBatchHeader(
                owner: NodeID(3), incarnation: Incarnation(4), first: 5, count: 1, byteCount: 9, to: buffer)
            CommandBatch.appendItem(database: 6, connection: 7, arguments: arguments, to: buffer)
        }
        let expected: [UInt8] =
            [3] + [1, 0, 0, 0, 0, 0, 0, 0] + [2, 0, 0, 0, 0, 0, 0, 0] + [3, 0, 0, 0] + [4, 0, 0, 0, 0, 0, 0, 0]
            + [5, 0, 0, 0, 0, 0, 0, 0] + [1, 0, 0, 0] + [9, 0, 0, 0] + [6, 7, 2, 3, 1] + Array("GETk".utf8)
        expectEqual(buffer.view.array, expected)
    }
}
