import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// Each test also runs with a state that is saved and loaded after every entry.
@Suite struct TwoPhaseCommitTests {
    @Test(arguments: [false, true]) func splitCommandsRunInEachShard(reloads: Bool) {
        let cluster = ThreeShards(reloads: reloads)
        expectEqual(cluster.call("mset a 1 b 2 c 3 a 4"), ":0|+OK")
        expectEqual(cluster.call("mget c f a b"), ":0|*4|$1|3|$-1|$1|4|$1|2")
        expectEqual(cluster.call("exists a a b f"), ":0|:3")
        expectEqual(cluster.shards.map { $0.machine.keyCount(0) }, [1, 1, 1])
        expectEqual(cluster.call("del a b f"), ":0|:2")
        expectEqual(cluster.call("swapdb 0 3"), ":0|+OK")
        cluster.startMulti("select 3", "incr c", "ping", "incr a", "dbsize", "lpop a", "flushdb", "select 16")
        #expect(cluster.settle()[0].hasPrefix(":3|*8|+OK|:4|+PONG|:1|:2|-WRONGTYPE"))
        #expect(cluster.shards.allSatisfy { $0.machine.keyCount(3) == 0 } && cluster.isIdle)
    }

    @Test(arguments: [
        ["set a 12"], ["append a text"], ["rpush a x 1", "pexpire a 5000"], ["sadd a 1 2"], ["sadd a x"], ["zadd a 1.5 x"],
        ["hset a x 1 y 2", "hexpire a 100 fields 1 x"],
        ["xadd a 1-1 x 1", "xgroup create a g 0", "xreadgroup group g c streams a >"],
    ])
    func movedValueKeepsItsContentAndEncoding(commands: [String]) throws {
        let cluster = ThreeShards(reloads: true)
        for command in commands { cluster[2].run(command) }
        func describe(_ key: String, in shard: Int) throws -> String {
            let entry = try #require(Array(key.utf8).withView { cluster[shard].machine.entry(of: $0, 0) })
            return "\(cluster[shard].machine.digest(of: entry, seed: 1)) \(entry.encodingName)"
        }
        let before = try describe("a", in: 2)
        expectEqual(cluster.call("rename a b"), ":0|+OK")
        // Here the value travels to the home as well.
        expectEqual(cluster.call("eval return(redis.call('rename',KEYS[2],KEYS[1])) 2 c b"), ":0|+OK")
        try expectEqual(describe("c", in: 1), before)
        #expect(cluster.shards.map { $0.machine.keyCount(0) } == [0, 1, 0] && cluster.isIdle)
    }

    @Test func commandsOnGatheredKeysKeepTheirOrder() {
        let cluster = ThreeShards()
        cluster.startMulti("rpush a 1 2", "lmove a b left left", "incr c", "mset {b}x 1 f 2", "llen a", "lrange b 0 -1")
        expectEqual(cluster.settle(), [":0|*6|:2|$1|1|:1|+OK|:1|*1|$1|1"])
        #expect(cluster.run("get f") == "$1|2" && cluster.run("get c") == "$1|1")
    }

    @Test(arguments: [false, true]) func commandsWaitForLocksInTheOrderOfTheirConnection(reloads: Bool) {
        let cluster = ThreeShards(reloads: reloads)
        cluster.start("mset b 1 a 1")
        cluster.deliver(from: 0, to: 2)
        #expect(cluster.run("incr a") == "" && cluster.run("incr {e}other") == "")
        expectEqual(cluster[2].run("incr d", connection: 2), ":1")
        #expect(cluster.settle().contains(":2|:1") && cluster.isIdle)
    }

    @Test func flushLocksWholeShards() {
        let cluster = ThreeShards()
        cluster.start("flushall")
        cluster.deliver(from: 0, to: 2)
        expectEqual(cluster.run("set a 1"), "")
        cluster.settle()
        #expect(cluster.run("get a") == "$1|1" && cluster.isIdle)
    }

    @Test(arguments: [false, true]) func oppositeTransactionsDoNotDeadlock(reloads: Bool) {
        let orders: [[String]] = [["a", "b", "c"], ["c", "b", "a"], ["b", "c", "a"], ["a", "c"], ["c", "b"]]
        for seed in 1...(reloads ? 3 : 30) as ClosedRange<UInt64> {
            var random = RandomGenerator(seed: seed)
            let cluster = ThreeShards(reloads: reloads)
            for (number, keys) in orders.enumerated() {
                cluster.start("mset " + keys.map { "\($0) \(number)" }.joined(separator: " "))
                for _ in 0..<random.index(below: 12) { cluster.deliver(from: random.index(below: 3), to: random.index(below: 3)) }
            }
            cluster.start("flushall")
            expectEqual(cluster.settle().joined(separator: "|").split(separator: "|").count { $0 == "+OK" }, 6, "seed \(seed)")
            #expect(cluster.isIdle, "seed \(seed)")
        }
    }

    @Test func waitingTransactionIsNotPassedOnAFreeKey() {
        let cluster = ThreeShards()
        cluster.start("mset b 1 a 1")
        cluster.start("mset b 2 f 2 c 2")
        cluster.start("mset f 3 c 3")
        expectEqual(cluster[0].state.transactions.lockCount, 1)
        cluster.settle()
        expectEqual(cluster.run("get f"), "$1|3")
    }

    @Test(arguments: [false, true]) func homeAbortsWhenAShardDoesNotVote(reloads: Bool) {
        let cluster = ThreeShards(reloads: reloads)
        cluster.start("mset b 1 a 1")
        expectEqual(cluster[0].machine.nextExpiryTime?.milliseconds, cluster[0].now.milliseconds + 5_000)
        cluster.advance(milliseconds: 4_999)
        #expect(cluster.run("incr b") == "" && cluster.takeReplies().isEmpty)
        cluster.advance(milliseconds: 1)
        let replies = cluster.settle().joined()
        #expect(replies.contains("-CLUSTERDOWN the keys in shard 2 could not be locked within 5000 ms") && replies.contains(":1"))
        #expect(cluster.run("get a") == "$-1" && cluster.isIdle)
    }

    @Test(arguments: [false, true]) func participantKeepsItsLocksUntilTheHomeDecides(reloads: Bool) {
        let cluster = ThreeShards(reloads: reloads)
        cluster.start("mset b 1 a 1")
        cluster.deliver(from: 0, to: 2)
        cluster.deliver(from: 2, to: 0)
        cluster.run("get a")
        cluster.advance(milliseconds: 60_000)
        let replies = cluster.takeReplies()
        #expect(
            replies.count == 2 && replies[0] == ":-1" && replies[1].hasPrefix("-CLUSTERDOWN a command across shards has locked"))
        #expect(cluster.settle().isEmpty && cluster.run("get a") == "$1|1" && cluster.isIdle)
    }

    @Test func commandsOfARestartedNodeAreDroppedButItsTransactionCompletes() {
        let cluster = ThreeShards()
        cluster.start("mset b 1 a 1")
        cluster.run("blpop {b}q 0")
        cluster[0].incarnations[NodeID(1)] = 2
        cluster.run("get f")
        #expect(cluster.settle().isEmpty && cluster[0].machine.waitingCommands == 0)
        #expect(cluster.run("get a") == "$1|1" && cluster.isIdle)
    }

    @Test func disconnectFollowsTheParkedCommandsOfItsClient() {
        let cluster = ThreeShards()
        cluster.start("mset b 1 a 1")
        cluster.run("blpop {b}q 0")
        cluster[0].tell(.clientDisconnected, 1)
        cluster.settle()
        #expect(cluster[0].machine.waitingCommands == 0 && cluster.isIdle)
    }

    // MARK: WATCH and KV.ONCE

    @Test(arguments: [false, true]) func watchIsCheckedWhenItsKeyIsLocked(reloads: Bool) {
        let cluster = ThreeShards(reloads: reloads)
        // Connection 1 of shard 0's node watches a key of shard 2.
        cluster[2].run("watch a", from: NodeID(1))
        cluster.start("mset c 1 a 1")
        cluster.deliver(from: 1, to: 2)
        cluster.startMulti("set b 1", connection: 1, watched: [2])
        cluster.deliver(from: 0, to: 2)
        #expect(cluster.settle().contains(":0|*-1") && cluster.run("get b") == "$-1" && cluster.isIdle)
    }

    /// Both shards have a watched key, so one of them is not in the home.
    @Test(arguments: [false, true]) func gatheredChangeThatLeavesNoTraceBreaksWatches(trims: Bool) {
        let cluster: ThreeShards = ThreeShards.withOptions()
        for key in ["{a}key", "{b}key"] {
            if trims { cluster.run("rpush \(key) 1") }
            cluster.run("watch \(key)", connection: 3)
        }
        #expect(cluster.shards.map { $0.machine.watchedKeyCount } == [1, 0, 1])
        if trims {
            cluster.startMulti("ltrim {a}key 0 -1", "ltrim {b}key 0 -1", "copy {a}key {b}key")
        } else {
            cluster.startMulti("set {a}key 1", "rename {a}key {b}key", "rename {b}key {a}end")
        }
        expectEqual(cluster.settle(), [trims ? ":0|*3|+OK|+OK|:0" : ":0|*3|+OK|+OK|+OK"])
        #expect(cluster.shards.map { $0.machine.watchedKeyCount } == [0, 0, 0] && cluster.isIdle)
        for key in ["{a}key", "{b}key"] { expectEqual(cluster.run("exists \(key)"), trims ? ":1" : ":0") }
    }

    @Test func transactionInOneShardWaitsForItsWatchedKeys() {
        let cluster = ThreeShards()
        cluster.run("watch b")
        cluster.start("mset b 1 a 1")
        let table = Wire().byte(1).number(1).number(2).bytes
        expectEqual(cluster[0].send(.transaction, LogDriver.words("incr f") + [table], from: nil, connection: 1), "")
        #expect(cluster.settle().contains("*-1"))
    }

    @Test(arguments: [false, true]) func retryWaitsForTheFirstAttemptAndGetsItsReply(reloads: Bool) {
        let cluster = ThreeShards(reloads: reloads)
        cluster.startMulti("incr b", "incr a", once: "id")
        cluster.startMulti("incr b", "incr a", once: "id")
        expectEqual(cluster.settle().joined(separator: "|"), ":0|*2|:1|:1|:0|*2|:1|:1")
        #expect(cluster.call("kv.once id del b a").contains("this id was given to another command"))
        #expect(cluster.call("kv.once two del b a") == ":0|:2" && cluster.call("kv.once two del b a") == ":0|:2")
        #expect(cluster.call("kv.once three evalsha \(String(repeating: "0", count: 40)) 2 b a").contains("NOSCRIPT"))
        #expect(cluster.call("kv.once three del b a") == ":0|:0" && cluster.isIdle)
    }

    @Test func refusedCommandIsRefusedAsAWhole() {
        let cluster = ThreeShards()
        for shard in cluster.shards { shard.run("acl setuser limited on +@all ~b") }
        cluster[0].user = 1
        #expect(cluster.call("mset b 1 a 1").hasPrefix("-NOPERM"))
        cluster[0].user = 0
        cluster[2].execution.budget.maxmemoryCeiling = 0
        #expect(cluster.call("mset b 1 a 1").hasPrefix("-OOM"))
        #expect(cluster.run("get b") == "$-1" && cluster.isIdle)
    }

    // MARK: what leaves locked keys alone

    @Test(arguments: [false, true]) func lockedKeyDoesNotExpire(reloads: Bool) {
        let cluster = ThreeShards(reloads: reloads)
        for command in ["set a 1 px 10", "hset {a}h x 1", "hpexpire {a}h 10 fields 1 x", "set d 1 px 20", "set e 1 px 900"] {
            cluster[2].run(command)
        }
        cluster.startMulti("get b", "persist a", "hlen {a}h")
        cluster.deliver(from: 0, to: 2)
        cluster.advance(milliseconds: 30, in: [2])
        #expect(cluster[2].machine.keyCount(0) == 3 && !cluster[2].machine.hasExpiredKeys)
        // The expired field may hide later ones, so the leader looks again after 100 ms, and not at once.
        expectEqual(cluster[2].machine.nextExpiryTime?.milliseconds, cluster[2].now.milliseconds + 100)
        expectEqual(cluster.settle(), [":0|*3|$-1|:1|:1"])
        expectEqual(cluster[2].machine.keyCount(0), 2)
    }

    @Test func lockedKeyIsNotEvicted() throws {
        let cluster = ThreeShards()
        cluster[2].run("kv.set-parameter maxmemory 100000000 maxmemory-policy allkeys-random")
        cluster.run("set a 1")
        let entry = try #require(cluster[2].machine.entry(of: ByteView("a"), 0))
        let key = Wire().byte(0).u64(cluster[2].execution.keyspace.hashOf(entry.key), entry.version).bytes
        func evict() {
            cluster[2].send(
                .internalCommand, [[InternalCommand.evict.rawValue], Wire().u64(1).bytes, key], from: nil, connection: 0)
        }
        cluster.start("mget b a")
        cluster.deliver(from: 0, to: 2)
        evict()
        expectEqual(cluster.settle(), [":0|*2|$-1|$1|1"])
        evict()
        expectEqual(cluster[2].machine.keyCount(0), 0)
    }

    @Test(arguments: [false, true]) func blockedClientIsServedAfterTheUnlock(reloads: Bool) {
        let cluster = ThreeShards(reloads: reloads)
        cluster.run("rpush b 1")
        cluster[2].run("blmove d a left right 0", connection: 2)
        cluster.start("lmove b a left right")
        cluster.deliver(from: 0, to: 2)
        #expect(cluster[2].run("rpush d 2") == ":1" && cluster[2].machine.waitingCommands == 1)
        cluster.settle()
        #expect(cluster.run("lrange a 0 -1") == "*2|$1|1|$1|2" && cluster.isIdle)
    }

    @Test(arguments: [false, true]) func elementIsRequeuedAfterTheUnlock(reloads: Bool) {
        let cluster = ThreeShards(reloads: reloads)
        cluster.run("rpush b 1")
        cluster.run("rpush a 2")
        cluster.run("blpop a 0", connection: 2)
        cluster.start("lmove b a left right")
        cluster.deliver(from: 0, to: 2)
        cluster[2].tell(.clientDisconnected, 2)
        cluster.settle()
        #expect(cluster.run("lrange a 0 -1") == "*2|$1|2|$1|1" && cluster.isIdle)
    }

    // MARK: limits

    @Test func valuesAboveTheLimitLeaveEverythingUnchanged() {
        let cluster = ThreeShards()
        let large = String(repeating: "x", count: 150)
        for command in ["rpush b \(large) \(large)", "rpush a \(large) \(large)", "set c 1"] { cluster.run(command) }
        cluster[0].run("subscribe news", from: NodeID(10_001))
        cluster.set("cross-shard-max-bytes", 200)
        let before = cluster.shards.map { $0.machine.contentDigest() }
        for (command, what) in [
            ("mset b \(large) a \(large)", "arguments"), ("lmove b a left left", "values"), ("rename b c", "changed values"),
            (
                "eval redis.call('lpop',KEYS[1])redis.call('publish','news',1)redis.call('setrange',KEYS[2],300,1) 2 b c",
                "changed values"
            ),
            ("eval return(redis.call('lrange',KEYS[1],0,-1)) 2 b c", "replies"),
        ] {
            let reply = cluster.call(command)
            #expect(
                reply.hasPrefix("-CROSSSLOT the \(what) of a command across shards are over the limit of 200 bytes")
                    && reply.contains("hash tag"))
            #expect(cluster.shards.map { $0.machine.contentDigest() } == before && cluster.isIdle, "\(command)")
        }
        #expect(!cluster[0].records(of: NodeID(10_001)).contains { $0.hasPrefix("message") })
        // The home's own values don't travel.
        expectEqual(cluster.call("lmove b {c}list left left"), ":0|$150|\(large)")
        cluster.startMulti("lrange a 0 -1", "incr c")
        #expect(cluster.settle()[0].contains("the command was executed") && cluster.run("get c") == "$1|2")
    }

    @Test(arguments: [
        ("mset b # a #", "arguments"), ("lmove b a left left", "values"), ("rename b c", "changed values"),
        ("eval return(redis.call('lrange',KEYS[1],0,-1)) 2 b c", "replies"),
    ])
    func aShardThatIsShortOfMemoryLowersTheLimit(template: String, what: String) {
        let cluster = ThreeShards()
        for shard in cluster.shards { shard.tell(.clusterVersion, 6) }
        let large = String(repeating: "x", count: 1_000)
        for command in ["rpush b \(large) \(large)", "rpush a \(large) \(large)"] { cluster.run(command) }
        let (command, before) = (template.replacing("#", with: large), cluster.shards.map { $0.machine.contentDigest() })
        cluster[0].execution.budget.workBytes = 4_000
        #expect(cluster.call(command).hasPrefix("-OOM the \(what) of a command across shards are over the 1 KiB"))
        #expect(cluster.shards.map { $0.machine.contentDigest() } == before && cluster.isIdle)
        cluster[0].execution.budget.workBytes = 40_000
        #expect(cluster.call(command).hasPrefix(":0|"))
    }

    @Test func theOriginsLimitKeepsLargeValuesAndRepliesInTheirShard() {
        let cluster = ThreeShards(reloads: true)
        for shard in cluster.shards { shard.tell(.clusterVersion, 6) }
        cluster.run("rpush a " + String(repeating: "x", count: 20_000))
        cluster.limit = AnnouncedLimit(workBytes: 40_000, CrossShardParameters())
        #expect(cluster.call("lmove b a left left").hasPrefix("-OOM the values of a command across shards are over the 8 KiB"))
        cluster.startMulti("incr b", "lpop a")
        #expect(cluster.settle()[0].hasPrefix(":0|*2|:1|-OOM the reply needs") && cluster.run("llen a") == ":1")
    }

    @Test func scriptTravelsOnceForAllItsCalls() {
        let cluster = ThreeShards()
        let source = "return(redis.call('incr',KEYS[1]))--" + String(repeating: "x", count: 1_000)
        let hash = Array(source.utf8).withView { SHA1.hash($0) }.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        cluster[0].run("eval \(source) 1 b")
        cluster.startMulti("get b", "evalsha \(hash) 1 a", "evalsha \(hash) 1 a")
        #expect(cluster[0].state.outboxes[ShardID(2)].byteCount < 1_500)
        expectEqual(cluster.settle(), [":0|*3|$1|1|:1|:2"])
        cluster.set("cross-shard-max-bytes", 500)
        cluster.startMulti("get b", "evalsha \(hash) 1 c")
        #expect(cluster.settle()[0].contains("CROSSSLOT the scripts of a command"))
    }

    @Test func connectionThatOverfillsTheParkedCommandsLosesOnlyItsOwn() {
        let cluster = ThreeShards()
        cluster.start("mset b 1 a 1")
        cluster.run("incr b", connection: 2)
        let large = LogDriver.words("set b") + [[UInt8](repeating: 0x78, count: 40 << 20)]
        expectEqual(cluster[0].send(.command, large, from: nil, connection: 1), "")
        #expect(cluster[0].send(.command, large, from: nil, connection: 3).hasPrefix("-CLUSTERDOWN shard 0 has 67108864 bytes"))
        #expect(cluster.settle().contains(":2|+OK") && cluster.isIdle)
    }

    @Test func longScriptDoesNotUseUpTheTimeForTheReplies() {
        let cluster = ThreeShards()
        cluster.start("eval return(redis.call('incr',KEYS[2])) 2 b a")
        cluster.deliver(from: 0, to: 2)
        cluster.deliver(from: 2, to: 0)
        cluster.advance(milliseconds: 6_000)
        expectEqual(cluster.settle(), [":0|:1"])
    }

    @Test func keysOfATagThatIsAlwaysLockedExpire() {
        let cluster = ThreeShards()
        for number in 0..<100 { cluster.run("set {b}\(number) 1 px 10") }
        cluster.start("mset b 1 a 1")
        cluster.start("mset b 2 c 2")
        cluster.advance(milliseconds: 20)
        #expect(cluster[0].machine.keyCount(0) == 100 && !cluster[0].machine.hasExpiredKeys)
        cluster.deliver(from: 0, to: 2)
        cluster.deliver(from: 2, to: 0)
        #expect(cluster[0].machine.keyCount(0) == 1 && cluster[0].state.transactions.lockCount == 1)
    }

    @Test func valueDoesNotMoveIntoAShardWithoutMemory() {
        let cluster = ThreeShards()
        cluster.run("set b value")
        cluster.run("set c value")
        cluster[2].execution.budget.maxmemoryCeiling = 0
        #expect(cluster.call("rename b a").hasPrefix("-OOM"))
        #expect(cluster.call("eval return(redis.call('rename',KEYS[2],KEYS[1])) 2 a c").hasPrefix("-OOM"))
        #expect(cluster.shards.map { $0.machine.keyCount(0) } == [1, 1, 0] && cluster.isIdle)
    }

    @Test func scriptInAShardWithoutMemoryAbortsItsTransaction() {
        let cluster = ThreeShards()
        cluster[2].execution.budget.maxmemoryCeiling = 0
        cluster.startMulti("set b 1", "eval return(redis.call('incr',KEYS[1])) 1 a")
        expectEqual(cluster.settle().map { $0.hasPrefix("-EXECABORT") && $0.contains("OOM") }, [true])
        cluster.startMulti("incr b", "eval_ro return(redis.call('exists',KEYS[1])) 1 a")
        #expect(cluster.settle() == [":0|*2|:1|:0"] && cluster.isIdle)
    }

    @Test func scriptRunsIfMemoryEndsAfterTheVote() {
        let cluster = ThreeShards()
        cluster.startMulti("incr b", "eval return(redis.call('incr',KEYS[1])) 1 a")
        cluster.deliver(from: 0, to: 2)
        expectEqual(cluster[2].state.transactions.lockCount, 1)
        cluster[2].execution.budget.maxmemoryCeiling = 0
        #expect(cluster.settle() == [":0|*2|:1|:1"] && cluster.isIdle)
    }

    @Test func scriptAcrossShardsUsesOnlyItsDeclaredKeysBeforeVersion7() {
        let cluster = ThreeShards()
        #expect(cluster.call("eval return(redis.call('incr','{a}x')) 2 b a").contains("may only use the keys that it declares"))
        expectEqual(cluster.call("eval redis.call('select',1)return(redis.call('incr',KEYS[2])) 2 b a"), ":0|:1")
        expectEqual(cluster.shards.map { $0.machine.keyCount(1) }, [0, 0, 1])
    }
}
