import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct KeyCounterTests {
    @Test(arguments: [
        "set k w", "set k w px 99", "set k 5", "mset k w", "sunionstore k t", "bitop not k s", "rename s k", "append k w",
    ])
    func overwritingAnExpiredKeyCountsAsItsExpiry(command: String) {
        for (elapsed, expired) in [(Int64(9), UInt64(0)), (10, 1)] {
            let driver: LogDriver = LogDriver("set k v px 10", "set s v", "sadd t a")
            driver.pass(milliseconds: elapsed)
            driver.run(command)
            expectEqual(driver.execution.local.statistics.expiredKeys, expired)
        }
    }

    @Test func touchCountsOneAccess() {
        let driver: LogDriver = LogDriver("kv.set-parameter maxmemory-policy allkeys-lfu lfu-log-factor 0", "set k v")
        #expect(driver.read("touch k") == ":1" && driver.read("object freq k") == ":6")
    }
}
