import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Three shards of one node each. The keys `b` and `f` belong to shard 0, `c` to shard 1, and `a` and `d` to shard 2.
@Suite struct ShardedTrackingTests {
    private static let flush = ">2 invalidate _"

    private let cluster: MiniCluster
    private let writer: ShardedClient

    init() throws {
        cluster = try .serving(shards: 3)
        writer = ShardedClient(cluster)
    }

    private func tracking(_ options: String = "", on index: Int = 0, in other: MiniCluster? = nil) -> ShardedClient {
        let client = ShardedClient(other ?? cluster, on: index)
        client("HELLO 3")
        #expect(client("CLIENT TRACKING on \(options)").hasPrefix("+OK"))
        return client
    }

    private func invalidation(_ key: String) -> String { ">2 invalidate *1 \(key)" }

    @Test(arguments: 0..<3) func keyOfAnyShardIsInvalidatedOnce(origin: Int) {
        let client = tracking(on: origin)
        for key in ["a", "b", "c"] {
            expectEqual(client("GET \(key)"), "_")
            #expect(writer("INCR \(key)") == ":1" && client() == invalidation(key))
            #expect(writer("INCR \(key)") == ":2" && client() == "")
        }
    }

    @Test(arguments: [["MGET b a"], ["MULTI", "GET a", "EXEC"], ["EVAL \"return redis.call('GET',KEYS[1])\" 1 a"]])
    func otherReadsAreTracked(commands: [String]) {
        let client = tracking()
        for command in commands { #expect(!client(command).contains("invalidate")) }
        #expect(writer("SET a 1") == "+OK" && client() == invalidation("a"))
    }

    @Test func transactionAcrossShardsIsNotCached() {
        expectEqual(tracking()("SINTER a b"), "~0 >2 invalidate *2 a b")
    }

    @Test func invalidationThatOvertakesAReplyIsRepeated() {
        let client = tracking()
        expectEqual(client("GET a"), "_")
        cluster.paused = [1]
        expectEqual(client("MGET a c"), "")
        #expect(writer("SET a 1") == "+OK" && client() == invalidation("a"))
        cluster.paused = []
        expectEqual(client(), "*2 1 _ " + invalidation("a"))
    }

    @Test func optInTracksOnlyTheChosenRead() {
        let client = tracking("OPTIN")
        expectEqual(client("GET d", "CLIENT CACHING yes", "GET a", "GET c"), "_ +OK _ _")
        #expect(writer("SET d 1", "SET c 1", "SET a 1") == "+OK +OK +OK" && client() == invalidation("a"))
    }

    @Test(arguments: 0..<3) func broadcastCoversAllShards(origin: Int) {
        let client = tracking("BCAST PREFIX p:", on: origin)
        for key in ["p:{a}", "p:{b}", "p:{c}", "p:{a}"] {
            #expect(writer("SET \(key) 1", "SET q\(key) 1") == "+OK +OK" && client() == invalidation(key))
        }
    }

    @Test func redirectReachesASubscriber() {
        let (client, subscriber) = (ShardedClient(cluster, on: 1), ShardedClient(cluster, on: 1))
        #expect(subscriber("SUBSCRIBE __redis__:invalidate").hasSuffix(":1"))
        expectEqual(client("CLIENT TRACKING on REDIRECT \(subscriber.id.rawValue)", "GET a"), "+OK $-1")
        #expect(writer("SET a 1") == "+OK" && subscriber() == "*3 message __redis__:invalidate *1 a")
    }

    @Test func flushOfAnotherShardInvalidatesEverything() {
        let client = tracking()
        expectEqual(client("GET a"), "_")
        expectEqual(ShardedClient(cluster, on: 2, to: .cluster)("FLUSHALL"), "+OK")
        #expect(client().hasPrefix(Self.flush))
    }

    @Test(arguments: 0..<3) func trackingFollowsAMove(origin: Int) throws {
        let client = tracking(on: origin)
        expectEqual(client("GET f"), "_")
        try cluster.moveSlot(of: "f", from: 0, to: 1)
        #expect(client().hasPrefix(Self.flush))
        expectEqual(client("GET f"), "_")
        #expect(writer("SET f 1") == "+OK" && client() == invalidation("f"))
    }

    @Test(arguments: ["", "BCAST"]) func failoverInvalidatesEverything(options: String) throws {
        let cluster = try MiniCluster.serving(shards: 2, nodes: 3)
        let client = tracking(options, in: cluster)
        expectEqual(client("GET a"), "_")
        try cluster.failOver(shard: 1)
        #expect(client().hasPrefix(Self.flush))
        expectEqual(client("GET a"), "_")
        #expect(ShardedClient(cluster)("SET a 1") == "+OK" && client() == invalidation("a"))
    }

    @Test func trackingSurvivesTheStartOfSharding() throws {
        let cluster = try MiniCluster(1)
        _ = cluster.elect()
        let (client, writer) = (tracking(in: cluster), ShardedClient(cluster))
        expectEqual(writer("KV.SHARD ENABLE"), "+OK")
        client()
        expectEqual(client("GET a"), "_")
        #expect(writer("SET a 1") == "+OK" && client() == invalidation("a"))
    }
}
