import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// A node serves only at the previous release's cluster version and at its own.
@Suite struct VersionFloorTests {
    private static let advice = "go through release 0.7.0, or stop all nodes and upgrade them together"

    private func versions(_ cluster: MiniCluster) -> Set<ClusterVersion> {
        Set(cluster.machines.compactMap { $0.node?.machine.clusterVersion })
    }

    /// Three nodes that have just started on the data of an earlier release.
    private func opened(version: UInt8, configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws -> MiniCluster {
        let driver = LogDriver(version: ClusterVersion(rawValue: version), "set old 1")
        driver.machine.resetSessions()
        let id = ClusterID(high: 1, low: 2)
        let files = (1...3).map { MiniCluster.files(driver.machine, node: NodeID($0), of: 3, in: id) }
        let cluster = try MiniCluster(3, clusterID: id, files: files, configure: configure)
        cluster.confirmsLogins = true
        return cluster
    }

    @Test(arguments: [1, 2], [ClusterVersion.floor, .newest])
    func aQuorumFoundsAProtectedCluster(shards: Int, version: ClusterVersion) throws {
        let cluster = try MiniCluster(3, shards: shards) {
            $0.access.protectsNewCluster = true
            $0.release.heldVersion = version == .floor ? .floor : nil
        }
        cluster.run(milliseconds: 100)
        expectEqual(versions(cluster), [.first])
        for shard in 0..<shards { cluster.crash(3 * shard + 2) }
        cluster.skip(milliseconds: 3_000)
        expectEqual(versions(cluster), [version])
        expectEqual(cluster.machines.compactMap { $0.node?.machine.accessParameters.isProtected }.contains(false), false)
    }

    @Test(arguments: [1, 2, 5, 7] as [UInt8]) func oldDataRisesToTheFloorWithAQuorum(version: UInt8) throws {
        let cluster = try opened(version: version)
        cluster.run(milliseconds: 100)
        cluster.crash(2)
        // These arrive before the first election, and no old version has both.
        let clients = [0, 1].map { ShardedClient(cluster, on: $0) }
        for (number, client) in clients.enumerated() {
            cluster.send("GET old\r\nJSON.SET doc $ 1\r\nBF.ADD filter \(number)\r\n", client.id, client.machine)
        }
        cluster.skip(milliseconds: 2_000)
        expectEqual(clients.map { $0() }, ["1 +OK :1", "1 +OK :1"])
        expectEqual(versions(cluster), [.floor])
        expectEqual(cluster.machines[0].node?.machine.accessParameters.isProtected, false)
        try cluster.start(cluster.machines[2])
        cluster.skip(milliseconds: 2_000)
        expectEqual(versions(cluster), [.newest])
    }

    @Test(arguments: [1, 2]) func aReleaseBelowTheFloorIsRefused(shards: Int) throws {
        let cluster = try MiniCluster(shards == 1 ? 2 : 1, shards: shards) {
            if $0.id != NodeID(1) { $0.release.semantics.removeSubrange((Int(ClusterVersion.floor.rawValue) - 1)...) }
        }
        cluster.skip(milliseconds: 3_000)
        for machine in cluster.machines { #expect(machine.lines.contains { $0.contains(Self.advice) }) }
        #expect(!cluster.machines[0].lines.contains { $0.hasPrefix("linked with") })
    }

    /// A node of this release starts with such a hold only if its data is past it.
    @Test(arguments: [6, 7] as [UInt8], [false, true])
    func aPeersHoldBelowTheFloorIsRefusedUnlessItIsLeftOver(hold: UInt8, isPrevious: Bool) throws {
        let cluster = try opened(version: 7) {
            guard $0.id == NodeID(3) else { return }
            $0.release.heldVersion = ClusterVersion(rawValue: hold)
            if isPrevious { $0.release.semantics.removeLast() }
        }
        cluster.run(milliseconds: 100)
        expectEqual(cluster.machines[2].lines.contains { $0.contains(Self.advice) }, hold == 7 && isPrevious)
    }

    @Test func aHoldIsAProblemOnlyBelowTheFloorAndUntilTheDataIsPastIt() {
        var release = Release.current
        let rows: [(hold: ClusterVersion, data: ClusterVersion, isRefused: Bool)] = [
            (.seventh, .first, true), (.seventh, .seventh, true), (.seventh, .floor, false), (.floor, .seventh, false),
        ]
        for row in rows {
            release.heldVersion = row.hold
            expectEqual(release.holdProblem(at: row.data)?.contains(Self.advice), row.isRefused ? true : nil)
        }
    }

    @Test func aShardWhoseLeaderIsBelowTheFloorGetsNoCommands() throws {
        let cluster = try MiniCluster.serving(shards: 2)
        let links = cluster.machines[0].sharding.links
        var status = try #require(links.all[0].status)
        status.role.clusterVersion = .seventh
        links.take(status, from: links.all[0])
        #expect(links[ShardID(1)].leader == nil && links[ShardID(1)].problem?.contains(Self.advice) == true)
    }
}
