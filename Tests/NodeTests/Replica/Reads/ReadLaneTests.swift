import Base
import Consensus
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Which lane a read takes, and when the node refreshes its read index (docs/internals/read-path.md).
@Suite struct ReadLaneTests {
    let bench: Bench
    let reads: ReadIndexQueue

    init() throws {
        bench = try Bench()
        reads = bench.components.replication.readIndex
        bench.recordReplies()
        bench.follow()
    }

    private func at(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }
    private func grant(_ id: UInt64, index: UInt64 = 0) {
        reads.granted(.init(id: id, index: LogIndex(index), wall: bench.context.now.wall))
    }
    private var localAndFallbacks: [UInt64] {
        [bench.context.statistics.localReadBatches, bench.context.statistics.localReadFallbacks]
    }

    @discardableResult private func read(_ mode: ReadConsistency = .local, bound: Int = 1000, client: UInt64 = 1)
        -> ReadQueue.Batch
    {
        let connection: ClientConnection = bench.clients[client] ?? bench.connect(client)
        (connection.readMode.consistency, connection.readMode.stalenessMilliseconds) = (mode, bound)
        let batch: ReadQueue.Batch = reads.open(for: connection)
        batch.append(nil, bench.command("GET k\(client)").1, connection: connection.id, database: 0)
        return batch
    }

    /// The first local read falls back to the leader and starts a refresh.
    private func becomeFresh() {
        read()
        reads.requestIndex()
        grant(1)
        grant(1 << 63 + 1)
        reads.serveConfirmed()
    }

    @Test func refreshesFollowTheShortestBoundAndEndAfterAMinute() {
        var freshness = Freshness()
        expectEqual([freshness.isInUse(at: at(0)), freshness.deadline == .never], [false, true])
        freshness.noteLocalRead(bound: .milliseconds(1000), at: at(1000))
        expectEqual(freshness.deadline, at(0))
        expectEqual([at(60_999), at(61_000)].map(freshness.isInUse), [true, false])
        for (start, bound, due): (UInt64, UInt64, Instant) in [
            (1000, 900, at(1100)), (1000, 60, at(1030)), (60_900, 900, .never),
        ] {
            freshness.requested(at: at(start))
            expectEqual([freshness.isInUse(at: at(70_000)), freshness.deadline == .never], [true, true])
            freshness.failed()
            freshness.noteLocalRead(bound: .milliseconds(bound), at: at(1000))
            expectEqual(freshness.deadline, due)
        }
        freshness.requested(at: at(2000))
        freshness.granted(.init(id: 1, index: LogIndex(1), wall: WallTime(microseconds: 5)), at: at(2010))
        expectEqual([freshness.isInUse(at: at(70_000)), freshness.deadline == .never], [true, true])
        freshness.noteApplied(through: LogIndex(1))
        expectEqual(
            [at(2049), at(2050)].map { freshness.grant(within: .milliseconds(50), at: $0)?.wall.microseconds }, [39_005, nil])
    }

    @Test func eightBatchesAreReusedWithoutTheirContents() {
        var queue = ReadQueue()
        let used: [ReadQueue.Batch] = (0..<9).map { _ in queue.probing({}, now: at(7)) }
        expectEqual(used.map(\.number), Array(1...9))
        expectEqual(used[0].since, at(7))
        for batch in used {
            batch.append(nil, bench.command("GET k").1, connection: ConnectionID(1), database: 0)
            (batch.index, batch.logins, batch.served) = (LogIndex(1), [ConnectionID(1)], 1)
            queue.recycle(batch)
        }
        let batch: ReadQueue.Batch = queue.open(now: at(8))
        expectEqual([batch === used[7], batch.index == nil, batch.probe == nil, queue.isEmpty], [true, true, true, false])
        expectEqual(
            [batch.reads.count, batch.bytes.count, batch.arguments.count, batch.logins.count, batch.served], [0, 0, 0, 0, 0])
    }

    @Test func batchesAreRefusedInOrderThroughTheLastOverdueOne() {
        var queue = ReadQueue()
        let batches: [ReadQueue.Batch] = (0..<6).map { _ in queue.probing({}, now: at(0)) }
        for place in [5, 1, 3] { queue.fail(batches[place]) }
        expectEqual(queue.isEmpty, false)
        for place in [2, 4, 0] { queue.grant(batches[place]) }
        expectEqual((0..<5).map { _ in queue.takeOverdue { $0.number < 6 }?.number }, [1, 2, 3, 4, nil])
    }

    @Test func aLinearizableReadAffectsOnlyItsOwnBatch() {
        for end in [reads.requestIndex, reads.finishTurn, reads.dropOpenBatch, {}] {
            let batch: ReadQueue.Batch = read(.lease)
            reads.finishTurn()
            expectEqual(batch.consistency, .lease)
            expectEqual(bench.takeTurnRequest(), true)
            let strict: ReadQueue.Batch = read(.linearizable)
            end()
            expectEqual(strict.consistency, .linearizable)
        }
        let dropped: ReadQueue.Batch = read()
        reads.dropOpenBatch()
        reads.requestIndex()
        expectEqual(localAndFallbacks, [0, 0])
        expectEqual(reads.open() === dropped, true)
    }

    @Test func aFreshNodeAsksOnlyForRefreshes() {
        becomeFresh()
        let batch: ReadQueue.Batch = read()
        expectEqual([reads.hasOpenBatch, reads.isEmpty, reads.openBatch == nil], [true, false, true])
        reads.finishTurn()
        expectEqual(reads.leak, "reads")
        reads.serveConfirmed()
        reads.requestIndex()
        expectEqual(localAndFallbacks, [1, 1])
        expectEqual(reads.activeDeadline, at(1100))
        bench.pass(milliseconds: 100)
        reads.requestIndex()
        expectEqual(reads.activeDeadline, .never)
        reads.failed(1 << 63 + 2)
        expectEqual(reads.activeDeadline, at(1200))
        bench.loseLeader()
        expectEqual(reads.activeDeadline, .never)
        expectEqual(read() === batch, true)
        bench.replica.noteDataLoss(vote: nil)
        expectEqual(read() === reads.openBatch, true)
    }

    @Test(arguments: [false, true]) func aReadWhoseBoundEndsMovesToTheLeadersLane(hasFreshReader: Bool) {
        becomeFresh()
        read()
        read(bound: 10)
        if hasFreshReader { read(client: 2) }
        bench.pass(milliseconds: 10)
        let confirmed: ReadQueue.Batch = read(.lease, client: 3)
        reads.requestIndex()
        expectEqual(confirmed.reads.map(\.since), [at(1010), at(1000), at(1000)])
        expectEqual(confirmed.arguments.count, 6)
        expectEqual(confirmed.consistency, .linearizable)
        expectEqual(localAndFallbacks, [hasFreshReader ? 1 : 0, 2])
        expectEqual([reads.hasOpenBatch, bench.clients[1]?.readMode.isQueuedLocally], [false, false])
    }

    @Test(arguments: [false, true]) func afterAWaitingBatchAStaleReadKeepsItsLane(losesLeader: Bool) {
        becomeFresh()
        read()
        reads.requestIndex()
        let batch: ReadQueue.Batch = read(bound: 10)
        bench.pass(milliseconds: 10)
        reads.requestIndex()
        reads.serveConfirmed()
        expectEqual(localAndFallbacks, [1, 2])
        expectEqual(reads.leak, "reads")
        expectEqual(reads.isEmpty, false)
        reads.failed(batch.id)
        expectEqual(reads.leak, "reads")
        if losesLeader {
            bench.loseLeader()
            expectEqual(reads.activeDeadline, at(6000))
            bench.pass(milliseconds: 60_000)
            reads.requestIndex()
            reads.afterProposing()
        } else {
            reads.requestIndex()
            expectEqual(bench.context.statistics.readRequests, 3)
            grant(batch.id, index: 5)
            bench.pass(milliseconds: 5000)
            reads.refuseOverdueIfDiskIsStuck()
            expectEqual(bench.sink.refusals, [])
            bench.disk.noteLog(isBlocked: true)
            bench.pass(milliseconds: 5001)
            reads.refuseOverdueIfDiskIsStuck()
        }
        expectLines(bench.sink.refusals, losesLeader ? "CLUSTERDOWN …" : "DISKFULL …")
        expectEqual([reads.isEmpty, batch.reads.isEmpty], [true, true])
    }

    @Test(arguments: [false, true]) func aReadAtACommittedIndexOutlastsTheLeader(isResyncing: Bool) {
        var outcomes: Int = 0
        bench.commit()
        reads.open().tasks.append { _ in outcomes += 1 }
        reads.requestIndex()
        grant(1, index: 1)
        bench.loseLeader()
        if isResyncing { bench.replica.beginResync() }
        bench.pass(milliseconds: 5000)
        reads.afterProposing()
        expectEqual(outcomes, 0)
        expectLines([bench.components.replication.scripts.refusalOfReads], "CLUSTERDOWN …")
        bench.pass(milliseconds: 1)
        reads.afterProposing()
        expectEqual(outcomes, isResyncing ? 1 : 0)
    }
}
