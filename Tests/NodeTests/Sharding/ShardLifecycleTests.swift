import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Forwarding while a connection closes, a disk is full, or a node stops.
@Suite struct ShardLifecycleTests {
    @Test func elementPoppedForAClosingConnectionIsPutBack() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        let origin: MiniCluster.Machine = cluster.machines[0]
        expectEqual(cluster.call("RPUSH a job"), ":1")
        let client: ConnectionID = cluster.connect(origin)
        cluster.paused = [1]
        cluster.send("BLPOP a 0\r\n", client, origin)
        cluster.run(milliseconds: 2)
        // The reply arrives after the node has decided to close the connection, and before the driver has closed it.
        cluster.paused = [0]
        cluster.send("CLIENT KILL ID \(client.rawValue)\r\n", cluster.connect(origin), origin)
        try #require(origin.node?.components.clients.table[client]?.isClosing == true)
        cluster.run(milliseconds: 2)
        #expect(origin.sharding.endpoints.sessions[0].writes.isEmpty)
        cluster.paused = []
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(client, origin), "")
        expectEqual(cluster.call("LRANGE a 0 -1"), "*1 job")
    }

    @Test func leaderWithAStuckDiskStopsTakingOtherShardsCommands() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        let leader: MiniCluster.Machine = cluster.machines[1]
        let node: Node = try #require(leader.node)
        func pass(milliseconds: Int, free: UInt64) {
            for _ in 0..<milliseconds / 100 {
                node.handle(.diskSpace(free: free, fileSystem: 1 << 34), now: cluster.now, into: &leader.effects)
                cluster.skip(milliseconds: 100)
                for operation in leader.operations {
                    node.handle(.diskRefused(number: operation.number, reason: "full"), now: cluster.now, into: &leader.effects)
                }
                leader.operations = []
            }
        }
        pass(milliseconds: 100, free: 1 << 33)
        // The log gets no new segment and no state file to compact it with, and large writes use up the segments that it has.
        cluster.refusesGrowingFiles = true
        cluster.holds = { machine, action in if case .create = action { machine === leader } else { false } }
        let write: String = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$100000\r\n" + String(repeating: "x", count: 100_000)
        for _ in 0..<12 { _ = cluster.call(write, on: 1) }
        pass(milliseconds: 5_500, free: 0)
        try #require(node.components.replication.disk.isStuck && node.raft.role == .leader)
        pass(milliseconds: 5_500, free: 0)
        #expect(cluster.call("EXISTS a").hasPrefix("-CLUSTERDOWN shard 1 has no known leader"))
        cluster.holds = { _, _ in false }
        cluster.refusesGrowingFiles = false
        pass(milliseconds: 2_000, free: 1 << 33)
        expectEqual(cluster.call("EXISTS a"), ":1")
    }

    @Test func stoppingNodeWithAStalledClientDoesNotSpin() throws {
        let cluster: MiniCluster = try .serving(shards: 3)
        let origin: MiniCluster.Machine = cluster.machines[0]
        let (stalled, waiting): (ConnectionID, ConnectionID) = (cluster.connect(origin), cluster.connect(origin))
        cluster.paused = [1, 2]
        cluster.send("INCR c\r\nINCR b\r\n", stalled, origin)
        cluster.send("INCR a\r\n", waiting, origin)
        cluster.run(milliseconds: 2)
        origin.node?.handle(.shutdownRequested, now: cluster.now, into: &origin.effects)
        // The first reply lets the stalled client continue, and the missing one keeps the node running.
        cluster.paused = [2]
        cluster.run(milliseconds: 5)
        let node: Node = try #require(origin.node)
        expectEqual(cluster.take(stalled, origin), ":1\r\n")
        #expect(origin.exit == nil && node.nextDeadline > cluster.now.instant)
        cluster.paused = []
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(waiting, origin), ":1\r\n")
        expectEqual(origin.exit, 0)
    }
}
