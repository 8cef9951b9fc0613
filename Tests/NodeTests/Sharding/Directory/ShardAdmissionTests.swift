import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Which nodes of new and former shards get a link.
@Suite struct ShardAdmissionTests {
    /// An unsharded node, and the one node of a new shard.
    private func start() throws -> MiniCluster {
        let cluster: MiniCluster = try MiniCluster(1, shards: 2) { options in
            let isNew: Bool = options.id.shard != .first
            (options.isNewShard, options.slots) = (isNew, isNew ? SlotMap(shardCount: 1).resized(to: 2) : nil)
            options.members = Array(options.members.prefix(1))
            if !isNew { options.otherShards = [] }
        }
        cluster.skip(milliseconds: 1_500)
        return cluster
    }

    private func addShard(to cluster: MiniCluster) throws {
        for _ in 0..<100 where cluster.machines[0].node?.shardCount != 2 {
            _ = cluster.call("KV.SHARD ADD 1")
            cluster.skip(milliseconds: 100)
        }
        cluster.skip(milliseconds: 200)
        try #require(cluster.machines[1].node?.machine.shard?.record.status == .member)
    }

    /// Returns the reasons for which the console's node refuses the hello.
    private func refusals(of node: UInt32, _ console: Console, _ edit: (inout PeerHello) -> Void) -> [String] {
        var hello: PeerHello = PeerHello(
            clusterID: console.cluster.clusterID, sender: NodeID(node), receiver: NodeID(1), incarnation: Incarnation(1 << 61),
            release: .current)
        edit(&hello)
        console.takeLog()
        console.report(.peerAccepted(PeerLinkID(1_000), address: "h:1"))
        encodedBytes(hello.encodeFrame).withView { console.report(.peerBytes(PeerLinkID(1_000), $0)) }
        return console.takeLog().filter { $0.hasPrefix("refused") }
    }

    @Test func unshardedNodeReportsTheNewNodesAndWhyOthersFail() throws {
        let cluster: MiniCluster = try start()
        expectEqual(cluster.call("KV.SHARD LINKS 1"), "*8 leader :10001 members :1 nodes *1 :10001 problems *0")
        #expect(cluster.call("KV.SHARD LINKS 0").hasPrefix("-ERR the argument is the number of another shard"))
        cluster.crash(1)
        cluster.skip(milliseconds: 2_000)
        let console: Console = Console(cluster, on: 0)
        console.report(.peerRejected(address: "g:2", reason: "its certificate has expired"))
        _ = refusals(of: 10_002, console) { $0.clusterID = ClusterID(high: 3, low: 4) }
        let report: String = cluster.call("KV.SHARD LINKS 1")
        #expect(report.hasPrefix("*8 leader :0 members :0 nodes *0 problems *2 a connection from g failed: its certificate has"))
        #expect(report.contains("node 10002 at h was refused: node 10002 has the cluster id"))
        cluster.skip(milliseconds: 10_000)
        expectEqual(cluster.call("KV.SHARD LINKS 1"), "*8 leader :0 members :0 nodes *0 problems *0")
        #expect(cluster.machines[0].node?.machine.shard == nil)
    }

    @Test func nodeOfARemovedShardIsRefusedWhetherOrNotItsSuccessorRuns() throws {
        let cluster: MiniCluster = try start()
        let (first, second): (MiniCluster.Machine, MiniCluster.Machine) = (cluster.machines[0], cluster.machines[1])
        expectEqual(cluster.call("KV.SHARD ENABLE"), "+OK")
        try addShard(to: cluster)
        expectEqual(cluster.call("KV.SHARD REMOVE", on: 1), "+OK")
        cluster.skip(milliseconds: 1_000)
        try #require(first.node?.shardCount == 1)
        cluster.crash(1)
        let former: MiniCluster.Machine = MiniCluster.Machine(second.id)
        former.disk.files = exchange(&second.disk.files, with: [:])
        try cluster.start(second)
        try addShard(to: cluster)
        let link: PeerLink = try #require(first.sharding.links[second.id]?.link)
        first.lines = []
        cluster.machines.append(former)
        try cluster.start(former)
        cluster.skip(milliseconds: 3_000)
        #expect(first.sharding.links[second.id]?.link === link)
        #expect(cluster.call("INFO sharding").contains("shard_refused_nodes:1"))
        let incarnation: Incarnation? = second.node?.incarnation
        cluster.crash(1)
        cluster.skip(milliseconds: 2_000)
        #expect(first.sharding.links[second.id]?.link == nil)
        // Snapshots would take a higher incarnation to mean that the successor's has ended.
        expectEqual(first.node?.components.snapshots.coordinator.newestIncarnation(of: second.id), incarnation)
        expectEqual(first.lines.count { $0.contains(ShardAdmission.formerShardText(second.id)) }, 1)
        #expect(!first.lines.contains { $0.contains("lost its data") })
    }

    /// A replaced machine that boots has later incarnations than its successor.
    @Test func aLinkIsReplacedOnlyOnceItHasMissedAKeepalive() throws {
        let rows: [(edit: (inout PeerHello) -> Void, silence: Int, reason: String?)] = [
            ({ _ in }, 0, "is already connected"), ({ _ in }, 2_000, nil),
            ({ $0.shard?.identity ^= 2 }, 0, "has the data of another shard 1"), ({ $0.shard = nil }, 0, "is already connected"),
            ({ $0.incarnation = Incarnation(1) }, 0, "is already connected"),
        ]
        for (edit, silence, reason) in rows {
            let console: Console = Console(try .serving(shards: 2), on: 0)
            console.cluster.paused = [1]
            if silence > 0 { console.cluster.skip(milliseconds: silence) }
            let identity: UInt64 = try #require(console.cluster.machines[1].node?.machine.shard?.record.identity)
            let lines: [String] = refusals(of: 10_001, console) { hello in
                hello.shard = ShardHello(identity: identity, generation: 1)
                edit(&hello)
            }
            expectEqual(lines.map { $0.contains(reason ?? "") }, reason == nil ? [] : [true])
        }
    }

    @Test(arguments: [3, 5]) func aReplacedMachineTakesNoLinksWhileItsSuccessorIsDown(index: Int) throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3)
        let successor: MiniCluster.Machine = cluster.machines[index]
        let former: MiniCluster.Machine = MiniCluster.Machine(successor.id)
        cluster.crash(index)
        former.disk.files = exchange(&successor.disk.files, with: [:])
        try cluster.start(successor)
        cluster.skip(milliseconds: 4_000)
        try #require(successor.node?.raft.isResyncing == false)
        func linkedIncarnations() -> [Incarnation] {
            cluster.machines.prefix(6).compactMap { machine in
                guard let parts = machine.node?.components.replication else { return nil }
                let transport: PeerTransport = machine.id.shard == .first ? parts.shardLinks.transport : parts.transport
                return transport.openLink(to: successor.id) == nil ? nil : transport[successor.id]?.incarnation
            }
        }

        cluster.crash(index)
        // The others dial the first machine with that id. The list of peers must not have it twice.
        cluster.configure = { options in options.members = Array(options.members.prefix(3)) }
        cluster.machines.append(former)
        try cluster.start(former)
        cluster.skip(milliseconds: 7_000)
        expectEqual(linkedIncarnations(), [])
        expectEqual(former.lines.count { $0.contains("If this machine was replaced") }, 1)

        try cluster.start(successor)
        cluster.skip(milliseconds: 2_000)
        expectEqual(linkedIncarnations(), Array(repeating: try #require(successor.node?.incarnation), count: 5))
        #expect(successor.node?.raft.isResyncing == false)
    }

    @Test(arguments: [3, 5]) func anOlderCopyAtTheMembersAddressGetsAllItsLinks(index: Int) throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3)
        let machine: MiniCluster.Machine = cluster.machines[index]
        let copy = machine.disk.files
        for restoresCopy in [false, true] {
            cluster.crash(index)
            if restoresCopy { machine.disk.files = copy }
            try cluster.start(machine)
            cluster.skip(milliseconds: 3_000)
        }
        #expect(machine.lines.contains { $0.contains("has its state back") })
        expectEqual(machine.node?.components.replication.transport.connectedPeers.count, 2)
        expectEqual(machine.sharding.links.transport.connectedPeers.count, 3)
    }

    @Test func nodeOfAFormerShardDoesNotJoinTheGroupOfItsSuccessor() throws {
        let console: Console = Console(try .serving(shards: 2, nodes: 3), on: 0)
        let identity: UInt64 = try #require(console.cluster.machines[0].node?.machine.shard?.record.identity)
        expectLines(
            refusals(of: 2, console) { $0.shard = ShardHello(identity: identity ^ 2, generation: 1) },
            "…nodes 1 and 2 have the data of different shards with the number 0…")
    }
}
