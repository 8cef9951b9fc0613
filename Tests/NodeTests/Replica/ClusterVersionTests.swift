import Base
import Consensus
import Database
import Node
import Storage
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// Rolling upgrades: nodes of different releases in one cluster.
@Suite struct ClusterVersionTests {
    /// A release that supports one more cluster version than the current one.
    private static let next = Release(name: "next", semantics: Release.current.semantics + [7])
    private static let version = ClusterVersion(rawValue: ClusterVersion.newest.rawValue + 1)

    private func versions(_ cluster: MiniCluster) -> [ClusterVersion] {
        cluster.machines.compactMap { $0.node?.machine.clusterVersion }
    }

    /// Restarts a node with another release.
    private func install(_ release: Release, on index: Int, of cluster: MiniCluster) throws {
        cluster.crash(index)
        cluster.run(milliseconds: 300)
        cluster.configure = { $0.release = release }
        try cluster.start(cluster.machines[index])
        cluster.run(milliseconds: 1_500)
    }

    @Test func aNewVersionActivatesWhenAllNodesSupportIt() throws {
        let cluster = try MiniCluster(3)
        #expect(cluster.elect() >= 0)
        cluster.run(milliseconds: 1_000)
        expectEqual(versions(cluster), [.newest, .newest, .newest])
        for index in 0..<2 { try install(ClusterVersionTests.next, on: index, of: cluster) }
        // Roll one node back.
        try install(.current, on: 0, of: cluster)
        expectEqual(versions(cluster), [.newest, .newest, .newest])
        try install(ClusterVersionTests.next, on: 0, of: cluster)
        expectEqual(versions(cluster), [.newest, .newest, .newest])
        try install(ClusterVersionTests.next, on: 2, of: cluster)
        expectEqual(versions(cluster), [ClusterVersion](repeating: ClusterVersionTests.version, count: 3))
        #expect(cluster.ask("KV.MEMBER LIST", cluster.machines[0]).contains("next"))
    }

    /// The leader keeps running while the followers are upgraded twice.
    @Test func twoVersionsMayFollowEachOtherUnderOneLeader() throws {
        let later = Release(name: "later", semantics: ClusterVersionTests.next.semantics + [8])
        let last = Release(name: "last", semantics: later.semantics + [9])
        let cluster = try MiniCluster(3) { $0.release = $0.id == NodeID(1) ? last : ClusterVersionTests.next }
        while cluster.elect() != 0 {
            _ = cluster.ask("KV.TRANSFER-LEADER 1", cluster.machines[cluster.elect()], milliseconds: 500)
        }
        cluster.run(milliseconds: 1_000)
        expectEqual(versions(cluster), [ClusterVersion](repeating: ClusterVersionTests.version, count: 3))
        let term = cluster.machines[0].node?.raft.term
        for release in [later, last] { for index in 1...2 { try install(release, on: index, of: cluster) } }
        expectEqual(cluster.machines[0].node?.raft.term, term)
        expectEqual(versions(cluster).map(\.rawValue), [UInt8](repeating: ClusterVersionTests.version.rawValue + 2, count: 3))
    }

    /// Its log contains a cluster version that it doesn't support.
    @Test(arguments: [false, true]) func aNodeDowngradedAfterActivationReportsAnError(withStateFile: Bool) throws {
        let cluster = try MiniCluster(3) { $0.release = ClusterVersionTests.next }
        #expect(cluster.elect() >= 0)
        cluster.run(milliseconds: 1_000)
        expectEqual(versions(cluster), [ClusterVersion](repeating: ClusterVersionTests.version, count: 3))
        let machine = cluster.machines[1]
        if withStateFile { expectEqual(cluster.ask("SAVE", machine, milliseconds: 500), "+OK\r\n") }
        cluster.crash(1)
        cluster.configure = { $0.release = .current }
        try cluster.start(machine)
        cluster.run(milliseconds: 1_500)
        // If it doesn't know yet that the new version is committed, it learns that from its peers.
        #expect(machine.exit == 1 || !withStateFile)
        #expect(machine.lines.contains { $0.contains("start the newer release again") })
        #expect(machine.node?.raft.leader == nil)
        cluster.crash(1)
        cluster.configure = { $0.release = ClusterVersionTests.next }
        try cluster.start(machine)
        cluster.run(milliseconds: 1_500)
        expectEqual(cluster.ask("SET a 1", machine), "+OK\r\n")
    }

    /// The new node was not part of the upgrade and doesn't know the active version yet.
    @Test func anOldReleaseIsRejectedOnceTheVersionIsActive() throws {
        let cluster = try MiniCluster(3)
        #expect(cluster.elect() >= 0)
        cluster.run(milliseconds: 300)
        cluster.crash(2)
        for index in 0..<2 { try install(ClusterVersionTests.next, on: index, of: cluster) }
        expectEqual(versions(cluster), [.newest, .newest])
        let leader = cluster.machines[cluster.elect()]
        expectEqual(cluster.ask("KV.MEMBER REMOVE 3", leader), "+OK\r\n")
        cluster.run(milliseconds: 1_000)
        expectEqual(versions(cluster), [ClusterVersionTests.version, ClusterVersionTests.version])
        expectEqual(cluster.ask("KV.MEMBER ADD 10.0.0.4:7000", leader), ":4\r\n")
        cluster.configure = { $0.release = .current }
        cluster.machines[2].exit = 0
        let fourth = try cluster.join()
        cluster.run(milliseconds: 1_000)
        #expect(fourth.lines.contains { $0.contains("supports cluster versions up to") })
        expectEqual(versions(cluster).prefix(2), [ClusterVersionTests.version, ClusterVersionTests.version])
    }

    @Test func theLastMemberActivatesItsNewestVersion() throws {
        let cluster = try MiniCluster(2) { $0.release = $0.id == NodeID(1) ? ClusterVersionTests.next : .current }
        while cluster.elect() != 0 {
            _ = cluster.ask("KV.TRANSFER-LEADER 1", cluster.machines[cluster.elect()], milliseconds: 500)
        }
        cluster.run(milliseconds: 1_000)
        expectEqual(versions(cluster), [.newest, .newest])
        expectEqual(cluster.ask("KV.MEMBER REMOVE 2", cluster.machines[0], milliseconds: 500), "+OK\r\n")
        cluster.run(milliseconds: 1_000)
        expectEqual(versions(cluster).first, ClusterVersionTests.version)
    }

    @Test func aSingleNodeActivatesItsNewestVersion() throws {
        let cluster = try MiniCluster(1) { $0.release = ClusterVersionTests.next }
        expectEqual(cluster.elect(), 0)
        cluster.run(milliseconds: 100)
        expectEqual(versions(cluster), [ClusterVersionTests.version])
    }

    @Test(arguments: [1, 3] as [UInt32]) func aNewShardGetsTheNewestVersionAtOnce(nodes: UInt32) throws {
        let cluster: MiniCluster = try MiniCluster.serving(shards: 2, nodes: nodes)
        cluster.run(milliseconds: 100)
        #expect(versions(cluster).allSatisfy { $0 == .newest })
    }
}
