import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Which refused commands use up their KV.ONCE id.
@Suite struct OnceRefusalTests {
    private let driver: LogDriver = LogDriver("set n 1")

    @Test func anIDStaysUnusedOnlyIfItsCommandFailedForLackOfMemory() {
        driver.run("kv.set-parameter maxmemory 1")
        let rows: [(command: String, reply: String, isUsed: Bool)] = [
            ("incr n", "-OOM …", false), ("eval return(redis.call('incr','n')) 0", "-OOM …", false),
            ("eval redis.pcall('incr','n') 0", "$-1", true), ("lpop n", "-WRONGTYPE …", true),
        ]
        for (id, row) in rows.enumerated() {
            expectLines(
                [driver.run("kv.once \(id) \(row.command)"), driver.run("kv.once \(id) strlen n")], row.reply,
                row.isUsed ? "-ERR this id was given to another command…" : ":1")
        }
    }

    @Test func aTransactionWithAnIDCannotContainAnother() {
        expectLines([driver.exec("kv.once b incr n", "incr n", once: "a")], "*2|-ERR KV.ONCE can't stand…|:2")
    }
}
