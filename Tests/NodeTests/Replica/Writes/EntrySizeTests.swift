import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The sizes at which batches and entries end, and when they are copied. An entry's header has 17 bytes, and a batch's has 28.
@Suite struct EntrySizeTests {
    private let pool = PayloadPool(sharedBytesMin: 1)

    private func buffer(entry: Int = 1 << 20, batch: Int = 100) -> BatchBuffer {
        var limits = NodeLimits()
        (limits.entryBytesMax, limits.batchBytesMax) = (entry, batch)
        return BatchBuffer(pool: pool, limits: limits)
    }

    private func seal(_ count: Int, in buffer: BatchBuffer) -> BatchBuffer.Slice {
        buffer.bytes.append(zeros: count - 28)
        return buffer.seal(owner: NodeID(2), incarnation: Incarnation(1), first: 1, count: 1)
    }

    private func forward(_ bench: Bench, first: UInt64, incarnation: UInt64 = 1) throws {
        let batch: [UInt8] = try bench.batch("INCR n", incarnation: incarnation, first: first)
        (wireIntegers(bench.replica.raft.term.rawValue) + batch).withView { _ = ForwardedBatch($0).map { bench.entries.add($0) } }
    }

    @Test func onlyAllBatchesOfAnUnfinishedDraftBecomeAnEntryInPlace() {
        expectEqual(buffer(entry: 150).draftBytesMax, 75)
        let buffer: BatchBuffer = buffer(entry: 217)
        let first: BatchBuffer.Slice = seal(100, in: buffer)
        expectEqual(buffer.batchBytes, 100)
        expectEqual(buffer.isWholeDraft([first], byteCount: 100), true)
        buffer.bytes.append(byte: 1)
        buffer.finishCurrent()
        expectEqual([buffer.batchBytes, buffer.itemBytes], [100, 1])
        expectEqual(buffer.isWholeDraft([first], byteCount: 100), false)
        let (second, third) = (seal(29, in: buffer), seal(30, in: buffer))
        buffer.bytes.append(byte: 1)
        expectEqual(
            [[first, second], [first, third], []].map { buffer.isWholeDraft($0, byteCount: 130) }, [true, false, false])
        buffer.finish(first.draft)
        expectEqual([first.draft.payload.count, buffer.batchBytes], [147, 30])
        expectEqual(buffer.isWholeDraft([first, second], byteCount: 130), false)
    }

    @Test func newBuffersAreSizedForRecentDrafts() {
        let buffer: BatchBuffer = buffer()
        let first: ByteBuffer = buffer.bytes
        buffer.finishCurrent()
        buffer.removeAll()
        expectEqual(buffer.bytes === first, true)
        expectEqual(first.capacity, 32_768)
        _ = seal(30, in: buffer)
        buffer.removeAll()
        expectEqual([buffer.batchBytes, pool.overheadBytes], [0, 32_768])
        func kibibytes(after count: Int) -> Int {
            _ = seal(count, in: buffer)
            buffer.finishCurrent()
            return buffer.bytes.capacity >> 10
        }
        // A margin of 1/8 exceeds 128 KiB above 116,380 bytes. Each small draft lowers the estimate by 1/32.
        expectEqual([116_300, 116_400, 120_100, 30, 120_200, 30, 30].map(kibibytes), [128, 256, 256, 128, 256, 256, 128])
        pool.unusedBytesMax = 4 * 65_536
        expectEqual(kibibytes(after: 200_000), 128)
        pool.unusedBytesMax = 4 * 65_000
        expectEqual(kibibytes(after: 200_000), 64)
    }

    @Test func theWindowIsInclusiveAndOnlyEarlierCommandsBypassIt() throws {
        let arguments = try Bench().command("INCR n").1
        var queue = ProposalQueue(owner: NodeID(2), incarnation: Incarnation(1), buffer: buffer())
        func add(_ numbers: UInt64...) {
            let before: Int = queue.bytes
            for number in numbers {
                CommandBatch.appendItem(database: 0, connection: number, arguments: arguments, to: queue.openBuffer)
                expectEqual(queue.noteAppended(), number)
                expectEqual([queue.isEmpty, queue.hasOpenBatch], [false, true])
            }
            expectEqual(queue.bytes - before, queue.openBytes)
            queue.seal(now: Instant(nanoseconds: numbers[0]))
        }
        func unsent(window: Int) -> [UInt64] {
            var numbers: [UInt64] = []
            queue.takeUnsent(windowBytes: window) { numbers.append($0.firstNumber) }
            return numbers
        }
        add(1)
        add(2, 3, 4)
        expectEqual(unsent(window: queue.bytes - 1), [1])
        expectEqual(unsent(window: queue.bytes), [2])
        add(5)
        queue.bypassWindow()
        add(6)
        expectEqual(unsent(window: 1), [5])
        queue.leaderChanged()
        queue.applied(through: 2)
        expectEqual(queue.sentThrough, 2)
        expectEqual([3, 5].map(queue.connections), [[3], [3, 4, 5]])
        expectEqual([1, 4, 5, 7].map { queue.takenAt($0)?.nanoseconds }, [1, 2, 5, nil])
    }

    @Test(arguments: [0, 1]) func batchesAndEntriesEndExactlyAtTheirLimits(excess: Int) throws {
        let size: Int = try Bench().batch("INCR n").count
        let limit: Int = 17 + 2 * size - excess
        let bench = try Bench {
            $0.limits.entryBytesMax = limit
            $0.limits.batchBytesMax = size - 27 - excess
        }
        bench.submit("INCR n")
        expectEqual(bench.proposer.queue.batches.count, excess)
        expectEqual(bench.proposer.leak, "commands in flight")
        bench.lead()
        for first: UInt64 in [1, 2, 2] { try forward(bench, first: first) }
        expectEqual(bench.entries.leak, excess == 0 ? nil : "waiting batches")
        expectEqual(bench.entries.isIdle, false)
        bench.entries.propose(isLeading: true)
        bench.drainRaft()
        expectEqual(Int(bench.context.statistics.entryBytesProposed), limit + 18 * excess)
        expectEqual(bench.entries.isIdle, false)
        for first: UInt64 in [1, 1, 2] { try forward(bench, first: first, incarnation: 2) }
        expectEqual(bench.entries.proposedThrough.map(\.incarnation), [Incarnation(2)])
        // The window is full now, which delays only an entry that can still grow.
        bench.entries.propose(isLeading: true)
        expectEqual(bench.entries.isHeldBack, excess == 1)
        bench.entries.propose(isLeading: false)
        expectEqual(bench.entries.isHeldBack, false)
        bench.entries.leaderChanged()
        expectEqual(bench.entries.leak, nil)
        expectEqual(bench.entries.proposedThrough.count, 0)
        bench.acknowledgeLog()
        bench.acknowledgeLog()
        bench.entries.requestEmptyEntry()
        bench.entries.propose(isLeading: true)
        expectEqual(bench.entries.isIdle, true)
        expectEqual(bench.entries.leak, "notes on proposed entries")
        bench.entries.stateFileInstalled(through: bench.replica.raft.lastIndex)
        expectEqual(bench.entries.leak, nil)
        try forward(bench, first: 9)
        bench.follow()
        bench.entries.propose(isLeading: true)
        expectEqual(bench.entries.isIdle, true)
    }

    @Test(arguments: [1, 2]) func theLargerPartOfAnEntryStaysInPlace(forwarded: Int) throws {
        let bench = try Bench()
        let size: Int = try bench.batch("INCR n").count
        bench.lead()
        bench.submit("INCR n")
        bench.proposer.sendToLeader()
        for first in 1...forwarded { try forward(bench, first: UInt64(first)) }
        bench.entries.propose(isLeading: true)
        expectEqual(bench.entries.lastStamp, bench.context.now.wall)
        expectEqual(bench.proposer.queue.batches[0].slice.draft.payload.count - 17, forwarded == 1 ? 2 * size : size)
        bench.follow()
        bench.submit("INCR n")
        bench.proposer.sendToLeader()
        expectEqual(bench.entries.ownBuffer.batchBytes, 0)
    }

    @Test func emptyEntriesAreProposedOncePerRequestOrExpiry() throws {
        let bench = try Bench()
        let (entries, now) = (bench.entries, bench.context.now.instant)
        func proposed() -> UInt64 {
            entries.propose(isLeading: true)
            bench.acknowledgeLog()
            return bench.context.statistics.entriesProposed
        }
        bench.follow()
        try bench.execute("SET k v EX 7200")
        bench.lead()
        expectEqual(entries.activeDeadline, now + .milliseconds(3_600_000))
        entries.requestEmptyEntry()
        entries.dropEmptyEntryRequest()
        expectEqual(proposed(), 0)
        entries.requestEmptyEntry()
        expectEqual([proposed(), proposed()], [1, 1])
        bench.context.now.wall.microseconds += 7_200_000_001
        for forget in [entries.leaderChanged, { entries.stateFileInstalled(through: .zero) }] {
            _ = proposed()
            expectEqual(entries.activeDeadline, .never)
            forget()
            expectEqual(entries.activeDeadline, now)
        }
    }

    @Test func theDeliveryLeaseNeedsACommandOnTheCurrentLinkAndLasts15Seconds() throws {
        let bench = try Bench()
        bench.recordReplies()
        bench.lead()
        expectEqual(bench.proposer.holdsDeliveryLease, false)
        for holds in [false, true] {
            bench.submit("INCR n")
            bench.proposer.sendToLeader()
            bench.entries.propose(isLeading: true)
            bench.acknowledgeLog()
            bench.components.applier.applyCommitted()
            expectEqual(bench.proposer.holdsDeliveryLease, holds)
        }
        bench.pass(milliseconds: 14_999)
        expectEqual(bench.proposer.holdsDeliveryLease, true)
        bench.pass(milliseconds: 1)
        expectEqual(bench.proposer.holdsDeliveryLease, false)
        bench.lead()
        expectEqual(bench.proposer.sendsToItself, false)
    }
}
