import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// A transaction or script waits or is refused before its first write, or it gets its whole reply.
@Suite struct WholeReplyTests {
    private static let job = String(repeating: "x", count: 30_000)
    private static let popper = "local t = {} for i = 1, ARGV[1] do t[i] = redis.call('lpop', KEYS[1]) end return t"
    private let driver = LogDriver()

    init() {
        driver.run("rpush q small")
        for number in 0..<8 {
            for command in ["rpush q", "sadd set", "zadd sorted 1"] { driver.run("\(command) \(number)\(Self.job)") }
            driver.run("xadd stream \(number + 1) f \(Self.job)")
        }
        for command in ["setrange long 240000 x", "xgroup create stream g 0", "xreadgroup group g c streams stream >"] {
            driver.run(command)
        }
        driver.execution.budget.workBytes = 100_000
    }

    private func jobs(in reply: String) -> Int { reply.utf8.count / 30_000 }
    /// Later versions roll back more (`SavepointTests`).
    private func useVersion7() { driver.machine.setVersion(.seventh) }
    private func confirm() { driver.tell(.feedReceived, driver.machine.appliedIndex.rawValue) }

    @Test(
        arguments: [
            "lrange q 0 -1; del q", "rename q t; lrange t 0 -1; del t", "lpop q; lpop q 3; lpop q 3", "get long; del long",
            "del set; getdel long", "sunionstore t set; del set; smembers t", "spop set 4; spop set 4", "zpopmin sorted 8",
            "move q 1; select 1; lrange q 0 -1; del q", "lpop q; xautoclaim stream g d 0 0", "setrange n 240000 x; get n",
            "xread block 1 streams stream 0; del stream", "sort q alpha; del q",
            "ltrim q 1 -1; lindex q 0; lindex q 0; lindex q 0; lindex q 0; lindex q 0; lindex q 0; lindex q 0; lindex q 0",
        ], ["", "id"])
    func aTransactionWhoseReplyDoesNotFitChangesNothing(text: String, id: String) {
        let (commands, before) = (text.split(separator: "; ").map(String.init), driver.machine.contentDigest())
        expectLines([String(driver.exec(commands, once: id).prefix(300))], "-EXECABORT…OOM…")
        expectEqual(driver.machine.contentDigest(), before)
        driver.execution.budget.workBytes = 1 << 20
        #expect(jobs(in: driver.exec(commands, once: id)) >= 6)
    }

    @Test func aRefusedCopyKeepsItsSource() {
        driver.execution.budget.workBytes = 1 << 20
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged + 100_000
        let reply = driver.exec(["append long y", "copy long other", "del long"])
        #expect(reply.contains("OOM"))
        expectEqual(driver.run("exists long"), ":1")
    }

    @Test func maxmemoryStopsNoTransactionMidway() {
        driver.run("kv.set-parameter maxmemory 100000000")
        driver.run("rpush numbers 2 1")
        driver.execution.budget.workBytes = 1 << 20
        driver.execution.budget.maxmemoryCeiling = driver.execution.budget.charged + 1_000
        #expect(driver.run("copy long other").hasPrefix("-OOM"))
        expectEqual(
            driver.exec("incr n", "setrange r 200000 x", "copy long other", "sort numbers store ordered"), "*4|:1|:200001|:1|:2")
        #expect(driver.exec("del n", "copy long third").hasPrefix("-EXECABORT"))
    }

    @Test func aScriptThatHasWrittenIsNotReportedAsUnexecuted() {
        useVersion7()
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged + 100_000
        let reply = driver.run(["eval", "redis.call('incr', 'n') redis.call('setrange', 's', 9000000, 'x')", "0"])
        #expect(reply.contains("Its earlier writes stay"))
    }

    @Test func aForecastLeavesNoTrace() throws {
        let unlimited = LogDriver(try driver.machine.readBack().machine, like: driver)
        unlimited.execution.budget.workBytes = MemoryBudget.unlimited
        driver.execution.budget.workBytes = 1 << 30
        let commands = [
            "get none", "spop set", "srandmember set", "rename q t", "lpop t", "append long y", "getrange long -2 -1",
        ]
        let misses = driver.execution.local.statistics.misses
        #expect(driver.exec(commands) == unlimited.exec(commands))
        expectEqual(driver.execution.local.statistics.misses, misses + 1)
        expectEqual(driver.execution.changes, unlimited.execution.changes)
    }

    @Test func aForecastDoesNotDependOnEarlierReads() throws {
        let other = LogDriver(try driver.machine.readBack().machine, like: driver)
        other.execution.budget.workBytes = 100_000
        // The microseconds of this replica's next read have more digits than those of the log.
        other.pass(milliseconds: 500)
        other.read("time")
        other.now = driver.now
        #expect(driver.exec("time", "lpop q 3") == other.exec("time", "lpop q 3"))
        let counted = [driver, other].map { $0.execution.indexes.unconfirmedReplies.bytes(of: $0.execution.item.owner) }
        #expect(counted[0] > 0 && counted[0] == counted[1])
    }

    @Test func removedDataIsCredited() {
        #expect(driver.exec("lrange q 0 4", "incr n").hasPrefix("-EXECABORT"))
        expectEqual(jobs(in: driver.exec("lrange q 0 4", "ltrim q 5 -1", once: "id")), 4)
        confirm()
        expectEqual(jobs(in: driver.run(["kv.once", "other", "eval", Self.popper, "1", "q", "4"])), 4)
    }

    @Test(arguments: 0..<5) func aConsumerWaitsUntilEarlierRepliesAreConfirmed(form: Int) throws {
        func consume() -> String {
            switch form {
            case 0: driver.exec("lrange q 0 1", "ltrim q 2 -1", watches: true, once: "id")
            case 1: driver.run(["eval", Self.popper, "1", "q", "2"])
            case 2: driver.run(["kv.once", "id", "eval", Self.popper, "1", "q", "2"])
            case 3: driver.run("kv.once id lpop q 2")
            default: driver.run("lpop q 2")
            }
        }
        driver.run("watch set")
        expectEqual(jobs(in: driver.run("lpop q 3", client: 2)), 2)
        expectEqual(consume(), "")
        driver.tell(.feedReceived, driver.machine.appliedIndex.rawValue, 0)
        try driver.reload()
        driver.execution.budget.workBytes = 100_000
        expectEqual(driver.run("del q"), "", "a later command does not pass")
        driver.tell(.clientResumed, 1)
        expectEqual(consume(), "")
        expectEqual(jobs(in: driver.run("lpop q 2", client: 101)), 2, "another node has memory of its own")
        confirm()
        driver.tell(.clientResumed, 1)
        expectEqual(jobs(in: consume()), 2)
        expectEqual(driver.run("llen q"), ":2")
    }

    @Test func nothingIsDeletedAfterAReplyThatAScriptHasHidden() {
        useVersion7()
        let reply = driver.exec("eval return(redis.call('rename','q','t')) 0", "lrange t 0 -1", "del t")
        expectLines([String(reply.prefix(600))], "*3|+OK|-OOM the transaction was stopped…|-OOM the transaction was stopped…")
        expectEqual(driver.run("llen t"), ":9")
    }

    @Test func aScriptThatMovesJobsIsNotStoppedInAFullStore() {
        let script = ["eval", "return redis.call('rpush', 'active', redis.call('rpop', 'q'))", "0"]
        driver.execution.budget.nodeLimitBytes = 100 << 20
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged - 3 << 20
        expectEqual(driver.run(script), ":1")
        driver.execution.budget.nodeCeiling -= 10 << 20
        #expect(driver.run(script).hasPrefix("-OOM"))
        expectEqual(driver.run("llen q"), ":8")
        expectEqual(jobs(in: driver.run(["eval", Self.popper, "1", "q", "2"])), 1)
    }

    @Test func aScriptThatIsNotCachedYetIsRefusedBeforeItsFirstWrite() {
        driver.execution.budget.nodeLimitBytes = 100 << 20
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged - 13 << 20
        #expect(driver.run(["eval", "return redis.call('rpush', 'active', redis.call('rpop', 'q'))", "0"]).hasPrefix("-OOM"))
        expectEqual(driver.run("llen q"), ":9")
    }

    @Test(arguments: ["'setbit', 'done', 7, 1", "'setrange', 'done', 0, job", "'copy', 'long', 'done'"])
    func aScriptMayBuildAValueAfterItsPop(call: String) {
        driver.execution.budget.nodeLimitBytes = 100 << 20
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged - 3 << 20
        expectEqual(jobs(in: driver.run(["eval", "local job = redis.call('rpop', 'q') redis.call(\(call)) return job", "0"])), 1)
        expectEqual(driver.run("exists done"), ":1")
    }

    // MARK: rollback of scripts

    private static let rolledBack = "-OOM the script ran out of memory and was rolled back…nothing was executed…"
    private static let exhaustHeap = "local t = {} for i = 1, 999 do t[i] = string.rep('x', 30000) .. i end"

    private func eval(_ source: String) -> String { String(driver.run(["eval", source, "0"]).prefix(300)) }

    @Test(
        arguments: [
            "'rpop', 'q', 2", "'spop', 'set', 2", "'zpopmin', 'sorted'", "'del', 'long', 'set', 'q'", "'incr', 'new'",
            "'append', 'long', 'y'", "'expire', 'set', 100", "'rename', 'q', 'set'", "'move', 'q', 1", "'rpoplpush', 'q', 'new'",
            "'copy', 'set', 'new', 'db', 2", "'xack', 'stream', 'g', '1-0'", "'xtrim', 'stream', 'maxlen', 0",
            "'lrem', 'q', 0, 'x'",
        ], [ClusterVersion.seventh, .newest])
    func aScriptThatRunsOutOfMemoryAfterAPopChangesNothing(call: String, version: ClusterVersion) {
        driver.machine.setVersion(version)
        let source = "redis.call('lpop', 'q') redis.call(\(call)) \(Self.exhaustHeap)"
        driver.run(["script", "load", source])
        let (digest, charged) = (driver.machine.contentDigest(), driver.execution.budget.charged)
        expectLines([eval(source)], Self.rolledBack)
        expectEqual(driver.machine.contentDigest(), digest)
        expectEqual(driver.execution.budget.charged, charged)
        driver.checkInvariants()
    }

    @Test(
        arguments: [
            "pcall(function() \(exhaustHeap) end)", "redis.call('setrange', 's', 9000000, 'x')", "redis.call('get', 'long')",
            "redis.call('lpop', 'q', 7)", "local t = {} for i = 1, 99 do t[i] = job end return t",
        ], [ClusterVersion.seventh, .newest])
    func eachMemoryLimitRollsAScriptBack(rest: String, version: ClusterVersion) {
        driver.machine.setVersion(version)
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged + 100_000
        expectLines([eval("local job = redis.call('rpop', 'q') \(rest)")], Self.rolledBack)
        expectEqual(driver.run("llen q"), ":9")
    }

    @Test(arguments: [
        "error('failed')", "redis.pcall('lpop', 'q', 8) return 1", "redis.call('swapdb', 1, 2) \(exhaustHeap)",
        "redis.call('setbit', 'bitmap', 0, 1) \(exhaustHeap)",
    ])
    func aScriptWhoseWritesStayIsNotReportedAsRolledBack(rest: String) {
        useVersion7()
        driver.run("setrange bitmap 300000 x")
        #expect(!eval("redis.call('lpop', 'q') \(rest)").contains("rolled back"))
        expectEqual(driver.run("llen q"), ":8")
    }

    @Test func aScriptIsNotRolledBackInClusterVersion6() {
        let old = LogDriver(version: .sixth)
        old.run("rpush q a b")
        old.execution.budget.workBytes = 100_000
        #expect(old.run(["eval", "redis.call('lpop', 'q') \(Self.exhaustHeap)", "0"]).hasPrefix("-OOM the script was stopped"))
        expectEqual(old.run("llen q"), ":1")
    }

    @Test(arguments: [ClusterVersion.seventh, .newest]) func aRolledBackScriptReachesNoOtherClient(version: ClusterVersion) {
        driver.machine.setVersion(version)
        driver.run("kv.set-parameter notify-keyspace-events KEA")
        driver.run("psubscribe *", client: 2)
        driver.run("blpop done 0", client: 3)
        driver.takeDeliveries()
        let start = "redis.call('rpush', 'done', redis.call('lpop', 'q')) local n = redis.call('publish', 'c', 'news')"
        func received() -> [String] {
            let all = driver.takeDeliveries().filter { $0.contains("pmessage") }.joined() + driver.takeReplies(of: 3)
            return ["news", "rpush", "small"].filter { all.contains($0) }
        }
        expectLines([eval("\(start) \(Self.exhaustHeap)")], Self.rolledBack)
        expectEqual(received(), [])
        expectEqual(eval("\(start) return n"), ":1")
        expectEqual(received(), ["news", "rpush", "small"])
    }

    @Test(arguments: [ClusterVersion.seventh, .newest]) func aRolledBackScriptCanBeRetriedWithItsID(version: ClusterVersion) {
        driver.machine.setVersion(version)
        for _ in 0..<32 { driver.run("rpush q \(Self.job)") }
        let command = ["kv.once", "id", "eval", Self.popper, "1", "q", "41"]
        expectLines([String(driver.run(command).prefix(300))], Self.rolledBack)
        driver.execution.budget.workBytes = 4 << 20
        expectEqual(jobs(in: driver.run(command)), 40)
    }

    @Test func aRolledBackScriptStopsItsTransaction() {
        useVersion7()
        let reply = driver.exec("eval redis.call('lpop','q')redis.call('lpop','q',8) 0", "del q")
        expectLines([reply], "*2|\(Self.rolledBack)|-OOM the transaction was stopped…")
        expectEqual(driver.run("llen q"), ":9")
    }

    // MARK: other limits

    @Test(arguments: ["redis.call('lpop', 'q')", "redis.call('lrange', 'q', 0, 0) redis.call('ltrim', 'q', 1, -1)"])
    func onlyConsumersAddDataBetween85And90Percent(take: String) {
        let count = "return redis.call('incr', 'n')"
        driver.execution.budget.nodeLimitBytes = 100 << 20
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged - 8 << 20
        expectEqual(eval("\(take) \(count)"), ":1")
        expectLines([eval("redis.call('del', 'long') \(count)")], "-OOM…not executed…")
        driver.execution.budget.nodeCeiling -= 2 << 20
        expectLines([eval("\(take) \(count)")], "-OOM…not executed…")
        expectEqual([driver.run("llen q"), driver.run("exists long")], [":8", ":1"])
    }

    /// A tried pop would be counted by its exact reply, which has less than 20 bytes for each member.
    @Test(arguments: ["spop", "zpopmin"]) func aPopThatWouldCopyTooManyPagesIsEstimated(pop: String) {
        for number in 0..<4000 { driver.run("\(pop == "spop" ? "sadd many" : "zadd many 1") m\(number)") }
        expectLines([String(driver.exec("incr n", "\(pop) many 3000").prefix(300))], "-EXECABORT…OOM…")
        let reply = driver.exec("incr n", "\(pop) many 1000")
        #expect(reply.hasPrefix("*2|:1|"))
        expectEqual(reply.count { $0 == "m" }, 1000)
    }

    @Test func aShardVotesAgainstATransactionWhoseRepliesDoNotFit() {
        let cluster = ThreeShards.withOptions()
        for _ in 0..<8 { cluster.run("rpush a \(Self.job)") }
        for shard in cluster.shards { shard.execution.budget.workBytes = 400_000 }
        cluster.options = TransactionOptions(workBytes: 400_000)
        cluster.startMulti("incr b", "lrange a 0 -1", "del a")
        expectLines(cluster.settle(), "-EXECABORT…OOM the reply needs more…")
        expectEqual([cluster.run("llen a"), cluster.run("exists b")], [":8", ":0"])
        cluster.startMulti("incr b", "lrange a 0 2", "ltrim a 3 -1")
        cluster.deliver(from: 0, to: 2)
        #expect(throws: Never.self) { try cluster[2].reload() }
        cluster[2].execution.budget.workBytes = 10_000
        expectEqual(cluster.settle().map(jobs), [3], "memory that is lost after the vote changes nothing")
        #expect(cluster.isIdle)
    }
}
