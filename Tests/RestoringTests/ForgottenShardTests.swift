import Base
import Storage
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// A cluster that has grown from one shard to two. The key `a` has moved to shard 1.
private struct GrownCluster {
    typealias Disks = [[FileName: [UInt8]]]

    let cluster: MiniCluster
    let first: Range<Int>
    var copies: [ForgottenShardTests.Copy: Disks] = [:]
    var disks: Disks { first.map { cluster.machines[$0].disk.files } }
    var faults: [RepairState.Fault] { cluster.machines.compactMap { $0.node?.components.replication.replica.shardFault } }

    init(nodes: Int) throws {
        first = 0..<nodes
        cluster = try MiniCluster(UInt32(nodes), shards: 2) { options in
            options.isNewShard = options.id.shard != .first
            options.slots = options.isNewShard ? SlotMap(shardCount: 1).resized(to: 2) : nil
            options.firstElectionDelay = .milliseconds(600)
            if !options.isNewShard { options.otherShards = [] }
        }
        cluster.skip(milliseconds: 2_000)
        expectEqual(cluster.call("MSET a 1 b 1"), "+OK")
        copies = [.empty: first.map { _ in [:] }, .unsharded: disks]
        expectEqual(cluster.call("KV.SHARD ENABLE"), "+OK")
        copies[.oneShard] = disks
        cluster.skip(milliseconds: 2_000)
        expectEqual(cluster.call("KV.SHARD ADD 1"), "+OK")
        cluster.skip(milliseconds: 300)
        #expect(cluster.call("KV.SHARD MOVE 8192-16383 1").hasPrefix(":"))
        cluster.skip(milliseconds: 300)
        expectEqual(cluster.call("SET a 2"), "+OK")
    }

    func restartFirstShard(with disks: Disks) throws {
        for index in first { cluster.crash(index) }
        cluster.skip(milliseconds: 1_200)
        for index in first {
            cluster.machines[index].disk.files = disks[index]
            try cluster.start(cluster.machines[index])
        }
    }
}

@Suite struct ForgottenShardTests {
    enum Copy: CaseIterable { case empty, unsharded, oneShard }

    @Test(arguments: Copy.allCases) func firstShardFromBeforeTheGrowthServesNothing(copy: Copy) throws {
        try expectRefusals(nodes: 1, copy: copy)
    }

    @Test(.long, arguments: Copy.allCases) func threeNodesFromBeforeTheGrowthServeNothing(copy: Copy) throws {
        try expectRefusals(nodes: 3, copy: copy)
    }

    private func expectRefusals(nodes: Int, copy: Copy) throws {
        let grown = try GrownCluster(nodes: nodes)
        let (cluster, latest) = (grown.cluster, grown.disks)
        try grown.restartFirstShard(with: try #require(grown.copies[copy]))
        cluster.confirmsLogins = true
        let early = cluster.connect(cluster.machines[0])
        cluster.confirmsLogins = false
        if copy == .empty { cluster.send("SET a 3\r\n", early, cluster.machines[0]) }
        cluster.skip(milliseconds: 3_000)
        if copy == .empty { #expect(cluster.take(early, cluster.machines[0]).hasPrefix("-CLUSTERDOWN")) }
        for node in grown.first {
            for command in ["GET a", "SET b 3", "KV.SHARD ENABLE", "KV.SNAPSHOT TAKE", "KV.SNAPSHOT LOG 1"] {
                let reply = cluster.call(command, on: node)
                #expect(reply.hasPrefix("-CLUSTERDOWN") && reply.contains("kvctl shard replace 0"), "\(command): \(reply)")
            }
            expectEqual(cluster.readiness(of: node), "not ready: its shard is out of service\n")
        }
        expectEqual(cluster.call("GET a", on: nodes), "2")
        try grown.restartFirstShard(with: latest)
        cluster.skip(milliseconds: 3_000)
        expectEqual(cluster.call("MGET a b"), "*2 2 1")
        expectEqual(grown.faults, [])
    }

    @Test(.long, arguments: Copy.allCases) func oneNodeFromBeforeTheGrowthOnlyResyncs(copy: Copy) throws {
        let grown = try GrownCluster(nodes: 3)
        try grown.restartFirstShard(with: [try #require(grown.copies[copy]?[0])] + grown.disks.dropFirst())
        grown.cluster.skip(milliseconds: 5_000)
        expectEqual(grown.faults, [])
        expectEqual(grown.cluster.call("MGET a b"), "*2 2 1")
    }

    @Test(.long) func leftOverNodeWithoutAQuorumStopsNothing() throws {
        let grown = try GrownCluster(nodes: 3)
        for index in [3, 4] { grown.cluster.crash(index) }
        try grown.restartFirstShard(with: [[:], [:], [:]])
        grown.cluster.skip(milliseconds: 3_000)
        expectEqual(grown.cluster.call("SET a 3"), "+OK")
    }

    @Test func droppedShardThatReturnsStopsNothing() throws {
        let grown = try GrownCluster(nodes: 1)
        let cluster = grown.cluster
        #expect(cluster.call("KV.SHARD MOVE 8192-16383 0", on: 1).hasPrefix(":"))
        cluster.skip(milliseconds: 300)
        cluster.crash(1)
        let node = try #require(cluster.machines[0].node)
        let slots = try #require(node.machine.shard?.record.slots)
        node.components.replication.proposer.propose(words: ShardRequest.drop(slots).words)
        cluster.skip(milliseconds: 100)
        expectEqual(node.machine.shard?.record.slots.shardCount, 1)
        try cluster.start(cluster.machines[1])
        cluster.skip(milliseconds: 3_000)
        expectEqual(cluster.call("MGET a b"), "*2 2 1")
    }

    @Test func nodeStartedWithShardsByMistakeStopsNothing() throws {
        let cluster = try MiniCluster(1, shards: 2) { options in
            if options.id.shard == .first { (options.slots, options.otherShards) = (nil, []) }
        }
        for command in ["KV.SHARD ENABLE", "SET a 1"] {
            cluster.skip(milliseconds: 3_000)
            expectEqual(cluster.call(command), "+OK")
        }
    }

    @Test(arguments: [false, true]) func onlyAWitnessWithTheClustersIDCounts(isForeign: Bool) throws {
        let cluster = try MiniCluster(1)
        cluster.skip(milliseconds: 1_000)
        var hello = PeerHello(
            clusterID: isForeign ? ClusterID(high: 9, low: 9) : cluster.clusterID, sender: NodeID(10_001), receiver: NodeID(1),
            incarnation: Incarnation(1), release: .current)
        hello.shard = ShardHello(identity: 7, generation: 2, flags: [.leads, .missesReceiver], memberCount: 1)
        cluster.machines[0].sharding.directory.rollbacks.forgottenShards.note(hello)
        cluster.skip(milliseconds: 100)
        expectEqual(cluster.call("SET a 1") == "+OK", isForeign)
    }
}
