import Base
import Storage
import Testing

@testable import Database
@testable import DistributedSnapshot
@testable import Node
@testable import NodeTestSupport
@testable import Restoring
@testable import StorageTestSupport
@testable import TestSupport

/// 43 shards of six nodes, which is two nodes more than a manifest lists the channels of.
@Suite struct LargeClusterSnapshotTests {
    private let shardCount: Int = 43

    @Test(.long) func snapshotOf258NodesIsCompleteAndRestores() throws {
        let old: MiniCluster = try MiniCluster.serving(shards: shardCount, nodes: 6)
        let keys: [String] = (0..<400).map { "key\($0)" }
        let writes: String = keys.map { "SET \($0) \($0)" }.joined(separator: "\r\n")
        expectEqual(old.ask(writes, old.machines[0], milliseconds: 100), String(repeating: "+OK\r\n", count: keys.count))

        let reply: String = old.ask("KV.SNAPSHOT TAKE", old.machines[0], milliseconds: 150)
        try #require(reply.hasPrefix("$"), "\(reply)")
        let id: SnapshotID = try #require(old.machines[0].node?.components.replication.archive.items.last?.id)
        let file: [UInt8] = try #require(old.machines[0].disk.files[SnapshotFile.manifest(id).name])
        let manifest: SnapshotManifest = try file.withView { try SnapshotManifestFile.read($0, file: "manifest").manifest }
        let verdict: String = "\(manifest.outcome) \(manifest.isStrict) \(manifest.isAbridged) \(manifest.parts.count)"
        expectEqual(verdict, "complete true true 258")

        let parts: [SnapshotPartFile] = try old.parts(of: id)
        var audit: ChannelAudit = ChannelAudit()
        for file in parts { audit.add(file.part.nodeIncarnation, file.part.summary) }
        #expect(audit.contradictions.isEmpty && audit.channelCount >= 258 * 257)

        let newID: ClusterID = ClusterID(high: 77, low: 78)
        var across: CrossShardVerification = CrossShardVerification()
        var files: [[FileName: [UInt8]]] = []
        for shard in manifest.shards {
            let own: [SnapshotPartFile] = parts.filter { $0.header.nodeID.shard == shard }
            let restoration: Restoration = try Restoration(manifest, own, shard: shard, allowsMissing: false)
            across.add(restoration.machine)
            restoration.machine.resetMembersOfOtherShards(nodeCount: 1)
            files.append(MiniCluster.files(restoration, node: shard.node(1), of: 1, in: newID))
        }
        expectEqual(across.checks.flatMap(\.problems), [])

        let new: MiniCluster = try MiniCluster(1, shards: shardCount, clusterID: newID, files: files)
        new.skip(milliseconds: 2_000)
        let reads: String = keys.map { "GET \($0)" }.joined(separator: "\r\n")
        expectEqual(new.ask(reads, new.machines[1], milliseconds: 100), keys.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined())
    }
}
