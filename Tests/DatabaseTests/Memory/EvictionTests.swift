import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Which keys each policy evicts, and the usage data that it goes by.
@Suite struct EvictionTests {
    private func driver(_ policy: String, _ parameters: String = "") -> LogDriver {
        LogDriver(
            "kv.set-parameter maxmemory 100000000 maxmemory-samples 64 lfu-log-factor 0 maxmemory-policy \(policy) \(parameters)")
    }

    private func choose(_ driver: LogDriver, _ pool: inout EvictionPool, bytes: Int = .max, countMax: Int = 100) -> [UInt8] {
        var random: RandomGenerator = RandomGenerator(seed: 1)
        let output: ByteBuffer = ByteBuffer()
        pool.choose(
            bytes: bytes, countMax: countMax, from: driver.execution, at: driver.now, random: &random, into: output)
        return output.view.array
    }

    /// Applies the leader's choice, and returns the evicted keys in order.
    private func evict(_ driver: LogDriver, _ chosen: [UInt8]) -> [String] {
        driver.settings.reportsChanges = true
        driver.takeDeliveries()
        driver.tell(.evict, words: [Wire().u64(1).bytes, chosen])
        return driver.takeDeliveries().map { String($0.dropFirst("changed ".count).dropLast(" by 0".count)) }
    }

    /// A round takes a quarter of the evictable keys, plus two.
    @Test(arguments: [
        ("allkeys-lru", "p c d e"), ("volatile-lru", "c d e f"), ("allkeys-lfu", "p d e f"), ("volatile-lfu", "d e f g"),
        ("volatile-ttl", "h g f e"), ("noeviction", ""),
    ])
    func eachPolicyEvictsItsColdestKeysFirst(policy: String, victims: String) {
        let driver: LogDriver = driver(policy)
        driver.database = 3
        driver.run("set p 1")
        for (index, key) in "abcdefgh".enumerated() {
            driver.run("set \(key) 1 ex \(1000 - 10 * index)")
            if key == "c" { driver.read("get c") }
            if index % 2 == 0 { driver.advance(milliseconds: 1000) }
        }
        for key in "ab" { driver.read("get \(key)") }
        var pool: EvictionPool = EvictionPool()
        expectEqual(evict(driver, choose(driver, &pool)).joined(separator: " "), victims)
        expectEqual(driver.execution.local.statistics.evictedKeys, victims.isEmpty ? 0 : 4)
    }

    @Test(arguments: ["allkeys-random", "volatile-random"]) func randomPoliciesReachEveryDatabase(policy: String) {
        let driver: LogDriver = driver(policy)
        for database in [0, 7, 15] {
            driver.database = database
            for number in 0..<30 { driver.run("set \(database):\(number) 1 \(number < 20 ? "ex 100" : "")") }
        }
        let isVolatile: Bool = policy == "volatile-random"
        expectEqual(EvictionPool.evictableCount(in: driver.execution), isVolatile ? 60 : 90)
        var pool: EvictionPool = EvictionPool()
        let victims: [[Int]] = evict(driver, choose(driver, &pool)).map { $0.split(separator: ":").compactMap { Int($0) } }
        #expect(Set(victims.map { $0[0] }) == [0, 7, 15] && victims.allSatisfy { $0[1] < 20 } == isVolatile)
    }

    @Test func aRoundStopsAtItsBytesOrItsCount() {
        let driver: LogDriver = driver("volatile-lru")
        var pool: EvictionPool = EvictionPool()
        driver.run("set persistent 1")
        #expect(EvictionPool.evictableBytes(in: driver.execution) == 0 && choose(driver, &pool).isEmpty)
        driver.run("set first 1 ex 100")
        driver.run("del first")
        let before: Int = driver.machine.dataBytes
        for number in 10..<50 { for command in ["rpush \(number) a", "expire \(number) 100"] { driver.run(command) } }
        let bytes: Int = driver.machine.dataBytes - before
        expectEqual(EvictionPool.evictableBytes(in: driver.execution), bytes)
        let counts: [Int] = [0, 1, bytes / 20, bytes / 20 + 1, bytes].map { choose(driver, &pool, bytes: $0).count / 17 }
        #expect(counts == [0, 1, 2, 3, 12] && choose(driver, &pool, countMax: 5).count == 5 * 17)
        driver.run("kv.set-parameter maxmemory-policy allkeys-lru")
        #expect(EvictionPool.evictableBytes(in: driver.execution) == nil)
        driver.run("kv.set-parameter maxmemory 0")
        expectEqual(EvictionPool.evictableBytes(in: driver.execution), 0)
    }

    @Test func theEvictableBytesAreExactForUnevenSizes() {
        let driver: LogDriver = driver("volatile-lru")
        let long: String = String(repeating: "x", count: 50_000)
        for number in 0..<100 { driver.run("set \(number) \(number == 33 ? long : "v") ex \(100 + number)") }
        for command in [
            "rpush l a", "expire l 99", "rpush l \(long)", "rename l m", "sadd s a", "expire s 99", "sadd s \(long)", "persist s",
            "copy m n", "move n 1", "append 1 \(long)", "xadd x * f v", "expire x 99", "xgroup create x g 0", "set m 1",
            "del m s",
        ] {
            driver.run(command)
            driver.machine.checkAccounting()
        }
        expectEqual(
            EvictionPool.evictableBytes(in: driver.execution), driver.execution.databases.reduce(0) { $0 + $1.entryBytes })
    }

    @Test func lockedKeysAreNotChosen() {
        let cluster: ThreeShards = ThreeShards()
        cluster[2].run("kv.set-parameter maxmemory 100000000 maxmemory-policy allkeys-lru")
        for command in ["set a 1", "set d 1"] { cluster.run(command) }
        func chosenCount() -> Int {
            var (pool, random): (EvictionPool, RandomGenerator) = (EvictionPool(), RandomGenerator(seed: 1))
            let output: ByteBuffer = ByteBuffer()
            pool.choose(bytes: .max, countMax: 9, from: cluster[2].execution, at: cluster[2].now, random: &random, into: output)
            return output.count / EvictedKey.byteCount
        }
        cluster.start("mget b a")
        cluster.deliver(from: 0, to: 2)
        expectEqual(chosenCount(), 1)
        cluster.settle()
        expectEqual(chosenCount(), 2)
    }

    @Test func aKeyThatChangedSinceItWasChosenStays() {
        let driver: LogDriver = driver("allkeys-lru")
        for key in "abcdefgh" { driver.run("set \(key) 1 \(key == "b" ? "" : "ex 100")") }
        driver.advance(milliseconds: 5000)
        var pool: EvictionPool = EvictionPool()
        expectEqual(evict(driver, choose(driver, &pool, countMax: 1)), ["a"])
        // The pool still has `c` as a candidate.
        driver.read("get c")
        let chosen: [UInt8] = choose(driver, &pool)
        driver.run("kv.set-parameter maxmemory 0")
        #expect(evict(driver, chosen).isEmpty)
        driver.run("kv.set-parameter maxmemory 100000000 maxmemory-policy volatile-lru")
        driver.run("set d 2 keepttl")
        let charged: Int = driver.execution.budget.charged
        expectEqual(evict(driver, [16] + chosen[1..<17] + chosen), ["e"], "of b, d and e")
        expectEqual(driver.execution.budget.charged, charged - 33)
    }

    @Test func theFrequencyCounterGrowsAndDecaysAsInRedis() {
        let driver: LogDriver = driver("allkeys-lfu", "lfu-decay-time 2")
        func frequency(after minutes: Int64 = 0) -> String {
            driver.advance(milliseconds: minutes * 60_000)
            return driver.read("object freq k")
        }
        driver.run("set k v")
        expectEqual(frequency(), ":5")
        for command in ["get k", "exists k", "strlen k"] { driver.read(command) }
        for command in ["set k w", "set k \(String(repeating: "w", count: 100))"] { driver.run(command) }
        expectEqual([frequency(), frequency(after: 1), frequency(after: 1), frequency(after: 4)], [":9", ":9", ":8", ":6"])
        driver.read("get k")
        expectEqual([frequency(), frequency(after: 100)], [":7", ":0"])
        for _ in 0..<260 { driver.read("get k") }
        driver.run("kv.set-parameter lfu-decay-time 0 lfu-log-factor 1")
        expectEqual(frequency(after: 100), ":255")
        // Redis documents a counter of 49 for 1,000 hits at this factor.
        for command in ["del k", "set k v"] { driver.run(command) }
        for _ in 0..<1000 { driver.read("get k") }
        #expect((40...58).contains(Int(frequency().dropFirst()) ?? 0))
        driver.run("kv.set-parameter lfu-log-factor 1000000")
        for command in ["del k", "set k v"] { driver.run(command) }
        for _ in 0..<5 { driver.read("get k") }
        expectEqual(frequency(), ":6", "only the first hit is certain to count")
    }

    @Test(arguments: [
        ("allkeys-lfu", "freq 200", "freq", 200), ("allkeys-lfu", "idletime 9", "freq", 5),
        ("allkeys-lru", "freq 200", "idletime", 0),
        ("allkeys-lru", "idletime 1000", "idletime", 1000), ("noeviction", "idletime 99999999", "idletime", 0xFF_FEFF),
    ])
    func restoreSetsTheUsageThatThePolicyReads(policy: String, option: String, field: String, expected: Int) {
        let source: LogDriver = LogDriver()
        source.call("set k v")
        let dump: [UInt8] = source.call(bytes: LogDriver.words("dump k")).drop { $0 != 0x0A }.dropFirst().dropLast(2).map { $0 }
        let driver: LogDriver = driver(policy)
        expectEqual(driver.send(LogDriver.words("restore k 0") + [dump] + LogDriver.words(option)), "+OK")
        expectEqual(driver.read("object \(field) k"), ":\(expected)")
    }

    @Test(arguments: ["allkeys-lru", "volatile-lfu", "allkeys-random"]) func readsAreSharedWithOtherNodes(policy: String) {
        let (reader, peer) = (driver(policy), driver(policy))
        func takeReads(_ driver: LogDriver) -> [UInt8] {
            var bytes: [UInt8] = []
            driver.execution.usage.takeReads { bytes = $0.array }
            return bytes
        }
        func merge(_ bytes: [UInt8]) -> Bool {
            bytes.withView { peer.execution.usage.merge($0, into: peer.execution, at: peer.now) }
        }
        func usage() -> String { peer.read(policy == "volatile-lfu" ? "object freq k" : "object idletime k") }
        for driver in [reader, peer] {
            driver.database = 15
            driver.run("mset k v logged v")
            driver.advance(milliseconds: 10_000)
            driver.run("get logged")
        }
        reader.read("get k")
        let first: [UInt8] = takeReads(reader)
        #expect(first.count == (policy == "allkeys-random" ? 0 : 13) && reader.execution.usage.queuedBytes == 0)
        if first.isEmpty { return }
        // The reader's clock is ahead of the peer's, by more than a minute.
        reader.advance(milliseconds: 70_000)
        reader.run("kv.set-parameter lfu-decay-time 0")
        for _ in 0..<2 { reader.read("get k") }
        let second: [UInt8] = takeReads(reader)
        expectEqual(second.count, policy == "allkeys-lru" ? 13 : 26, "LRU reports a key once a second")
        peer.advance(milliseconds: 2000)
        #expect(merge(first) && usage() == (policy == "allkeys-lru" ? ":2" : ":6"))
        #expect(merge(second) && merge(first) && usage() == (policy == "allkeys-lru" ? ":0" : ":8"))
        let unknown: [UInt8] = Wire().byte(15).u64(1).u32(0xFF_FFFF).bytes
        let full: [UInt8] = [UInt8](repeating: 0, count: 8192 * 13)
        #expect(merge(unknown) && merge(full))
        for bad in [first + [0], [16] + first.dropFirst(), Wire().byte(0).u64(1).u32(1 << 24).bytes, full + unknown] {
            #expect(!merge(bad))
        }
    }
}
