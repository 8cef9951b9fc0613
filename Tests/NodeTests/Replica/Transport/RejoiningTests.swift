import Base
import Consensus
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// The precautions of a node that has just started, because its disk may have lost what it had promised.
@Suite struct RejoiningTests {
    @Test func aNewClusterElectsOnlyWhenAllItsNodesHaveConnected() throws {
        let cluster = try MiniCluster(3)
        cluster.crash(2)
        cluster.run(milliseconds: 2000)
        expectEqual(cluster.leader, nil)
        try cluster.start(cluster.machines[2])
        #expect(cluster.elect() >= 0)
    }

    @Test(arguments: [false, true]) func aRestartedNodeAcknowledgesAfterMeetingAllPeersOrAfterASecond(meetsAll: Bool) throws {
        let console = try Console(nodes: 3)
        let (cluster, leader): (MiniCluster, Int) = (console.cluster, Int(console.machine.id.rawValue) - 1)
        let (restarted, other): (Int, Int) = ((leader + 1) % 3, (leader + 2) % 3)
        cluster.run(milliseconds: 100)
        // The other follower stores nothing either way, so a commit needs the restarted one.
        cluster.holds = { machine, _ in machine === cluster.machines[other] }
        if !meetsAll { cluster.crash(other) }
        cluster.crash(restarted)
        console.expect("SET k v =>")
        try cluster.start(cluster.machines[restarted])
        cluster.run(milliseconds: meetsAll ? 100 : 999)
        console.expect(meetsAll ? "=> +OK" : "=>\nwait 1\n=> +OK")
    }

    @Test(arguments: [0, 1]) func peersRememberANodesLogAcrossTheirOwnRestart(distanceFromLeader: Int) throws {
        let cluster = try MiniCluster(3)
        let leader: Int = cluster.elect()
        let victim: MiniCluster.Machine = cluster.machines[(leader + distanceFromLeader) % 3]
        cluster.run(milliseconds: 300)
        let copy: [FileName: [UInt8]] = victim.disk.files
        expectEqual(cluster.ask("SET k v", cluster.machines[leader], milliseconds: 600), "+OK\r\n")
        // A crash of all at once: no node gets to write anything when its links close.
        for index in 0..<3 { cluster.crash(index) }
        victim.disk.files = copy
        for machine in cluster.machines { try cluster.start(machine) }
        cluster.run(milliseconds: 3000) { victim.lines.contains { $0.contains("has its state back") } }
        expectLines(
            victim.lines.filter { $0.contains("lost data") || $0.contains("state back") },
            "node … reports that this node lost data: it had acknowledged entry …", "this node has its state back: …")
        expectEqual(cluster.ask("GET k", victim), "$1\r\nv\r\n")

        cluster.crash(Int(victim.id.rawValue) - 1)
        try cluster.start(victim)
        expectEqual(victim.node?.raft.isResyncing, false, "the end of the resync is on disk")
    }

    @Test func aLostVoteIsTakenFromTheHelloOfItsCandidate() throws {
        let bench = try Bench()
        for (candidate, term): (UInt32, UInt64) in [(1, 5), (3, 6)] {
            var hello = PeerHello(
                clusterID: bench.context.options.clusterID, sender: NodeID(candidate), receiver: NodeID(2),
                incarnation: Incarnation(1), release: .current)
            hello.knownState.votedIn = Term(term)
            _ = bench.components.replication.rejoin.checkForDataLoss(hello)
            expectEqual(bench.replica.raft.vote, NodeID(candidate))
            expectEqual(bench.replica.raft.term, Term(term))
        }
    }
}
