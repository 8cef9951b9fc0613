import Base
import Commands
import Storage
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Node
@testable import NodeTestSupport
@testable import Restoring
@testable import StorageTestSupport
@testable import TestSupport

/// Two shards of one node. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct RolledBackShardTests {
    private let cluster: MiniCluster

    init() throws {
        cluster = try .serving(shards: 2)
        cluster.skip(milliseconds: 200)
        expectEqual(cluster.call("MSET b 1 a 1"), "+OK")
    }

    private func restart(_ index: Int, with files: [FileName: [UInt8]]? = nil) throws {
        if cluster.machines[index].node != nil { cluster.crash(index) }
        if let files { cluster.machines[index].disk.files = files }
        cluster.skip(milliseconds: 10)
        try cluster.start(cluster.machines[index])
        cluster.skip(milliseconds: 4_000)
    }

    private func fault(_ index: Int) -> RepairState.Fault? {
        cluster.machines[index].node?.components.replication.replica.shardFault
    }

    @Test(arguments: [false, true]) func shardFromAnOlderCopyServesNothing(witnessRestarts: Bool) throws {
        let older: [FileName: [UInt8]] = cluster.machines[1].disk.files
        expectEqual(cluster.call("MSET b 2 a 2"), "+OK")
        cluster.skip(milliseconds: 200)
        let latest: [FileName: [UInt8]] = cluster.machines[1].disk.files
        cluster.crash(1)
        if witnessRestarts { try restart(0) }
        try restart(1, with: older)
        cluster.skip(milliseconds: 3_000)
        expectEqual([fault(0), fault(1)], [nil, .rolledBack])
        for node in 0..<2 {
            let reply: String = cluster.call("GET a", on: node)
            #expect(reply.hasPrefix("-CLUSTERDOWN") && reply.contains("kvctl shard replace 1"), "\(reply)")
            #expect(cluster.machines[node].lines.contains { $0.hasPrefix("shard 1 has returned from an older copy") })
        }
        expectEqual(cluster.call("GET b"), "2")
        #expect(cluster.call("INFO sharding", on: 1).contains("shard_rolled_back:1"))
        expectEqual(cluster.readiness(of: 1), "not ready: its shard is out of service\n")
        try restart(1, with: latest)
        expectEqual(cluster.call("MGET b a"), "*2 2 2")
    }

    @Test func restartsAreNoRollback() throws {
        for index in [0, 1, 1, 0] {
            try restart(index)
            expectEqual(cluster.call("MSET b 2 a 2"), "+OK")
        }
        expectEqual([fault(0), fault(1)], [nil, nil])
    }

    @Test func replacementJoinsAndTheOldShardIsRefused() throws {
        let (lost, old): (ShardID, [FileName: [UInt8]]) = (ShardID(1), cluster.machines[1].disk.files)
        cluster.crash(1)
        cluster.skip(milliseconds: 100)
        let healthy: Node = try #require(cluster.machines[0].node)
        let description: ShardDescription? = ShardDescription.encode(healthy.machine, about: lost).withView(ShardDescription.init)
        let plan: ReplacementPlan = try ReplacementPlan(replacing: lost, healthy: [try #require(description)], source: nil)
        let machine: StateMachine = plan.build(identity: 777, term: Term(1 << 30), commands: .standard) { _ in [] }.machine
        let members: ShardMembers = ShardMembers(
            shard: lost, identity: 777, index: .zero, members: [ShardMembers.Member(id: lost.node(1), address: "")])
        healthy.components.replication.proposer.propose(words: ShardRequest.replace(plan.orders(for: members)[0].order).words)
        cluster.skip(milliseconds: 100)
        let identity: NodeIdentity = NodeIdentity(clusterID: cluster.clusterID, nodeID: lost.node(1), salt: 7)
        var directory: RestoredDirectory = RestoredDirectory(machine, identity: identity, voters: [lost.node(1)], fileID: 1)
        let disk: MemoryDisk = MemoryDisk()
        while case let actions = directory.next(), !actions.isEmpty { for action in actions { disk.perform(action) } }
        try restart(1, with: disk.files)
        expectEqual(cluster.call("MGET b a", on: 1), "*2 1 $-1")
        expectEqual(cluster.call("MSET b 2 a 2"), "+OK")
        try restart(1, with: old)
        expectEqual([fault(0), fault(1)], [nil, .replaced])
        #expect(cluster.call("GET a", on: 1).contains("shard 1 has been replaced"))
    }
}
