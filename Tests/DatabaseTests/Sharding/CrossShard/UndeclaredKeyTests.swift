import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Scripts that use further keys with the tags of their declared keys. `b` and `f` belong to shard 0, `c` to shard 1, `a` to shard 2.
@Suite struct UndeclaredKeyTests {
    @Test func scriptInOneShardUsesAllItsTags() {
        let script: String = "eval return(redis.call('incr','{f}x')+#redis.call('keys','{f}*')) 2 b f"
        let cluster: ThreeShards = .upgraded()
        expectEqual(cluster[0].run(script), ":2")
        #expect(cluster[0].run("eval return(redis.call('get','{b}x')) 2 f {f}y").contains("other keys with their hash tags"))
        #expect(ThreeShards()[0].run(script).contains("if those all have one hash tag"))
    }

    /// `t16962` has the slot of `b`.
    @Test func scriptUsesAnotherTagOfItsSlotUnlessThatIsLocked() {
        let script: String = "eval return(redis.call('incr','{t16962}n')+#redis.call('keys','{t16962}*')) 1 b"
        let cluster: ThreeShards = .withOptions()
        expectEqual(cluster[0].run(script), ":2")
        cluster.start("mget t16962 a")
        expectEqual(cluster[0].run("eval return(redis.call('get','{t16962}n')) 1 b"), "$1|1")
        #expect(cluster[0].run(script).contains("a transaction across shards has locked"))
        cluster.settle()
        expectEqual(cluster[0].run(script), ":3")
        cluster.startMulti(script, "get a")
        #expect(cluster.settle().joined().contains("other keys with their hash tags"))
        #expect(ThreeShards()[0].run(script).contains("pass every key in KEYS"))
    }

    @Test(arguments: [false, true], [false, true]) func keysOfAllShardsAreChangedOnce(reloads: Bool, hasOptions: Bool) {
        let cluster: ThreeShards = hasOptions ? .withFragments(reloads: reloads) : .upgraded(reloads: reloads)
        for command in ["set {a}n 10", "set {b}n 20", "rpush {b}log old", "set {c}next {a}n"] { cluster.run(command) }
        let script: String =
            "redis.call('incr',KEYS[1])redis.call('rpush','{b}log','new')redis.call('incr','{c}new')"
            + "return{redis.call('incr','{b}n'),redis.call('incr',redis.call('get','{c}next')or'{b}wrong')}"
        expectEqual(cluster.call("eval \(script) 3 b c a"), ":0|*2|:21|:11")
        expectEqual(
            ["get b", "get {a}n", "get {b}n", "llen {b}log", "get {c}new", "exists {b}wrong"].map { cluster.run($0) },
            ["$1|1", "$2|11", "$2|21", ":2", "$1|1", ":0"])
        #expect(cluster.shards.map { $0.machine.keyCount(0) } == [3, 2, 1] && cluster.isIdle)
    }

    @Test func keysStayLockedBetweenRounds() {
        let cluster: ThreeShards = .withFragments()
        cluster.start("eval return(redis.call('incr','{a}n')) 2 b a")
        cluster.deliver(from: 0, to: 2)
        cluster.deliver(from: 2, to: 0)
        cluster.deliver(from: 0, to: 2)
        expectEqual(cluster.run("incr {a}n"), "")
        expectEqual(cluster.settle(), [":2", ":0|:1"])
    }

    @Test func scriptGetsTheValueOfAKeyThatItsTransactionOverwritesLater() {
        let cluster: ThreeShards = .withFragments()
        for command in ["set {a}x old", "set b new"] { cluster.run(command) }
        cluster.startMulti("eval return(redis.call('get','{a}x')) 2 b a", "rename b {a}x")
        expectEqual(cluster.settle(), [":0|*2|$3|old|+OK"])
        expectEqual(cluster.run("get {a}x"), "$3|new")
    }

    @Test func randomNameIsTheSameInEachRoundAndMessagesArePublishedOnce() {
        let cluster: ThreeShards = .withFragments()
        let script: String = "redis.call('publish','n',1)return(redis.call('incr','{a}'..math.random(1e9)))"
        expectEqual(cluster.call("eval \(script) 2 b a"), ":0|:1")
        expectEqual(cluster[2].machine.keyCount(0), 1)
        expectEqual(cluster[0].execution.nextOffset(.channel, ByteView("n")), 2)
    }

    @Test(arguments: [64, 65]) func chainOfNamesIsLimited(length: Int) {
        let cluster: ThreeShards = .withFragments()
        for number in 1..<length { cluster.run("set {a}\(number) {a}\(number + 1)") }
        let script: String = "redis.call('incr','b')local\tk='{a}1'while(k)do\tk=redis.call('get',k)end\treturn(1)"
        let reply: String = cluster.call("eval \(script) 2 b a")
        #expect(length == 64 ? reply == ":0|:1" : reply.hasPrefix("-CROSSSLOT") && reply.contains("in 64 rounds"), "\(reply)")
        #expect(cluster.run("exists b") == (length == 64 ? ":1" : ":0") && cluster.isIdle)
    }

    @Test func valueOverTheLimitUndoesEverything() {
        let cluster: ThreeShards = .upgraded()
        cluster.set("cross-shard-max-bytes", 1024)
        cluster.run("setrange {a}large 2000 x")
        #expect(cluster.call("eval redis.call('incr','{b}n')redis.call('strlen','{a}large') 2 b a").hasPrefix("-CROSSSLOT"))
        #expect(cluster[0].machine.keyCount(0) == 0 && cluster.isIdle)
    }

    @Test func shardOfVersion6IsNotAskedAgain() {
        let cluster: ThreeShards = ThreeShards()
        cluster[0].tell(.clusterVersion, UInt64(ClusterVersion.newest.rawValue))
        cluster[2].tell(.clusterVersion, UInt64(ClusterVersion.sixth.rawValue))
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited)
        let reply: String = cluster.call("eval redis.call('incr','{b}n')redis.call('incr','{a}n') 2 b a")
        #expect(reply.hasPrefix("-CROSSSLOT") && reply.contains("cluster version 7"), "\(reply)")
        #expect(cluster[0].machine.keyCount(0) == 0 && cluster.isIdle)
    }

    /// After a long script, the home's next entry is past the timeout.
    @Test func roundOutlastsOneTimeout() {
        let cluster: ThreeShards = .withFragments()
        cluster.start("eval return(redis.call('incr','{a}n')) 2 b a")
        while cluster.deliver(from: 0, to: 2) {}
        while cluster.deliver(from: 2, to: 0) {}
        cluster.advance(milliseconds: 6_000)
        expectEqual(cluster.settle(), [":0|:1"])
    }

    @Test func repliesAreReservedOnce() {
        let cluster: ThreeShards = .upgraded()
        let options: TransactionOptions = TransactionOptions(workBytes: 8 << 20, allowsFragments: true)
        cluster.options = options
        cluster.run("setrange {a}large \(options.bytesMax * 5 / 8) x")
        cluster.startMulti("eval return(redis.call('incr','{a}n')) 2 b a", "get {a}large")
        let start: String = String(cluster.settle().joined().prefix(200))
        #expect(start.hasPrefix(":0|*2|:1|$") && cluster.isIdle, "\(start)")
    }

    @Test func keyThatAChangeOfTheRulesHoldsSendsTheScriptBack() {
        let cluster: ThreeShards = .withFragments()
        cluster.place("job:*", tag: "c")
        cluster.changeRules()
        cluster.place("job:x*", tag: "a")
        cluster.changeRules { cluster[1].execution.ruleChange.phase != .holding }
        _ = cluster.takeReplies()
        cluster.start("eval redis.call('incr',KEYS[1])redis.call('incr','job:x') 2 job:1 a")
        while cluster.deliver(from: 1, to: 2) || cluster.deliver(from: 2, to: 1) {}
        expectEqual(cluster.takeReplies(), [":-2"])
        cluster.changeRules()
        #expect(cluster.shards.map { $0.machine.keyCount(0) } == [0, 0, 0] && cluster.isIdle)
    }

    @Test func otherTagsAndPatternsOfOtherShardsAreRefused() {
        let cluster: ThreeShards = .withFragments()
        cluster.run("set {b}x 1")
        #expect(cluster.call("eval return(redis.call('get','f')) 2 b a").contains("other keys with their hash tags"))
        #expect(cluster.call("eval return(redis.call('keys','{a}*')) 2 b a").contains("keys of the shard that runs it"))
        expectEqual(cluster.call("eval return(redis.call('keys','{b}*')) 2 b a"), ":0|*1|$4|{b}x")
    }
}
