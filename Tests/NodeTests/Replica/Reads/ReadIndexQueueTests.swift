import Base
import Consensus
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ReadIndexQueueTests {
    private let bench: Bench
    private let reads: ReadIndexQueue

    init() throws {
        bench = try Bench()
        reads = bench.components.replication.readIndex
        bench.recordReplies()
    }

    /// Ends a turn that had a read; returns the id of its request.
    @discardableResult private func request() -> UInt64 {
        let batch: ReadQueue.Batch = reads.open()
        reads.requestIndex()
        return batch.id
    }

    private func grant(_ id: UInt64, at index: UInt64 = 0) {
        reads.granted(.init(id: id, index: LogIndex(index), wall: bench.context.now.wall))
        reads.serveConfirmed()
    }

    @Test func theReadsOfATurnShareOneRequest() {
        bench.follow()
        #expect(reads.open() === reads.open())
        reads.requestIndex()
        reads.requestIndex()
        #expect(bench.context.statistics.readRequests == 1 && !reads.hasOpenBatch)
    }

    @Test func aBatchWaitsUntilItsIndexIsApplied() throws {
        bench.follow()
        grant(request(), at: 1)
        #expect(bench.sink.served.isEmpty)
        try bench.execute("SET k v")
        reads.serveConfirmed()
        #expect(bench.sink.served == [1] && reads.isEmpty)
    }

    @Test func aGrantDoesNotOvertakeAnEarlierBatchThatIsRetried() {
        bench.follow()
        let (first, second) = (request(), request())
        grant(second)
        reads.failed(first)
        reads.serveConfirmed()
        #expect(bench.sink.served.isEmpty)
        reads.requestIndex()
        grant(second + 1)
        expectEqual(bench.sink.served, [1, 2])
    }

    @Test func nothingIsServedDuringAResync() {
        bench.follow()
        bench.replica.beginResync()
        grant(request())
        #expect(bench.sink.served.isEmpty && !reads.isEmpty)
    }

    @Test func withoutALeaderReadsAreRefusedAfterTheGracePeriod() {
        request()
        expectEqual(reads.activeDeadline, bench.context.now.instant + bench.context.options.noLeaderGrace)
        bench.pass(milliseconds: 4_999)
        reads.afterProposing()
        #expect(bench.sink.refusals.isEmpty)
        bench.pass(milliseconds: 1)
        reads.afterProposing()
        #expect(bench.sink.refusals.map { $0.hasPrefix("CLUSTERDOWN") } == [true] && reads.isEmpty)
    }

    @Test func aGrantedReadIsRefusedIfItsEntriesCannotArrive() {
        bench.follow()
        grant(request(), at: 5)
        bench.receive(.timeoutNow)
        #expect(bench.replica.leader == nil)
        bench.pass(milliseconds: 4_999)
        reads.afterProposing()
        #expect(bench.sink.refusals.isEmpty)
        bench.pass(milliseconds: 2)
        reads.afterProposing()
        #expect(bench.sink.refusals.map { $0.hasPrefix("CLUSTERDOWN") } == [true] && reads.isEmpty)
    }

    @Test func aReadDoesNotInheritTheArrivalTimeOfAnEarlierTurn() {
        bench.follow()
        let first: ReadQueue.Batch = reads.open()
        reads.finishTurn()
        bench.pass(milliseconds: 50)
        let second: ReadQueue.Batch = reads.open()
        expectEqual(second.since, bench.context.now.instant)
        reads.requestIndex()
        for id in Set([second.id, first.id]).sorted(by: >) { grant(id) }
        expectEqual(bench.sink.served, [1, 2])
    }
}
