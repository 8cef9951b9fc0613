import Base
import Testing

@testable import Commands
@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// `--hold-version`, and finalizing an upgrade.
@Suite struct UpgradeHoldTests {
    private static let old = Release(name: "old", semantics: Array(Release.current.semantics.prefix(8)))
    private static let held = holding(8)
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
        for (release, hold) in [(Self.held, 8), (Self.old, 0), (Self.held, 8)] as [(Release, UInt8)] {
            try install(release, on: 0, 1, 2, of: cluster)
            expectEqual([versions(cluster), holds(cluster)], [[8], [hold]])
            #expect(cluster.call("INCR count").hasPrefix(":"))
        }
        #expect(cluster.call("INFO coracle").contains("cluster_version:8 held_cluster_version:8"))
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
        expectEqual([versions(cluster), holds(cluster)], [[8], [8]])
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
        expectEqual(versions(cluster), [8])
    }

    @Test func newFeaturesNameTheCommandThatEndsTheHold() throws {
        let later = CommandDefinition(
            "later", "key:k", arity: 2, [.write, .fast], [.string], keys: [.key(1, [.readWrite, .access, .delete])],
            group: .string,
            since: "6.2.0", complexity: "O(1)", summary: "A command of the newest version.", version: .newest,
            body: .write({ $0.reply.ok() }, reply: .storedData, work: .argumentsAndReply))
        let commands = CommandTable(families: CommandTable.families + [[later]])
        let cluster = try MiniCluster(1) {
            $0 = NodeOptions(id: $0.id, clusterID: $0.clusterID, members: $0.members, commands: commands, release: Self.held)
        }
        _ = cluster.elect()
        cluster.skip(milliseconds: 500)
        let error = "-" + ErrorText.upgradeHeld(at: .floor)
        expectEqual(cluster.call("LATER a"), error)
        #expect(cluster.call("MULTI", "LATER a", "EXEC").hasPrefix("+OK \(error) -EXECABORT"))
        for command in ["NOTHING", "GET", "CLUSTER NOTHING"] { #expect(!cluster.call(command).contains("finalize")) }
    }

    @Test(arguments: [1, 3] as [UInt32]) func otherShardsFollowShardZero(nodes: UInt32) throws {
        let cluster = try MiniCluster.serving(shards: 2, nodes: nodes) { $0.release = Self.held }
        cluster.skip(milliseconds: 500)
        expectEqual([versions(cluster), holds(cluster)], [[8], [8]])
        #expect(cluster.call(finalize, on: Int(nodes)).hasPrefix("-ERR only the leader of shard 0"))
        expectEqual(cluster.call(finalize, on: cluster.elect()), "+OK")
        cluster.skip(milliseconds: 500)
        expectEqual([versions(cluster), holds(cluster)], [[newest], [0]])
    }

    @Test func finalizingIsRefusedWhileAnotherShardHasTheOldRelease() throws {
        let cluster = try MiniCluster.serving(shards: 2) { $0.release = $0.id.shard == .first ? Self.held : Self.old }
        #expect(cluster.call(finalize).hasPrefix("-ERR node 10001 runs release old"))
    }

    @Test(arguments: [0, 1]) func aTransactionHasTheFormatsOfItsOldestShard(old: Int) throws {
        let cluster = try MiniCluster.serving(shards: 2) { if $0.id.shard.rawValue == old { $0.release = Self.old } }
        cluster.skip(milliseconds: 1_500)
        expectEqual(versions(cluster), [8, newest])
        let large = String(repeating: "x", count: 200)
        expectEqual(cluster.call("CONFIG SET cross-shard-max-bytes 128", "RPUSH a \(large)"), "+OK :1")
        // The origin must recognize the refusal of the element, and send the command again.
        expectEqual([cluster.call("LMOVE a b LEFT LEFT", on: 0), cluster.call("LMOVE b a LEFT LEFT", on: 1)], [large, large])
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
        expectEqual(versions(cluster), [isHeld ? 8 : newest])
    }

    @Test func aShardThatIsPastTheHoldIsNotAdded() throws {
        let cluster = try withNewShard(first: Self.old, new: .current)
        try install(Self.held, on: 0, of: cluster)
        cluster.skip(milliseconds: 6_000)
        #expect(cluster.call("KV.SHARD ADD 1").hasPrefix("-ERR the cluster is held at version 8, but shard 1 has version"))
    }
}
