import Base
import Commands
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// What a key keeps when it is rewritten, or loaded from a state file.
@Suite struct ReloadedKeyTests {
    @Test func fieldTTLsFollowTheirHashWhenItIsRenamedCopiedReplacedOrLoaded() throws {
        let driver: LogDriver = LogDriver(
            "HSETEX a PX 10 FIELDS 2 f v g v", "RENAME a b", "COPY b c", "COPY b d", "SET d v", "HSETEX e PX 40 FIELDS 1 f v")
        for _ in 0..<2 {
            expectEqual(driver.machine.expiringHashCount(0), 3)
            try driver.reload()
        }
        driver.advance(milliseconds: 10)
        expectEqual([Int(driver.execution.local.statistics.expiredFields), driver.machine.keyCount(0)], [4, 2])
        expectEqual(driver.machine.nextExpiryTime?.milliseconds, driver.machine.time.milliseconds + 30)
    }

    @Test func aLoadedWatchBreaksExactlyIfItsKeyChangesOrExpires() throws {
        let rows: [(before: String, after: String, holds: Bool)] = [
            ("PERSIST h", "SET other v", true), ("PERSIST h", "HSET h a 3", false), ("DEL h", "DEL h", true),
            ("DEL h", "SET h v", false), ("PEXPIRE h 11", "DEL other", true), ("PEXPIRE h 9", "DEL other", false),
            ("HPEXPIRE h 11 FIELDS 1 a", "DEL other", true), ("HPEXPIRE h 9 FIELDS 1 a", "DEL other", false),
        ]
        for (before, after, holds) in rows {
            let driver: LogDriver = LogDriver("DEBUG SET-ACTIVE-EXPIRE 0")
            driver.database = 3
            for command in ["HSET h a 1 b 2", before, "WATCH h"] { driver.run(command) }
            try driver.reload()
            driver.advance(milliseconds: 10)
            driver.run(after, client: 2)
            expectEqual(driver.exec(watches: true), holds ? "*0" : "*-1", "\(before), \(after)")
        }
    }

    @Test func everyWriteAndALoadCountAsAUse() throws {
        let driver: LogDriver = LogDriver()
        let writes: [String] = ["SET k a", "SET k b", "SET k 1", "SET k 2", "APPEND k a", "EXPIRE k 900", "SET k c"]
        for write in writes {
            driver.run(write)
            driver.advance(milliseconds: 7000)
            expectEqual(driver.read("OBJECT IDLETIME k"), ":7", "\(write)")
        }
        try driver.reload()
        expectEqual(driver.read("OBJECT IDLETIME k"), ":0")
        for command in ["DEL k", "KV.SET-PARAMETER maxmemory-policy allkeys-lfu lfu-log-factor 0"] { driver.run(command) }
        for (count, write) in writes.enumerated() {
            driver.run(write)
            expectEqual(driver.read("OBJECT FREQ k"), ":\(5 + count)", "\(write)")
        }
        try driver.reload()
        expectEqual(driver.read("OBJECT FREQ k"), ":5")
    }

    @Test(arguments: ["SADD k", "ZADD k", "HSET k", "MSET"]) func aLoadedValueNeedsNoMoreMemoryThanBefore(command: String) throws
    {
        let driver: LogDriver = LogDriver(command + (0..<600).map { " \($0) member\($0)" }.joined())
        let before: Int = driver.machine.usedMemory
        try driver.reload()
        #expect(driver.machine.usedMemory <= before)
    }

    @Test func longNamesOfGroupsAndConsumersAreWrittenInSteps() throws {
        let long: String = String(repeating: "n", count: 200_000)
        let driver: LogDriver = LogDriver(
            "XADD s 1 f v", "XGROUP CREATE s \(long) 0", "XGROUP CREATE s g 0", "XREADGROUP GROUP g \(long) STREAMS s >",
            "XGROUP CREATECONSUMER s g z")
        let (view, loader) = (try #require(driver.machine.openView()), StateLoader(table: .standard))
        while !view.isComplete {
            let output = ByteBuffer()
            _ = view.encode(into: output, budgetBytes: 1000)
            #expect(output.count < 70_000)
            try loader.load(output.view)
        }
        expectEqual(try loader.finish().digest(), driver.machine.digest())
    }

    @Test func aValueIsFreedWithItsState() throws {
        let driver: LogDriver = LogDriver("XADD s 1 f v")
        weak let value: CollectionValue? = driver.machine.entry(of: ByteView("s"), 0)?.collection
        expectEqual(value != nil, true)
        try driver.reload()
        expectEqual(value == nil, true)
    }
}
