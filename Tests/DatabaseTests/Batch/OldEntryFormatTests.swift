import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Entries of formats 1 and 2 are applied by the first release's rules for stream counters and RESTORE
/// (docs/internals/stored-formats.md).
@Suite struct OldEntryFormatTests {
    private let driver: LogDriver = LogDriver(version: .first)
    private let w: Wire = Wire()

    /// Applies an entry of this format with one command, and returns the reply.
    @discardableResult private func run(_ command: String, _ last: Wire? = nil, format: UInt8 = 2) -> String {
        let words: [[UInt8]] = LogDriver.words(command) + (last.map { [$0.bytes] } ?? [])
        let number: UInt64 = (driver.machine.lastApplied(of: NodeID(1))?.number ?? 0) + 1
        var payload: [UInt8] = driver.payload([driver.segment([(0, words)], first: number)])
        payload[0] = format
        let output = ByteBuffer()
        driver.apply(payload, reply: ReplyWriter(output))
        return rendered(output.view.array)
    }

    private func restore(_ body: Wire, version: UInt8 = 12, format: UInt8 = 2) -> Bool {
        let covered: Wire = body.byte(version, 0)
        run("DEL k")
        return run("RESTORE k 0", covered.u64(covered.bytes.withView { CRC64.checksum($0) }), format: format) == "+OK"
    }

    private func listpack(count: UInt8, _ elements: Wire) -> Wire {
        let size = UInt8(elements.bytes.count + 7)
        return w.byte(size, size, 0, 0, 0, count, 0).raw(elements).byte(255)
    }

    @Test(arguments: [1, 2] as [UInt8]) func aGroupCountsItsReadsAsInTheFirstRelease(format: UInt8) {
        // A change to the entries 2, 4, 6 and 8, the group's start, and its counter after each read.
        let rows: [(change: String, start: String, counters: [String])] = [
            ("XLEN s", "0", [":1", ":2"]), ("XLEN s", "2", ["nil", "nil", ":4"]),
            ("XTRIM s MAXLEN 2", "0 ENTRIESREAD 0", [":1", ":2"]), ("XTRIM s MAXLEN 2", "0", [":3", ":4"]),
            ("XDEL s 6", "0 ENTRIESREAD 0", ["nil", "nil", ":4"]), ("XDEL s 2", "0 ENTRIESREAD 0", [":1", ":2"]),
            ("XDEL s 2", "0", [":2"]), ("XDEL s 4", "4 ENTRIESREAD 9", [":10"]), ("XDEL s 4 6 8", "0 ENTRIESREAD 0", ["nil"]),
            ("XSETID s 8 MAXDELETEDID 2", "0 ENTRIESREAD 0", ["nil"]),
        ]
        for (change, start, counters) in rows {
            run("DEL s")
            for id in [2, 4, 6, 8] { run("XADD s \(id) f v") }
            for command in [change, "XGROUP CREATE s g \(start)"] { run(command, format: format) }
            for counter in counters {
                run("XREADGROUP GROUP g c COUNT 1 STREAMS s >", format: format)
                expectLines([run("XINFO GROUPS s")], "…entries-read \(counter) lag…")
            }
        }
    }

    @Test func restoreKnowsOnlyTheFirstReleasesTypesAndVersions() {
        let (table, packed): (Wire, Wire) = (w.byte(1, 0, 1, 0x66, 1, 0x76), listpack(count: 3, w.byte(1, 1, 2, 1, 0, 1)))
        // RDB types 21 to 25: a stream, and four forms of a hash with field TTLs.
        let bodies: [Wire] = [
            w.byte(21, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0), w.byte(22).raw(table), w.byte(23).raw(packed),
            w.byte(24).u64(1 << 41).raw(table), w.byte(25).u64(1 << 41).raw(packed),
        ]
        expectEqual(bodies.map { restore($0) }, [true, false, false, true, true])
        expectEqual(bodies.count { restore($0, version: 13) }, 0)
        expectEqual(bodies.count { restore($0, version: 13, format: 3) }, 5)
    }

    @Test func restoreEstimatesTheCountersOfAStreamThatHasNone() {
        // Entries 2 and 4 of a stream in RDB type 15, whose last id is 4.
        let elements: Wire = [0, 2].reduce(w.byte(2, 1, 0, 1, 1, 1, 0x81, 0x66, 2, 0, 1)) {
            $0.byte(2, 1, $1, 1, 0, 1, 0x81, 0x76, 2, 4, 1)
        }
        let full: Wire = w.byte(15, 1, 16).bigEndian(2).u64(0).raw(listpack(count: 15, elements)).byte(2)
        let rows: [(stream: Wire, counters: [String])] = [
            (full, [":0", ":0", ":1", "nil", ":2", "nil"]), (w.byte(15, 0, 0), Array(repeating: ":0", count: 6)),
        ]
        for (stream, counters) in rows {
            for (lastDelivered, counter) in counters.enumerated() {
                expectEqual(restore(stream.byte(4, 0, 1).text("g").byte(UInt8(lastDelivered), 0, 0, 0)), true)
                expectLines([run("XINFO GROUPS k")], "…entries-read \(counter) lag…")
            }
        }
    }
}
