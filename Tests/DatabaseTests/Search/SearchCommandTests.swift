import Base
import Commands
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The FT commands in a state machine. `SearchTests` has the query language.
@Suite final class SearchCommandTests {
    private let driver = LogDriver("ft.create i prefix 1 k schema g tag n numeric", "hset k1 g a n 1", "hset k2 g a n 2")

    private func found(_ query: String = "*") -> String { driver.read("ft.search i \(query) nocontent") }

    @Test func definitionsAndAliasesAreReplicatedState() throws {
        expectLines([driver.run("ft.create i schema x tag")], "-ERR Index already exists")
        expectEqual(driver.run("ft.aliasadd a i") + driver.run("ft.alter a schema add t text"), "+OK+OK")
        expectLines(
            [driver.run("ft.aliasadd a i"), driver.run("ft.aliasadd b a")], "-ERR Alias already exists",
            "-ERR Unknown index name…")
        driver.run("hset k2 t running")
        let digest = driver.machine.digest()
        expectEqual(driver.read("ft.search a runs nocontent"), "*2|:1|$2|k2")
        expectEqual(driver.machine.digest(), digest)
        try driver.reload()
        expectEqual(driver.read("ft.search a runs nocontent"), "*2|:1|$2|k2")
        expectEqual(driver.run("ft.dropindex a") + driver.read("ft._list") + driver.read("dbsize"), "+OK*0:2")
        expectLines(
            [driver.run("ft.aliasdel a"), found()], "-ERR Alias does not exist", "-ERR Unknown index name 'i': no such index")
        expectLines(
            [LogDriver(version: .seventh).run("ft.create i schema x tag")], "-ERR this command can be used when all nodes…")
    }

    @Test func expiredKeysDoNotCountForScores() {
        for command in ["ft.create t prefix 1 t schema w text", "hset t1 w x", "hset t2 w y,z", "debug set-active-expire 0"] {
            driver.run(command)
        }
        let expected = driver.read("ft.search t x withscores nocontent")
        for command in ["hset t3 w x,z,z", "pexpire t3 5", "set other 1 px 5", "hsetex t4 px 5 fields 1 w x"] {
            driver.run(command)
        }
        #expect(driver.read("ft.search t x withscores nocontent") != expected)
        driver.advance(milliseconds: 10)
        #expect(driver.execution.mayHideKeysFromSearch)
        expectEqual(driver.read("ft.search t x withscores nocontent"), expected)
    }

    @Test func noStoredDataDependsOnASearch() {
        expectLines([driver.exec("hset k3 g a", "ft.search i * limit 0 0")], "*2|:1|*1|:3")
        expectLines([driver.run("kv.once id ft.search i *")], "-ERR each node has its own answer…")
        let script = "redis.call('set', 'x', 1) return redis.call('ft.search', 'i', '*')"
        expectLines([driver.run(["eval", script, "0"])], "-ERR …")
    }

    @Test func aFlushDropsTheIndexesUnlessItIsRolledBack() {
        expectEqual(found(), "*3|:2|$2|k1|$2|k2")
        driver.execution.budget.workBytes = 100 << 20
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged + 200 << 20
        expectLines([driver.exec("hset k1 g b", "flushall", "setrange huge 400000000 x")], "-EXECABORT…")
        expectEqual(found("@g:{a}"), "*3|:2|$2|k1|$2|k2")
        driver.exec("select 1", "flushdb")
        expectEqual(driver.read("ft._list"), "*1|$1|i")
        driver.run("flushall")
        expectEqual(driver.read("ft._list"), "*0")
    }

    @Test func dropindexDeletesOnlyDocuments() {
        for command in ["hset kbad n x", "set kstring 1", "hset other g a"] { driver.run(command) }
        expectEqual(driver.run("ft.dropindex i dd"), "+OK")
        expectEqual(driver.read("exists k1 k2") + driver.read("exists kbad kstring other"), ":0:3")
    }

    /// `SearchFeed` looks at as many bytes as the shortest prefix has.
    @Test(arguments: ["a", "ab", "abcdefgh", "abcdefghij", "é"]) func writesReachIndexesWithPrefixesOfAnyLength(prefix: String) {
        driver.run("ft.dropindex i")
        driver.run("ft.create long prefix 2 abcdefghijk zyxwvutsrq schema g tag")
        driver.run("ft.create other prefix 1 \(prefix) schema g tag")
        func counts() -> [String] { ["long", "other"].map { driver.read("ft.search \($0) @g:{x} limit 0 0") } }
        expectEqual(counts(), ["*1|:0", "*1|:0"])
        let keys = ["a", "ab", "abcdefg", "abcdefgh", "abcdefghij", "abcdefghijkl", "zyxwvutsrq", "é", "éa", "b"]
        for key in keys { driver.run("hset \(key) g x") }
        expectEqual(counts(), ["*1|:2", "*1|:\(keys.count { $0.utf8.starts(with: prefix.utf8) })"])
        driver.run("ft.create all schema g tag")
        expectEqual(driver.read("ft.search all @g:{x} limit 0 0"), "*1|:10")
        for key in keys { driver.run("hset \(key) g y") }
        expectEqual(counts() + [driver.read("ft.search all @g:{x} limit 0 0")], ["*1|:0", "*1|:0", "*1|:0"])
    }

    /// The copy is loaded from a state file and has no memory for an index.
    @Test(arguments: 1...3) func theIndexFollowsEveryKindOfChange(seed: Int) throws {
        var random = RandomGenerator(seed: UInt64(seed))
        driver.run("ft.create j on json prefix 1 k schema $.g as g tag $.n as n numeric")
        let commands = """
            hset K g a n N,hset K g b,hset K n bad,hset K g a,hincrby K n 1,hdel K g,hsetex K px 3 fields 1 g a,del K,set K 1,\
            hpexpire K 4 fields 1 n,hpersist K fields 1 n,pexpire K 5,persist K,rename K K,copy K K replace,move K 1,\
            copy K K db 1 replace,swapdb 0 1,json.set K $ {"g":"a"},json.set K $.n N,json.numincrby K $.n 1,json.del K $.g
            """.split(separator: ",")
        var matches = 0
        for round in 0..<500 {
            let words = commands[random.index(below: commands.count)].split(separator: " ").map {
                $0 == "K" ? "k\(random.index(below: 8))" : $0 == "N" ? "\(random.index(below: 4))" : String($0)
            }
            driver.run(words)
            if random.chance(1, in: 3) { driver.advance(milliseconds: 1) }
            if random.chance(1, in: 3) { driver.execution.searchEngine.work(bytes: random.index(below: 3000), driver.execution) }
            if round % 100 == 0 { driver.run("debug set-active-expire \(round / 100 % 2)") }
            if !random.chance(1, in: 4) { continue }
            let copy = LogDriver(try driver.machine.readBack().machine, like: driver)
            copy.execution.searchEngine.limitMemory(to: 0)
            for query in ["i *", "i @g:{a}", "i @n:[1,2]", "j @g:{a}", "j -@n:[1,2]"] {
                let reply = driver.read("ft.search \(query) nocontent")
                expectEqual(reply, copy.read("ft.search \(query) nocontent"), "\(query) in round \(round)")
                if reply.contains("|k") { matches += 1 }
            }
            expectEqual([driver, copy].map(\.execution.searchEngine.oversizedCount), [0, 2])
        }
        #expect(matches > 100)
    }

    @Test func aFlushReachesTheOtherShardsInOrderWithTheDefinitions() {
        let cluster: ThreeShards = .withFragments(reloads: true)
        func names() -> [Int] { cluster.shards.map { SearchCatalog($0.execution).all(.index).count } }
        expectEqual(cluster[0].changeSetting("ft.create i schema g tag 3"), ":1|+OK")
        cluster.settle()
        expectEqual(names(), [1, 1, 1])
        // The flush and the new definition are on their ways at the same time.
        cluster.start("flushall")
        cluster[0].changeSetting("ft.create j schema g tag 3")
        cluster.settle()
        expectEqual(Set(names()).count, 1)
        expectEqual(cluster.call("flushall"), ":0|+OK")
        expectEqual(names(), [0, 0, 0])
        expectEqual(Set(cluster.shards.map(\.state.record.settingsVersion)).count, 1)
    }
}
