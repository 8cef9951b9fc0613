import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Large commands that go through the log in fragments.
@Suite struct FragmentTests {
    let machine = LogDriver()
    let words: [[UInt8]] = [Array("SET".utf8), Array("key".utf8), Array((0..<300).map { UInt8(truncatingIfNeeded: $0) })]

    /// Splits a command into items, one per segment, numbered from `first`.
    private func pieces(
        _ words: [[UInt8]], of bytes: Int, first: UInt64, owner: UInt32 = 1, incarnation: UInt64 = 1, database: Int = 3,
        kind: CommandBatch.ItemKind = .command
    ) -> [[UInt8]] {
        var segments: [[UInt8]] = []
        let items = ByteBuffer()
        withArguments(words) { arguments in
            var item = CommandBatch.LargeItem(kind, database: database, connection: 9, arguments: arguments)
            while !item.isComplete {
                item.appendFragment(arguments, bytesMax: bytes, to: items)
                let segment = ByteBuffer()
                CommandBatch.appendBatchHeader(
                    owner: NodeID(owner), incarnation: Incarnation(incarnation), first: first + UInt64(segments.count), count: 1,
                    byteCount: items.count, to: segment)
                segment.append(items.view)
                segments.append(segment.view.array)
                items.removeAll()
            }
        }
        return segments
    }

    private func strlen(_ key: String) -> String {
        machine.database = 3
        return machine.call("strlen \(key)")
    }

    @Test(arguments: [1, 2, 7, 100, 311])
    func lastFragmentExecutesTheCommand(pieceBytes: Int) {
        let segments = pieces(words, of: pieceBytes, first: 1)
        #expect(segments.allSatisfy { $0.withView { CommandBatch.validateBatch($0) } })
        let output = ByteBuffer()
        for (index, segment) in segments.enumerated() {
            #expect(output.isEmpty)
            let executed = machine.apply(machine.payload([segment]), reply: ReplyWriter(output))
            expectEqual(executed, index == segments.count - 1 ? [UInt64(segments.count)] : [])
        }
        expectEqual(output.view.text, "+OK\r\n")
        #expect(machine.machine.current.connection == 9 && machine.machine.current.database == 3)
        expectEqual(machine.machine.fragments.memoryBytes, 0)
    }

    @Test func duplicateFragmentsInOneEntryAreAppliedOnce() {
        let segments = pieces(words, of: 50, first: 1)
        expectEqual(machine.apply(machine.payload(segments + segments + [segments[2]])), [UInt64(segments.count)])
        // A later entry doesn't apply them again.
        expectEqual(machine.apply(machine.payload(segments)), [])
    }

    @Test func fragmentsOfDifferentNodesDoNotMix() {
        let mine = pieces(words, of: 50, first: 1)
        let others = pieces(
            [Array("SET".utf8), Array("other".utf8), [UInt8](repeating: 1, count: 500)], of: 50, first: 1, owner: 2)
        for index in 0..<max(mine.count, others.count) {
            machine.apply(machine.payload([mine, others].compactMap { index < $0.count ? $0[index] : nil }))
        }
        #expect(strlen("key") == ":300\r\n" && strlen("other") == ":500\r\n")
    }

    @Test(arguments: [(CommandBatch.ItemKind.command, "-OOM other large"), (.transaction, "-EXECABORT")])
    func aCommandForWhichOthersLeaveNoRoomIsRefused(kind: CommandBatch.ItemKind, error: String) throws {
        let driver = LogDriver()
        driver.execution.budget.workBytes = 400
        let first = pieces(words, of: 50, first: 1)
        let second = pieces(words, of: 50, first: 1, owner: 2, database: 4, kind: kind)
        driver.apply(driver.payload([first[0], second[0], second[1]]))
        #expect(driver.machine.fragments.memoryBytes < 400)
        try driver.reload()
        let output = ByteBuffer()
        driver.apply(driver.payload(first + second), reply: ReplyWriter(output))
        #expect(output.view.text.hasPrefix("+OK\r\n" + error) && output.view.text.contains("was not executed"))
        #expect(driver.machine.keyCount(3) == 1 && driver.machine.keyCount(4) == 0 && driver.machine.fragments.memoryBytes == 0)
    }

    @Test func theCommandOfADeadNodeLeavesRoomAndEndsWithItsRemoval() {
        let driver = LogDriver()
        let large = [Array("SET".utf8), Array("other".utf8), [UInt8](repeating: 1, count: 5_000)]
        driver.execution.budget.workBytes = 700
        driver.apply(driver.payload([pieces(large, of: 50, first: 1, owner: 2)[0]]))
        driver.apply(driver.payload(pieces(words, of: 50, first: 1, owner: 3)))
        expectEqual(driver.machine.keyCount(3), 1)
        driver.tell(.nodeRemoved, 2)
        expectEqual(driver.machine.fragments.memoryBytes, 0)
    }

    @Test func version5RefusesNoCommandForOthers() {
        let driver = LogDriver(version: .fifth)
        driver.execution.budget.workBytes = 400
        let (first, second) = (pieces(words, of: 50, first: 1), pieces(words, of: 50, first: 1, owner: 2, database: 4))
        driver.apply(driver.payload([first[0]] + second))
        expectEqual(driver.machine.keyCount(4), 1)
    }

    @Test func partialCommandIsStateUntilItsIncarnationEnds() {
        let before = machine.machine.digest()
        let segments = pieces(words, of: 50, first: 1)
        machine.apply(machine.payload(Array(segments.prefix(3))))
        let other = LogDriver()
        var changed = segments
        changed[1][changed[1].count - 1] ^= 1
        other.apply(other.payload(Array(changed.prefix(3))))
        #expect(machine.machine.digest() != before && machine.machine.digest() != other.machine.digest())
        #expect(machine.machine.fragments.memoryBytes > 300)
        // The node restarted, so the remaining fragments never arrive.
        machine.apply(machine.payload([machine.segment([(0, [Array("PING".utf8)])], first: 1, incarnation: 2)]))
        expectEqual(machine.machine.fragments.memoryBytes, 0)
        expectEqual(machine.apply(machine.payload(Array(segments.dropFirst(3)))), [])
    }

    @Test(arguments: [1, 100, 1 << 20])
    func viewContainsPartialCommands(budget: Int) throws {
        let mine = pieces(words, of: 50, first: 1)
        let others = pieces(
            [Array("SET".utf8), Array("other".utf8), [UInt8](repeating: 1, count: 500)], of: 50, first: 1, owner: 2)
        for index in 0..<4 { machine.apply(machine.payload([mine[index], others[index]])) }
        let record = try #require(machine.machine.openView())
        let digest = machine.machine.digest()
        // More fragments arrive while the view is encoded. It contains only the earlier ones.
        let rest = machine.payload(Array(mine.dropFirst(4)) + Array(others.dropFirst(4)))
        let bytes = ByteBuffer()
        var index = 4
        while !record.encode(into: bytes, budgetBytes: budget) {
            if index < mine.count { machine.apply(machine.payload([mine[index]])) }
            index += 1
        }
        let loader = StateLoader()
        try loader.load(bytes.view)
        let loaded = try loader.finish()
        #expect(loaded.digest() == digest && record.digest == digest)
        var executed = 0
        rest.withView { payload in
            loaded.begin(payload: payload, index: loaded.appliedIndex.next, term: Term(1))
            while loaded.nextItem() {
                executed += 1
                loaded.execute(reply: ReplyWriter(ByteBuffer(), discards: true))
            }
            loaded.end()
        }
        #expect(executed == 2 && loaded.keyCount(3) == 2 && loaded.fragments.memoryBytes == 0)
    }

    @Test func inconsistentFragmentsAreNeverExecuted() {
        let segments = pieces(words, of: 50, first: 1)
        // First fragment missing; middle fragment missing; too many bytes; last fragment too short.
        for broken in [Array(segments.dropFirst()), [segments[0]] + segments.dropFirst(2), [segments[0], segments.last ?? []]] {
            let machine = LogDriver()
            let renumbered = broken.enumerated().map { index, segment in
                var segment = segment
                segment.withUnsafeMutableBytes { $0.storeBytes(of: UInt64(index + 1), toByteOffset: 12, as: UInt64.self) }
                return segment
            }
            expectEqual(machine.apply(machine.payload(renumbered)), [])
            expectEqual(machine.machine.lastApplied(of: NodeID(1))?.number, UInt64(broken.count))
        }
    }

    @Test func corruptFragmentsNeverTrap() {
        var random = RandomGenerator(seed: 3)
        for _ in 0..<3000 {
            let machine = LogDriver()
            for segment in pieces(words, of: 40, first: 1) {
                var segment = segment
                // Corrupts only the items, because the log itself provides the numbers and counts.
                if random.chance(1, in: 3) {
                    segment[28 + random.index(below: segment.count - 28)] ^= UInt8(1 + random.index(below: 255))
                }
                guard segment.withView({ CommandBatch.validateBatch($0) }) else { break }
                machine.apply(machine.payload([segment]))
            }
        }
    }
}
