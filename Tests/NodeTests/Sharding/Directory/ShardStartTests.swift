import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// In a cluster of one release, no order of starts makes a command unknown or asks for an upgrade. The key `a` belongs to shard 1.
@Suite struct ShardStartTests {
    /// A new command, a new option of an old one, both in a script, and a command across shards.
    private static let commands: [String] = [
        "JSON.SET a $ 1", "ZUNIONSTORE {a}z 1 {a}y AGGREGATE COUNT",
        "EVAL \"return redis.call('JSON.SET', KEYS[1], '$', 1)\" 1 a",
        "JSON.MSET a $ 1 b $ 1",
    ]

    private func send(to nodes: [Int], of cluster: MiniCluster) -> [ShardedClient] {
        cluster.confirmsLogins = true
        return nodes.flatMap { node in
            Self.commands.map { command in
                let client: ShardedClient = ShardedClient(cluster, on: node)
                cluster.send(command + "\r\n", client.id, client.machine)
                return client
            }
        }
    }

    private func expectSuccess(of clients: [ShardedClient]) {
        expectEqual(clients.map { $0() }.filter { $0 != "+OK" && $0 != ":0" }, [])
    }

    /// The members must all meet once, but one may fail before the first election.
    @Test(arguments: [false, true]) func aLateShardServesWithAllCommands(losesMember: Bool) throws {
        let cluster: MiniCluster = try MiniCluster(3, shards: 2)
        for index in 3..<6 { cluster.crash(index) }
        cluster.skip(milliseconds: 1_000)
        for index in 3..<6 { try cluster.start(cluster.machines[index]) }
        let clients: [ShardedClient] = send(to: [0, 1, 3, 4], of: cluster)
        cluster.run(milliseconds: 100)
        if losesMember { cluster.crash(5) }
        cluster.skip(milliseconds: 2_500)
        expectSuccess(of: clients)
    }

    @Test func aFailedMemberMayReturnWithThePreviousRelease() throws {
        let cluster: MiniCluster = try MiniCluster(3, shards: 2) {
            if $0.id == ShardID(1).node(3) { $0.release.semantics.removeLast() }
        }
        cluster.run(milliseconds: 100)
        cluster.crash(5)
        cluster.skip(milliseconds: 3_000)
        expectEqual(cluster.machines[3].node?.machine.clusterVersion.rawValue, ClusterVersion.newest.rawValue - 1)
        try cluster.start(cluster.machines[5])
        cluster.skip(milliseconds: 2_000)
        expectSuccess(of: send(to: [5], of: cluster))
    }

    @Test func aBlankNodeCatchesUpBeforeItCallsACommandUnknown() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3)
        let follower: Int = try #require((3..<6).first { $0 != cluster.indexOfLeader(in: 1) })
        cluster.crash(follower)
        cluster.machines[follower].disk.files = [:]
        try cluster.start(cluster.machines[follower])
        let clients: [ShardedClient] = send(to: [follower], of: cluster)
        cluster.skip(milliseconds: 3_000)
        expectSuccess(of: clients)
    }
}
