import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// A watch on a key or field that has expired, but that active expiry has not removed.
@Suite struct ExpiredWatchTests {
    /// The hash is watched 4 ms after it gets its TTL, and the change comes 4 ms later.
    @Test(arguments: [
        ("pexpire h 1", "swapdb 0 1", true), ("pexpire h 1", "flushdb", true), ("pexpire h 1", "set h v", false),
        ("hpexpire h 6 fields 1 a", "watch h", false), ("hpexpire h 1 fields 1 a", "watch h", true),
        ("hpexpire h 99 fields 1 a", "swapdb 1 2", true),
    ])
    func onlyAVisibleChangeAbortsTheTransaction(ttl: String, change: String, isIntact: Bool) {
        let driver: LogDriver = LogDriver("debug set-active-expire 0", "hset h a 1 b 2", ttl)
        for command in ["watch h", change] {
            driver.advance(milliseconds: 4)
            driver.run(command)
        }
        expectEqual(driver.exec(watches: true), isIntact ? "*0" : "*-1")
    }
}
