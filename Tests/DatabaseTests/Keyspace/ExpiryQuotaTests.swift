import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// How many expired keys an entry removes, and that they go before a write is refused or a key is evicted.
@Suite struct ExpiryQuotaTests {
    /// Applies one entry that sets keys with a TTL of 10 ms.
    private func load(_ count: Int, _ prefix: String, into driver: LogDriver) {
        driver.exec((0..<count).map { "set \(prefix)\($0) value px 10" })
    }

    @Test(arguments: [ClusterVersion.sixth, .seventh]) func anEntryRemovesMoreKeysThanItCreates(version: ClusterVersion) {
        let driver = LogDriver(version: version)
        for prefix in ["a", "b", "c"] {
            driver.pass(milliseconds: 10)
            load(500, prefix, into: driver)
        }
        expectEqual(driver.machine.keyCount(0), version == .sixth ? 1500 - 2 * 128 : 500)
    }

    @Test func anEntryRemovesMoreFieldsThanItCreates() {
        let driver = LogDriver()
        for key in ["a", "b"] {
            driver.pass(milliseconds: 10)
            driver.run(["hsetex", key, "px", "10", "fields", "3000"] + (0..<3000).flatMap { ["\($0)", "v"] })
        }
        expectEqual(driver.execution.local.statistics.expiredFields, 3000)
    }

    @Test(arguments: [ClusterVersion.sixth, .seventh]) func aStepAddsToItsOwnEntry(version: ClusterVersion) {
        let driver = LogDriver(version: version)
        load(600, "k", into: driver)
        driver.pass(milliseconds: 10)
        driver.tell(.expiryStep, 100)
        driver.tick()
        expectEqual(driver.machine.keyCount(0), version == .sixth ? 344 : 244)
        expectEqual(driver.machine.isExpiryBehind, version == .seventh)
        driver.tell(.expiryStep, .max)
        expectEqual(driver.machine.isExpiryBehind, false)
    }

    @Test(arguments: [ClusterVersion.sixth, .seventh], ["incr n", "kv.once id incr n", "eval redis.call('incr','n') 0", "exec"])
    func expiredKeysMakeRoomForAWrite(version: ClusterVersion, command: String) {
        let driver = LogDriver(version: version)
        load(300, "k", into: driver)
        driver.execution.budget.maxmemoryCeiling = driver.execution.budget.charged - 15_000
        func isRefused() -> Bool { (command == "exec" ? driver.exec("incr n") : driver.run(command)).contains("OOM") }
        expectEqual(isRefused(), true)
        driver.pass(milliseconds: 10)
        expectEqual(isRefused(), version == .sixth)
        driver.checkInvariants()
    }

    @Test(arguments: [ClusterVersion.sixth, .seventh]) func anExpiredKeyGoesInPlaceOfAnEvictedOne(version: ClusterVersion) {
        let driver = LogDriver(version: version, "set a v", "set b v", "set c v px 10")
        driver.run("kv.set-parameter maxmemory 100000000 maxmemory-policy allkeys-lru")
        let seed = driver.machine.seed
        let victims = Wire().byte(0).u64(hash(ByteView("a"), seed: seed), 1).byte(0).u64(hash(ByteView("b"), seed: seed), 2)
        driver.pass(milliseconds: 10)
        driver.tell(.evict, words: [Wire().u64(1).bytes, victims.bytes])
        expectEqual(driver.execution.local.statistics.evictedKeys, version == .sixth ? 2 : 1)
    }

    @Test func aSmallExpiredKeyDoesNotSpareALargeCollection() {
        let driver = LogDriver("hset h f " + String(repeating: "v", count: 1000), "set c v px 10")
        driver.run("kv.set-parameter maxmemory 100000000 maxmemory-policy allkeys-lru")
        let version = driver.machine.entry(of: ByteView("h"), 0)?.version ?? 0
        let victim = Wire().byte(0).u64(hash(ByteView("h"), seed: driver.machine.seed), version)
        driver.pass(milliseconds: 10)
        driver.tell(.evict, words: [Wire().u64(1).bytes, victim.bytes])
        expectEqual(driver.machine.keyCount(0), 0)
    }
}
