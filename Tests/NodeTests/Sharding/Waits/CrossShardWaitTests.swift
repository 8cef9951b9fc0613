import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Three shards of one node each. The keys `b` and `f` belong to shard 0, `c` to shard 1, and `a` and `d` to shard 2.
@Suite struct CrossShardWaitTests {
    private let cluster: MiniCluster
    private let other: ShardedClient

    init() throws {
        cluster = try .serving(shards: 3)
        other = ShardedClient(cluster)
    }

    @Test(arguments: 0..<3) func keysAreTriedInTheOrderGiven(origin: Int) {
        let worker = ShardedClient(cluster, on: origin)
        expectEqual(other("RPUSH a 1 2", "RPUSH b 3"), ":2 :1")
        expectEqual(
            worker("BRPOP c a b 0", "BLPOP c b a 0", "BLMPOP 0 2 c a LEFT COUNT 5", "PING"), "*2 a 2 *2 b 3 *2 a *1 1 +PONG")
        expectEqual(other("ZADD a 1 x 2 y"), ":2")
        expectEqual(worker("BZPOPMAX b a 0", "BZMPOP 0 2 b a MIN"), "*3 a y 2 *2 a *1 *2 x 1")
    }

    @Test(arguments: 0..<3) func pushToAnyShardWakesTheClient(origin: Int) {
        let worker = ShardedClient(cluster, on: origin)
        for key in ["a", "b", "c"] {
            expectEqual(worker("BRPOP a b c 0", "PING"), "")
            expectEqual(other("LPUSH \(key) job"), ":1")
            expectEqual(worker(), "*2 \(key) job +PONG")
        }
    }

    @Test func timeoutGivesNull() {
        expectEqual(other("BLPOP a b 0.2", "PING"), "")
        cluster.skip(milliseconds: 200)
        expectEqual(other(), "*-1 +PONG")
        expectEqual(other("CLIENT REPLY SKIP", "BLPOP a b 0.001", "PING"), "+PONG")
    }

    @Test func malformedCommandsAndWrongTypesGetTheirErrors() {
        expectEqual(other("BLPOP a b -1"), "-ERR timeout is negative")
        expectEqual(other("BLMPOP 0 2 a b UP"), "-ERR syntax error")
        #expect(other("XREADGROUP GROUP g c BLOCK 0 STREAMS a b > >").hasPrefix("-NOGROUP"))
        #expect(other("SET a 1", "BLPOP b a 0").hasPrefix("+OK -WRONGTYPE"))
    }

    @Test func waitersOfOneNodeAreServedInOrder() {
        let workers = (0..<3).map { _ in ShardedClient(cluster, on: 1) }
        for worker in workers { expectEqual(worker("BLPOP a b 0"), "") }
        expectEqual(other("RPUSH a 1"), ":1")
        expectEqual(workers.map { $0() }, ["*2 a 1", "", ""])
        expectEqual(other("RPUSH b 2 3"), ":2")
        expectEqual(Set(workers.map { $0() }), ["", "*2 b 2", "*2 b 3"])
    }

    @Test func clientThatLosesTheRaceKeepsWaiting() {
        let workers = (0..<3).map { ShardedClient(cluster, on: $0) }
        for worker in workers { expectEqual(worker("BLPOP a b 0"), "") }
        for job in 1...3 {
            expectEqual(other("RPUSH a \(job)"), ":1")
            expectEqual(workers.map { $0() }.filter { !$0.isEmpty }, ["*2 a \(job)"])
        }
    }

    @Test func closedClientTakesNothing() {
        let (first, second) = (ShardedClient(cluster, on: 1), ShardedClient(cluster, on: 1))
        #expect(first("BLPOP a b 0") == "" && second("BLPOP a b 0") == "")
        first.close()
        expectEqual(other("RPUSH a 1 2"), ":2")
        #expect(second() == "*2 a 1" && other("LLEN a") == ":1")
    }

    @Test func sleepingClientCountsAsBlocked() {
        let worker = ShardedClient(cluster)
        expectEqual(worker("BLPOP a c 0"), "")
        #expect(other("CLIENT LIST ID \(worker.id.rawValue)").contains(" flags=b "))
        expectEqual(other("CLIENT UNBLOCK \(worker.id.rawValue)", "CLIENT UNBLOCK \(worker.id.rawValue)"), ":1 :0")
        expectEqual(worker("BLPOP a c 0"), "*-1")
        expectEqual(other("CLIENT UNBLOCK \(worker.id.rawValue) ERROR"), ":1")
        #expect(worker("BLPOP a c 0").hasPrefix("-UNBLOCKED"))
        cluster.closeInOrder(worker.id, worker.machine)
        #expect(other("RPUSH a 1") == ":1" && other("LLEN a") == ":1")
    }

    @Test func userNeedsNoOtherPermission() {
        let worker = ShardedClient(cluster, on: 1)
        expectEqual(other("ACL SETUSER worker on nopass ~* +brpop"), "+OK")
        #expect(worker("AUTH worker x") == "+OK" && worker("BRPOP a b 0") == "")
        #expect(other("LPUSH b job") == ":1" && worker() == "*2 b job")
    }

    @Test(arguments: 0..<3) func blockingMoveCrossesShards(origin: Int) {
        let worker = ShardedClient(cluster, on: origin)
        expectEqual(worker("BLMOVE a b LEFT RIGHT 0"), "")
        expectEqual(other("RPUSH a job"), ":1")
        expectEqual(worker("LRANGE b 0 -1", "EXISTS a"), "job *1 job :0")
    }

    @Test func streamReadsGetOnlyNewEntries() {
        let reader = ShardedClient(cluster, on: 1)
        expectEqual(other("XADD a 1-1 f old", "XGROUP CREATE a g $", "XGROUP CREATE b g $ MKSTREAM"), "1-1 +OK +OK")
        expectEqual(reader("XREAD BLOCK 0 STREAMS b a $ $"), "")
        expectEqual(other("XADD a 2-1 f new"), "2-1")
        let entry = "*1 *2 a *1 *2 2-1 *2 f new"
        expectEqual(reader(), entry)
        expectEqual(reader("XREADGROUP GROUP g c BLOCK 0 STREAMS b a > >", "XREADGROUP GROUP g c BLOCK 0 STREAMS b a > >"), entry)
        expectEqual(other("XADD b 3-1 f v"), "3-1")
        expectEqual(reader(), "*1 *2 b *1 *2 3-1 *2 f v")
    }

    @Test(arguments: 0..<3) func waitsFollowAMove(origin: Int) throws {
        let (split, sleeping) = (ShardedClient(cluster, on: origin), ShardedClient(cluster, on: origin))
        #expect(split("BLPOP b f 0") == "" && sleeping("BLPOP a f 0") == "")
        try cluster.moveSlot(of: "f", from: 0, to: 1)
        expectEqual(other("RPUSH f job job"), ":2")
        #expect(split() == "*2 f job" && sleeping() == "*2 f job")
    }

    @Test func waitSurvivesAFailover() throws {
        let cluster = try MiniCluster.serving(shards: 2, nodes: 3)
        let worker = ShardedClient(cluster)
        expectEqual(worker("BRPOP b a 0"), "")
        try cluster.failOver(shard: 1)
        expectEqual(ShardedClient(cluster)("LPUSH a job"), ":1")
        expectEqual(worker(), "*2 a job")
    }

    @Test func waitFailsWhenAShardIsDown() {
        expectEqual(other("BLPOP b a 0"), "")
        cluster.crash(2)
        cluster.skip(milliseconds: 7_000)
        #expect(other().hasPrefix("-CLUSTERDOWN shard 2"))
    }
}
