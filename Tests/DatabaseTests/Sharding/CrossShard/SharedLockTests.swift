import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Shard 0 has the keys `b` and `f`, shard 1 has `c`, and shard 2 has `a` and `d`. A transaction locks its home as soon as it starts.
@Suite struct SharedLockTests {
    private let cluster: ThreeShards = .withOptions(reloads: true)

    private func deliver(_ pairs: (from: Int, to: Int)...) { for pair in pairs { cluster.deliver(from: pair.from, to: pair.to) } }

    /// Whether a read outside the log would have to wait.
    private func waits(_ read: String, in shard: Int = 0) -> Bool? {
        cluster[shard].driver.resolve(LogDriver.words(read)) { cluster[shard].machine.isLocked($0, $1) }
    }

    @Test func readsPassTheLocksOfAnotherRead() {
        cluster.run("set b 1")
        cluster.start("mget b a")
        expectEqual([waits("get b"), waits("mget f b")], [false, false])
        expectEqual([cluster.run("get b"), cluster.run("exists f b")], ["$1|1", ":1"])
        let block: [[UInt8]] = LogDriver.transaction(["strlen b"], watches: false, once: "")
        expectEqual(cluster[0].send(.transaction, block, from: nil, connection: 1), "*1|:1")
        cluster.start("exists b c")
        deliver((0, 1), (1, 0), (0, 1), (1, 0))
        expectEqual(cluster.takeReplies(), [":0|:1"])
        expectEqual(cluster.settle(), [":0|*2|$1|1|$-1"])
        #expect(cluster.isIdle)
    }

    @Test func writeWaitsForAllReadersAndLaterLocksWaitForIt() {
        cluster.start("mget b a")
        cluster.start("mget b c")
        expectEqual([cluster.run("set b 2"), cluster.run("get b", connection: 2)], ["", "$-1"])
        cluster.start("exists b d")
        deliver((0, 2), (2, 0), (0, 2), (2, 0))
        expectEqual(cluster.takeReplies(), [":0|*2|$-1|$-1"])
        expectEqual(cluster.settle(), ["+OK", ":0|*2|$-1|$-1", ":0|:1"])
        #expect(cluster.isIdle)
    }

    @Test func readersThatWaitedForAWriteLockTogether() {
        cluster.start("mset b 1 a 1")
        for _ in 0..<3 { cluster.start("exists b c") }
        deliver((0, 2), (2, 0))
        expectEqual(cluster[0].state.transactions.locks.holderCount, 3)
        expectEqual(cluster.settle().sorted(), [":0|+OK", ":0|:1", ":0|:1", ":0|:1"])
    }

    @Test func transactionSharesTheKeysThatItOnlyReads() {
        cluster.startMulti("get b", "get f", "incr f", "incr a")
        expectEqual([waits("get b"), waits("get f")], [false, true])
    }

    /// Otherwise a client could see the key expire and then write `a`, and the holder would return both the old key and the new `a`.
    @Test(arguments: ["pexpire b 100", "hpexpire b 100 fields 1 x"]) func noReadSeesAnExpiryBeforeTheHolderHasFinished(
        ttl: String
    ) {
        for command in ["hset b x 1", ttl] { cluster.run(command) }
        cluster.startMulti("hlen b", "exists a")
        expectEqual(waits("hlen b"), false)
        cluster.advance(milliseconds: 100, in: [0])
        expectEqual(waits("hlen b"), true)
        expectEqual(cluster.run("hlen b"), "")
        cluster.startMulti("hlen b", "exists c")
        #expect(!cluster.deliver(from: 0, to: 1))
        expectEqual(cluster.settle().sorted(), [":0", ":0|*2|:0|:0", ":0|*2|:1|:0"])
    }

    @Test func keyThatHasExpiredAlreadyIsShared() {
        cluster[0].run("debug set-active-expire 0")
        cluster.run("set b 1 px 5")
        cluster.advance(milliseconds: 10)
        cluster.start("mget b a")
        expectEqual(waits("get b"), false)
    }

    @Test(arguments: [
        ("sunion b a", false), ("xread streams b a 0 0", false), ("sunionstore f b a", true), ("eval_ro return 2 b a", false),
        ("eval return 2 b a", true),
    ])
    func gatheredKeysAreSharedIfNoneCanChange(command: String, isExclusive: Bool) {
        cluster.start(command)
        deliver((0, 2))
        expectEqual([waits("type b"), waits("type a", in: 2)], [isExclusive, isExclusive])
        cluster.settle()
        #expect(cluster.isIdle)
    }

    /// The script may fetch any key with the tag, and its home would remove one that has expired by its own clock.
    @Test func readOnlyScriptAcrossShardsLocksAShardWithTTLsExclusively() {
        for command in ["set {a}x 1 ex 100", "set {b}x 2"] { cluster.run(command) }
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, allowsFragments: true)
        cluster.start("eval_ro return(redis.call('mget','{a}x','{b}x')) 2 b a")
        deliver((0, 2))
        expectEqual([waits("get {b}x"), waits("get {a}x", in: 2)], [false, true])
        expectEqual(cluster.run("set {b}x 3"), "")
        expectEqual(cluster.settle(), ["+OK|:0|*2|$1|1|$1|2"])
        #expect(cluster.isIdle)
    }

    @Test(arguments: ["eval_ro return(redis.call('exists','{b}x')) 1 b", "sort_ro b by {b}*"])
    func readOfUnnamedKeysIsSharedUntilTheShardsFirstExpiry(command: String) {
        cluster.run("set {b}x 1 px 100")
        cluster.startMulti(command, "exists a")
        expectEqual(waits("get {b}x"), false)
        cluster.advance(milliseconds: 100, in: [0])
        expectEqual(waits("get {b}x"), true)
        cluster.settle()
        #expect(cluster.isIdle)
    }

    @Test func scriptWithTheFlagNoWritesSharesItsLocks() {
        let source: String = "#!lua flags=no-writes\nreturn 1"
        let words: [[UInt8]] = ["eval", source, "1", "b"].map { Array($0.utf8) }
        let digits: String = Array(source.utf8).withView { SHA1.hash($0) }.map { String(256 + Int($0), radix: 16).dropFirst() }
            .joined()
        cluster.start("mget b a")
        expectEqual(cluster[0].send(.command, words, from: nil, connection: 1), ":1")
        cluster.startMulti("evalsha \(digits) 1 b", "exists c")
        expectEqual(cluster[0].state.transactions.locks.holderCount, 2)
        expectEqual(waits("get b"), false)
        expectEqual(cluster[0].run("eval return(1) 1 b"), "")
    }

    @Test func gatheredKeyThatGetsATTLDuringTheWaitIsLockedExclusively() {
        cluster.startMulti("incr c", "sadd a x", "expire a 100")
        deliver((1, 2))
        cluster.start("sunion b a")
        deliver((0, 2), (2, 1), (1, 2))
        expectEqual(waits("scard a", in: 2), true)
        #expect(cluster.settle().contains(":0|*1|$1|x"))
        #expect(cluster.isIdle)
    }

    @Test func laterReadersDoNotStarveABlockedClient() {
        cluster.run("blmove b f left left 0", connection: 2)
        cluster.startMulti("llen f", "exists a")
        cluster.run("rpush b x")
        cluster.startMulti("llen f", "exists c")
        #expect(cluster.settle().contains(":0|*2|:1|:0"))
    }

    @Test func shardOfAnEarlierVersionLocksExclusively() {
        let old: ThreeShards = ThreeShards()
        for shard in old.shards { shard.tell(.clusterVersion, 6) }
        old.start("mget b a")
        expectEqual(old.run("get b"), "")
    }
}
