import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Expected replies are those of Redis, with `|` for CRLF.
@Suite struct StreamCommandTests {
    @Test func entriesAreAddedInTheOrderOfTheirIDs() {
        let machine = LogDriver()
        machine.expect(
            """
            xadd s 1-1 a 1 b 2 => $3|1-1
            xadd s 1-2 a 3 => $3|1-2
            xlen s => :2
            type s => +stream
            object encoding s => $6|stream
            xadd s 1-2 a 4 => -ERR The ID specified in XADD is equal or smaller than the target stream top item
            xadd s 1-1 a 4 => -ERR The ID specified in XADD is equal or smaller than the target stream top item
            xadd s 0-0 a 4 => -ERR The ID specified in XADD must be greater than 0-0
            xadd s 0 a 4 => -ERR The ID specified in XADD must be greater than 0-0
            xadd s 1-* a 4 => $3|1-3
            xadd s 5-* a 5 => $3|5-0
            xadd s 7 a 6 => $3|7-0
            xadd s 3-* a 6 => -ERR The ID specified in XADD is equal or smaller than the target stream top item
            xrange s - + => *5|*2|$3|1-1|*4|$1|a|$1|1|$1|b|$1|2|*2|$3|1-2|*2|$1|a|$1|3|*2|$3|1-3|*2|$1|a|$1|4|*2|$3|5-0|*2|$1|a|\
            $1|5|*2|$3|7-0|*2|$1|a|$1|6
            xadd new 0-* a 1 => $3|0-1
            xadd nomk nomkstream * a 1 => $-1
            exists nomk => :0
            xadd s nomkstream 8-1 a 1 => $3|8-1
            xlen nope => :0
            """)
    }

    @Test func generatedIDsUseLogTime() {
        let machine = LogDriver()
        machine.expect(
            """
            xadd s * a 1 => $15|1700000000000-0
            xadd s * a 1 => $15|1700000000000-1
            """)
        machine.pass(milliseconds: 5)
        machine.expect(
            """
            xadd s * a 1 => $15|1700000000005-0
            xadd s 1700000000009-4 a 1 => $15|1700000000009-4
            # IDs never decrease.
            xadd s * a 1 => $15|1700000000009-5
            xadd s 1700000000009-18446744073709551615 a 1 => $34|1700000000009-18446744073709551615
            xadd s * a 1 => $15|1700000000010-0
            xadd t 18446744073709551615-* a 1 => $22|18446744073709551615-0
            xadd t 18446744073709551615-18446744073709551615 a 1 => $41|18446744073709551615-18446744073709551615
            xadd t * a 1 => -ERR The stream has exhausted the last possible ID, unable to add more items
            xadd u 5-18446744073709551615 a 1 => $22|5-18446744073709551615
            xadd u 5-* a 1 => -ERR The ID specified in XADD is equal or smaller than the target stream top item
            """)
    }

    @Test func rangesHonourBoundsAndDirection() {
        let machine = LogDriver()
        for number in 1...5 { machine.call("xadd s \(number)-0 n \(number)") }
        machine.call("xadd s 5-7 n x")
        func ids(_ command: String) -> [String] {
            machine.call(command).split(separator: "\r\n").map(String.init).filter { $0.contains("-") && !$0.hasPrefix("-") }
        }
        expectEqual(ids("xrange s 2 4"), ["2-0", "3-0", "4-0"])
        expectEqual(ids("xrange s (2 4"), ["3-0", "4-0"])
        expectEqual(ids("xrange s (2-0 (4-0"), ["3-0"])
        expectEqual(ids("xrange s 5 5"), ["5-0", "5-7"])
        expectEqual(ids("xrange s 5 5-6"), ["5-0"])
        expectEqual(ids("xrange s - + count 2"), ["1-0", "2-0"])
        expectEqual(ids("xrevrange s + -"), ["5-7", "5-0", "4-0", "3-0", "2-0", "1-0"])
        expectEqual(ids("xrevrange s 4 (2-0 count 1"), ["4-0"])
        expectEqual(ids("xrevrange s (5-7 - count 1"), ["5-0"])
        expectEqual(ids("xrange s 4 2"), [])
        machine.expect(
            """
            xrange s - + count 0 => *-1
            xrange s - + count -5 => *-1
            xrange nope - + count 0 => *0
            xrange s - + count => -ERR syntax error
            xrange s - + count x => -ERR value is not an integer or out of range
            xrange s - + limit 1 => -ERR syntax error
            xrange s x + => -ERR Invalid stream ID specified as stream command argument
            xrange s (- + => -ERR Invalid stream ID specified as stream command argument
            xrange s ( + => -ERR Invalid stream ID specified as stream command argument
            xrange s 1-* + => -ERR Invalid stream ID specified as stream command argument
            xrange s (18446744073709551615-18446744073709551615 + => -ERR invalid start ID for the interval
            xrange s - (0-0 => -ERR invalid end ID for the interval
            xrange s - => -ERR wrong number of arguments for 'xrange' command
            set str v => +OK
            xrange str - + => -WRONGTYPE Operation against a key holding the wrong kind of value
            xadd str * a 1 => -WRONGTYPE Operation against a key holding the wrong kind of value
            xlen str => -WRONGTYPE Operation against a key holding the wrong kind of value
            xdel str 1 => -WRONGTYPE Operation against a key holding the wrong kind of value
            xtrim str maxlen 0 => -WRONGTYPE Operation against a key holding the wrong kind of value
            """)
    }

    @Test func invalidXaddArgumentsAreRejected() {
        let machine = LogDriver()
        machine.expect(
            """
            xadd s * => -ERR wrong number of arguments for 'xadd' command
            xadd s * a => -ERR wrong number of arguments for 'xadd' command
            xadd s * a 1 b => -ERR wrong number of arguments for 'xadd' command
            xadd s x a 1 => -ERR Invalid stream ID specified as stream command argument
            xadd s - a 1 => -ERR Invalid stream ID specified as stream command argument
            xadd s maxlen -1 * a 1 => -ERR The MAXLEN argument must be >= 0.
            xadd s maxlen x * a 1 => -ERR value is not an integer or out of range
            xadd s minid x * a 1 => -ERR Invalid stream ID specified as stream command argument
            xadd s maxlen 1 minid 1 * a 1 => -ERR syntax error, MAXLEN and MINID options at the same time are not compatible
            xadd s limit 1 * a 1 => -ERR syntax error, LIMIT cannot be used without specifying a trimming strategy
            xadd s maxlen 1 limit 1 * a 1 => -ERR syntax error, LIMIT cannot be used without the special ~ option
            xadd s maxlen ~ 1 limit -1 * a 1 => -ERR The LIMIT argument must be >= 0.
            xtrim s maxlen 1 limit 1 => -ERR syntax error, LIMIT cannot be used without the special ~ option
            xtrim s limit => -ERR wrong number of arguments for 'xtrim' command
            xtrim s limit 0 => -ERR syntax error, XTRIM must be called with a trimming strategy
            xtrim s limit 0 limit 0 => -ERR syntax error, XTRIM must be called with a trimming strategy
            xtrim s nope 1 => -ERR syntax error
            xtrim s maxlen 1 nomkstream => -ERR syntax error
            exists s => :0
            xadd s 1-1 a 1 => $3|1-1
            xdel s 1-1 x => -ERR Invalid stream ID specified as stream command argument
            xdel nope x => :0
            xlen s => :1
            """)
    }

    @Test func trimmingRemovesFromTheFront() {
        let machine = LogDriver()
        for number in 1...10 { machine.call("xadd s \(number) n \(number)") }
        machine.expect(
            """
            xtrim s maxlen 20 => :0
            xtrim s maxlen 8 => :2
            xtrim s maxlen = 7 => :1
            xtrim s minid 6 => :2
            xtrim s minid = 6-1 => :1
            xlen s => :4
            xrange s - + count 1 => *1|*2|$3|7-0|*2|$1|n|$1|7
            # The stream has only one node, so approximate trimming removes nothing.
            xtrim s maxlen ~ 1 => :0
            xtrim s minid ~ 9 => :0
            xtrim s maxlen ~ 0 => :4
            xlen s => :0
            exists s => :1
            xadd s maxlen 2 11 n 11 => $4|11-0
            xadd s maxlen 2 12 n 12 => $4|12-0
            xadd s maxlen 2 13 n 13 => $4|13-0
            xadd s minid 13 14 n 14 => $4|14-0
            xlen s => :2
            xadd s maxlen 0 15 n 15 => $4|15-0
            xlen s => :0
            xadd s 15 n 15 => -ERR The ID specified in XADD is equal or smaller than the target stream top item
            xtrim nope maxlen 0 => :0
            """)
    }

    @Test func approximateTrimmingRemovesWholeNodes() {
        let machine = LogDriver()
        for number in 1...1050 { machine.call("xadd s \(number) n v") }
        machine.expect(
            """
            xtrim s maxlen ~ 1000 => :0
            xtrim s maxlen ~ 940 => :100
            xtrim s maxlen ~ 0 limit 99 => :0
            xtrim s maxlen ~ 0 limit 250 => :200
            xtrim s minid ~ 450 => :100
            xtrim s minid ~ 501 => :100
            xlen s => :550
            xtrim s maxlen ~ 0 limit 0 => :550
            """)
    }

    @Test func xdelRemovesEntries() {
        let machine = LogDriver()
        for number in 1...4 { machine.call("xadd s \(number) n \(number)") }
        machine.expect(
            """
            xdel s 2-0 9-9 2-0 => :1
            xrange s - + => *3|*2|$3|1-0|*2|$1|n|$1|1|*2|$3|3-0|*2|$1|n|$1|3|*2|$3|4-0|*2|$1|n|$1|4
            xrevrange s + - count 2 => *2|*2|$3|4-0|*2|$1|n|$1|4|*2|$3|3-0|*2|$1|n|$1|3
            xdel s 4 1 => :2
            xrevrange s + - => *1|*2|$3|3-0|*2|$1|n|$1|3
            xdel s 3 => :1
            xlen s => :0
            xrange s - + => *0
            type s => +stream
            xadd s 4 a 1 => -ERR The ID specified in XADD is equal or smaller than the target stream top item
            xadd s 5 a 1 => $3|5-0
            """)
    }

    @Test func fieldsAreBinarySafe() {
        let machine = LogDriver()
        let words: [[UInt8]] = [
            Array("xadd".utf8), Array("s".utf8), Array("1-1".utf8), [], [0, 255, 13, 10], Array("007".utf8), [],
        ]
        _ = machine.call(bytes: words)
        let big = [UInt8](repeating: 7, count: 100_000)
        _ = machine.call(bytes: [Array("xadd".utf8), Array("s".utf8), Array("1-2".utf8), big, big])
        let reply = machine.call(bytes: ["xrange", "s", "-", "+"].map { Array($0.utf8) })
        var expected = Array("*2\r\n*2\r\n$3\r\n1-1\r\n*4\r\n$0\r\n\r\n$4\r\n".utf8) + [0, 255, 13, 10]
        expected += Array("\r\n$3\r\n007\r\n$0\r\n\r\n*2\r\n$3\r\n1-2\r\n*2\r\n".utf8)
        for _ in 0..<2 { expected += Array("$100000\r\n".utf8) + big + Array("\r\n".utf8) }
        expectEqual(reply, expected)
        machine.checkInvariants()
    }

    @Test func genericKeyCommandsWorkOnStreams() {
        let machine = LogDriver()
        machine.expect(
            """
            xadd s 1-1 a 1 => $3|1-1
            xgroup create s g 0 => +OK
            xreadgroup group g c streams s > => *1|*2|$1|s|*1|*2|$3|1-1|*2|$1|a|$1|1
            copy s t => :1
            xadd s 1-2 a 2 => $3|1-2
            xack t g 1-1 => :1
            xlen s => :2
            xlen t => :1
            xpending s g => *4|:1|$3|1-1|$3|1-1|*1|*2|$1|c|$1|1
            xpending t g => *4|:0|$-1|$-1|*-1
            rename s u => +OK
            xlen u => :2
            move u 3 => :1
            exists u => :0
            pexpire t 10 => :1
            scan 0 type stream => *2|$1|0|*1|$1|t
            """)
        machine.advance(milliseconds: 20)
        machine.expect(
            """
            exists t => :0
            xlen t => :0
            """)
        machine.database = 3
        machine.expect(
            """
            xlen u => :2
            del u => :1
            """)
    }

    @Test func onlyEntryChangesUpdateTheKeyVersion() {
        let machine = LogDriver()
        func version() -> UInt64? {
            Array("s".utf8).withView { machine.machine.execution.keyspaces[0].find($0)?.version }
        }
        machine.call("xadd s 1-1 a 1")
        let before = version()
        machine.call("xgroup create s g 0")
        machine.call("xreadgroup group g c streams s >")
        machine.call("xack s g 1-1")
        machine.call("xsetid s 5-0")
        expectEqual(version(), before)
        machine.call("xdel s 1-1")
        #expect(version() != before)
    }

    @Test func xsetidStaysAfterADeletedEntryThatIsStillStored() throws {
        let driver = LogDriver("xadd s 1-1 f v", "xadd s 9-1 f v", "xdel s 9-1", "xsetid s 9-1 maxdeletedid 2-0")
        #expect(driver.run("xsetid s 6-0").hasPrefix("-ERR The ID specified in XSETID is smaller"))
        try driver.reload()
    }
}
