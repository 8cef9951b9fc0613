import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

@Suite struct StreamDumpTests {
    private func dump(_ machine: LogDriver, _ key: String = "s") -> [UInt8] {
        let reply = machine.call(bytes: [Array("DUMP".utf8), Array(key.utf8)])
        guard let line = reply.firstIndex(of: 0x0A) else { return [] }
        return Array(reply[(line + 1)..<(reply.count - 2)])
    }

    private func restore(_ machine: LogDriver, _ key: String, _ payload: [UInt8]) -> String {
        let words = ["RESTORE", key, "0"].map { Array($0.utf8) } + [payload, Array("REPLACE".utf8)]
        return String(decoding: machine.call(bytes: words), as: UTF8.self)
    }

    private func value(_ machine: LogDriver, _ key: String) -> StreamValue? {
        Array(key.utf8).withView { machine.machine.execution.keyspaces[0].find($0)?.collection as? StreamValue }
    }

    /// A stream with every feature: several nodes, tombstones, entries with their own fields, groups and pending entries.
    private func filled() -> LogDriver {
        let machine = LogDriver()
        for number in 1...250 { machine.call("xadd s \(number)-5 name \(number) text value:\(number)") }
        machine.call("xadd s 251-1 other " + String(repeating: "long", count: 2000))
        machine.call("xadd s 252-18446744073709551615 a 1 b -70000 c 5000000000 a twice")
        machine.call("xdel s 3-5 150-5 252-18446744073709551615")
        machine.call("xtrim s maxlen 240")
        machine.call("xgroup create s empty $")
        machine.call("xgroup create s g 0")
        machine.call("xgroup createconsumer s g idle")
        machine.call("xreadgroup group g 12 count 50 streams s >")
        machine.call("xreadgroup group g bob count 7 streams s >")
        machine.call("xclaim s g bob 0 20-5 21-5 retrycount 9")
        return machine
    }

    @Test func streamRoundTrips() {
        let machine = filled()
        let payload = dump(machine)
        expectEqual(restore(machine, "copy", payload), "+OK\r\n")
        value(machine, "copy")?._checkInvariants()
        machine.checkInvariants()
        expectEqual(dump(machine, "copy"), payload)
        for command in ["xrange KEY - +", "xinfo groups KEY", "xpending KEY g", "xpending KEY g - + 1000", "xinfo stream KEY"] {
            let (old, new) = ("s", "copy")
            let first = machine.call(command.split(separator: " ").map { $0 == "KEY" ? old : String($0) })
            expectEqual(first, machine.call(command.split(separator: " ").map { $0 == "KEY" ? new : String($0) }), "\(command)")
        }
        // The copy behaves like the original, because its nodes have the same boundaries.
        for command in ["xadd KEY 300 a 1", "xtrim KEY maxlen ~ 60", "xautoclaim KEY g carol 0 - count 500 justid", "xlen KEY"] {
            let first = machine.call(command.split(separator: " ").map { $0 == "KEY" ? "s" : String($0) })
            expectEqual(
                first, machine.call(command.split(separator: " ").map { $0 == "KEY" ? "copy" : String($0) }), "\(command)")
        }
    }

    @Test func emptyStreamRoundTrips() {
        let machine = LogDriver()
        machine.call("xadd s 5 a 1")
        machine.call("xdel s 5")
        machine.call("xgroup create s g 3 entriesread 1")
        expectEqual(restore(machine, "copy", dump(machine)), "+OK\r\n")
        expectEqual(value(machine, "copy")?.digest(seed: 1), value(machine, "s")?.digest(seed: 1))
        machine.checkInvariants()
    }

    /// The uncompressed dump of redis-server 7.0.15 after the same commands. Only the timestamps differ.
    @Test func dumpMatchesRedisByteForByte() {
        let machine = LogDriver()
        for command in [
            "xadd s 1-1 f v g 12", "xadd s 2-0 f w g 300", "xadd s 3-0 h x", "xdel s 2-0", "xgroup create s grp 0",
            "xreadgroup group grp cons count 1 streams s >",
        ] { machine.call(command) }
        let time: [UInt8] = [0x00, 0x68, 0xE5, 0xCF, 0x8B, 0x01, 0, 0]
        var expected: [UInt8] = [19, 1, 16, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1]
        let elements: [UInt8] =
            [2, 1, 1, 1, 2, 1, 0x81, 0x66, 2, 0x81, 0x67, 2, 0, 1]
            + [2, 1, 0, 1, 0, 1, 0x81, 0x76, 2, 12, 1, 5, 1]
            + [3, 1, 1, 1, 0xDF, 0xFF, 2, 0x81, 0x77, 2, 0xC1, 0x2C, 2, 5, 1]
            + [0, 1, 2, 1, 0xDF, 0xFF, 2, 1, 1, 0x81, 0x68, 2, 0x81, 0x78, 2, 6, 1]
        let bytes = UInt8(elements.count + 7)
        expected += [0x40, bytes, bytes, 0, 0, 0, 25, 0] + elements + [0xFF]
        expected += [2, 3, 0, 1, 1, 2, 0, 3, 1, 3, 0x67, 0x72, 0x70, 1, 1, 0x81] + [UInt8](repeating: 255, count: 8) + [1]
        let id: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1]
        expected += id + time + [1, 1, 4, 0x63, 0x6F, 0x6E, 0x73] + time + [1] + id
        let payload = dump(machine)
        expectEqual(Array(payload.dropLast(DumpPayload.footerBytes)), expected)
    }

    /// Redis may keep a node whose entries are all deleted.
    @Test func nodesWithOnlyTombstonesAreDropped() {
        let machine = LogDriver()
        machine.call("xadd s 1-1 f v")
        machine.call("xadd s 2-1 f v")
        machine.call("xdel s 1-1")
        var body = Array(dump(machine).dropLast(DumpPayload.footerBytes))
        // Patches the live and deleted counts at the start of the listpack, then the second entry's flags and the stream length.
        guard let front = Optional(26), body[front] == 1, body[front + 2] == 1 else {
            Issue.record("the listpack is not at the expected offset")
            return
        }
        body[front] = 0
        body[front + 2] = 2
        guard let second = (front..<body.count - 1).first(where: { body[$0] == 4 && body[$0 + 1] == 1 && body[$0 + 2] == 2 }),
            let end = body[second...].firstIndex(of: 0xFF)
        else {
            Issue.record("the second entry is not at the expected offset")
            return
        }
        body[second + 2] = 3
        expectEqual(body[end + 1], 1)
        body[end + 1] = 0
        let buffer = ByteBuffer()
        buffer.append(body)
        DumpPayload.appendFooter(to: buffer)
        expectEqual(restore(machine, "t", buffer.view.array), "+OK\r\n")
        expectEqual(machine.call("xlen t"), ":0\r\n")
        value(machine, "t")?._checkInvariants()
        #expect(machine.call("xadd t 2-1 a 1").hasPrefix("-ERR The ID specified in XADD is equal or smaller"))
        expectEqual(machine.call("xadd t 2-2 a 1"), "$3\r\n2-2\r\n")
    }

    /// Any bytes give either a valid stream or an error.
    @Test(arguments: [1, 2, 3, 4]) func corruptionIsRejectedOrHarmless(seed: Int) {
        let machine = LogDriver()
        for number in 1...6 { machine.call("xadd s \(number) f \(number) g v") }
        machine.call("xadd s 7 other 1")
        machine.call("xdel s 2")
        machine.call("xgroup create s g 0")
        machine.call("xreadgroup group g a count 2 streams s >")
        machine.call("xreadgroup group g b count 2 streams s >")
        let body = Array(dump(machine).dropLast(DumpPayload.footerBytes))
        var random = RandomGenerator(seed: UInt64(seed))
        var (accepted, refused) = (0, 0)
        for _ in 0..<3000 {
            var changed = body
            for _ in 0...random.index(below: 2) {
                let place = 1 + random.index(below: changed.count - 1)
                switch random.index(below: 4) {
                case 0: changed[place] = UInt8(random.index(below: 256))
                case 1: changed[place] ^= 1 << UInt8(random.index(below: 8))
                case 2: changed.remove(at: place)
                default: changed.insert(UInt8(random.index(below: 256)), at: place)
                }
            }
            if random.index(below: 8) == 0 { changed[0] = [15, 19, 21][random.index(below: 3)] }
            let buffer = ByteBuffer()
            buffer.append(changed)
            DumpPayload.appendFooter(to: buffer)
            if restore(machine, "t", buffer.view.array) == "+OK\r\n" {
                accepted += 1
                value(machine, "t")?._checkInvariants()
                for command in [
                    "xinfo stream t full", "xinfo consumers t g", "xpending t g - + 10", "xadd t * a 1", "xautoclaim t g c 0 -",
                    "xreadgroup group g c streams t >", "xtrim t maxlen 1",
                ] { machine.call(command) }
            } else {
                refused += 1
            }
        }
        #expect(accepted > 100 && refused > 1000)
        machine.checkInvariants()
    }
}
