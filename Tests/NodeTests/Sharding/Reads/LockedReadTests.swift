import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Three shards. The keys `b` and `f` belong to shard 0, `c` and `g` to shard 1, and `a` to shard 2.
@Suite struct LockedReadTests {
    private let cluster: MiniCluster

    init() throws {
        cluster = try .serving(shards: 3)
        cluster.skip(milliseconds: 1_500)
    }

    private func statistics(_ index: Int) -> NodeStatistics { cluster.machines[index].node!.context.statistics }

    /// Sends a command on a new connection, and runs the cluster for a millisecond.
    @discardableResult private func begin(_ command: String, on index: Int = 0) -> ShardedClient {
        let client: ShardedClient = ShardedClient(cluster, on: index)
        cluster.send(command + "\r\n", client.id, client.machine)
        cluster.run(milliseconds: 1)
        return client
    }

    private func replies(_ clients: ShardedClient..., after milliseconds: Int) -> [String] {
        cluster.run(milliseconds: milliseconds)
        return clients.map { cluster.takeLines($0.id, $0.machine).joined(separator: " ") }
    }

    /// Leaves `b` and `c` locked by a write of the first node, until shard 2 runs again.
    private func lock() {
        cluster.paused = [2]
        begin("MSET b 1 c 1 a 1")
    }

    @Test func aRepeatedReadCountsItsMissOnce() {
        lock()
        // The locked key is in the origin's own shard, whose answer comes first.
        let client: ShardedClient = begin("MGET b g")
        expectEqual(replies(client, after: 3), [""])
        cluster.paused = []
        expectEqual(replies(client, after: 50), ["*2 1 $-1"])
        #expect(cluster.call("INFO stats", on: 1, to: .cluster).contains("keyspace_misses:1 "))
    }

    private func expectNoLeak(on index: Int) {
        var first: FirstLeak = FirstLeak()
        cluster.skip(milliseconds: 500)
        cluster.machines[index].sharding.forEach(&first)
        expectEqual(first.leak, nil)
    }

    @Test(arguments: [0, 1]) func readWaitsForAShortLockWithoutTakingOne(origin: Int) {
        lock()
        let reader: ShardedClient = begin("MGET b c", on: origin)
        expectEqual(replies(reader, after: 2), [""])
        cluster.paused = []
        expectEqual(replies(reader, after: 3), ["*2 1 1"])
        expectEqual(statistics(origin).crossShardReadFallbacks, 0)
        expectNoLeak(on: origin)
    }

    @Test(arguments: [0, 1]) func readQueuesForALongLock(origin: Int) {
        lock()
        let reader: ShardedClient = begin("MGET b c", on: origin)
        expectEqual(replies(reader, after: 30), [""])
        expectEqual(statistics(origin).crossShardReadFallbacks, 1)
        cluster.paused = []
        expectEqual(reader(), "*2 1 1")
    }

    @Test func laterWritesFollowTheWaitingReadAsOneGroup() {
        lock()
        let reader: ShardedClient = begin("MGET b g")
        let (first, second): (ShardedClient, ShardedClient) = (begin("MSET f 2 g 2"), begin("MSET f 3 g 3"))
        expectEqual(replies(reader, first, second, after: 2), ["", "", ""])
        cluster.paused = []
        expectEqual(replies(reader, first, second, after: 1), ["*2 1 $-1", "+OK", "+OK"])
        expectEqual([statistics(0).writeGroups, statistics(0).crossShardReadFallbacks], [1, 0])
    }

    @Test(arguments: [1, 3]) func writesThatStoppedManyReadsAreFollowedByALargerGroup(writes: Int) {
        lock()
        let readers: [ShardedClient] = (0..<12).map { _ in ShardedClient(cluster) }
        for reader in readers { cluster.send("MGET b c\r\n", reader.id, reader.machine) }
        cluster.run(milliseconds: 4)
        cluster.paused = []
        expectEqual(replies(readers[0], readers[11], after: 1), ["*2 1 1", "*2 1 1"])
        let writers: [ShardedClient] = (0..<writes).map { begin("MSET f \($0) g \($0)") }
        expectEqual(replies(writers[0], after: 0), [writes == 3 ? "+OK" : ""])
        expectEqual(replies(writers[0], after: 10), [writes == 3 ? "" : "+OK"])
        expectEqual(statistics(0).writeGroups, 1)
    }

    @Test func readBehindALongLockDelaysOtherWritesOnlyOnce() {
        lock()
        begin("MGET b c")
        expectEqual(replies(begin("MSET f 2 g 2"), after: 20), ["+OK"])
        cluster.run(milliseconds: 10)
        expectEqual(replies(begin("MSET f 3 g 3"), after: 0), ["+OK"])
    }

    @Test func readBehindAnotherNodesWriteDelaysNoWrite() {
        lock()
        begin("MGET b c", on: 1)
        expectEqual(replies(begin("MSET f 2 g 2", on: 1), after: 0), ["+OK"])
    }

    @Test func closedReaderDelaysNoWrite() {
        lock()
        let reader: ShardedClient = begin("MGET b c")
        let writer: ShardedClient = begin("MSET f 2 g 2")
        reader.close()
        cluster.paused = []
        expectEqual(replies(writer, after: 1), ["+OK"])
        expectNoLeak(on: 0)
    }

    @Test func readOfAMovingSlotGetsTheValueFromItsNewShard() throws {
        expectEqual(cluster.call("MSET b 1 a 2"), "+OK")
        // The slot of `a` stays frozen, because its target does not run.
        cluster.paused = [1]
        #expect(cluster.call("KV.SHARD MOVE 15495 1 MAXPAUSE 60000", on: 2).hasPrefix(":"))
        let source: ShardState = try #require(cluster.machines[2].node?.machine.shard)
        cluster.machines[2].node?.components.replication.proposer.propose(.moveStep, source.moves.move.id, 1 << 20, 1 << 20)
        cluster.run(milliseconds: 2)
        expectEqual(source.moves.move.phase, .sealed)
        let reader: ShardedClient = begin("MGET b a")
        cluster.paused = []
        expectEqual(replies(reader, after: 200), ["*2 1 2"])
    }
}
