import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Connections whose commands involve another shard. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct ShardedConnectionTests {
    private let cluster: MiniCluster
    private let client: ShardedClient

    init() throws {
        cluster = try .serving(shards: 2)
        client = ShardedClient(cluster)
    }

    @Test func aClientOfAnotherShardsNodeCannotBeKilled() {
        expectLines(
            ["10000000000000", "9999999999999", "20000000000000"].map { client("CLIENT KILL ID \($0)") },
            "-ERR client 10000000000000 is a connection of a node in shard 1, …", ":0", ":0")
    }

    @Test func aReadOfMoreThanEightMebibytesDoesNotWaitForALock() {
        cluster.paused = [1]
        expectEqual(ShardedClient(cluster)("MSET b v a w"), "")
        let field: String = String(repeating: "x", count: 8 << 20)
        expectLines(
            [client("*3", "$4", "HGET", "$1", "b", "$\(8 << 20)", field)],
            "-CLUSTERDOWN …a read of more than 8388608 bytes can't wait for it; try again")
    }

    @Test func aForwardedScriptLogsOnTheNodeThatRunsIt() {
        expectEqual(client("EVAL 'redis.log(2, 1)' 1 a"), "$-1")
        expectEqual(cluster.machines.map { $0.lines.contains("script log: 1") }, [false, true])
    }

    @Test func aStoredReplyFollowsItsKeysSlot() throws {
        expectEqual(client("KV.ONCE i INCR b", "KV.ONCE j INCR f"), ":1 :1")
        try cluster.moveSlot(of: "b", from: 0, to: 1)
        expectEqual(client("KV.ONCE i INCR b", "KV.ONCE j INCR f", "GET b", "GET f"), ":1 :1 1 1")
    }
}
