import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// XREADGROUP CLAIM and XNACK.
@Suite struct StreamClaimTests {
    /// Entries 1 to 5. The consumer `c` has read the first four.
    private let driver: LogDriver = LogDriver("XGROUP CREATE s g 0 MKSTREAM")

    init() {
        for id in 1...5 { driver.run("XADD s \(id) f v") }
        driver.run("XREADGROUP GROUP g c COUNT 4 STREAMS s >")
    }

    /// The entries in a reply to CLAIM, each as `id/idle/deliveries`.
    private func claimed(_ reply: String) -> [String] {
        let words: [Substring] = reply.split { $0 == "|" || $0 == " " || $0 == "\r\n" }
        return words.indices.filter { words[$0].hasSuffix("-0") }.map { place in
            let numbers: [Substring] = words[place...].filter { $0.hasPrefix(":") }
            return "\(words[place].dropLast(2))/\(numbers[0].dropFirst())/\(numbers[1].dropFirst())"
        }
    }

    private func claim(_ options: String) -> [String] { claimed(driver.call("XREADGROUP GROUP g d \(options) STREAMS s >")) }

    private var timers: Int {
        var count: Int = 0
        driver.execution.forEachSystemKey(.claimTimer) { _, _, _ in count += 1 }
        return count
    }

    private var stream: StreamValue? { driver.machine.entry(of: ByteView("s"), 0)?.collection as? StreamValue }

    @Test func releasedEntriesComeBeforeIdleAndNewOnes() {
        driver.run("XCLAIM s g c 0 4 IDLE 50")
        driver.run("XNACK s g FAIL IDS 2 3 2")
        driver.advance(milliseconds: 100)
        expectEqual(claim("CLAIM 101 COUNT 1"), ["3/1700000000100/1"])
        expectEqual(claim("CLAIM 100 NOACK"), ["2/1700000000100/1", "4/150/2", "1/100/1", "5/0/0"])
        expectEqual(claim("CLAIM 1"), [])
        expectEqual(claim("CLAIM 0"), ["1/0/2", "2/0/2", "3/0/2", "4/0/3"])
        driver.expect(
            """
            XREADGROUP GROUP g d CLAIM 0 COUNT 1 STREAMS s 0 => *1|*2|$1|s|*1|*2|$3|1-0|*2|$1|f|$1|v
            XREADGROUP GROUP g d CLAIM 9223372036854775807 STREAMS s > => *-1
            XREADGROUP GROUP g d CLAIM -1 STREAMS s > => -ERR min-idle-time must be a positive integer
            XREADGROUP GROUP g d CLAIM x STREAMS s > => -ERR min-idle-time is not an integer or out of range
            XREAD CLAIM 1 STREAMS s 0 => -ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.
            """)
        stream?._checkInvariants()
    }

    @Test func xnackSetsTheDeliveryCountAndLeavesNoConsumer() {
        driver.expect(
            """
            XNACK s g SILENT IDS 3 1 1 5 => :2
            XNACK s g FAIL RETRYCOUNT 7 IDS 1 2 => :1
            XNACK s g FATAL IDS 2 5 9 FORCE => :1
            XPENDING s g => *4|:5|$3|1-0|$3|5-0|*1|*2|$1|c|$1|2
            XPENDING s g IDLE 9 - + 9 => *3|*4|$3|1-0|$0||:-1|:0|*4|$3|2-0|$0||:-1|:7|*4|$3|5-0|$0||:-1|:9223372036854775807
            XPENDING s g - + 9 "" => *0
            XINFO STREAM s FULL => …|pel-count|:5|$12|nacked-count|:3|$7|pending|*5|*4|$3|1-0|$0||:0|:0|…
            XCLAIM s g e 9999999999999999 5 3 => *1|*2|$3|5-0|*2|$1|f|$1|v
            XPENDING s g 5 + 1 => *1|*4|$3|5-0|$1|e|:0|:9223372036854775807
            XACK s g 2 => :1
            XAUTOCLAIM s g e 9999999999999999 0 JUSTID => *3|$3|0-0|*1|$3|1-0|*0
            XINFO STREAM s => *20|…
            """)
        stream?._checkInvariants()
    }

    @Test func invalidXnackChangesNothing() {
        driver.expect(
            """
            XNACK s h FAIL IDS 1 1 => -NOGROUP No such key 's' or consumer group 'h'
            XNACK s g LATER IDS 1 1 => -ERR mode must be SILENT, FAIL, or FATAL
            XNACK s g FAIL IDS 0 1 => -ERR numids must be a positive integer
            XNACK s g FAIL IDS 2 1 => -ERR number of IDs doesn't match numids
            XNACK s g FAIL IDS 2 1 x => -ERR Invalid stream ID specified as stream command argument
            XNACK s g FAIL IDS 1 1 2 => -ERR Unrecognized XNACK option '2'
            XNACK s g FAIL IDS 1 1 RETRYCOUNT -1 => -ERR Invalid RETRYCOUNT value, must be >= 0
            XNACK s g FAIL FORCE FORCE FORCE => -ERR syntax error, expected IDS keyword
            XPENDING s g => *4|:4|$3|1-0|$3|4-0|*1|*2|$1|c|$1|4
            """)
    }

    @Test func deletedEntriesArePassedOverOnlyOnce() {
        driver.run("XTRIM s MAXLEN 0")
        expectEqual(claim("CLAIM 0"), [])
        expectEqual(stream?.group(ByteView("g"))?.claimIndex?.tree.count, 0)
        // The ID of a pending entry comes back.
        for command in ["XSETID s 1", "XADD s 2 f v"] { driver.run(command) }
        expectEqual(claim("CLAIM 0"), ["2/0/1"])
        stream?._checkInvariants()
    }

    @Test(arguments: [false, true]) func blockedReadersWakeWithoutAWrite(reloads: Bool) throws {
        driver.run("XDEL s 1 3 4 5")
        for (client, idle) in [(2, 500), (3, 100), (4, 100)] {
            expectEqual(driver.run("XREADGROUP GROUP g c\(client) BLOCK 0 CLAIM \(idle) STREAMS s >", client: UInt64(client)), "")
        }
        for (client, deliveries) in [(3, 1), (4, 2), (2, 3)] {
            let idle: Int64 = client == 2 ? 500 : 100
            if reloads { try driver.reload() }
            expectEqual(driver.machine.nextExpiryTime?.milliseconds, driver.now.milliseconds + idle)
            driver.advance(milliseconds: idle - 1)
            expectEqual(driver.takeReplies(of: UInt64(client)), "")
            driver.advance(milliseconds: 1)
            expectEqual(claimed(driver.takeReplies(of: UInt64(client))), ["2/\(idle)/\(deliveries)"])
        }
        #expect(timers == 0 && driver.machine.nextExpiryTime == nil)
    }

    @Test func laterDeliveriesAndReleasesWakeAReader() {
        for command in ["XACK s g 1 2 3 4", "XGROUP SETID s g $"] { driver.run(command) }
        driver.run("XREADGROUP GROUP g plain BLOCK 0 STREAMS s >", client: 2)
        driver.run("XREADGROUP GROUP g d BLOCK 0 CLAIM 100 STREAMS s >", client: 3)
        expectEqual(timers, 0)
        driver.run("XADD s 6 f v")
        driver.advance(milliseconds: 100)
        expectEqual(claimed(driver.takeReplies(of: 3)), ["6/100/1"])
        for (change, entry) in [("XNACK s g SILENT IDS 1 6", "6/1700000000100/1"), ("XCLAIM s g c 0 6 IDLE 300", "6/300/3")] {
            driver.run("XREADGROUP GROUP g d BLOCK 0 CLAIM 100 STREAMS s >", client: 3)
            driver.run(change)
            expectEqual(claimed(driver.takeReplies(of: 3)), [entry])
        }
    }

    @Test(arguments: ["timeout", "disconnect", "DEL s", "XGROUP DESTROY s g"]) func timerEndsWithItsLastReader(end: String) {
        driver.run("XDEL s 5")
        driver.run("XREADGROUP GROUP g d BLOCK 50 CLAIM 100000 STREAMS s >", client: 2)
        expectEqual(timers, 1)
        switch end {
        case "timeout": driver.advance(milliseconds: 50)
        case "disconnect": driver.disconnect(2)
        default: driver.run(end)
        }
        expectEqual(timers, 0)
    }

    @Test(
        arguments: [([15, 120], 1, true), ([16, 120], 1, false), ([], 1, false), ([0], nil, false)] as [([UInt8], Int64?, Bool)])
    func aStoredTimerHasADatabaseAndATime(name: [UInt8], time: Int64?, isValid: Bool) {
        name.withView { driver.execution.setSystemKey(.claimTimer, $0, .empty, expiryTime: time) }
        expectEqual((try? driver.reload()) != nil, isValid)
    }

    @Test func version6KeepsItsErrorsAndItsOverflow() {
        let old: LogDriver = LogDriver(version: .sixth, "XADD s 1 f v", "XGROUP CREATE s g 0")
        old.expect(
            """
            XREADGROUP GROUP g c CLAIM 0 STREAMS s > => -ERR syntax error
            XREAD CLAIM 0 STREAMS s 0 => -ERR syntax error
            XADD s IDMP p a * f v => -ERR Invalid stream ID specified as stream command argument
            XCLAIM s g c 0 1 FORCE RETRYCOUNT 9223372036854775807 => *1|…
            XCLAIM s g c 0 1 => *1|…
            XPENDING s g - + 1 => …|:-9223372036854775808
            """)
    }
}
