import Base
import RESP
import Health
import Testing

import Client

@testable import Administration
@testable import TestSupport

@Suite struct ShardTests {
    private func cluster(shards: Int) throws -> ClusterFile {
        try ClusterFile(.init(shards: shards), clusterID: try #require(ClusterID(text: "0123456789abcdef0123456789abcdef")))
    }

    @Test func onlyAShardedClusterUsesFormat2() throws {
        for (shards, format) in [(1, 1), (3, 2)] {
            let file: ClusterFile = try cluster(shards: shards)
            expectEqual(file.format, format)
            try expectEqual(ClusterFile(JSONValue(Array(file.json.prettyText().utf8))), file)
        }
        try expectEqual(cluster(shards: 2).nodes.map(\.id), [1, 2, 3, 10001, 10002, 10003])
    }

    @Test(arguments: [1, 2]) func removingAnAddedShardRestoresTheFile(shards: Int) throws {
        let original: ClusterFile = try cluster(shards: shards)
        var file: ClusterFile = original
        file.appendShard()
        file.appendNode(client: Address(port: 8001), peer: Address(port: 8101)) { "node-\($0)" }
        expectEqual(file.format, 3)
        try expectEqual(ClusterFile(file.json), file)
        expectEqual(file.nodes.last?.id, shards * 10_000 + 1)
        expectEqual(file.peerOptions(of: file.nodes[0]), original.peerOptions(of: original.nodes[0]))
        expectEqual(file.peerOptions(of: try #require(file.nodes.last)).last, "--new-shard")
        file.removeLastShard()
        expectEqual(file.json.text, original.json.text)
    }

    @Test func format2RejectsInvalidNodes() throws {
        var file: ClusterFile = try cluster(shards: 2)
        file.nodes[5].storedPortOffset = nil
        #expect(throws: Failure.self) { try ClusterFile(file.json) }
        file = try cluster(shards: 2)
        file.nodes[5].id = 20001
        #expect(throws: Failure.self) { try ClusterFile(file.json) }
    }

    @Test func unsupportedFeatureIsRefusedOnlyWithShards() throws {
        try cluster(shards: 1).requireUnsharded(for: "cluster remove", use: "member remove")
        let sharded: ClusterFile = try cluster(shards: 2)
        #expect(throws: Failure.self) { try sharded.requireUnsharded(for: "cluster remove", use: "member remove") }
    }

    @Test func shardComesFromTheOptionOrTheNode() throws {
        func shard(_ number: Int?, _ node: Int?, of shards: Int = 3) throws -> Int? {
            let file: ClusterFile = try cluster(shards: shards)
            return (try? ShardChoice(number: number, node: node).shard(of: file.shardCount))?.rawValue
        }
        try expectEqual([shard(2, nil), shard(nil, 10002), shard(1, 10002), shard(nil, 10002, of: 1)], [2, 1, 1, 0])
        let refused: [Int?] = try [shard(nil, nil), shard(3, nil), shard(0, 10002), shard(nil, 30001), shard(1, nil, of: 1)]
        #expect(refused.allSatisfy { $0 == nil })
    }

    @Test func shardsWithoutALeaderAreNamed() throws {
        let file: ClusterFile = try cluster(shards: 3)
        func leaderless(_ leaders: [Int: Int64]) -> [String] {
            let nodes: [NodeStatus] = file.nodes.map { node in
                var status: NodeStatus = NodeStatus(id: node.id, client: node.client, peer: nil, process: nil, state: .running)
                status.fields = [("report", .bulk(Array("role=follower;leader=\(leaders[node.id] ?? 0)".utf8)))]
                return status
            }
            let findings: [HealthFinding] = ClusterStatus(nodes, shardCount: file.shardCount).assessment.findings
            return findings.filter { $0.kind == .noQuorum }.map(\.detail)
        }
        expectEqual(leaderless([1: 2, 10001: 10001, 20003: 20001]), [])
        expectEqual(leaderless([1: 2, 20003: 20001]), ["shard 1 has no leader"])
        expectEqual(leaderless([1: 2]), ["shard 1 has no leader", "shard 2 has no leader"])
    }
}
