import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// A node uses a feature of the peer protocol only once the cluster has the version that introduced it.
@Suite struct OlderClusterVersionTests {
    private func start(version: Int) throws -> (cluster: MiniCluster, leader: MiniCluster.Machine) {
        let release = Release(name: "old", semantics: Array(Release.current.semantics.prefix(version)))
        let cluster = try MiniCluster(3) { $0.release = release }
        let leader: MiniCluster.Machine = cluster.machines[cluster.elect()]
        cluster.run(milliseconds: 300)
        expectEqual(leader.node?.machine.clusterVersion, release.newest)
        return (cluster, leader)
    }

    @Test(arguments: [2, 3]) func busyKeepalivesAndHealthReportsNeedVersion3(version: Int) throws {
        let (cluster, leader) = try start(version: version)
        var isBusy: Bool = false
        leader.node?.beginBusyKeepalives = { _ in isBusy = true }
        expectEqual(cluster.ask("EVAL return(1) 0", leader), ":1\r\n")
        expectEqual(isBusy, version == 3)
        expectEqual(leader.node?.components.replication.transport.peers[0].health != nil, version == 3)
    }

    @Test(arguments: [3, 4]) func theTimeOfAReadIsAnnouncedOnceFromVersion4(version: Int) throws {
        let (cluster, leader) = try start(version: version)
        let node: Node = try #require(leader.node)
        let client: ConnectionID = cluster.connect(leader)
        func run(_ command: String) -> UInt64 {
            let before: UInt64 = node.components.replication.proposer.lastNumber
            cluster.send(command + "\r\n", client, leader)
            cluster.run(milliseconds: 1)
            return node.components.replication.proposer.lastNumber - before
        }
        expectEqual(["TIME", "INCR n", "INCR n"].map(run), [0, version == 4 ? 2 : 1, 1])
    }

    @Test(arguments: [4, 5]) func leasesNeedVersion5(version: Int) throws {
        let (cluster, leader) = try start(version: version)
        expectLines([cluster.ask("KV.CONSISTENCY LEASE\r\nGET k", leader)], version == 5 ? "+OK…$-1…" : "-ERR …$-1…")
        expectFields(infoFields(cluster.ask("INFO coracle", leader)), "lease_held:\(version == 5 ? 1 : 0)")
    }
}
