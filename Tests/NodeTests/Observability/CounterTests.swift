import Base
import Commands
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// INFO's counters count every event once, for as long as the node runs.
@Suite struct CounterTests {
    private func single() throws -> (MiniCluster, MiniCluster.Machine) {
        let cluster: MiniCluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        return (cluster, cluster.machines[0])
    }

    private func field(_ name: String, _ machine: MiniCluster.Machine, _ cluster: MiniCluster) -> String {
        let lines: [Substring] = cluster.ask("INFO all", machine).split(separator: "\r\n")
        return lines.first { $0.hasPrefix(name + ":") }.map { String($0.dropFirst(name.count + 1)) } ?? ""
    }

    @Test(arguments: [
        "INCR k\r\nSET a 1", "SET a 1\r\nINCR k", "CLIENT NO-TOUCH maybe\r\nSET a 1", "SET a 1\r\nCLIENT NO-TOUCH maybe",
    ])
    func errorInTransactionIsCountedOnce(commands: String) throws {
        let (cluster, machine) = try single()
        _ = cluster.ask("SET k text", machine)
        try #require(cluster.ask("MULTI\r\n\(commands)\r\nEXEC", machine).contains("-ERR"))
        expectEqual(field("errorstat_ERR", machine, cluster), "count=1")
        let failed: String = commands.contains("INCR") ? "cmdstat_incr" : "cmdstat_client|no-touch"
        #expect(field(failed, machine, cluster).hasSuffix("failed_calls=1"))
        #expect(field("cmdstat_set", machine, cluster).hasSuffix("failed_calls=0"))
    }

    @Test func permissionLostBeforeExecIsNotBlamedOnTheNextCommand() throws {
        let (cluster, machine) = try single()
        try #require(cluster.ask("ACL SETUSER app on nopass ~* +@all", machine) == "+OK\r\n")
        let client: ConnectionID = cluster.connect(machine)
        cluster.send("AUTH app x\r\nMULTI\r\nSET a 1\r\nINCR n\r\nSET b 1\r\nINCR n\r\nEXEC", client, machine)
        cluster.run(milliseconds: 20)
        try #require(cluster.ask("ACL SETUSER app -incr", machine) == "+OK\r\n")
        cluster.send("\r\n", client, machine)
        cluster.run(milliseconds: 20)
        try #require(cluster.take(client, machine).contains("*4\r\n+OK\r\n-NOPERM"))
        expectEqual(field("errorstat_NOPERM", machine, cluster), "count=2")
        #expect(field("cmdstat_set", machine, cluster).hasSuffix("failed_calls=0"))
    }

    @Test func deferredErrorCountsAsFailedCall() throws {
        let (cluster, machine) = try single()
        _ = cluster.ask("SET k 1", machine)
        cluster.refusesGrowingFiles = true
        try #require(cluster.ask("SAVE", machine).hasPrefix("-ERR the state file could not be written"))
        #expect(field("cmdstat_save", machine, cluster).hasSuffix("failed_calls=1"))
    }

    @Test func everyFrameIsCountedAtBothEnds() throws {
        let cluster: MiniCluster = try MiniCluster(3)
        _ = cluster.elect()
        cluster.run(milliseconds: 1_000)
        let statistics: [NodeStatistics] = cluster.machines.compactMap { $0.node?.context.statistics }
        expectEqual(statistics.reduce(0) { $0 + $1.peerFramesOut }, statistics.reduce(0) { $0 + $1.peerFramesIn })
    }

    @Test func shardCountersSurviveAReplacedStateMachine() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        cluster.skip(milliseconds: 200)
        expectEqual(cluster.call("MSET b 1 a 1"), "+OK")
        cluster.skip(milliseconds: 200)
        let machines: [StateMachine] = cluster.machines.compactMap { $0.node?.machine }
        var statistics: NodeStatistics = NodeStatistics(.standard)
        for machine in machines { statistics.keepCounts(ofReplaced: machine) }
        expectEqual(statistics.totals(with: StateMachine(seed: 1, table: .standard, version: .first)).transactionsCommitted, 1)
    }

    @Test func keyspaceCountersSurviveAnInstalledStateFile() throws {
        let cluster: MiniCluster = try MiniCluster(3) { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.tailBytes = 0
        }
        let leader: MiniCluster.Machine = cluster.machines[cluster.elect()]
        let index: Int = Int(leader.id.rawValue) % 3
        let follower: MiniCluster.Machine = cluster.machines[index]
        _ = cluster.ask("SET k 1 PX 100\r\nGET k", follower, milliseconds: 500)
        _ = cluster.ask("GET k", follower)
        let names: [String] = ["keyspace_hits", "keyspace_misses", "expired_keys"]
        try #require(names.map { field($0, follower, cluster) } == ["1", "1", "1"])
        cluster.silent = [index]
        for _ in 0..<3 {
            for _ in 0..<20 { _ = cluster.ask("SET long \(String(repeating: "v", count: 10_000))", leader, milliseconds: 1) }
            try #require(cluster.ask("SAVE", leader, milliseconds: 100) == "+OK\r\n")
        }
        cluster.run(milliseconds: 2_000)
        cluster.silent = []
        cluster.run(milliseconds: 3_000)
        try #require(follower.node?.stateFilesInstalled == 1)
        expectEqual(names.map { field($0, follower, cluster) }, ["1", "1", "1"])
        _ = cluster.ask("CONFIG RESETSTAT", follower)
        expectEqual(names.map { field($0, follower, cluster) }, ["0", "0", "0"])
    }
}
