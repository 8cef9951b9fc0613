import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// `kvdiff --subkey-events` compares the events of commands with those of Redis 8.8.
@Suite struct SubkeyEventTests {
    private func listening(_ flags: String) -> LogDriver {
        let driver = LogDriver("kv.set-parameter notify-keyspace-events \(flags)", "psubscribe *")
        driver.takeDeliveries()
        return driver
    }

    private func messages(_ driver: LogDriver) -> [String] {
        let deliveries = driver.execution.deliveries
        defer { deliveries.removeAll() }
        return deliveries.list.compactMap { delivery in
            guard case .message(let range, _) = delivery else { return nil }
            let words = deliveries.bytes.view.slice(range.lowerBound, range.count).text.split(separator: "\r\n")
            return words[6] + " " + words[8]
        }
    }

    private func events(_ command: String, _ driver: LogDriver) -> [String] {
        driver.call(command)
        return messages(driver)
    }

    @Test func eachFlagHasItsChannel() throws {
        let driver = listening("hSTIV")
        try driver.reload()
        expectEqual(
            events("hset h f 1 gg 2", driver),
            [
                "__subkeyspace@0__:h hset|1:f,2:gg", "__subkeyevent@0__:hset 1:h|1:f,2:gg", "__subkeyspaceitem@0__:h\nf hset",
                "__subkeyspaceitem@0__:h\ngg hset", "__subkeyspaceevent@0__:hset|h 1:f,2:gg",
            ])
        expectEqual(events("hset h f 1", listening("gKESTIV")), [])
    }

    @Test func fieldsThatExpireTogetherShareAMessage() {
        let driver = listening("hS")
        for command in ["hsetex h px 10 fields 2 a 1 b 2", "hsetex h px 20 fields 1 c 3", "hsetex g px 30 fields 1 d 4"] {
            driver.call(command)
        }
        _ = messages(driver)
        for expected in ["h hexpired|1:a,1:b", "h hexpired|1:c"] {
            driver.advance(milliseconds: 10)
            expectEqual(messages(driver), ["__subkeyspace@0__:" + expected])
        }
        driver.pass(milliseconds: 10)
        expectEqual(events("hset g e 5", driver), ["__subkeyspace@0__:g hexpired|1:d", "__subkeyspace@0__:g hset|1:e"])
    }

    @Test func largeEventsAreBounded() {
        let driver = listening("hV")
        driver.call("hset h " + ["a", "b", "c"].map { String(repeating: $0, count: 600_000) + " 1" }.joined(separator: " "))
        expectEqual(messages(driver).map { $0.utf8.count / 600_000 }, [2, 1])
        let items = LogDriver("kv.set-parameter notify-keyspace-events hI")
        items.run(["hset", String(repeating: "k", count: 8 << 20)] + (0..<10).flatMap { ["f\($0)", "1"] })
        expectEqual(items.execution.local.statistics.droppedEvents, 2)
    }

    @Test func theFlagsNeedClusterVersion8() {
        expectEqual(
            LogDriver(version: .seventh).run("kv.set-parameter notify-keyspace-events hS"),
            "-ERR Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
        let driver = listening("VITSmnEKh")
        expectEqual(driver.execution.parameters.notified.text, "hnKEmSTIV")
        expectEqual(driver.machine.newShardRequirement?.version, .eighth)
    }
}
