import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// `--hold-version`, and finalizing an upgrade.
@Suite struct UpgradeHoldTests {
    private static let old = Release(name: "old", semantics: Array(Release.current.semantics.prefix(6)))
    private static let held = holding(6)
    private let finalize = "CONFIG SET cluster-version \(ClusterVersion.newest)"
    private let newest = ClusterVersion.newest.rawValue

    private static func holding(_ version: UInt8, _ release: Release = .current) -> Release {
        var release = release
        release.heldVersion = ClusterVersion(rawValue: version)
        return release
    }

    private func versions(_ cluster: MiniCluster) -> Set<UInt8> {
        Set(cluster.machines.compactMap { $0.node?.machine.clusterVersion.rawValue })
    }

    private func holds(_ cluster: MiniCluster) -> Set<UInt8> {
        Set(cluster.machines.compactMap(\.node).map { $0.components.replication.upgrader.heldVersion?.rawValue ?? 0 })
    }

    private func install(_ release: Release, on indexes: Int..., of cluster: MiniCluster) throws {
        for index in indexes {
            cluster.crash(index)
            cluster.skip(milliseconds: 300)
            cluster.configure = { $0.release = release }
            try cluster.start(cluster.machines[index])
            cluster.skip(milliseconds: 1_500)
        }
    }

    private func started(_ release: Release) throws -> MiniCluster {
        let cluster = try MiniCluster(3) { $0.release = release }
        try #require(cluster.elect() >= 0)
        cluster.skip(milliseconds: 500)
        return cluster
    }

    @Test func aHeldClusterGoesBackAndForwardAndIsFinalized() throws {
        let cluster = try started(Self.old)
        for (release, hold) in [(Self.held, 6), (Self.old, 0), (Self.held, 6)] as [(Release, UInt8)] {
            try install(release, on: 0, 1, 2, of: cluster)
            expectEqual([versions(cluster), holds(cluster)], [[6], [hold]])
            #expect(cluster.call("INCR count").hasPrefix(":"))
        }
        #expect(cluster.call("INFO coracle").contains("cluster_version:6 held_cluster_version:6"))
        expectEqual(cluster.call(finalize, on: cluster.elect()), "+OK")
        cluster.skip(milliseconds: 200)
        expectEqual([versions(cluster), holds(cluster)], [[newest], [0]])
        expectEqual(cluster.call(finalize, "GET count", "COMMANDLOG LEN slow"), "+OK 3 :0")
    }

    @Test func oneNodeHoldsAlsoWhileItIsDown() throws {
        let cluster = try started(Self.held)
        try install(.current, on: 0, 1, of: cluster)
        cluster.crash(2)
        try install(.current, on: 0, of: cluster)
        try install(Self.held, on: 2, of: cluster)
        expectEqual([versions(cluster), holds(cluster)], [[6], [6]])
        try install(.current, on: 2, of: cluster)
        expectEqual([versions(cluster), holds(cluster)], [[newest], [0]])
    }

    @Test func aLeftoverHoldDoesNotHoldTheNextUpgrade() throws {
        let cluster = try started(.current)
        let next = Release(name: "next", semantics: Release.current.semantics + [1])
        try install(Self.holding(6, next), on: 0, 1, 2, of: cluster)
        expectEqual([versions(cluster), holds(cluster)], [[newest + 1], [0]])
        #expect(cluster.machines[0].lines.contains { $0.hasPrefix("--hold-version 6 has no effect") })
    }

    @Test func finalizingNeedsTheLeaderAndEveryMember() throws {
        let cluster = try started(Self.held)
        let leader = cluster.elect()
        let other = (leader + 1) % 3
        #expect(cluster.call(finalize, on: other).hasPrefix("-NOTLEADER"))
        for (number, error) in [("x", "must be a number"), ("5", "can't be lowered"), ("200", "supports cluster versions up to")]
        {
            #expect(cluster.call("CONFIG SET cluster-version \(number)", on: leader).contains(error))
        }
        cluster.crash(other)
        #expect(cluster.call(finalize, on: leader).hasPrefix("-ERR node \(other + 1) is not connected"))
        try install(Self.old, on: other, of: cluster)
        #expect(cluster.call(finalize, on: leader).hasPrefix("-ERR node \(other + 1) runs release old"))
        expectEqual(versions(cluster), [6])
    }

    @Test func newFeaturesNameTheCommandThatEndsTheHold() throws {
        let cluster = try started(Self.held)
        let error = "-" + ErrorText.upgradeHeld(at: .sixth)
        for command in ["HOTKEYS GET", "HOTKEYS", "CLUSTER SLOT-STATS SLOTSRANGE 0 1", "CONFIG SET once-window-seconds 5"] {
            expectEqual(cluster.call(command), error)
        }
        #expect(cluster.call("MULTI", "KV.TOP", "EXEC").hasPrefix("+OK \(error) -EXECABORT"))
        for command in ["NOTHING", "GET", "CLUSTER NOTHING"] { #expect(!cluster.call(command).contains("finalize")) }
    }

    @Test(arguments: [1, 3] as [UInt32]) func otherShardsFollowShardZero(nodes: UInt32) throws {
        let cluster = try MiniCluster.serving(shards: 2, nodes: nodes) { $0.release = Self.held }
        cluster.skip(milliseconds: 500)
        expectEqual([versions(cluster), holds(cluster)], [[6], [6]])
        #expect(cluster.call(finalize, on: Int(nodes)).hasPrefix("-ERR only the leader of shard 0"))
        expectEqual(cluster.call(finalize, on: cluster.elect()), "+OK")
        cluster.skip(milliseconds: 500)
        expectEqual([versions(cluster), holds(cluster)], [[newest], [0]])
    }

    @Test func finalizingIsRefusedWhileAnotherShardHasTheOldRelease() throws {
        let cluster = try MiniCluster.serving(shards: 2) { $0.release = $0.id.shard == .first ? Self.held : Self.old }
        #expect(cluster.call(finalize).hasPrefix("-ERR node 10001 runs release old"))
    }

    /// Shard 1 waits to be added.
    private func withNewShard(first: Release, new: Release) throws -> MiniCluster {
        let cluster = try MiniCluster(1, shards: 2) { options in
            let isNew = options.id.shard != .first
            (options.isNewShard, options.slots) = (isNew, isNew ? SlotMap(shardCount: 1).resized(to: 2) : nil)
            if !isNew { options.otherShards = [] }
            options.release = isNew ? new : first
        }
        cluster.skip(milliseconds: 1_500)
        expectEqual(cluster.call("KV.SHARD ENABLE"), "+OK")
        cluster.skip(milliseconds: 3_000)
        return cluster
    }

    @Test(arguments: [true, false]) func aNewShardGetsTheVersionOfItsCluster(isHeld: Bool) throws {
        let cluster = try withNewShard(first: isHeld ? Self.held : .current, new: isHeld ? .current : Self.held)
        expectEqual(cluster.call("KV.SHARD ADD 1"), "+OK")
        cluster.skip(milliseconds: 2_000)
        expectEqual(versions(cluster), [isHeld ? 6 : newest])
    }

    @Test func aShardThatIsPastTheHoldIsNotAdded() throws {
        let cluster = try withNewShard(first: Self.old, new: .current)
        try install(Self.held, on: 0, of: cluster)
        cluster.skip(milliseconds: 6_000)
        #expect(cluster.call("KV.SHARD ADD 1").hasPrefix("-ERR the cluster is held at version 6, but shard 1 has version"))
    }

    /// The shards store these replies, so they must be those of release 0.5.0.
    @Test func aNewCommandInsideATransactionAcrossShardsIsUnknown() throws {
        let cluster = try MiniCluster.serving(shards: 2) { $0.release = Self.held }
        cluster.skip(milliseconds: 500)
        let reply = cluster.call("MULTI", "SET a 1", "SET b 1", "KV.ONCE id HOTKEYS GET", "EXEC")
        #expect(reply.contains("*3 +OK +OK -ERR unknown command 'HOTKEYS'"), "\(reply)")
    }
}
