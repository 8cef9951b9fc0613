import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct ShardedLocalReadTests {
    /// The client's node can't apply its shard's part, because it is cut off from its leader. The reply comes from shard 0.
    @Test(arguments: [[], ["RESET"]]) func aLocalReadSeesItsTransactionAcrossShards(between: [String]) throws {
        let cluster = try MiniCluster.serving(shards: 2, nodes: 3)
        let leader = try #require(cluster.indexOfLeader(in: 1))
        let client = ShardedClient(cluster, on: try #require((3..<6).first { $0 != leader }))
        expectEqual(client("KV.CONSISTENCY LOCAL", "SET a old"), "+OK +OK")
        expectEqual(client("GET a"), "old")
        let node = try #require(client.machine.node)
        cluster.disconnect(leader, try #require(cluster.machines.firstIndex { $0 === client.machine }))
        let commands = ["MSET b new a new"] + between + ["KV.CONSISTENCY LOCAL", "GET a"]
        cluster.send(commands.map { $0 + "\r\n" }.joined(), client.id, client.machine)
        cluster.run(milliseconds: 200)
        #expect(client().hasSuffix("+OK new"))
        let before = node.context.statistics.localReadBatches
        expectEqual(client("GET a"), "new")
        expectEqual(node.context.statistics.localReadBatches, before + 1)
    }

    /// The client's node learns of both moves from shard 0, while its own state has the slot all along.
    @Test func aLocalReadSeesItsWriteToASlotThatHasComeBack() throws {
        let cluster = try MiniCluster.serving(shards: 2, nodes: 3)
        let leader = try #require(cluster.indexOfLeader(in: 1))
        let index = try #require((3..<6).first { $0 != leader })
        let client = ShardedClient(cluster, on: index)
        expectEqual(client("KV.CONSISTENCY LOCAL 60000", "SET a old"), "+OK +OK")
        expectEqual(client("GET a"), "old")
        for other in 3..<6 where other != index {
            cluster.severed.append((min(index, other), max(index, other)))
            cluster.disconnect(index, other)
        }
        try cluster.moveSlot(of: "a", from: 1, to: 0)
        expectEqual(client("SET a new"), "+OK")
        try cluster.moveSlot(of: "a", from: 0, to: 1)
        expectEqual(client("GET a"), "")
        cluster.severed = []
        cluster.skip(milliseconds: 1000)
        expectEqual(client(), "new")
    }
}
