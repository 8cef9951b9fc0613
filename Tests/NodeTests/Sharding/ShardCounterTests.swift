import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ShardCounterTests {
    @Test func resetStatClearsBouncedAndResentCommands() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        func counters() -> [Substring] {
            cluster.call("INFO sharding").split(separator: " ").filter {
                $0.hasPrefix("shard_commands_bounced:") || $0.hasPrefix("shard_commands_resent:")
            }
        }
        ShardedClient(cluster)("BLPOP b 0")
        try cluster.moveSlot(of: "b", from: 0, to: 1)
        try #require(cluster.machines[0].node?.context.statistics.commandsResent != 0)
        expectEqual(cluster.call("CONFIG RESETSTAT"), "+OK")
        expectEqual(counters(), ["shard_commands_bounced:0", "shard_commands_resent:0"])
    }
}
