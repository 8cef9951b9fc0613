import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Two shards that start with one node each. The key `b` belongs to shard 0, and the key `a` to shard 1.
@Suite struct ShardMembershipTests {
    private let cluster: MiniCluster

    init() throws {
        cluster = try MiniCluster(1, shards: 2) { $0.deliveryRequeueTimeout = .milliseconds(1_000) }
        cluster.run(milliseconds: 1_500)
        try #require(cluster.ask("SET a 1", cluster.machines[0]) == "+OK\r\n")
        try #require(cluster.ask("SET b 2", cluster.machines[1]) == "+OK\r\n")
    }

    /// Adds a node to a leader's shard.
    ///
    /// - Parameter peers: the nodes of the other shard that it is started with.
    private func add(_ number: Int, beside leader: MiniCluster.Machine, peers: [UInt32]) throws -> MiniCluster.Machine {
        let machine = MiniCluster.Machine(leader.id.shard.node(number))
        try #require(cluster.ask("KV.MEMBER ADD 10.0.\(leader.id.shard).\(number):7000", leader) == ":\(machine.id)\r\n")
        cluster.machines.append(machine)
        cluster.configure = { options in
            options.otherShards.removeAll { !peers.contains($0.id.rawValue) }
            options.members.removeAll { $0.id != leader.id && $0.id != machine.id }
        }
        try cluster.start(machine)
        cluster.run(milliseconds: 1_000)
        return machine
    }

    /// Replaces a shard's first node.
    private func replace(_ index: Int, peers: [UInt32]) throws -> MiniCluster.Machine {
        let (old, new) = (cluster.machines[index], try add(2, beside: cluster.machines[index], peers: peers))
        // A leader that is asked to remove itself transfers its leadership.
        _ = cluster.ask("KV.MEMBER REMOVE \(old.id)", old, milliseconds: 500)
        try #require(cluster.ask("KV.MEMBER REMOVE \(old.id)", new, milliseconds: 1_000) == "+OK\r\n")
        cluster.crash(index)
        return new
    }

    private func separateShards() {
        cluster.severed = [(0, 1), (1, 2), (0, 3), (2, 3)]
        cluster.disconnect(0, 1)
    }

    @Test func shardsReplacedDuringPartitionMeetThroughConfiguredPeers() throws {
        separateShards()
        let (first, second) = (try replace(0, peers: [10001]), try replace(1, peers: [2]))
        cluster.severed = []
        cluster.run(milliseconds: 4_000)
        expectEqual(cluster.ask("GET a", first), "$1\r\n1\r\n")
        expectEqual(cluster.ask("GET b", second), "$1\r\n2\r\n")
    }

    @Test func followerIntroducesLeadersThatDoNotKnowEachOther() throws {
        separateShards()
        let (first, second) = (try replace(0, peers: [10001]), try replace(1, peers: [1]))
        cluster.severed = []
        cluster.run(milliseconds: 4_000)
        let third = try add(3, beside: first, peers: [10002])
        cluster.run(milliseconds: 9_000)
        expectEqual(third.node?.raft.role, .follower)
        expectEqual(cluster.ask("GET a", first), "$1\r\n1\r\n")
        expectEqual(cluster.ask("GET b", second), "$1\r\n2\r\n")
    }

    @Test func feedOfRemovedGuestIsFreed() throws {
        let (guest, host) = (cluster.machines[0], cluster.machines[1])
        let successor = try add(2, beside: guest, peers: [10001])
        let third = try add(3, beside: guest, peers: [10001])
        try #require(cluster.ask("INCR a", guest) == ":2\r\n")
        cluster.crash(0)
        cluster.run(milliseconds: 2_000)
        // A member may be partitioned, and need the reply when it returns.
        #expect(host.node?.machine.feeds?.byteCount ?? 0 > 0)
        let leader = try #require([successor, third].first { $0.node?.raft.role == .leader })
        try #require(cluster.ask("KV.MEMBER REMOVE 1", leader, milliseconds: 3_000) == "+OK\r\n")
        expectEqual(host.node?.machine.feeds?.byteCount, 0)
    }
}
