import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// How many log entries blocking pops take (docs/internals/blocking.md).
@Suite struct PopEntryTests {
    private let cluster: MiniCluster
    private let leader: Int
    private let follower: Int

    init() throws {
        cluster = try MiniCluster(3)
        leader = cluster.elect()
        follower = (leader + 1) % 3
        cluster.skip(milliseconds: 600)
        for index in 0..<3 { _ = cluster.call("DEL b", on: index) }
    }

    /// Pops one element at a time, without a pause.
    private static func drain(_ count: Int, _ worker: ShardedClient) {
        for number in 1...count {
            worker.cluster.send("BLPOP b 0\r\n", worker.id, worker.machine)
            worker.cluster.run(milliseconds: 1)
            expectEqual(worker.cluster.takeLines(worker.id, worker.machine), ["*2", "b", "\(number)"])
        }
    }

    @Test(arguments: [false, true]) func aConfirmationSharesTheNextEntryOrFollowsSoon(isOnFollower: Bool) {
        let worker = ShardedClient(cluster, on: isOnFollower ? follower : leader)
        worker("RPUSH b 1 2 3 4 5 6 7 8")
        expectEqual(cluster.entries(on: leader) { Self.drain(8, worker) }, 8 + 1)
        expectEqual(worker.machine.node.map { $0.machine.hasPendingDeliveries(worker.machine.id) }, false)
    }

    @Test func soItDoesInAnotherShard() throws {
        let sharded: MiniCluster = try .serving(shards: 2)
        let worker = ShardedClient(sharded, on: 1)
        worker("RPUSH b 1 2 3 4 5 6 7 8")
        sharded.skip(milliseconds: 500)
        expectEqual(sharded.entries(on: 0) { Self.drain(8, worker) }, 8 + 1)
        expectEqual(sharded.machines[0].node.map { $0.machine.hasPendingDeliveries(worker.machine.id) }, false)
    }

    @Test(arguments: [1, 2]) func aClientThatClosesAtOnceKeepsItsElement(shards: Int) throws {
        let cluster: MiniCluster = shards == 1 ? cluster : try .serving(shards: shards)
        let worker = ShardedClient(cluster, on: 1)
        worker("RPUSH b 1 2")
        Self.drain(1, worker)
        worker.close()
        cluster.run(milliseconds: 20)
        expectEqual(cluster.call("LRANGE b 0 -1"), "*1 2")
    }

    @Test(arguments: [false, true]) func pipelinedPopsShareAnEntry(isOnFollower: Bool) {
        let worker = ShardedClient(cluster, on: isOnFollower ? follower : leader)
        worker("RPUSH b 1 2 3", "ZADD z 1 m")
        let count: Int = cluster.entries(on: leader) {
            expectEqual(
                worker("BLPOP b 0", "BLMOVE b c LEFT LEFT 0", "BZPOPMIN z 0", "BRPOP b 0"), "*2 b 1 2 *3 z m 1 *2 b 3")
        }
        expectEqual(count, 1 + 1)
    }

    @Test func noPopPassesOneThatBlocks() {
        let worker = ShardedClient(cluster, on: follower)
        worker("RPUSH b 1 2 3")
        expectEqual(worker("BLPOP b 0", "BLPOP empty 0", "BLPOP b 0", "BLPOP empty 0", "BLPOP b 0", "LLEN b"), "*2 b 1")
        expectEqual([cluster.call("LLEN b", "RPUSH empty x", on: leader), worker()], [":2 :1", "*2 empty x *2 b 2"])
        expectEqual([cluster.call("RPUSH empty y", on: leader), worker()], [":1", "*2 empty y *2 b 3 :0"])
    }

    /// After a failover the node must claim the first element, while the later commands are already executed.
    @Test func repliesKeepTheirOrderBehindAClaim() {
        let worker = ShardedClient(cluster, on: follower)
        worker("RPUSH b 1 2 3 4")
        cluster.crash(leader)
        cluster.send("BLPOP b 0\r\nBLMOVE b c LEFT LEFT 0\r\nBLPOP b 0\r\nBLPOP e 0\r\nBLPOP b 0\r\n", worker.id, worker.machine)
        let next: Int = cluster.elect()
        expectEqual(worker(), "*2 b 1 2 *2 b 3")
        expectEqual([cluster.call("RPUSH e x", on: next), worker()], [":1", "*2 e x *2 b 4"])
    }
}
