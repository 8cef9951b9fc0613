import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Two shards of three nodes, with links between them that stay broken. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct BrokenShardLinkTests {
    private let cluster: MiniCluster
    /// The machines of each shard, its first leader first.
    private let shards: [[Int]]

    init() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3)
        cluster.skip(milliseconds: 1_000)
        let leaders: [Int] = [try #require(cluster.indexOfLeader(in: 0)), try #require(cluster.indexOfLeader(in: 1))]
        shards = leaders.map { leader in (0..<3).map { leader / 3 * 3 + (leader + $0) % 3 } }
        self.cluster = cluster
    }

    private var terms: [UInt64] { cluster.machines.map { $0.node?.raft.term.rawValue ?? 0 } }

    /// Each pair is a place in shard 0 and one in shard 1.
    private func cut(_ pairs: (Int, Int)...) {
        cluster.severed = pairs.map { (shards[0][$0.0], shards[1][$0.1]) }
        for (one, other) in cluster.severed { cluster.disconnect(one, other) }
    }

    private func expectNoFurtherElection() {
        let before: [UInt64] = terms
        cluster.skip(milliseconds: 8_000)
        cluster.severed = []
        cluster.skip(milliseconds: 5_000)
        expectEqual(terms, before)
    }

    @Test(arguments: [(0, 0), (0, 1), (1, 0)]) func everyNodeServesAllShardsAgain(first: Int, second: Int) {
        cut((first, second))
        cluster.skip(milliseconds: 6_000)
        for index in 0..<6 { expectEqual(cluster.call("MSET b 1 a 1", on: index), "+OK", "machine \(index)") }
        expectNoFurtherElection()
    }

    @Test func higherShardGivesWayIfAllNodesHaveAsManyLinks() {
        cut((0, 0), (1, 1), (2, 2))
        cluster.skip(milliseconds: 6_000)
        expectEqual(cluster.indexOfLeader(in: 0), shards[0][0])
        expectEqual(cluster.call("MSET b 1 a 1", on: shards[0][0]), "+OK")
        expectNoFurtherElection()
    }

    @Test func leadersStayIfOnlyFollowersAreCutOrANodeIsSilent() {
        let before: [UInt64] = terms
        cut((1, 1))
        cluster.silent = [shards[1][2]]
        cluster.skip(milliseconds: 12_000)
        for index in [shards[0][0], shards[1][0]] { expectEqual(terms[index], before[index]) }
    }

    @Test func infoNamesTheShardAndTheReason() {
        #expect(cluster.call("INFO sharding", on: shards[1][0]).contains("shards_unreachable:0"))
        cut((0, 0))
        cluster.skip(milliseconds: 1_000)
        let (info, id): (String, NodeID) = (cluster.call("INFO sharding", on: shards[1][0]), cluster.machines[shards[0][0]].id)
        #expect(info.contains("shards_unreachable:1") && info.contains("shard_unreachable0:ms="))
        #expect(info.contains(",linked=2,reason=no link to node \(id) at ") && info.contains(": refused"))
    }
}
