import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct SessionResetTests {
    /// A restore ends all connections, whether or not it has applied entries after loading the state.
    @Test(arguments: [false, true]) func aNamedSubscriberResumesAfterARestore(appliesEntry: Bool) throws {
        let driver: LogDriver = LogDriver()
        func subscribe(_ client: UInt64) {
            driver.tell(.subscriberNamed, words: [Wire().u64(client).bytes, [0x6E]])
            driver.run("subscribe c", client: client)
        }
        subscribe(2)
        try driver.reload()
        if appliesEntry { driver.advance(milliseconds: 1) }
        driver.machine.resetSessions()
        driver.run("publish c m")
        subscribe(3)
        expectEqual(driver.takeDeliveries(), ["to [3]: message c m"])
    }

    @Test func aStateThatWasLastReadCanBeRestored() {
        let driver = LogDriver("set k v", "subscribe c")
        expectEqual(driver.read("get k"), "$1|v")
        driver.machine.resetSessions()
        expectEqual(driver.run("publish c m"), ":0")
    }
}
