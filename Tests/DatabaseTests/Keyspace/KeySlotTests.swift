import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Hash slots as clients of Redis Cluster compute them.
@Suite struct KeySlotTests {
    @Test(
        arguments: [
            ("", 0), ("foo", 12182), ("123456789", 12739), ("foo{}{bar}", 8363), ("foo{{bar}}zap", 4015), ("{", 4092),
            ("}{a}", 15495), ("{user:1}:name", 10778), ("user:1", 10778),
        ])
    func keysMapToTheExpectedSlots(_ key: String, _ slot: Int) {
        expectEqual(Array(key.utf8).withView { KeySlot.of($0) }, slot)
    }

    @Test func slotsMatchTheBitwiseCRCAtEveryLength() {
        var random = RandomGenerator(seed: 1)
        for length in 0..<100 {
            let key = (0..<length).map { _ in UInt8(truncatingIfNeeded: random.next()) }.filter { $0 != UInt8(ascii: "{") }
            var crc: UInt16 = 0
            for byte in key {
                crc ^= UInt16(byte) << 8
                for _ in 0..<8 { crc = crc & 0x8000 == 0 ? crc << 1 : crc << 1 ^ 0x1021 }
            }
            expectEqual(key.withView { KeySlot.of($0) }, Int(crc) % KeySlot.count)
        }
    }

    @Test func slotCountsFollowChangesAndLeaveOutExpiredKeys() {
        let clients = LogDriver()
        func expectCount(_ count: Int, after command: String, sourceLocation: SourceLocation = #_sourceLocation) {
            clients.call(command)
            let replies: [String] = ["countkeysinslot 15495", "getkeysinslot 15495 9"].map { clients.call("cluster \($0)") }
            #expect(replies[0] == ":\(count)\r\n" && replies[1].hasPrefix("*\(count)\r\n"), sourceLocation: sourceLocation)
        }
        expectCount(2, after: "mset {a}1 x {a}2 x b x")
        expectCount(3, after: "rpush {a}3 x")
        expectCount(2, after: "rename {a}1 c")
        expectCount(0, after: "swapdb 0 1")
        expectCount(2, after: "swapdb 0 1")
        clients.call("debug set-active-expire 0")
        clients.call("hset {a}4 f x")
        clients.call("hpexpire {a}4 5 fields 1 f")
        expectCount(3, after: "pexpire {a}2 5")
        clients.now.microseconds += 10_000
        expectCount(1, after: "set b y")
        expectCount(0, after: "flushdb")
        expectCount(1, after: "set a x")
    }

    @Test func slotCountsAreKeptOnlyWhileTheyAreAskedFor() {
        let clients = LogDriver()
        clients.call("set a x")
        #expect(!clients.machine.execution.keyspaces[0].countsBySlot)
        expectEqual(clients.call("cluster countkeysinslot 15495"), ":1\r\n")
        #expect(clients.machine.execution.keyspaces[0].countsBySlot)
        clients.call("debug populate 70000 {a}")
        #expect(!clients.machine.execution.keyspaces[0].countsBySlot)
        expectEqual(clients.call("cluster countkeysinslot 15495"), ":70001\r\n")
    }

    @Test func keysInASlotAreCountedAndListed() {
        let clients = LogDriver()
        clients.call("mset {a}1 x {a}2 x {b}1 x")
        expectEqual(clients.call("cluster countkeysinslot 15495"), ":2\r\n")
        #expect(clients.call("cluster getkeysinslot 15495 1").hasPrefix("*1\r\n$4\r\n{a}"))
        expectEqual(clients.call("cluster getkeysinslot 15495 0"), "*0\r\n")
        expectEqual(clients.call("cluster countkeysinslot 0"), ":0\r\n")
        for slot in ["-1", "16384"] { expectEqual(clients.call("cluster countkeysinslot \(slot)"), "-ERR Invalid slot\r\n") }
        expectEqual(clients.call("cluster getkeysinslot 1 -1"), "-ERR Invalid number of keys\r\n")
    }
}
