import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ParkedScriptTests {
    /// The script has left the proposal queue when it was parked, and the parked commands when it began.
    @Test func clientIsClosedIfAStateFileReplacesItsScript() throws {
        let cluster = try MiniCluster.serving(shards: 2, nodes: 3) { options in
            (options.scriptSlice, options.scriptQuota, options.log.segmentBytes) = (1_000, 20_000, 1 << 16)
            (options.stateFiles.logBytesMin, options.stateFiles.tailBytes) = (1 << 16, 1 << 14)
        }
        let leader = try #require((3..<6).first { cluster.machines[$0].sharding.directory.role.leads })
        let away = leader == 3 ? 4 : 3
        let (client, behind) = (cluster.client(on: away), cluster.machines[away])
        cluster.paused = [3, 4, 5]
        expectEqual(cluster.client(on: 0)("MSET b 1 a 1"), "")
        cluster.paused = [0, 1, 2]
        cluster.run(milliseconds: 10)
        expectEqual(client("EVAL \"for i=1,50000 do end return redis.call('incr',KEYS[1])\" 1 a"), "")
        let parked = behind.node?.machine.shard?.transactions.parkedClients.count
        try #require(parked == 1)
        cluster.paused = []
        for _ in 0..<300 where behind.node?.machine.isSuspended == false {
            cluster.now.instant = cluster.now.instant + .milliseconds(1)
            cluster.settle(rounds: 1)
        }
        cluster.silent = [away]
        cluster.skip(milliseconds: 1500)
        for _ in 1...50 { _ = cluster.call("SET d \(String(repeating: "v", count: 4000))", on: leader) }
        let isSuspended = behind.node?.machine.isSuspended
        try #require(isSuspended == true)
        cluster.silent = []
        cluster.skip(milliseconds: 2000)
        let installed = behind.node?.stateFilesInstalled
        expectEqual(installed, 1)
        expectEqual(client(), "closed")
    }
}
