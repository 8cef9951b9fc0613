import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// What a state machine reports to its own node: invalidations, MONITOR lines, log lines, and which peers to notify.
@Suite struct DeliveryTests {
    private let driver: LogDriver = LogDriver()

    private func deliveries(_ command: String, client: UInt64 = 1) -> [String] {
        driver.run(command, client: client)
        return driver.takeDeliveries()
    }

    private func script(_ source: String, client: UInt64 = 1) -> [String] {
        driver.run(["eval", source, "0"], client: client)
        return driver.takeDeliveries()
    }

    @Test func anInvalidationNamesTheClientThatCausedIt() {
        #expect(deliveries("set a 1").isEmpty)
        driver.settings.reportsChanges = true
        let flush: String = "by user \"default\" at 1:1"
        let rows: KeyValuePairs<String, [String]> = [
            "set a 1 px 5": ["changed a"], "get a": [], "rename a b": ["changed a", "changed b"], "copy b c db 1": ["changed c"],
            "persist b": ["changed b"], "setbit b 1 1": ["changed b"], "del b none": ["changed b"], "swapdb 2 2": [],
            "swapdb 2 3": ["changedAll"], "flushdb": ["FLUSHDB of database 0 \(flush)", "changedAll"],
            "hset h f 1 g 2": ["changed h"],
            "hpexpire h 5 fields 1 f": ["changed h"],
        ]
        for (command, expected) in rows { expectEqual(deliveries(command), expected, "\(command)") }
        driver.advance(milliseconds: 5)
        expectEqual(driver.takeDeliveries(), ["changed h by 0", "changed c by 0"])
        for client in [UInt64(2), 102] { driver.run("blpop q 0", client: client) }
        expectEqual(deliveries("rpush q x y"), ["changed q", "changed q by 2", "reply to 2: *2|$1|q|$1|x", "changed q by 0"])
        expectEqual(deliveries("set a 1"), ["changed a"])
        driver.run("xadd x 1-0 f v")
        driver.takeDeliveries()
        #expect(deliveries("xgroup create x g 0").isEmpty)
        driver.settings.reportsGroupChanges = true
        expectEqual(deliveries("xgroup create x h 0"), ["changed x"])
    }

    @Test func aReadInvalidatesAnExpiredKeyThatActiveExpiryLeavesBehind() {
        for command in ["debug set-active-expire 0", "set a 1 px 5"] { driver.run(command) }
        driver.advance(milliseconds: 5)
        #expect(driver.read("get a") == "$-1" && driver.takeDeliveries().isEmpty)
        driver.settings.reportsChanges = true
        #expect(driver.read("get a") == "$-1" && driver.takeDeliveries() == ["changed a by 0"])
        #expect(deliveries("get a").isEmpty)
    }

    @Test func aScriptsCallsAreReportedOnlyToItsClientsNode() {
        let source: String =
            "redis.call('select', 2) redis.call('mget', 'a', 'b') redis.pcall('lpop', 'a', 'x') redis.pcall('get') redis.log(2, 'hi')"
        let (selected, rest) = ("succeeded select", ["rejected get", "caught ERR", "log 2: hi", "caught ERR"])
        expectEqual(script(source), [selected, "called mget in 2", "failed lpop in 2"] + rest)
        driver.settings.reportsChanges = true
        expectEqual(script(source), [selected, "read a", "read b", "called mget in 2", "failed lpop in 2"] + rest)
        driver.settings.reportsChanges = false
        driver.settings.isMonitored = true
        expectEqual(script(source), [selected, #"called mget in 2 "mget" "a" "b""#, #"failed lpop in 2 "lpop" "a" "x""#] + rest)
        #expect(script(source, client: 101).isEmpty)
        let shown: String = String(repeating: "x", count: 4096)
        expectEqual(
            script("redis.call('mget', string.rep('x', 4096), string.rep('x', 4099))"),
            ["called mget in 0 \"mget\" \"\(shown)\" \"\(shown)\"... (3 more bytes)"])
    }

    @Test func logLinesAreBounded() {
        expectEqual(script("redis.log(0, string.rep('x', 1025))"), ["log 0: \(String(repeating: "x", count: 1024))"])
        expectEqual(
            script("for i = 1, 1003 do redis.log(0, i) end").suffix(2),
            [
                "log 0: 1000", "log 0: (more than 1000 lines; the rest is dropped)",
            ])
        let line: String = "FLUSHDB of database 0 by user \"default\" at 2:0"
        let lines: [String] = script("for i = 1, 1003 do redis.call('flushdb') end", client: 101)
        expectEqual(
            lines,
            [String](repeating: line, count: 1000) + [
                "more than 1000 flushes or ACL changes (the rest is not logged) at 2:0"
            ])
        expectEqual(deliveries("flushdb", client: 101), [line])
        expectEqual(deliveries("acl setuser u").first, "ACL SETUSER \"u\" by user \"default\" at 1:1")
    }

    @Test func reportsOfReadKeysAreBounded() {
        driver.settings.reportsChanges = true
        for (count, isDropped) in [(15, false), (16, true), (1, false)] {
            // The invalid index ends each call before it hashes the long key.
            let source: String = "for i = 1, \(count) do redis.pcall('lrange', ARGV[1], 1, 'x') end"
            driver.run(["eval", source, "0", String(repeating: "x", count: 1 << 20)])
            #expect(
                driver.execution.deliveries.hasDroppedReports == isDropped && driver.execution.deliveries.bytes.count < 16 << 20)
            driver.execution.deliveries.removeAll()
        }
    }

    @Test func peersWhoseClientsGetSomethingAreNoted() {
        for client in [UInt64(2), 3, 101, 102] { driver.run("subscribe c", client: client) }
        driver.run("blpop q 0", client: 201)
        #expect(driver.execution.deliveries.nodesToNotify.isEmpty)
        for _ in 0..<2 { expectEqual(deliveries("publish c m"), ["to [2, 3]: message c m"]) }
        #expect(deliveries("rpush q a").isEmpty && driver.execution.deliveries.nodesToNotify == [NodeID(2), NodeID(3)])
        driver.execution.deliveries.entriesApplied()
        #expect(driver.execution.deliveries.nodesToNotify.isEmpty)
    }

    @Test func blockedReadersShareHalfOfTheWorkingMemory() {
        for client in UInt64(2)...4 { driver.run("xread block 0 streams x $", client: client) }
        driver.run("kv.once i xread block 0 streams x $", client: 5)
        driver.tell(.memoryBudget, 1, 0, 0, 1 << 60, 1 << 60, 4096, 1, 1, 1)
        let replies: [String] = deliveries("xadd x 1-0 f \(String(repeating: "x", count: 1500))")
        expectEqual(replies.map { $0.count > 1500 }, [true, true, false, true])
        #expect(
            replies[2].hasSuffix(
                "-OOM the reply is larger than the 2 KiB of memory available for it; read the data in smaller parts"))
    }

    @Test func volatileAndLocalMessagesBypassTheLog() {
        driver.run("kv.set-parameter volatile-channels v*")
        for (client, command) in [
            (UInt64(2), "subscribe v"), (2, "psubscribe v* x*"), (3, "psubscribe ?"), (101, "subscribe v"), (4, "ssubscribe v"),
        ] {
            driver.run(command, client: client)
        }
        #expect(
            driver.machine.hasVolatileChannels && driver.machine.isVolatile(ByteView("v1"))
                && !driver.machine.isVolatile(ByteView("x")))
        expectEqual(driver.machine.publishVolatile(ByteView("v"), ByteView("m"), isShard: false), 4)
        expectEqual(driver.machine.publishVolatile(ByteView("v"), ByteView("m"), isShard: true), 1)
        expectEqual(
            driver.takeDeliveries(),
            [
                "to [2]: message v m", "to [3]: pmessage ? v m", "to [2]: pmessage v* v m", "to [4]: smessage v m",
            ])
        for client in [UInt64(2), 4] { driver.machine.sendToSubscriber(LogDriver.client(client), "v", ByteView("m")) }
        expectEqual(driver.takeDeliveries(), ["to [2]: message v m", "to [2]: pmessage v* v m"])
        driver.run("publish v m")
        driver.run("kv.set-parameter volatile-channels \"\"")
        #expect(
            !driver.machine.hasVolatileChannels && driver.run("kv.subscribe v", client: 5).hasSuffix("|:1"), "no history was kept"
        )
        expectEqual(LogDriver().machine.publishVolatile(ByteView("v"), ByteView("m"), isShard: false), 0)
    }
}
