import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// The key `b` belongs to shard 0, the stream `c` to shard 1, and `a` to shard 2.
@Suite struct ChangeStreamNodeTests {
    @Test func aRuleCoversAllShardsOnceItIsAcknowledged() throws {
        let cluster = try MiniCluster.serving(shards: 3)
        cluster.skip(milliseconds: 3_000)
        expectEqual(
            cluster.call("SELECT 2", "KV.CHANGES CREATE c PREFIX a PREFIX b", "SET a 1", "SET b 1", on: 2), "+OK +OK +OK +OK")
        cluster.run(milliseconds: 20)
        expectEqual(cluster.call("SELECT 2", "XLEN c"), "+OK :5")
        let info = cluster.call("INFO coracle", on: 1)
        for field in ["change_streams:1", "change_entries:5", "change_backlog_bytes:0"] { #expect(info.contains(field)) }
        #expect(cluster.call("MULTI", "KV.CHANGES DELETE c", "DISCARD").hasPrefix("+OK -ERR"))
        expectEqual(
            cluster.call("KV.CHANGES DELETE c", "SELECT 2", "KV.CHANGES DELETE c", "KV.CHANGES LIST", on: 1), ":0 +OK :1 *0")
    }
}
