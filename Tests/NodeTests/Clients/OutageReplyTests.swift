import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Replies that must be right during an outage and just after it. In a sharded cluster, `b` is in shard 0 and `a` in shard 1.
@Suite struct OutageReplyTests {
    /// Time passes while no node runs.
    private func suspend(_ cluster: MiniCluster, milliseconds: UInt64) {
        cluster.now.instant = cluster.now.instant + .milliseconds(milliseconds)
        cluster.now.wall.microseconds += Int64(milliseconds) * 1000
    }

    /// Sends the commands to each running node at once, and returns each node's replies.
    private func askAll(_ cluster: MiniCluster, _ commands: String, milliseconds: Int) -> [String] {
        let clients: [(MiniCluster.Machine, ConnectionID)] = cluster.machines.filter { $0.node != nil }.map {
            ($0, cluster.connect($0))
        }
        for (machine, client) in clients { cluster.send(commands + "\r\n", client, machine) }
        cluster.run(milliseconds: milliseconds)
        return clients.map { cluster.take($1, $0) }
    }

    // MARK: expiry

    @Test(arguments: [1, 3] as [UInt32], ["LINEARIZABLE", "LEASE", "LOCAL"])
    func aKeyThatExpiredWhileAllNodesWereDownIsGone(nodes: UInt32, mode: String) throws {
        let cluster: MiniCluster = try MiniCluster.serving(shards: 2, nodes: nodes)
        expectEqual(cluster.call("SET a code PX 1500", "SET b code PX 1500"), "+OK +OK")
        for index in cluster.machines.indices { cluster.crash(index) }
        suspend(cluster, milliseconds: 4_000)
        for machine in cluster.machines { try cluster.start(machine) }
        let commands: String = "KV.CONSISTENCY \(mode)\r\nGET b\r\nGET a\r\nMGET a b"
        for replies in askAll(cluster, commands, milliseconds: 2_000) {
            expectEqual(replies, "+OK\r\n$-1\r\n$-1\r\n*2\r\n$-1\r\n$-1\r\n")
        }
    }

    @Test func aKeyThatExpiredDuringAnElectionIsGone() throws {
        let cluster: MiniCluster = try MiniCluster(3)
        let leader: Int = cluster.elect()
        cluster.run(milliseconds: 300)
        expectEqual(cluster.call("SET a code PX 10", on: leader), "+OK")
        cluster.crash(leader)
        suspend(cluster, milliseconds: 10)
        expectEqual(askAll(cluster, "GET a", milliseconds: 1_000), ["$-1\r\n", "$-1\r\n"])
    }

    @Test func aKeyThatExpiredWhileTheLeaderWasPausedIsGone() throws {
        let cluster: MiniCluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        expectEqual(cluster.call("HSETEX h PX 100 FIELDS 1 f code"), ":1")
        suspend(cluster, milliseconds: 300)
        expectEqual(cluster.call("HGET h f"), "$-1")
    }

    @Test func readsDoNotWaitForAnExpiryThatIsOnTime() throws {
        let cluster: MiniCluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        expectEqual(cluster.call("SET b kept", "SET a code PX 10"), "+OK +OK")
        cluster.isDiskRunning = false
        cluster.run(milliseconds: 50)
        expectEqual(cluster.call("GET b"), "kept")
    }

    @Test func aReadThatWaitsForAnExpiryIsRefusedWithoutALeader() throws {
        let cluster: MiniCluster = try MiniCluster(3)
        let leader: Int = cluster.elect()
        cluster.run(milliseconds: 300)
        expectEqual(cluster.call("SET a code PX 10", on: leader), "+OK")
        cluster.isDiskRunning = false
        cluster.run(milliseconds: 120)
        let (machine, client) = (cluster.machines[leader], cluster.connect(cluster.machines[leader]))
        cluster.send("GET a\r\n", client, machine)
        cluster.run(milliseconds: 5)
        for index in 0..<3 where index != leader { cluster.crash(index) }
        cluster.isDiskRunning = true
        cluster.skip(milliseconds: 7_000)
        #expect(cluster.take(client, machine).hasPrefix("-CLUSTERDOWN"))
    }

    // MARK: logins

    @Test(arguments: ["AUTH app rotated", "HELLO 3 AUTH app rotated"])
    func aNodeWithoutAQuorumDoesNotCallAnUnknownPasswordWrong(login: String) throws {
        let cluster: MiniCluster = try MiniCluster(3)
        cluster.confirmsLogins = true
        let leader: Int = cluster.elect()
        let stale: Int = (leader + 1) % 3
        cluster.run(milliseconds: 300)
        #expect(cluster.call(login, on: stale).hasPrefix("-WRONGPASS"))
        // With this entry the node stores a commit index, so that it has users after a restart.
        expectEqual(cluster.call("SET k v", on: stale), "+OK")
        cluster.run(milliseconds: 60)
        cluster.crash(stale)
        expectEqual(cluster.ask("ACL SETUSER app on >rotated ~* +@all", cluster.machines[leader]), "+OK\r\n")
        for index in 0..<3 where index != stale { cluster.crash(index) }
        try cluster.start(cluster.machines[stale])
        #expect(cluster.ask(login, cluster.machines[stale], milliseconds: 800).hasPrefix("-CLUSTERDOWN the password"))
    }

    // MARK: CONFIG SET

    @Test(arguments: [1, 2]) func nodeParametersStayIfTheLogRefusesTheOthers(shards: Int) throws {
        let cluster: MiniCluster = try shards == 1 ? MiniCluster(1) : MiniCluster.serving(shards: shards)
        cluster.skip(milliseconds: 1_000)
        let (node, read): (Int, String) = (shards - 1, "CONFIG GET timeout maxmemory")
        let refused: String = cluster.call("CONFIG SET timeout 7 maxmemory 9999999 sentinel-master-names \"\"", read, on: node)
        #expect(refused.hasPrefix("-ERR sentinel-master-names") && refused.hasSuffix("maxmemory 0 timeout 0"))
        expectEqual(cluster.call("CONFIG SET timeout 7 maxmemory 9999999", read, on: node), "+OK *4 maxmemory 9999999 timeout 7")
    }

    @Test func nodeParametersStayWhileTheFirstShardIsDown() throws {
        let cluster: MiniCluster = try MiniCluster.serving(shards: 2)
        cluster.crash(0)
        cluster.skip(milliseconds: 5_500)
        let replies: String = cluster.call("CONFIG SET timeout 7 maxmemory 9999999", "CONFIG GET timeout", on: 1)
        #expect(replies.hasPrefix("-CLUSTERDOWN") && replies.hasSuffix("timeout 0"))
    }
}
