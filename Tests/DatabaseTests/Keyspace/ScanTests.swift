import Base
import Database
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct ScanTests {
    /// Runs one SCAN call, and returns the next cursor and the keys.
    func step(_ machine: LogDriver, _ cursor: String, count: Int) -> (cursor: String, keys: [String]) {
        let parts = machine.call(["SCAN", cursor, "COUNT", "\(count)"]).split(separator: "\r\n").map(String.init)
        return (parts[2], stride(from: 5, to: parts.count, by: 2).map { parts[$0] })
    }

    /// Redis's guarantee: a key that exists throughout the scan is returned, even if the table grows and shrinks.
    @Test(.long, arguments: [1, 2, 3, 4] as [UInt64])
    func everyKeyPresentThroughoutIsReturned(seed: UInt64) {
        let machine = LogDriver(seed: seed)
        var random = RandomGenerator(seed: seed)
        let lasting = (0..<700).map { "lasting:\($0)" }
        for key in lasting { machine.call(["SET", key, "v"]) }
        for number in 0..<3000 where seed % 2 == 0 { machine.call(["SET", "passing:\(number)", "v"]) }
        var seen: [String] = []
        var cursor = "0"
        var next = 0
        repeat {
            let (following, keys) = step(machine, cursor, count: 1 + random.index(below: 30))
            seen += keys
            cursor = following
            for _ in 0..<60 {
                if seed % 2 == 0 {
                    machine.call(["DEL", "passing:\(next)"])
                } else {
                    machine.call(["SET", "passing:\(next)", "v"])
                }
                next += 1
            }
        } while cursor != "0"
        let found = Set(seen)
        for key in lasting { #expect(found.contains(key)) }
        expectEqual(seen.filter { $0.hasPrefix("lasting") }.count, lasting.count, "a key that exists throughout is returned once")
        machine.checkInvariants()
    }

    /// A cursor means the same on a node whose table has another layout.
    @Test func cursorIsValidOnAnotherTableLayout() {
        let small = LogDriver(seed: 3)
        let large = LogDriver(seed: 3)
        for number in 0..<20_000 { large.call(["SET", "passing:\(number)", "v"]) }
        for number in 0..<500 {
            small.call(["SET", "key:\(number)", "v"])
            large.call(["SET", "key:\(number)", "v"])
        }
        for number in 300..<20_000 { large.call(["DEL", "passing:\(number)"]) }
        for number in 0..<300 { small.call(["SET", "passing:\(number)", "v"]) }
        var seen: [String] = []
        var cursor = "0"
        var turn = 0
        repeat {
            let a = step(small, cursor, count: 7)
            let b = step(large, cursor, count: 7)
            expectEqual(a.keys, b.keys)
            let chosen = turn % 2 == 0 ? a : b
            turn += 1
            seen += chosen.keys
            cursor = chosen.cursor
        } while cursor != "0"
        #expect(Set(seen).count == 800 && seen.count == 800)
        expectEqual(small.call("KEYS *"), large.call("KEYS *"))
    }

    @Test func cursorsFitADouble() {
        let machine = LogDriver()
        for number in 0..<1000 { machine.call(["SET", "key:\(number)", "v"]) }
        var cursor = "0"
        repeat {
            cursor = step(machine, cursor, count: 10).cursor
            #expect((UInt64(cursor) ?? .max) < 1 << 53)
        } while cursor != "0"
    }

    @Test func optionsAndErrorsMatchRedis() {
        let machine = LogDriver()
        machine.call("MSET a 1 b 2 ab 3")
        machine.expect(
            """
            SCAN 0 MATCH ab COUNT 100 => *2|$1|0|*1|$2|ab
            SCAN 0 COUNT 100 TYPE list => *2|$1|0|*0
            SCAN 0 MATCH ab TYPE string COUNT 100 => *2|$1|0|*1|$2|ab
            SCAN x => -ERR invalid cursor
            SCAN -1 => *2|$1|0|*0
            SCAN - => -ERR invalid cursor
            SCAN 99999999999999999999 => -ERR invalid cursor
            SCAN 0 COUNT x => -ERR value is not an integer or out of range
            SCAN 0 COUNT 0 => -ERR syntax error
            SCAN 0 COUNT => -ERR syntax error
            SCAN 0 NOVALUES => -ERR NOVALUES option can only be used in HSCAN
            SCAN 18446744073709551615 => *2|$1|0|*0
            """)
    }

    @Test func randomKeyReachesAllAndSkipsExpired() {
        let machine = LogDriver()
        expectEqual(machine.call("RANDOMKEY"), "$-1\r\n")
        machine.call("MSET a 1 b 2 c 3")
        machine.call("SET gone x PXAT 1")
        var seen: Set<String> = []
        for _ in 0..<200 {
            seen.insert(machine.call("RANDOMKEY"))
            machine.call("INCR a")
        }
        expectEqual(seen, ["$1\r\na\r\n", "$1\r\nb\r\n", "$1\r\nc\r\n"])
    }
}
