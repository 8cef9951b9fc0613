import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// A script or transaction that is stopped for a reason that one Redis doesn't have leaves no effect.
@Suite struct RestrictionTests {
    private let driver = LogDriver("rpush jobs 1 2 3", "sadd set a")

    private static let refusedCalls = ["'info'", "'memory', 'usage', 'jobs'", "'srandmember', 'set', -20000000", "'vcard', 'k'"]

    private func pop(then rest: String, in driver: LogDriver) -> (reply: String, left: String) {
        (driver.run(["eval", "redis.call('lpop', 'jobs') " + rest, "0"]), driver.run("llen jobs"))
    }

    @Test(arguments: refusedCalls) func aRefusedCallUndoesItsScript(call: String) {
        for rest in [
            "redis.call(\(call))", "return redis.pcall(\(call))", "return redis.pcall(\(call)).missing.field",
            "return redis.error_reply('failed: ' .. redis.pcall(\(call)).err)",
        ] {
            let (reply, left) = pop(then: rest, in: driver)
            expectLines([reply, left], "-ERR…Nothing was executed", ":3")
        }
    }

    @Test(arguments: refusedCalls) func aScriptMayCatchTheRefusalAndGoOn(call: String) {
        #expect(pop(then: "redis.pcall(\(call)) return 7", in: driver) == (":7", ":2"))
        #expect(pop(then: "pcall(redis.call, \(call)) return redis.error_reply('MINE no')", in: driver) == ("-MINE no", ":1"))
    }

    @Test func otherErrorsKeepTheWritesAsInRedis() {
        expectEqual(pop(then: "redis.call('incr', 'jobs')", in: driver).left, ":2")
        expectEqual(pop(then: "redis.call('nonsense')", in: driver).left, ":1")
    }

    @Test func clusterVersion8KeepsTheWrites() {
        expectEqual(pop(then: "redis.call('info')", in: LogDriver(version: .eighth, "rpush jobs 1 2 3")).left, ":2")
    }

    @Test func aKeyOfAnotherShardUndoesTheScript() {
        let cluster = ThreeShards.upgraded()
        cluster.run("rpush {a}jobs 1")
        let script = "redis.call('hset','{b}job:'..redis.call('lpop',KEYS[1]),'state','active')"
        expectLines([cluster[2].run("eval \(script) 1 {a}jobs"), cluster.run("llen {a}jobs")], "-ERR…Nothing was executed", ":1")
    }

    @Test(arguments: [
        "lpop jobs", "kv.once id lpop jobs", "script load return(1)", "kv.set-parameter hash-max-listpack-entries 3",
        "acl setuser added on", "ft.create index schema f text", "function flush",
    ])
    func aRefusalUndoesTheEarlierCommandsOfItsTransaction(command: String) {
        driver.run(["function", "load", "#!lua name=l\nredis.register_function('f', function() return 1 end)"])
        func observed() -> [String] {
            [
                "lrange jobs 0 -1", "script exists \(driver.run("eval return(redis.sha1hex(ARGV[1])) 0 return(1)").suffix(40))",
                "ft._list", "fcall f 0",
            ].map { driver.run($0) } + ["\(driver.execution.parameters.collections)", "\(driver.machine.users.all.count)"]
        }
        let before = observed()
        expectLines([driver.exec(command, "eval redis.call('info') 0", "del set")], "-EXECABORT…Nothing was executed")
        expectEqual(observed(), before)
        expectLines([driver.exec(command, "eval return(2) 0")], "*2|…|:2")
        #expect(observed() != before)
    }

    @Test(arguments: [
        "subscribe c", "psubscribe *", "kv.subscribe c", "unsubscribe", "client unblock 2", "debug set-active-expire 0",
    ])
    func aRollbackUndoesWhatOtherClientsWouldNotice(command: String) {
        driver.run("subscribe d")
        driver.run("blpop none 0", client: 2)
        func observed() -> String {
            "\(driver.machine.subscriptionCounts(of: LogDriver.client(1))) \(driver.takeReplies(of: 2))"
                + " \(driver.execution.configuration.removesExpiredKeys)"
        }
        let before = observed()
        expectLines(
            [driver.exec("lpop jobs", command, "eval redis.call('info') 0"), driver.run("llen jobs")], "-EXECABORT…", ":3")
        expectEqual(observed(), before)
        driver.checkInvariants()
        expectLines([driver.exec("lpop jobs", command, "eval return(1) 0")], "*3|…")
        #expect(observed() != before)
        driver.checkInvariants()
    }

    @Test(arguments: ["eval return(0) 0", "eval redis.call('info') 0"]) func aNamedClientCanLeaveAChannel(script: String) {
        let execution = driver.execution
        Array("app".utf8).withView { execution.indexes.namedSubscribers.setName($0, of: LogDriver.client(1), execution) }
        driver.run("subscribe c")
        _ = driver.exec("unsubscribe c", script)
        driver.run("unsubscribe c")
        expectEqual(driver.run("publish c 1"), ":0")
        driver.checkInvariants()
    }

    @Test func noOffsetIsGivenBehindAHeldMessage() {
        expectLines(
            [driver.exec("lpop jobs", "publish c 1", "kv.subscribe c", "eval return(0) 0"), driver.run("llen jobs")],
            "-EXECABORT…must come before…", ":3")
        expectLines([driver.exec("publish d 1", "kv.subscribe c", "publish c 1", "eval return(0) 0")], "*4|…")
    }

    @Test(arguments: ["volatile-channels c", "pubsub-history-messages 0", "pubsub-resume-names *"])
    func pubSubParametersChangeOnlyAfterTheCommit(change: String) {
        driver.run("publish c 0")
        expectLines([driver.exec("publish c 1", "kv.set-parameter \(change)", "eval return(0) 0")], "-EXECABORT…at the end…")
        expectLines([driver.run("kv.subscribe c", client: 2)], "…|c|:1|:2")
        expectEqual(driver.exec("publish c 1", "eval return(0) 0", "kv.set-parameter \(change)"), "*3|:1|:0|+OK")
    }

    @Test(arguments: [
        ["client unblock 2", "client unblock 3 error"],
        ["rpush none x", "kv.once id blpop none 0", "client unblock 3"],
        ["publish c 1", "client unblock 2 error", "acl setuser u on", "publish c 2"],
    ])
    func aSavepointKeepsTheOrderOfRepliesToOtherClients(commands: [String]) {
        func outcome(_ last: String) -> [String] {
            let driver = LogDriver()
            driver.run("kv.once id blpop none 0", client: 2)
            driver.run("kv.once id blpop none 0", client: 3)
            driver.run("subscribe c", client: 4)
            _ = driver.takeDeliveries()
            return [driver.exec(commands + [last])] + driver.takeDeliveries().filter { !$0.hasPrefix("ACL SETUSER") }
        }
        #expect(outcome("eval return(0) 0") == outcome("exists nothing"))
    }

    @Test func anUnblockedClientsIDGetsNoData() {
        driver.run("kv.once id blpop none 0", client: 2)
        expectLines(
            [driver.exec("rpush none x", "client unblock 2", "kv.once id blpop none 0", "eval return(0) 0")],
            "-EXECABORT…must come before…")
    }

    @Test func aSavepointChangesNoReplyOrMessageOfATransaction() {
        let commands = [
            "publish c 1", "subscribe c c d", "publish c 2", "client unblock 2 error", "client unblock 2", "psubscribe *",
            "unsubscribe c", "publish c 3", "pubsub numsub c d", "punsubscribe", "publish d 4", "unsubscribe", "publish d 5",
        ]
        func outcome(_ block: [String]) -> (reply: String, deliveries: [String]) {
            let driver = LogDriver()
            driver.run("blpop none 0", client: 2)
            let reply = driver.exec(block)
            driver.checkInvariants()
            return (reply, driver.takeDeliveries())
        }
        let plain = outcome(commands + ["dbsize"])
        let revocable = outcome(commands + ["eval return(0) 0"])
        expectEqual(revocable.reply, plain.reply)
        expectEqual(revocable.deliveries, plain.deliveries)
        #expect(plain.deliveries.count >= 3)
    }

    @Test(arguments: [
        "srandmember set -20000000", "bf.reserve f 0.001 1000000000", "json.set j $ 1 format bson",
        "xadd x idmp \(String(repeating: "p", count: 5_000)) i * a b",
    ])
    func aRefusedCommandUndoesItsTransaction(command: String) {
        expectLines([driver.exec("lpop jobs", command), driver.run("llen jobs")], "-EXECABORT…", ":3")
        let cluster = ThreeShards.withFragments()
        cluster.run("sadd {a}set a")
        let words = command.split(separator: " ", maxSplits: 1)
        cluster.startMulti("set {b}k 1", "\(words[0]) {a}\(words[1])")
        expectLines(cluster.settle() + [cluster.run("exists {b}k")], "-EXECABORT…", ":0")
    }

    @Test func aScriptThatEvalHasCachedOutlastsARollback() {
        driver.run("eval return(7) 0")
        let hash = driver.run("eval return(redis.sha1hex(ARGV[1])) 0 return(7)").suffix(40)
        expectLines([driver.exec("script load return(1)", "eval redis.call('info') 0")], "-EXECABORT…")
        expectEqual(driver.run("evalsha \(hash) 0"), ":7")
    }

    @Test func anIDInACommittedTransactionCountsOnce() {
        expectEqual(driver.exec("kv.once id incr n", "kv.once id incr n", "eval return(1) 0"), "*3|:1|:1|:1")
        expectEqual(driver.run("kv.once id incr n"), ":1")
    }
}
