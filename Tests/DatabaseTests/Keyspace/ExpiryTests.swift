import Base
import Database
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// Expiry follows the timestamps of log entries, never a reader's clock.
@Suite struct ExpiryTests {
    @Test func keyExistsUntilAnEntryReachesItsExpiryTime() {
        let machine = LogDriver()
        machine.call("SET a 1 PX 100")
        expectEqual(machine.machine.nextExpiryTime, WallTime(microseconds: machine.now.microseconds + 100_000))
        machine.advance(milliseconds: 99)
        expectEqual(machine.call("GET a"), "$1\r\n1\r\n")
        // The reader's clock is ahead. The key still exists, with the minimum TTL.
        machine.pass(milliseconds: 5000)
        expectEqual(machine.call("GET a"), "$1\r\n1\r\n")
        expectEqual(machine.call("PTTL a"), ":1\r\n")
        expectEqual(machine.call("TTL a"), ":0\r\n")
        machine.tick()
        expectEqual(machine.call("GET a"), "$-1\r\n")
        #expect(machine.machine.keyCount(0) == 0 && machine.machine.nextExpiryTime == nil)
        expectEqual(machine.machine.internals.local.statistics.expiredKeys, 1)
    }

    @Test func keyExpiresExactlyAtItsExpiryTime() {
        let machine = LogDriver()
        machine.call("SET a 1 PX 100")
        machine.advance(milliseconds: 100)
        expectEqual(machine.call("EXISTS a"), ":0\r\n")
    }

    @Test func activeExpiryIsBoundedPerEntryAndContinues() {
        let machine = LogDriver()
        let count = StateMachine.expiredKeysPerEntry * 3 + 5
        for number in 0..<count { machine.call(["SET", "k\(number)", "v", "PX", "\(100 + number % 7)"]) }
        machine.call("SET stays v")
        machine.advance(milliseconds: 1000)
        expectEqual(machine.machine.keyCount(0), count + 1 - StateMachine.expiredKeysPerEntry)
        #expect(machine.machine.hasExpiredKeys && machine.machine.nextExpiryTime != nil)
        expectEqual(machine.call("KEYS *"), "*1\r\n$5\r\nstays\r\n", "expired keys are invisible before they are removed")
        expectEqual(machine.call("DBSIZE"), ":1\r\n")
        var entries = 0
        while machine.machine.hasExpiredKeys {
            machine.tick()
            entries += 1
        }
        #expect(entries == 3 && machine.machine.keyCount(0) == 1)
        machine.checkInvariants()
    }

    /// A read that follows writes in the same entry executes before active expiry runs at the end of that entry.
    @Test func expiredKeysAreNotCountedWithinAnEntry() {
        let machine = LogDriver()
        let output = ByteBuffer()
        let lines = [
            "set a 1 pxat 1000", "set b 1", "dbsize", "hset h f 1 g 2", "hset i f 1", "hpexpire h 1 fields 2 f g", "pexpire i 1",
            "hpexpire i 1 fields 1 f",
            "dbsize",
        ]
        let items = lines.map { (database: 0, words: $0.split(separator: " ").map { Array($0.utf8) }) }
        machine.apply(machine.payload([machine.segment(items, first: 1)]), reply: ReplyWriter(output))
        expectEqual(String(decoding: output.view.array, as: UTF8.self).split(separator: "\r\n")[2], ":1")
        #expect(String(decoding: output.view.array, as: UTF8.self).hasSuffix(":3\r\n"))
        machine.pass(milliseconds: 1)
        output.removeAll()
        let later = machine.segment([(database: 0, words: [Array("dbsize".utf8)])], first: 10)
        machine.apply(machine.payload([later]), reply: ReplyWriter(output))
        expectEqual(String(decoding: output.view.array, as: UTF8.self), ":1\r\n")
        expectEqual(machine.machine.keyCount(0), 1)
        machine.checkInvariants()
    }

    /// Nodes with different table and heap layouts remove the same keys.
    @Test func expiryOrderDoesNotDependOnHistory() {
        let plain = LogDriver(seed: 9)
        let used = LogDriver(seed: 9)
        for number in 0..<3000 { used.call(["SET", "old\(number)", "v", "PX", "\(10_000 + number)"]) }
        for number in 0..<3000 { used.call(["DEL", "old\(number)"]) }
        for machine in [plain, used] {
            for number in 0..<400 { machine.call(["SET", "k\(number)", "v", "PX", "500"]) }
            machine.advance(milliseconds: 600)
        }
        expectEqual(plain.machine.keyCount(0), used.machine.keyCount(0))
        expectEqual(plain.machine.contentDigest(), used.machine.contentDigest())
    }

    @Test func withoutActiveExpiryTheLogTimeStillPassesEachExpiry() {
        let machine = LogDriver()
        var remaining: Int64? { machine.machine.nextExpiryTime.map { $0.milliseconds - machine.machine.time.milliseconds } }
        func pass(_ milliseconds: Int64) {
            machine.advance(milliseconds: milliseconds)
        }
        for command in ["DEBUG SET-ACTIVE-EXPIRE 0", "SET a 1 PX 10", "SET b 1 PX 5000", "SET c 1 PX 30"] {
            machine.call(command)
        }
        for step: Int64 in [10, 20] {
            expectEqual(remaining, step)
            pass(step)
        }
        #expect(remaining == 4970 && !machine.machine.hasExpiredKeys)
        #expect(machine.call("EXISTS a b c") == ":1\r\n" && machine.call("DEBUG OBJECT a").hasPrefix("+Value"))
        // Behind an expired field, or many expired keys, the next expiry is not searched for.
        for command in ["HSET h f v", "HPEXPIRE h 7 FIELDS 1 f"] { machine.call(command) }
        expectEqual(remaining, 7)
        pass(7)
        expectEqual(remaining, 100)
        machine.call("DEL h")
        for number in 0..<1025 { machine.call("SET k\(number) v PX 1") }
        pass(1)
        expectEqual(remaining, 100)
    }

    @Test func writeToAnExpiredKeyCreatesANewKey() {
        let machine = LogDriver()
        machine.call("DEBUG SET-ACTIVE-EXPIRE 0")
        machine.call("SET n 41 PX 100")
        machine.call("SET s text PX 100")
        machine.advance(milliseconds: 200)
        #expect(machine.machine.keyCount(0) == 2 && machine.machine.nextExpiryTime == nil)
        machine.expect(
            """
            INCR n => :1
            TTL n => :-1
            SET s new KEEPTTL => +OK
            TTL s => :-1
            PERSIST gone => :0
            DEBUG SET-ACTIVE-EXPIRE 1 => +OK
            """)
    }

    @Test func expiryIndexStaysConsistentUnderRandomCommands() {
        let machine = LogDriver()
        var random = RandomGenerator(seed: 4)
        for _ in 0..<4000 {
            let key = "k\(random.index(below: 200))"
            let other = "k\(random.index(below: 200))"
            let time = "\(1 + random.index(below: 100_000))"
            switch random.index(below: 10) {
            case 0: machine.call(["SET", key, String(repeating: "x", count: random.index(below: 60)), "PX", time])
            case 1: machine.call(["PEXPIRE", key, time])
            case 2: machine.call(["PERSIST", key])
            case 3: machine.call(["RENAME", key, other])
            case 4: machine.call(["COPY", key, other, "REPLACE"])
            case 5: machine.call(["DEL", key])
            case 6: machine.call(["APPEND", key, "tail"])
            case 7: machine.call(["MOVE", key, "1"])
            case 8: machine.call(["SET", key, time, "KEEPTTL"])
            default: machine.call(["GETEX", key, "PX", time])
            }
        }
        machine.checkInvariants()
        machine.pass(milliseconds: 200_000)
        for _ in 0..<10 { machine.tick() }
        #expect(machine.machine.expiringKeyCount(0) == 0 && machine.machine.expiringKeyCount(1) == 0)
        machine.checkInvariants()
    }

    @Test func averageTTLIsComputedPerDatabase() {
        let machine = LogDriver()
        machine.call("SET a 1 PX 1000")
        machine.call("SET b 1 PX 3000")
        expectEqual(machine.machine.averageTTL(0), 2000)
        expectEqual(machine.machine.averageTTL(1), 0)
    }

    /// The leader's time may be any number. An expiry time near Int64.max must not overflow.
    @Test func maximumExpiryTimeDoesNotOverflow() {
        let machine = LogDriver()
        machine.call("SET a 1 PXAT 9223372036854775807")
        expectEqual(machine.call("PEXPIRETIME a"), ":9223372036854775807\r\n")
        expectEqual(machine.call("EXPIRETIME a"), ":9223372036854776\r\n")
        expectEqual(machine.machine.nextExpiryTime, WallTime(microseconds: Int64.max))
        #expect(machine.call("TTL a") != ":-1\r\n")
        machine.tick()
        expectEqual(machine.call("GET a"), "$1\r\n1\r\n")
    }
}
