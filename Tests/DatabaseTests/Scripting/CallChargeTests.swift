import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The work that a call is charged for decides where a script reaches its limit, so it must not change within a cluster version.
@Suite struct CallChargeTests {
    @Test(arguments: [("bitcount s", 100), ("linsert l before x y", 4)])
    func aCallIsChargedForTheBytesAndElementsThatItScans(call: String, work: Int) {
        let driver: LogDriver = LogDriver("setrange s 3199 x", "rpush l a b c d", "eval redis.call(unpack(ARGV)) 0 \(call)")
        expectEqual(driver.execution.scriptMeter.work, work)
    }
}
