import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Patterns, expiry bookkeeping, allocation sizes and lazy freeing.
@Suite struct KeyspaceStructureTests {
    private func matches(_ pattern: String, _ text: String, ignoringCase: Bool = false) -> Bool {
        Array(pattern.utf8).withView { pattern in Array(text.utf8).withView { globMatch(pattern, $0, ignoringCase: ignoringCase) }
        }
    }

    @Test func patternsMatchAsInRedis() {
        let rows: [(pattern: String, matching: [String], others: [String])] = [
            ("", [""], ["a"]), ("*", ["a", "ab"], []), ("abc", ["abc"], ["ab", "abcd", "xbc", "abx", "ABC"]),
            ("a?c", ["abc"], ["ac", "abbc"]),
            ("a**", ["a", "ab"], ["b"]), ("a*?", ["ab", "abc"], ["a"]), ("*b*c", ["bc", "abxbc"], ["cb", "bcx"]),
            ("**[bc]", ["ab", "c"], ["ca"]),
            ("*\\*", ["a*"], ["ab"]), ("[ab]c", ["ac", "bc"], ["cc", "]c", "[c"]), ("[^ab]", ["c", "^"], ["a", "b"]),
            ("[a^]", ["^", "a"], ["b"]),
            ("[b-d]", ["b", "c", "d"], ["a", "e", "-"]), ("[d-b]x", ["bx", "dx"], ["ax", "ex"]), ("[a-cx]", ["x", "b"], ["d"]),
            ("[\\]a]", ["]", "a"], ["\\"]), ("[]", [], ["]", "a"]), ("[^]", ["a"], []), ("[ab", ["a", "b"], ["c", "ab"]),
            ("[", [], ["[", "a"]),
            ("[^", ["a"], []), ("[a-", ["a", "-"], ["b"]), ("[a-c", ["b"], ["-"]), ("[\\", ["\\"], ["a"]),
            ("[\\a", ["a"], ["\\"]),
            ("\\?\\[", ["?["], ["a["]), ("a\\", ["a\\"], ["a"]),
            ("a*a*a*a*a*a*a*a*a*a*a*a*b", [], [String(repeating: "a", count: 200)]),
        ]
        for (pattern, matching, others) in rows {
            for text in matching + others { expectEqual(matches(pattern, text), matching.contains(text), "\(pattern) \(text)") }
        }
        for pattern in ["ABC", "*B?", "[A]b[A-D]", "a\\Bc"] { #expect(matches(pattern, "aBc", ignoringCase: true), "\(pattern)") }
        #expect(!matches("[\\A]", "A", ignoringCase: true), "Redis does not fold an escaped byte in a class")
    }

    @Test(arguments: [false, true]) func keysWithAdjacentHashesAreFound(isReversed: Bool) {
        let store = LogDriver()
        let keyspace = store.machine.execution.keyspaces[0]
        let hashed = (0..<20_000).map { number in (Array("\(number)".utf8).withView { keyspace.hashOf($0) }, number) }
        let keys = hashed.sorted { $0 < $1 }[5000..<5600].map(\.1)
        for key in isReversed ? keys.reversed() : keys where key % 2 == 0 { store.call("set \(key) v") }
        for key in keys.reversed() { expectEqual(store.call("del \(key)"), ":\(1 - key % 2)\r\n") }
    }

    @Test func expiryQueriesAgreeWithAScan() {
        let driver: LogDriver = LogDriver("debug set-active-expire 0")
        var (random, times) = (RandomGenerator(seed: 1), [Int: Int64]())
        let start: Int64 = driver.now.milliseconds
        for step in 0..<400 {
            let key: Int = random.index(below: 150)
            times[key] = random.chance(1, in: 5) ? nil : start + 1 + Int64(random.index(below: 100))
            driver.run(times[key].map { "set \(key) v pxat \($0)" } ?? "set \(key) v")
            if step % 8 != 0 { continue }
            let (heap, time) = (driver.execution.keyspaces[0].heap, start + Int64(random.index(below: 102)))
            let due: Int = times.values.count { $0 <= time }
            expectEqual(heap.countDue(by: time), due)
            expectEqual(heap.firstExpiryTime(after: time, dueMax: due), times.values.filter { $0 > time }.min() ?? .max)
            #expect(due == 0 || heap.firstExpiryTime(after: time, dueMax: due - 1) == nil)
            expectEqual(driver.machine.averageTTL(0), times.values.reduce(0) { $0 + $1 - start } / Int64(max(1, times.count)))
        }
        driver.advance(milliseconds: 50)
        expectEqual(driver.read("dbsize"), ":\(driver.machine.keyCount(0) - times.values.count { $0 <= start + 50 })")
        driver.advance(milliseconds: 50)
        #expect(driver.machine.averageTTL(0) == 0 && driver.machine.nextExpiryTime == nil)
    }

    @Test func theLeaderLearnsTheNextExpiryTime() {
        let driver: LogDriver = LogDriver()
        let start: Int64 = driver.now.milliseconds
        func next() -> Int64? { driver.machine.nextExpiryTime.map { $0.milliseconds - start } }
        let rows: KeyValuePairs<String, Int64?> = [
            "hset h f 1 g 2": nil, "set a 1 px 900": 900, "hpexpire h 800 fields 1 f": 800, "pexpire a 700": 700,
            "move a 15": 700,
            "debug set-active-expire 0": 700, "blpop q 0.6": 600,
        ]
        for (command, time) in rows {
            driver.run(command)
            expectEqual(next(), time, "\(command)")
        }
        // Expired keys stay now. The index can't tell when the other fields of a hash with an expired field expire.
        for (milliseconds, time) in [(Int64(600), Int64(700)), (100, 800), (100, 900), (50, 950)] {
            driver.advance(milliseconds: milliseconds)
            #expect(next() == time && !driver.machine.hasExpiredKeys)
        }
        #expect(driver.machine.expiringHashCount(0) == 1 && driver.machine.expiringHashCount(1) == 0)
    }

    @Test func anEntryRemovesAtMost128KeysOr1024Fields() {
        let driver: LogDriver = LogDriver()
        driver.run(["eval", "for i = 1, 129 do redis.call('set', i, 1, 'px', 1) end", "0"])
        let fields: [String] = (0..<1030).map(String.init)
        driver.run(["hset", "h"] + fields.flatMap { [$0, "v"] })
        driver.run(["hpexpire", "h", "2", "fields", "1030"] + fields)
        var counts: [[UInt64]] = []
        for milliseconds in [Int64(1), 0, 1, 0] {
            driver.advance(milliseconds: milliseconds)
            counts.append([
                driver.execution.local.statistics.expiredKeys, driver.execution.local.statistics.expiredFields,
                driver.machine.hasExpiredKeys ? 1 : 0,
            ])
        }
        expectEqual(counts, [[128, 0, 1], [129, 0, 0], [129, 1024, 1], [130, 1030, 0]])
    }

    @Test func readsCountHitsAndMisses() {
        let driver: LogDriver = LogDriver("set a 1", "rpush l x")
        let rows: KeyValuePairs<String, [UInt64]> = [
            "get a": [1, 0], "get x": [0, 1], "exists a a x": [2, 1], "llen l": [1, 0], "smembers x": [0, 1],
            "object encoding a": [0, 0],
            "incr a": [0, 0], "del x": [0, 0],
        ]
        for (command, expected) in rows {
            driver.machine.resetStatistics()
            driver.run(command)
            expectEqual(
                [driver.execution.local.statistics.hits, driver.execution.local.statistics.misses], expected, "\(command)")
            #expect(driver.execution.local.statistics.itemsExecuted == 1 && driver.execution.local.statistics.itemsSkipped == 0)
        }
        let fresh: DatabaseStatistics = LogDriver().execution.local.statistics
        #expect(Mirror(reflecting: fresh).children.allSatisfy { "\($0.value)" == "0" })
    }

    /// A key takes a header of 16 bytes, 16 more for a TTL, its name and its value, in steps of 8. Above 256 bytes it takes 16 more,
    /// in steps of 16.
    @Test func aStringUsesNoMoreMemoryThanItNeeds() throws {
        let driver: LogDriver = LogDriver("set first 1 ex 100")
        let base: Int = driver.machine.dataBytes
        func text(_ count: Int) -> String { String(repeating: "x", count: count) }
        let rows: KeyValuePairs<String, Int> = [
            "set k \(text(15))": 32, "expire k 100": 48, "persist k": 32, "rename k kk": 40, "rename kk k": 32,
            "set k \(1 << 55 - 1)": 24, "incr k": 32, "set k \(Int64.min)": 32,
            "set k \(text(24)) ex 100": 64, "set k \(text(15)) ex 100": 64, "set k \(text(14)) ex 100": 48,
            "set k \(text(239))": 256, "set k \(text(240))": 288, "set k \(text(303))": 336,
            "set k \(text(202))": 336, "set k \(text(201))": 224, "del k": 0, "setrange k 14 x": 32, "append k x": 56,
            "append k \(text(23))": 56,
            "append k x": 104, "del k": 0, "setrange k 2097151 x": 2_097_200, "append k \(text(16))": 3_145_792,
        ]
        for (command, bytes) in rows {
            driver.run(command)
            expectEqual(driver.machine.dataBytes - base, bytes, "\(command.prefix(20)) (\(command.count))")
        }
        driver.run("set k \(text(15)) ex 100")
        try driver.reload()
        expectEqual(driver.machine.dataBytes - base, 48)
        for (count, encoding) in [(44, "$6|embstr"), (45, "$3|raw")] {
            driver.run("set k \(text(count))")
            expectEqual(driver.run("object encoding k"), encoding)
        }
    }

    @Test func theTableAndTheExpiryHeapShrinkWithTheirKeys() {
        let driver: LogDriver = LogDriver()
        let keyspace: Keyspace = driver.execution.keyspaces[0]
        let (empty, table) = (driver.machine.dataBytes, keyspace.tableBytes)
        func each(_ range: ClosedRange<Int>, _ call: String) {
            driver.run(["eval", "for i = \(range.lowerBound), \(range.upperBound) do redis.call(\(call)) end", "0"])
        }
        each(1...410, "'set', i, 1, 'ex', 100")
        #expect(keyspace.tableBytes == table && keyspace.heap.memoryBytes == 4 * 128 * 24)
        each(411...411, "'set', i, 1")
        expectEqual(keyspace.tableBytes, 2 * table)
        each(1...250, "'del', i")
        #expect(keyspace.tableBytes == 2 * table && keyspace.heap.memoryBytes == 3 * 128 * 24)
        each(251...300, "'del', i")
        #expect(keyspace.tableBytes == table && keyspace.heap.memoryBytes == 2 * 128 * 24)
        for command in ["hset h f v", "hexpire h 100 fields 1 f", "flushall", "script flush"] { driver.run(command) }
        expectEqual(driver.machine.usedMemory, empty)
    }

    @Test(arguments: ["del k", "set k v", "rename other k", "flushall"]) func largeCollectionsAreFreedLazily(removal: String) {
        for count in [255, 256] {
            let driver: LogDriver = LogDriver("set other 1")
            driver.run(["sadd", "k"] + (0..<count).map { "m\($0)" })
            // Removing the key in the middle of an entry shows the queue before the entry's end frees a part of it.
            let payload: [UInt8] = driver.payload([driver.segment([(0, LogDriver.words(removal))], first: 3)])
            payload.withView { view in
                driver.machine.begin(payload: view, index: driver.machine.appliedIndex.next, term: Term(1))
                while driver.machine.nextItem() { driver.machine.execute(reply: ReplyWriter(ByteBuffer(), discards: true)) }
                if removal == "flushall" { driver.machine.freePending(budget: 1) }
                expectEqual(driver.machine.hasPendingFrees, count == 256)
                driver.machine.end()
            }
            #expect(!driver.machine.hasPendingFrees && driver.machine.usedMemory == driver.machine.dataBytes)
        }
    }

    @Test func theDigestCoversEveryPartOfAValue() {
        let stream: String = "xadd k 1-1 f v,xadd k 2-1 f v,xgroup create k g 0"
        let variants: [String] =
            [
                "", "set k 1", "set k 2", "set k x", "set l 1", "set k 1 px 5", "set k 1 px 6", "set k 1,move k 1", "rpush k 1",
                "sadd k 1", "rpush k 1 2",
                "rpush k 2 1", "zadd k 1 a", "zadd k 2 a", "hset k a b", "hset k b a", "hset k a b,hpexpire k 5 fields 1 a",
                stream,
                "\(stream),xgroup setid k g 1-0", "\(stream),xgroup setid k g 0-1", "\(stream),xgroup setid k g 0 entriesread 1",
                "\(stream),xgroup createconsumer k g a", "\(stream),xgroup createconsumer k g b", "\(stream),xdel k 2-1",
            ]
            + ["1-1 time 5", "2-1 time 5", "1-1 time 6", "1-1 time 5 retrycount 7"].map { "\(stream),xclaim k g a 0 \($0) force" }
        let drivers: [LogDriver] = variants.map { commands in
            let driver: LogDriver = LogDriver()
            for command in commands.split(separator: ",") { #expect(!driver.run(String(command)).hasPrefix("-")) }
            expectEqual(DigestCache(driver.machine).digest(), driver.machine.digest())
            return driver
        }
        expectEqual(Set(drivers.map { "\($0.machine.contentDigest())" }).count, variants.count)
        // A key's own digest leaves out its name and database, and the cluster's seed.
        let keys: [String] = drivers.compactMap { driver in
            driver.machine.entry(of: ByteView("k"), 0).map { "\(driver.machine.digest(of: $0, seed: 9))" }
        }
        expectEqual(Set(keys).count, variants.count - 3)
        expectEqual(LogDriver("set k 0", "incr k").machine.contentDigest(), LogDriver("setrange k 0 1").machine.contentDigest())
    }
}
