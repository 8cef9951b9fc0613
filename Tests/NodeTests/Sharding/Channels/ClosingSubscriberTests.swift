import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// A named subscriber of the shard channel `a` whose connection takes long to close.
@Suite struct ClosingSubscriberTests {
    @Test(arguments: [false, true]) func successorGetsTheLaterMessageOrAGap(moves: Bool) throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        let first: ShardedClient = ShardedClient(cluster, on: 1)
        first("CLIENT SETNAME app", "SSUBSCRIBE a b")
        expectEqual(cluster.call("SPUBLISH a early"), ":1")
        let node: Node = try #require(first.machine.node)
        node.components.clients.table.close(try #require(node.components.clients.table[first.id]), .afterOutput)
        node.context.effects.closeClients = []
        expectEqual(cluster.call("SPUBLISH a late"), ":1")
        cluster.skip(milliseconds: 600)
        if moves { try cluster.moveSlot(of: "a", from: 1, to: 0) }
        expectEqual(first(), "*3 smessage a early")
        first.close()
        let replies: String = ShardedClient(cluster, on: moves ? 0 : 1)("CLIENT SETNAME app", "SSUBSCRIBE a")
        expectLines([replies], "+OK *3 ssubscribe a :1 *3 " + (moves ? "message __kv__:gap … a" : "smessage a late"))
    }
}
