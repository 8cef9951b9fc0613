import Base
import Commands
import Storage
import Testing

@testable import Database
@testable import DistributedSnapshot
@testable import Node
@testable import NodeTestSupport
@testable import Restoring
@testable import StorageTestSupport
@testable import TestSupport

/// Snapshots of two shards. The key `b` belongs to shard 0, and the key `a` to shard 1.
@Suite struct ShardSnapshotTests {
    private func start(nodes: UInt32) throws -> MiniCluster {
        let cluster = try MiniCluster.serving(shards: 2, nodes: nodes)
        try #require(cluster.ask("SET a 1", cluster.machines[0]) == "+OK\r\n")
        try #require(cluster.ask("SET b 2", cluster.machines[0]) == "+OK\r\n")
        try #require(cluster.ask("ACL SETUSER first", cluster.machines[0]) == "+OK\r\n")
        return cluster
    }

    private func begin(_ cluster: MiniCluster) {
        cluster.send("KV.SNAPSHOT TAKE TIMEOUT 1000\r\n", cluster.connect(cluster.machines[0]), cluster.machines[0])
        cluster.settle()
    }

    /// Waits for less than the limit of the hold, so a node that waits for a marker in vain fails the test.
    private func finish(_ cluster: MiniCluster) throws -> SnapshotManifest {
        cluster.run(milliseconds: 150)
        return try #require(cluster.machines[0].node?.components.replication.archive.items.last?.manifest)
    }

    private func take(_ cluster: MiniCluster) throws -> SnapshotManifest {
        begin(cluster)
        return try finish(cluster)
    }

    /// Two snapshots, between which shard 0 sends one message to shard 1.
    private func takeAroundAMessage(_ cluster: MiniCluster) throws -> (earlier: SnapshotManifest, later: SnapshotManifest) {
        // Messages are acknowledged after a delay.
        cluster.skip(milliseconds: 200)
        let earlier = try take(cluster)
        try #require(cluster.ask("ACL SETUSER second", cluster.machines[0]) == "+OK\r\n")
        cluster.skip(milliseconds: 200)
        return (earlier, try take(cluster))
    }

    private func restore(_ shard: Int, _ manifest: SnapshotManifest, _ cluster: MiniCluster) throws -> Restoration {
        let parts = try cluster.parts(of: manifest.id).filter { $0.header.nodeID.shard == ShardID(shard) }
        return try Restoration(manifest, parts, shard: ShardID(shard), allowsMissing: true)
    }

    private func problems(_ restorations: [Restoration]) -> [String] {
        var verification = CrossShardVerification()
        for restoration in restorations { verification.add(restoration.machine) }
        return verification.checks.flatMap(\.problems)
    }

    private func start(_ restorations: [Restoration], nodes: Int) throws -> MiniCluster {
        let id = ClusterID(high: 77, low: 78)
        let files = restorations.enumerated().flatMap { shard, restoration in
            restoration.machine.resetMembersOfOtherShards(nodeCount: nodes)
            return (1...nodes).map { MiniCluster.files(restoration, node: ShardID(shard).node($0), of: nodes, in: id) }
        }
        let cluster = try MiniCluster(UInt32(nodes), shards: 2, clusterID: id, files: files)
        cluster.skip(milliseconds: 1_500)
        return cluster
    }

    @Test func moreThan256NodesHaveAnAbridgedManifest() throws {
        let cluster: MiniCluster = try MiniCluster.serving(shards: 2)
        let node: Node = try #require(cluster.machines[0].node)
        let snapshots: SnapshotCoordinator = node.components.snapshots.coordinator
        var request: SnapshotRequest = try #require(snapshots.requestForAllNodes)
        request.unreachable = (2...256).map { NodeID($0) }
        swap(&node.context.effects, &cluster.machines[0].effects)
        _ = try snapshots.begin(request)
        swap(&node.context.effects, &cluster.machines[0].effects)
        let manifest: SnapshotManifest = try finish(cluster)
        #expect(manifest.isAbridged && manifest.missing.count == 255)
        expectEqual(problems([try restore(0, manifest, cluster), try restore(1, manifest, cluster)]), [])
    }

    @Test func restoredShardsFindEachOtherThroughShard0() throws {
        let old = try MiniCluster(1, shards: 3)
        old.run(milliseconds: 1_500)
        let manifest = try take(old)
        let id = ClusterID(high: 77, low: 78)
        let files = try (0..<3).map { shard in
            let restoration = try restore(shard, manifest, old)
            restoration.machine.resetMembersOfOtherShards(nodeCount: 1)
            return MiniCluster.files(restoration, node: ShardID(shard).node(1), of: 1, in: id)
        }
        let new = try MiniCluster(1, shards: 3, clusterID: id, files: files) {
            $0.otherShards.removeAll { $0.id.shard != .first }
        }
        // These nodes dial by id, so only a cut link keeps them from learning the address from each other.
        new.severed = [(1, 2)]
        new.disconnect(1, 2)
        new.run(milliseconds: 4_000)
        let addresses = [0, 2].map { new.machines[$0].node?.components.replication.shardLinks[NodeID(10001)]?.peer.address ?? "" }
        #expect(!addresses[0].isEmpty && addresses[0] == addresses[1])
    }

    @Test(arguments: [1, 3]) func restoredShardsDeliverTheMessageThatWasUnderWay(nodes: Int) throws {
        let old = try start(nodes: 1)
        old.paused = [1]
        _ = old.ask("ACL SETUSER second", old.machines[0])
        begin(old)
        old.paused = []
        let manifest = try finish(old)
        #expect(manifest.outcome == .complete && manifest.isStrict && manifest.shardCount == 2)
        let restorations = [try restore(0, manifest, old), try restore(1, manifest, old)]
        #expect(restorations.map { $0.machine.users.all.count } == [3, 2] && problems(restorations) == [])

        let new = try start(restorations, nodes: nodes)
        expectEqual(new.ask("ACL SETUSER third", new.machines[0]), "+OK\r\n")
        for machine in new.machines {
            expectEqual(new.ask("GET a", machine) + new.ask("GET b", machine), "$1\r\n1\r\n$1\r\n2\r\n")
            #expect(machine.node?.machine.shard?.record.settingsVersion == 3 && machine.node?.machine.users.all.count == 4)
            #expect(!machine.lines.contains { $0.contains("log is missing") })
        }
    }

    @Test func restoredShardKnowsTheNewMembersAndTheOldIdentityOfTheOther() throws {
        let old = try start(nodes: 1)
        let machine = try restore(0, try take(old), old).machine
        machine.resetMembersOfOtherShards(nodeCount: 3)
        let other = try #require(machine.shard?.members(of: ShardID(1)))
        #expect(other.members.map(\.id.rawValue) == [10001, 10002, 10003] && other.index == .zero)
        expectEqual(other.identity, old.machines[1].node?.machine.shard?.record.identity)
    }

    @Test func nothingCommitsUntilAllShardsHaveRecorded() throws {
        let cluster = try start(nodes: 1)
        let first = cluster.machines[0]
        cluster.paused = [1]
        begin(cluster)
        _ = cluster.ask("SET b 3", first)
        let raft = try #require(first.node?.raft)
        #expect(raft.commitIndex < raft.lastIndex)
        cluster.paused = []
        cluster.settle()
        expectEqual(first.node?.raft.commitIndex, raft.lastIndex)
    }

    @Test func commitsResumeAtTheLimitOfTheHold() throws {
        let cluster = try start(nodes: 1)
        cluster.paused = [1]
        begin(cluster)
        expectEqual(cluster.ask("SET b 3", cluster.machines[0], milliseconds: 201), "+OK\r\n")
        cluster.paused = []
        #expect(try !finish(cluster).isStrict)
    }

    @Test func unreachableNodesAreNotAwaitedButEveryShardNeedsAQuorum() throws {
        let cluster = try start(nodes: 3)
        cluster.crash(5)
        let manifest = try take(cluster)
        #expect(manifest.outcome == .partial && manifest.missing == [.init(node: NodeID(10003), reason: .unreachable)])
        let restorations = [try restore(0, manifest, cluster), try restore(1, manifest, cluster)]
        #expect(restorations.map(\.guarantee) == [.everything, .majority] && manifest.isStrict)

        cluster.crash(4)
        let minority = try take(cluster)
        #expect(!minority.isStrict)
        #expect(throws: RestorationError.noQuorum(ShardID(1), parts: 1)) { try restore(1, minority, cluster) }
    }

    /// Its empty log would count towards the quorum.
    @Test func nodeThatMayHaveLostDataRecordsNoPart() throws {
        let cluster = try start(nodes: 3)
        cluster.crash(5)
        cluster.machines[5].disk.files = [:]
        cluster.severed = [(3, 5), (4, 5)]
        try cluster.start(cluster.machines[5])
        cluster.skip(milliseconds: 1_000)
        begin(cluster)
        // The other two nodes of its shard wait for its markers.
        cluster.skip(milliseconds: 700)
        try expectEqual(finish(cluster).missing, [.init(node: NodeID(10003), reason: .recordFailed)])
    }

    @Test func shardsOfDifferentSnapshotsDoNotFit() throws {
        let cluster = try start(nodes: 1)
        let (earlier, later) = try takeAroundAMessage(cluster)
        expectEqual(
            problems([try restore(0, earlier, cluster), try restore(1, later, cluster)]),
            [
                "shard 0 has sent 1 messages to shard 1 and removed 1 of them, but shard 1 has received 2, so message 2 was never sent"
            ])
        expectEqual(
            problems([try restore(0, later, cluster), try restore(1, earlier, cluster)]),
            [
                "shard 0 has sent 2 messages to shard 1 and removed 2 of them, but shard 1 has received 1, so message 2 was lost"
            ])
    }

    /// The outline of one shard is from before a message that the other one knows of.
    @Test(arguments: [0, 1]) func outlineMayLagOnlyInAShardWithoutALeader(lagging: Int) throws {
        let cluster = try start(nodes: 1)
        let (earlier, later) = try takeAroundAMessage(cluster)
        for leaderless in 0..<2 {
            var verification = CrossShardVerification()
            for shard in 0..<2 {
                var parts = try cluster.parts(of: later.id).filter { $0.header.nodeID.shard == ShardID(shard) }
                if shard == leaderless { parts[0].state.role = .follower }
                let plan = try Restoration.Plan(later, parts, shard: ShardID(shard), allowsMissing: false)
                let machine = try restore(shard, shard == lagging ? earlier : later, cluster).machine
                verification.add(StateOutline(StateSurvey(), ShardOutline(machine)), at: machine.appliedIndex, of: plan)
            }
            expectEqual(verification.removeLaggingShards(), leaderless == lagging ? [ShardID(lagging)] : [])
            expectEqual(verification.checks.flatMap(\.problems).isEmpty, leaderless == lagging)
        }
    }

    @Test func shardThatStartedAgainEmptyIsNeitherAskedNorAccepted() throws {
        let cluster = try start(nodes: 1)
        cluster.crash(1)
        cluster.machines[1].disk.files = [:]
        try cluster.start(cluster.machines[1])
        cluster.skip(milliseconds: 1_500)
        try expectEqual(take(cluster).missing, [.init(node: NodeID(10001), reason: .unreachable)])
        var verification = CrossShardVerification()
        for machine in cluster.machines { verification.add(try #require(machine.node).machine) }
        expectEqual(verification.checks.flatMap(\.problems).first?.contains("it had lost its data and started again empty"), true)
    }

    @Test func onlyShard0StartsSnapshots() throws {
        let cluster = try start(nodes: 1)
        #expect(cluster.ask("KV.SNAPSHOT TAKE", cluster.machines[1]).hasPrefix("-ERR only a node of shard 0 can start"))
    }
}
