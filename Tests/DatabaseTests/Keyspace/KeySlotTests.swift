import Base
import Testing

@testable import Database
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
