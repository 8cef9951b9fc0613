import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The copies of shard 0's subscriber counts in shard 1.
@Suite struct SubscriberCountTests {
    private let shard: ShardDriver = ThreeShards.upgraded()[1]
    private let guest: NodeID = NodeID(1)

    private func store(_ counts: (TopicKind, String, Int)..., from node: NodeID? = nil, in other: ShardDriver? = nil) {
        let words: [[UInt8]] = counts.map { SubscriberCount(.init(kind: $0, bytes: Array($1.utf8)), $2).encoded }
        (other ?? shard).send(.internalCommand, [[InternalCommand.subscriberCounts.rawValue]] + words, from: node, connection: 0)
    }

    @Test func publishAddsTheCountsOfAllNodes() throws {
        store((.channel, "news", 2), (.pattern, "n*", 1), (.pattern, "x*", 7), (.shard, "news", 9))
        store((.channel, "news", 5), from: guest)
        store((.channel, "news", 3), from: guest)
        try shard.reload()
        expectEqual(shard.run("publish news m"), ":6")
        expectEqual(shard.run("pubsub numsub news"), "*2|$4|news|:5")
        store((.channel, "news", 0))
        expectEqual(shard.run("publish news m"), ":4")
    }

    @Test func countsOfAnAbsentOrRestartedNodeDoNotCount() {
        store((.channel, "news", 3), from: guest)
        shard.tell(.nodeAbsent, 1, shard.machine.lastApplied(of: guest)?.incarnation.rawValue ?? 0, 1, 0)
        expectEqual(shard.run("publish news m"), ":0")
        shard.tell(.nodeReturned, from: guest)
        expectEqual(shard.run("publish news m"), ":3")
        shard.tell(.incarnationEnds, from: guest)
        #expect(shard.run("publish news m") == ":0" && !shard.machine.hasSubscribers(guest))
    }

    @Test func earlierVersionStoresNothing() {
        let old: ShardDriver = ShardDriver(1)
        store((.channel, "news", 3), in: old)
        expectEqual(old.run("publish news m"), ":0")
    }

    @Test func upgradeReportsTheSubscriptionsOfGuests() {
        let (first, node): (ShardDriver, NodeID) = (ShardDriver(0), ShardID(1).node(1))
        func events() -> Int { first.records(of: node).count { $0.hasPrefix("subscriptionEvent") } }
        first.run("subscribe x y", from: node)
        expectEqual(events(), 0)
        first.tell(.clusterVersion, UInt64(ClusterVersion.pubSubInAllShards.rawValue))
        expectEqual(events(), 2)
    }

    @Test func corruptCountsAreRejectedOrHarmless() throws {
        var random: RandomGenerator = RandomGenerator(seed: 1)
        for _ in 0..<60 {
            let other: ShardDriver = ThreeShards.upgraded()[1]
            store((.channel, "news", 3), (.pattern, "n*", 1), in: other)
            try #require(other.corruptSystemKey(.subscriberCount, &random))
            guard try other.reloadIfAccepted() else { continue }
            store((.channel, "news", 1), in: other)
            #expect(other.run("publish news m").hasPrefix(":"))
        }
    }
}
