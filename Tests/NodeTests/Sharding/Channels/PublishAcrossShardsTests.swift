import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// PUBLISH in scripts and transactions. Each shard has one node. The key `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
@Suite struct PublishAcrossShardsTests {
    private let cluster: MiniCluster

    init() throws { cluster = try .serving(shards: 3) }

    private func publish(_ message: String, keys: String...) -> String {
        "EVAL \"return redis.call('publish', 'news', '\(message)')\" \(keys.count) \(keys.joined(separator: " "))"
    }

    private var counts: String {
        let client: ShardedClient = ShardedClient(cluster)
        return [["b"], ["c"], ["a"], ["a", "c"]].map { keys in
            client("EVAL \"return redis.call('publish', 'news', 0)\" \(keys.count) \(keys.joined(separator: " "))")
        }.joined(separator: " ")
    }

    private func sever(_ first: Int, _ second: Int) {
        cluster.severed = [(first, second)]
        cluster.disconnect(first, second)
    }

    /// The second message must have waited for the first.
    private func expectBothMessagesAfterHealing(at subscriber: ShardedClient) {
        expectEqual(subscriber(), "")
        cluster.severed = []
        cluster.skip(milliseconds: 3_000)
        expectEqual(subscriber(), "*3 message news 1 *3 message news 2")
    }

    @Test(arguments: [0, 1]) func everyShardCountsTheSubscribers(node: Int) {
        let (one, two): (ShardedClient, ShardedClient) = (ShardedClient(cluster, on: node), ShardedClient(cluster, on: 2))
        one("SUBSCRIBE news", "PSUBSCRIBE n* x*")
        two("HELLO 3", "MULTI", "SUBSCRIBE news", "EXEC")
        expectEqual(counts, ":3 :3 :3 :3")
        expectEqual(cluster.call("EVAL \"return redis.call('pubsub', 'numsub', 'news')[2]\" 1 c"), ":2")
        #expect(cluster.call("INFO stats", on: 2).contains("pubsub_channels:1 pubsub_patterns:2 "))
        one("PUNSUBSCRIBE")
        two("RESET")
        expectEqual(counts, ":1 :1 :1 :1")
        one.close()
        cluster.run(milliseconds: 20)
        expectEqual(counts, ":0 :0 :0 :0")
    }

    @Test func confirmationWaitsForASlowShard() {
        let subscriber: ShardedClient = ShardedClient(cluster, on: 1)
        cluster.paused = [2]
        expectEqual(subscriber("SUBSCRIBE news"), "")
        cluster.paused = []
        expectEqual(subscriber(), "*3 subscribe news :1")
    }

    @Test func deadShardDelaysOnlyTheFirstSubscriptionsAndGetsTheCountsLater() throws {
        let subscriber: ShardedClient = ShardedClient(cluster, on: 1)
        cluster.crash(2)
        subscriber("SUBSCRIBE news")
        cluster.skip(milliseconds: 2_000)
        expectEqual(subscriber(), "*3 subscribe news :1")
        expectEqual(subscriber("PSUBSCRIBE n*"), "*3 psubscribe n* :2")
        try cluster.start(cluster.machines[2])
        cluster.skip(milliseconds: 3_000)
        expectEqual(counts, ":2 :2 :2 :2")
    }

    @Test func subscribersOfACrashedNodeStopCounting() {
        ShardedClient(cluster, on: 1)("SUBSCRIBE news")
        expectEqual(cluster.call(publish("m", keys: "a")), ":1")
        cluster.crash(1)
        cluster.skip(milliseconds: 500)
        expectEqual(cluster.call(publish("m", keys: "a")), ":0")
    }

    @Test(arguments: [0, 1, 2]) func nextMessageWaitsUntilShard0HasTheLastOne(node: Int) {
        let (subscriber, client): (ShardedClient, ShardedClient) = (ShardedClient(cluster), ShardedClient(cluster, on: node))
        subscriber("SUBSCRIBE news")
        let commands: [String] = [
            publish("1", keys: "c"), "PUBLISH news 2", "MULTI", "INCR a", "PUBLISH news 3", "EXEC", publish("4", keys: "c"),
            publish("5", keys: "a", "c"), "PUBLISH news 6",
        ]
        cluster.send(commands.map { $0 + "\r\n" }.joined(), client.id, client.machine)
        cluster.run(milliseconds: 50)
        expectEqual(subscriber(), (1...6).map { "*3 message news \($0)" }.joined(separator: " "))
    }

    @Test func messageThatCannotReachShard0HoldsUpOnlyOtherMessagesAndOnlyForAWhile() {
        let (subscriber, client): (ShardedClient, ShardedClient) = (ShardedClient(cluster), ShardedClient(cluster, on: 2))
        subscriber("SUBSCRIBE news")
        sever(0, 1)
        expectEqual(client(publish("1", keys: "c"), "INCR a", publish("2", keys: "c"), "PUBLISH news 3"), ":1 :1 :1")
        expectEqual(subscriber(), "")
        cluster.skip(milliseconds: 5_000)
        expectEqual(client(), ":1")
    }

    @Test(arguments: [1, 2]) func perSlotRunWaitsForTheMessagesOfTheLastRun(node: Int) {
        cluster.skip(milliseconds: 1_500)
        let (subscriber, client): (ShardedClient, ShardedClient) = (ShardedClient(cluster), ShardedClient(cluster, on: node))
        subscriber("SUBSCRIBE news")
        client("KV.PIPELINE PER-SLOT")
        client.machine.node?.components.clients.table[client.id]?.runs.isExpected = true
        sever(0, 1)
        expectEqual(client(publish("1", keys: "c"), "INCR a"), ":1 :1")
        expectEqual(client("INCR c", publish("2", keys: "a")), "")
        expectBothMessagesAfterHealing(at: subscriber)
        expectEqual(client(), ":1 :1")
        #expect(client.machine.node?.context.statistics.pipelineRuns == 2)
    }

    @Test func scriptThatStartsAgainInAnotherShardWaitsToo() {
        let (subscriber, client): (ShardedClient, ShardedClient) = (ShardedClient(cluster), ShardedClient(cluster, on: 1))
        subscriber("SUBSCRIBE news")
        sever(0, 1)
        expectEqual(client(publish("1", keys: "c")), ":1")
        expectEqual(client(#"EVAL "redis.call('incr', 'a') return redis.call('publish', 'news', 2)" 0"#), "")
        expectBothMessagesAfterHealing(at: subscriber)
    }

    @Test func nextMessageWaitsForAScriptOutsideTheHomeOfItsTransaction() {
        let (subscriber, client): (ShardedClient, ShardedClient) = (ShardedClient(cluster), ShardedClient(cluster))
        subscriber("SUBSCRIBE news")
        cluster.paused = [1]
        expectEqual(client("MULTI", "INCR c", publish("1", keys: "a"), "EXEC", "PUBLISH news 2"), "+OK +QUEUED +QUEUED")
        sever(0, 2)
        cluster.paused = []
        expectEqual(client(), "*2 :1 :1")
        expectBothMessagesAfterHealing(at: subscriber)
    }
}
