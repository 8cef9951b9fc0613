import Base
import Commands
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// KV.CHANGES in an unsharded cluster. The stream is `s`, and its rule covers the keys that begin with `k`.
@Suite final class ChangeStreamTests {
    private let driver = LogDriver()
    private var seen: Set<String> = []

    private func create(_ options: String = "values") {
        expectEqual(driver.run("kv.changes create s prefix k \(options)"), "+OK")
        expectEqual(news(), "start.")
    }

    /// The entries since the last call.
    private func news() -> String {
        driver.machine.checkInvariants()
        return driver.machine.changeEntries("s").filter { seen.insert($0.id).inserted }.map(\.summary).joined(separator: " | ")
    }

    private func expect(_ command: String, _ entries: String, line: Int = #line) {
        #expect(!driver.run(command).hasPrefix("-"), "\(command)")
        expectEqual(news(), entries, line: line)
    }

    private func later(_ milliseconds: Int64) -> Int64 { driver.now.milliseconds + milliseconds }

    // MARK: rules

    @Test func rulesAreCreatedListedAndDeleted() {
        driver.expect(
            """
            kv.changes create s prefix a PREFIX b EVENTS Set del VALUES MAXLEN 9 => +OK
            kv.changes create s prefix a PREFIX b EVENTS set del VALUES MAXLEN 9 => +OK
            kv.changes create s prefix a => -ERR the stream has another rule…
            kv.changes list => *1|*12|$6|stream|$1|s|$2|db|:0|$8|prefixes|*2|$1|a|$1|b|$6|events|*2|$3|set|$3|del|$6|values|:1|$6|maxlen|:9
            kv.changes delete s => :1
            kv.changes delete s => :0
            kv.changes list => *0
            set a 1 => +OK
            kv.changes create a prefix x => -WRONGTYPE…
            kv.changes create t values values => -ERR a change stream needs a PREFIX…
            kv.changes create t prefix a prefix => -ERR syntax error
            kv.changes create t prefix a events values => -ERR syntax error
            kv.changes create t prefix a events expird => -ERR EVENTS takes the names…
            kv.changes create t prefix a maxlen 0 => -ERR MAXLEN must be…
            kv.changes create t prefix \(String(repeating: "x", count: 1025)) => -ERR …at most 1024 bytes each
            kv.changes create t\(String(repeating: " prefix a", count: 65)) => -ERR …at most 64 prefixes
            """)
        expectEqual(news(), "start. | stop.")
        for number in 0..<32 { driver.run("kv.changes create s\(number) prefix k") }
        expectEqual(driver.run("kv.changes create more prefix k"), "-ERR a cluster has at most 32 change streams")
        driver.run("set k 1")
        expectEqual(Set((0..<32).map { driver.machine.changeEntries("s\($0)").count }), [2])
    }

    @Test func needsClusterVersion8AndAnAdministrator() throws {
        #expect(LogDriver(version: .seventh).run("kv.changes create s prefix k").hasPrefix("-ERR"))
        driver.run("acl setuser u on nopass +@all -@admin ~*")
        driver.user = try #require(driver.machine.users[name: Array("u".utf8)]).id
        for command in ["create s prefix k", "delete s", "list"] {
            #expect(driver.run("kv.changes \(command)").hasPrefix("-NOPERM"))
        }
    }

    @Test func onlyTheChosenKeysAndEventsAreCaptured() {
        create("prefix s events set xadd")
        expect("mset k1 1 other 2 k2 3", "set k1 | set k2.")
        expect("del k1", "")
        driver.run("kv.changes create s2 prefix \"\"")
        expect("xadd s2 * f v", "")
        driver.database = 1
        expect("set k 1", "")
        expectEqual(driver.machine.changeEntries("s2").count, 2)
        driver.run("kv.changes create s prefix k")
        driver.run("incr k")
        expectEqual(driver.machine.changeEntries("s", in: 1).map(\.summary), ["start.", "incrby k."])
    }

    @Test func keyspaceEventsAreIndependent() {
        driver.run("kv.set-parameter notify-keyspace-events El")
        driver.run("psubscribe *", client: 2)
        create("")
        driver.takeDeliveries()
        expect("set k 1", "set k.")
        expect("rpush k2 1", "rpush k2.")
        expectLines(driver.takeDeliveries(), "to [2]: pmessage __keyevent@0__:rpush k2")
        expectEqual(driver.execution.parameters.notified.text, "lE")
    }

    @Test func rulesSurviveAStateFile() throws {
        create()
        try driver.reload()
        expect("set k 1", "set k type=string value=1.")
        driver.run("kv.changes delete s")
        try driver.reload()
        expect("set k 2", "stop.")
    }

    // MARK: values

    @Test func aWriteToAFilterIsOneChangeIfItAddsAnItem() {
        create()
        expect("bf.madd k a b", "bf.add k type=MBbloom-- omitted=type.")
        expect("bf.madd k b a", "")
        expect("bf.insert k items a c", "bf.add k type=MBbloom-- omitted=type.")
        expect("bf.reserve k2 0.1 9", "bf.reserve k2 type=MBbloom-- omitted=type.")
        expect("bf.loadchunk k2 2 x", "bf.loadchunk k2 type=MBbloom-- omitted=type.")
    }

    @Test func stringsAndDocuments() {
        create()
        expect("set k a px 50", "set k type=string expires=\(later(50)) value=a | expire k type=string expires=\(later(50)).")
        expect("persist k", "persist k type=string.")
        expect("append k b", "append k type=string value=ab.")
        expect("rename k k2", "rename_from k type=none | rename_to k2 type=string value=ab.")
        expect("getdel k2", "del k2 type=string value=ab.")
        expect("json.set k $ {\"a\":[1]}", "json.set k type=ReJSON-RL value={\"a\":[1]}.")
        expect("json.arrappend k $.a 2", "json.arrappend k type=ReJSON-RL value={\"a\":[1,2]}.")
        expect("json.del k", "json.del k type=none | del k type=ReJSON-RL value={\"a\":[1,2]}.")
        expect("rpush k 1", "rpush k type=list omitted=type.")
        expect("lpop k", "lpop k type=none | del k type=none.")
        driver.run("setrange k 262143 x")
        #expect(news().hasPrefix("setrange k type=string value="))
        expect("append k x", "append k type=string omitted=size.")
    }

    @Test func hashesGiveTheirFields() {
        create()
        expect("hset k a 1 b 2 c 3", "hset k type=hash field:a=1 field:b=2 field:c=3.")
        expect("hincrby k a 5", "hincrby k type=hash field:a=6.")
        expect("hdel k b absent", "hdel k type=hash removed:b=.")
        expect("copy k k2", "copy_to k2 type=hash field:a=6 field:c=3.")
        expect("del k2", "del k2 type=hash field:a=6 field:c=3.")
        expect("hsetex k px 10 fields 1 d 4", "hset k type=hash field:d=4 | hexpire k type=hash field:d=4.")
        expect("hpexpire k 20 fields 2 a c", "hexpire k type=hash field:a=6 field:c=3.")
        driver.advance(milliseconds: 10)
        expectEqual(news(), "hexpired k type=hash removed:d=4.")
        driver.advance(milliseconds: 10)
        expectEqual(news(), "hexpired k type=hash removed:a=6 removed:c=3 | del k type=hash.")
        expect("hset k f \(String(repeating: "x", count: 256 << 10))", "hset k type=hash omitted=size.")
    }

    @Test func fieldsThatExpireWithTheirKeyAreNotReportedForAnother() {
        create("events hexpired values")
        for command in ["hsetex k1 px 10 fields 1 f 1", "pexpire k1 11", "hsetex k2 px 50 fields 1 g 2"] { driver.run(command) }
        driver.advance(milliseconds: 20)
        driver.pass(milliseconds: 40)
        expect("hset k2 x 1", "hexpired k2 type=hash removed:g=2.")
    }

    @Test func aStringThatOnlyGrowsHasAnEntry() {
        create("")
        expect("bitfield k overflow fail incrby u2 0 5", "setbit k.")
    }

    @Test func anElementThatARestorePutsBackHasAnEntry() {
        create("")
        driver.run("blpop k 0", client: 2)
        expect("rpush k x", "rpush k. | lpop k | del k.")
        driver.machine.resetSessions()
        expectEqual(news(), "lpush k.")
    }

    @Test func expiredAndEvictedKeysGiveTheirLastValue() throws {
        create("events expired evicted values")
        let time = later(10)
        for key in ["k1", "k2", "k3"] { driver.run("set \(key) old px 10") }
        driver.pass(milliseconds: 10)
        let entries = ["k1", "k2", "k3"].map { "expired \($0) type=string expires=\(time) value=old" }
        driver.exec("set k1 new", "incr k2")
        expectEqual(news(), "\(entries[0]) | \(entries[1]). | \(entries[2]).")
        driver.run("kv.set-parameter maxmemory 100000000 maxmemory-policy allkeys-lru")
        let keyspace = driver.execution.keyspaces[0]
        let version = try #require(keyspace.find(ByteView("k1"))).version
        let victim = EvictedKey(database: 0, hash: keyspace.hashOf(ByteView("k1")), version: version)
        driver.tell(.evict, words: [Wire().u64(1).bytes, encodedBytes(victim.append)])
        expectEqual(news(), "evicted k1 type=string value=new.")
    }

    // MARK: transactions

    @Test func aTransactionsEntriesAreAdjacent() {
        create()
        driver.exec("incr k", "incr k", "set other 1")
        expectEqual(news(), "incrby k type=string value=1 | incrby k type=string value=2.")
        driver.scriptSlice = 10
        driver.run(["eval", "redis.call('del', 'k') for i = 1, 5000 do end redis.call('incr', 'k') error('x')", "0"])
        #expect(driver.suspensions > 0)
        expectEqual(news(), "del k type=string value=2 | incrby k type=string value=1.")
    }

    @Test func blockedClientsReadAndMakeEntries() {
        create("")
        driver.run("xread block 0 streams s $", client: 2)
        driver.run("blpop k 0", client: 3)
        expect("rpush k 1 2", "rpush k. | lpop k.")
        #expect(driver.takeReplies(of: 2).contains("rpush"))
    }

    @Test func aRollbackLeavesNoEntry() {
        create()
        driver.execution.budget.workBytes = 100 << 20
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged + 200 << 20
        let script = "redis.call('set', 'k', 1) redis.call('flushdb') redis.call('setrange', 'huge', 400000000, 'x')"
        #expect(driver.run(["eval", script, "0"]).hasPrefix("-OOM"))
        #expect(driver.exec("set k 1", "setrange huge 400000000 x").hasPrefix("-EXECABORT"))
        expectEqual(news(), "")
        // The entry of a key that has expired before the savepoint stays.
        driver.run("set k1 1 px 5")
        _ = news()
        driver.pass(milliseconds: 5)
        #expect(driver.run(["eval", "redis.call('get', 'k1') redis.call('del', 'k1') " + script, "0"]).hasPrefix("-OOM"))
        #expect(news().fits("expired k1 type=string expires=… value=1."))
        expectEqual(driver.machine.changeEntries("s").count, 4)
    }

    @Test func flushesAndSwapsAreEntries() {
        create("events expired")
        expect("swapdb 1 2", "")
        expect("swapdb 0 1", "swapdb.")
        expect("flushdb", "flushdb.")
        expect("flushall", "flushall.")
    }

    // MARK: losses

    @Test func previousRevealsEveryGap() {
        create("maxlen 2")
        driver.run("xgroup create s g 0")
        var position = driver.machine.changeEntries("s")[0].id
        func hasGap() -> Bool {
            let all = driver.machine.changeEntries("s")
            defer { position = all.last!.id }
            #expect(all.last!.id.count > position.count || all.last!.id > position, "IDs grow, also in a new stream")
            return !all.contains { $0["previous"] == position }
        }
        driver.run("mset k1 1 k2 2")
        #expect(!hasGap())
        driver.run("mset k1 1 k2 2 k3 3")
        #expect(hasGap())
        expectEqual(driver.run("xlen s"), ":2")
        expectEqual(driver.execution.local.statistics.lostChanges, 4)
        expectEqual(driver.execution.unreadChangeCount, 2)
        for command in ["del s", "set k 1"] { driver.run(command) }
        #expect(hasGap())
    }

    @Test(arguments: [["set s text"], ["xadd s 18446744073709551615-0 f v"]])
    func entriesWaitWhileTheKeyTakesNone(obstacle: [String]) throws {
        create("")
        for command in ["rename s t"] + obstacle + ["incr k1", "incr k2"] { #expect(!driver.run(command).hasPrefix("-")) }
        try driver.reload()
        #expect(driver.execution.oldestQueuedChangeTime != nil)
        expect("rename t s", "incrby k1. | incrby k2.")
        for command in obstacle + ["incr k1", "kv.changes delete s", "del s"] { driver.run(command) }
        expectEqual(driver.run("exists s"), ":0")
        expectEqual(driver.execution.storedBytes(of: .changes), 0)
    }

    @Test func unreadEntriesAreCountedAndTheirEvictionIsALoss() throws {
        create("")
        for command in ["set k 1", "xgroup create s g $", "mset k1 1 k2 2 k3 3"] { driver.run(command) }
        driver.run("xdel s \(driver.machine.changeEntries("s")[3].id)")
        #expect(driver.run("xinfo groups s").hasSuffix("lag|$-1"))
        expectEqual(driver.execution.unreadChangeCount, 2)
        driver.run("kv.set-parameter maxmemory 100000000 maxmemory-policy allkeys-lru")
        let keyspace = driver.execution.keyspaces[0]
        let version = try #require(keyspace.find(ByteView("s"))).version
        let victim = EvictedKey(database: 0, hash: keyspace.hashOf(ByteView("s")), version: version)
        driver.tell(.evict, words: [Wire().u64(1).bytes, encodedBytes(victim.append)])
        expectEqual(driver.execution.local.statistics.lostChanges, 2)
    }

    @Test func aDeletedStreamIsNotCreatedToSayThatItHasEnded() {
        create()
        for command in ["del s", "kv.changes delete s"] { driver.run(command) }
        expectEqual(driver.run("exists s"), ":0")
    }

    @Test func aFullClusterRefusesWritesAndStillDeletes() {
        driver.run("mset k1 1 k2 \(String(repeating: "x", count: 30_000)) k3 3 k4 4 k5 5")
        create()
        driver.execution.budget.nodeLimitBytes = 100_000
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged
        #expect(driver.run("set k 1").hasPrefix("-OOM"))
        expect("del k1", "del k1 type=string value=1.")
        expect("del k2", "del k2 type=string omitted=memory.")
        driver.execution.budget.nodeCeiling -= 100_000
        expect("del k3 k4", "lost.")
        expect("del k5", "lost.")
        expectEqual(driver.machine.changeEntries("s").count, 4)
        expectEqual(driver.execution.local.statistics.lostChanges, 3)
        expectEqual(driver.run("xtrim s maxlen 0"), ":4")
    }

    @Test func aScriptsEntriesCountAgainstItsLimit() {
        create()
        driver.run("setrange k 100000 x")
        _ = news()
        driver.execution.budget.workBytes = 1 << 20
        driver.execution.budget.nodeLimitBytes = 100 << 20
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged + 1 << 20
        #expect(driver.run(["eval", "for i = 1, 1000 do redis.call('append', 'k', 'x') end", "0"]).hasPrefix("-OOM"))
        expectEqual(news(), "")
    }

    // MARK: generated commands

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func replayingTheStreamGivesTheKeys(seed: UInt64) throws {
        driver.run("kv.changes create s prefix \"\" values")
        let replica = LogDriver(try driver.machine.readBack().machine, like: driver)
        var commands = RandomCommands(seed: seed)
        commands.flushes = .max
        commands.longEvery = 400
        for step in 0..<1_200 {
            let (database, words) = commands.next()
            for one in [driver, replica] {
                one.database = database
                one.pass(milliseconds: 3)
                one.run(words)
            }
            if step % 300 == 0 { try replica.reload() }
        }
        expectEqual(replica.machine.digest(), driver.machine.digest())
        let changes = driver.machine.changeEntries("s")
        #expect(changes.count > 400)
        expectEqual(changes.dropFirst().map { $0["event"]! }.filter { !ChangeRule.eventNames.contains(Array($0.utf8)) }, [])
        ChangeReplay(changes).expectEqualKeys([driver.machine], besides: "s")
    }
}
