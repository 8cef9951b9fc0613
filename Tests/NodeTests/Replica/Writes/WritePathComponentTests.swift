import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct EntryBuilderTests {
    private func leader(_ configure: (inout NodeOptions) -> Void = { _ in }) throws -> Bench {
        let bench = try Bench(configure: configure)
        bench.recordReplies()
        bench.link(to: 1)
        bench.link(to: 3)
        bench.lead()
        return bench
    }

    private func forward(_ batch: [UInt8], from node: UInt32 = 1, term: Term? = nil, to bench: Bench) throws {
        let frame = ByteBuffer()
        frame.append(integer: (term ?? bench.replica.raft.term).rawValue)
        frame.append(batch)
        bench.entries.receiveForwarded(
            frame.view, from: NodeID(node), on: try #require(bench.transport.openLink(to: NodeID(node))))
    }

    /// Proposes what was collected; returns the number of new entries.
    private func propose(_ bench: Bench) -> UInt64 {
        let before: LogIndex = bench.replica.raft.lastIndex
        bench.entries.propose(isLeading: true)
        bench.drainRaft()
        return bench.replica.raft.lastIndex.rawValue - before.rawValue
    }

    private func apply(_ bench: Bench) {
        bench.acknowledgeLog()
        bench.components.applier.applyCommitted()
    }

    @Test func theBatchesOfAllNodesShareOneEntry() throws {
        let bench = try leader()
        try forward(try bench.batch("RPUSH list a"), to: bench)
        try forward(try bench.batch("RPUSH list b", from: 3), from: 3, to: bench)
        expectEqual(propose(bench), 1)
        var owners: [NodeID] = []
        bench.entries.committed(through: bench.replica.raft.lastIndex, owners: &owners)
        expectEqual(owners, [NodeID(1), NodeID(3)])
        apply(bench)
        expectEqual(bench.read("LRANGE list 0 -1"), "*2\r\n$1\r\na\r\n$1\r\nb\r\n")
    }

    @Test func batchesOverTheSizeLimitGetEntriesOfTheirOwnInOrder() throws {
        let bench = try leader { $0.limits.entryBytesMax = 1 }
        for number: UInt64 in 1...3 { try forward(try bench.batch("APPEND k \(number)", first: number), to: bench) }
        expectEqual(propose(bench), 3)
        for _ in 0..<3 { apply(bench) }
        expectEqual(bench.read("GET k"), "$3\r\n123\r\n")
    }

    @Test func repeatedBatchesAndThoseOfEarlierTermsOrIncarnationsAreDropped() throws {
        let bench = try leader()
        let batch: [UInt8] = try bench.batch("INCR n", incarnation: 2)
        try forward(batch, to: bench)
        expectEqual(propose(bench), 1)
        apply(bench)
        try forward(batch, to: bench)
        try forward(try bench.batch("INCR n", incarnation: 1, first: 2), to: bench)
        try forward(try bench.batch("INCR n", incarnation: 2, first: 2), term: Term(1), to: bench)
        #expect(propose(bench) == 0 && bench.endedLinks.isEmpty)
    }

    @Test func aTruncatedBatchOrAnotherNodesBatchClosesTheLink() throws {
        let bench = try leader()
        try forward(Array(try bench.batch("INCR n").dropLast()), to: bench)
        try forward(try bench.batch("INCR n"), from: 3, to: bench)
        #expect(bench.endedLinks == [NodeID(1), NodeID(3)] && propose(bench) == 0)
    }

    @Test func anEntryIsHeldBackWhileTheWindowToTheFollowersIsFull() throws {
        let bench = try leader { $0.raft.inFlightMax = 1 }
        try forward(try bench.batch("INCR n"), to: bench)
        expectEqual(propose(bench), 1)
        try forward(try bench.batch("INCR n", first: 2), to: bench)
        #expect(propose(bench) == 0 && bench.entries.isHeldBack && !bench.entries.canRelease)
        bench.acknowledgeLog()
        #expect(bench.entries.canRelease && propose(bench) == 1)
    }

    @Test func aDueExpiryGetsOneEmptyEntry() throws {
        let bench = try leader()
        try forward(try bench.batch("SET k v PX 100"), to: bench)
        expectEqual(propose(bench), 1)
        apply(bench)
        #expect(bench.entries.activeDeadline == bench.context.now.instant + .milliseconds(100) && propose(bench) == 0)
        let wall = WallTime(microseconds: bench.context.now.wall.microseconds + 100_000)
        bench.context.now = Now(instant: bench.context.now.instant, wall: wall)
        expectEqual(propose(bench), 1)
        bench.acknowledgeLog()
        expectEqual(propose(bench), 0)
        apply(bench)
        expectEqual(bench.replica.machine.keyCount(0), 0)
    }
}

@Suite struct ApplierTests {
    private let bench: Bench
    private let applier: Applier

    init() throws {
        bench = try Bench()
        applier = bench.components.applier
        bench.recordReplies()
        bench.follow()
    }

    private func ownBatch(_ line: String) -> [UInt8] {
        bench.submit(line)
        bench.proposer.sendToLeader()
        return bench.proposer.queue.batches.last?.bytes ?? []
    }

    @Test func onlyCommandsOfThisIncarnationAreAnswered() throws {
        bench.commit(try bench.batch("INCR n"), try bench.batch("INCR n", from: 2, incarnation: 9), ownBatch("INCR n"))
        #expect(applier.canApply && bench.sink.replies.isEmpty)
        applier.applyCommitted()
        #expect(bench.sink.replies == [":3\r\n"] && bench.proposer.queue.isEmpty)
        #expect(!applier.canApply && bench.replica.raft.appliedIndex == LogIndex(1))
    }

    @Test func aCommandThatIsInTheLogTwiceIsExecutedAndAnsweredOnce() {
        let batch: [UInt8] = ownBatch("INCR n")
        bench.commit(batch)
        bench.commit(batch)
        applier.applyCommitted()
        #expect(bench.sink.replies == [":1\r\n"] && bench.replica.machine.appliedIndex == LogIndex(2))
    }

    @Test func entriesWaitDuringAResyncUntilAStateFileCoversThem() throws {
        bench.replica.beginResync()
        for number: UInt64 in 1...2 { bench.commit(try bench.batch("INCR n", first: number)) }
        applier.applyCommitted()
        #expect(!applier.canApply && bench.replica.machine.appliedIndex == .zero)
        applier.skip(through: LogIndex(1))
        expectEqual(applier.committed.map(\.index), [LogIndex(2)])
    }

    @Test func anUnsupportedClusterVersionStopsTheNodeBeforeTheNextCommand() throws {
        bench.proposer.propose(.clusterVersion, UInt64(ClusterVersion.newest.rawValue) + 1)
        bench.commit(ownBatch("SET k v"))
        applier.applyCommitted()
        #expect(bench.replica.isOutdated && bench.context.effects.exit == 1)
        #expect(bench.replica.machine.keyCount(0) == 0 && bench.replica.machine.appliedIndex == .zero)
    }
}
