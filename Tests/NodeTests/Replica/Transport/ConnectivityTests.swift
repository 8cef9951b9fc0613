import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Partial partitions: the link between two nodes is broken, and both can reach the third.
@Suite struct ConnectivityTests {
    @Test func leadershipMovesToTheFullyConnectedNode() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        let (cut, middle) = ((leader + 1) % 3, (leader + 2) % 3)
        cluster.severed = [(min(leader, cut), max(leader, cut))]
        cluster.disconnect(leader, cut)
        let client = cluster.connect(cluster.machines[cut])
        cluster.send("INCR a\r\n", client, cluster.machines[cut])
        cluster.run(milliseconds: 4_000)
        expectEqual(cluster.leader, middle)
        expectEqual(cluster.take(client, cluster.machines[cut]), ":1\r\n")
        // Leadership stays there, even after the link is restored.
        let term = cluster.machines[middle].node?.raft.term
        cluster.run(milliseconds: 6_000)
        cluster.severed = []
        cluster.run(milliseconds: 6_000)
        #expect(cluster.leader == middle && cluster.machines[middle].node?.raft.term == term)
    }

    /// No node can reach a crashed node, but they notice the crash at different times.
    @Test func leadershipStaysWhenNoNodeIsBetterConnected() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        let term = cluster.machines[leader].node?.raft.term
        cluster.crash((leader + 1) % 3)
        cluster.run(milliseconds: 8_000)
        #expect(cluster.leader == leader && cluster.machines[leader].node?.raft.term == term)
    }
}
