import Base
import Forms
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// Checks the size thresholds that the generators use against the encodings that values really get.
@Suite struct EncodingThresholdTests {
    /// How a value with one element of a given size is stored: its encodings, and the overhead in bytes.
    private struct Look: Equatable {
        var forms: StoredForms
        var encoding: String
        var state: Int
        /// Only for strings. In other types the element is embedded in a longer string.
        var dump: Int?
    }

    private static func commands(_ type: ValueType, _ element: [UInt8]) -> [[UInt8]] {
        let words: [[UInt8]] = ["k", "1", "f", "*"].map { Array($0.utf8) }
        func name(_ text: String) -> [UInt8] { Array(text.utf8) }
        return switch type {
        case .string: [name("SET"), words[0], element]
        case .list: [name("RPUSH"), words[0], element]
        case .set: [name("SADD"), words[0], element]
        case .sortedSet: [name("ZADD"), words[0], words[1], element]
        case .hash: [name("HSET"), words[0], words[2], element]
        case .stream: [name("XADD"), words[0], words[3], words[2], element]
        case .filter: [name("BF.ADD"), words[0], element]
        case .json: Documents.restoring("k", "\"\(String(repeating: "m", count: element.count))\"")
        }
    }

    private static func look(_ type: ValueType, _ size: Int) throws -> Look {
        // From version 4 on, the state header holds the memory budget, whose length also changes with the size.
        let subject = LogDriver(version: type == .json ? .json : .third)
        // Incompressible bytes, so that the dump stores the element at its own length.
        var random = RandomGenerator(seed: UInt64(size))
        let element = (0..<size).map { UInt8(truncatingIfNeeded: random.next()) | ($0 == 0 ? 0x80 : 0) }
        let reply = subject.call(bytes: commands(type, element))
        #expect(reply.first != UInt8(ascii: "-"), "\(String(decoding: reply, as: UTF8.self))")
        subject.execution.budget.charged = 0
        let bytes = ByteBuffer()
        let record = try #require(subject.machine.openView())
        while !record.encode(into: bytes, budgetBytes: 1 << 20) {}
        let entry = try #require(subject.machine.execution.keyspaces[0].find(ByteView("k")))
        let dump = ByteBuffer()
        RDBEncoder(dump).append(entry)
        let found = try subject.machine.readBack()
        // Block framing is not part of a value's encoding.
        var (blocks, offset) = (0, StateFormat.prefixBytes)
        while offset < bytes.count {
            offset += StateFormat.blockHeaderBytes + Int(bytes.view.integer(at: offset, as: UInt32.self))
            offset += StateFormat.blockTrailerBytes
            blocks += StateFormat.blockHeaderBytes + StateFormat.blockTrailerBytes
        }
        return Look(
            forms: found.forms, encoding: "\(entry.encodingName)", state: bytes.count - size - blocks,
            dump: type == .string ? dump.count - size : nil)
    }

    /// Returns the sizes between `low` and `high` after which the encoding changes.
    private static func changes(_ type: ValueType, _ low: (Int, Look), _ high: (Int, Look)) throws -> [Int] {
        if low.1 == high.1 { return [] }
        if low.0 + 1 == high.0 { return [low.0] }
        let middle = (low.0 + high.0) / 2
        let look = try look(type, middle)
        return try changes(type, low, (middle, look)) + changes(type, (middle, look), high)
    }

    /// A filter stores no elements.
    @Test(.long, arguments: ValueType.allCases.filter { $0 != .filter })
    func everyEncodingChangeIsAListedThreshold(type: ValueType) throws {
        let borders = FormBoundaries(CollectionLimits()).bytes(of: type)
        // Samples sizes, and bisects where neighbours differ. An encoding never reappears at a larger size.
        let sizes =
            Array(stride(from: 1, to: 320, by: 8)) + Array(stride(from: 320, to: 9000, by: 320))
            + Array(stride(from: 9000, to: FormBoundaries.bytesMax, by: 5000))
        var found: [Int] = []
        var last = (1, try EncodingThresholdTests.look(type, 1))
        for size in sizes.dropFirst() {
            let next = (size, try EncodingThresholdTests.look(type, size))
            found += try EncodingThresholdTests.changes(type, last, next)
            last = next
        }
        #expect(found.count >= 3)
        for size in found { #expect(borders.contains(size), "a \(type.name) is stored otherwise from \(size + 1) bytes on") }
    }

    /// Covers both sides of every threshold, including those too large for the generators.
    @Test(.long, arguments: ValueType.allCases)
    func elementsAtThresholdSizesRoundTrip(type: ValueType) throws {
        let large = [1 << 20, 2_097_151 - 5, 1 << 21]
        for border in FormBoundaries(CollectionLimits()).bytes(of: type) + large {
            for size in [border, border + 1] {
                let subject = LogDriver()
                let element = [UInt8](repeating: UInt8(ascii: "m"), count: size)
                for words in [EncodingThresholdTests.commands(type, element), EncodingThresholdTests.commands(type, [0x61])] {
                    #expect(subject.call(bytes: words).first != UInt8(ascii: "-"))
                    _ = try subject.machine.readBack()
                }
            }
        }
    }

    /// A group whose ENTRIESREAD is Int64.max reads one more entry.
    @Test func streamWithMaximumEntriesReadRoundTrips() throws {
        for command in [
            "XGROUP CREATE q g 0 MKSTREAM ENTRIESREAD 9223372036854775807", "XSETID q 0-0 ENTRIESADDED 9223372036854775807",
        ] {
            let subject = LogDriver()
            subject.call("XGROUP CREATE q g 0 MKSTREAM")
            subject.call("XGROUP DESTROY q g")
            expectEqual(subject.call(command), "+OK\r\n")
            subject.call("XGROUP CREATE q h 0")
            subject.call("XADD q 1-1 f v")
            for group in ["g", "h"] { subject.call("XREADGROUP GROUP \(group) c STREAMS q >") }
            _ = try subject.machine.readBack()
            #expect(subject.call("DUMP q").hasPrefix("$"))
        }
    }

    @Test func thresholdsIncludeEveryIntegerWidth() {
        let integers = FormBoundaries.integers
        for last in [-1, 127, 4095, 32767, 8_388_607, Int64(Int32.max), -129, -4097, -32769, -8_388_609, Int64(Int32.min) - 1] {
            #expect(integers.contains(last), "\(last)")
        }
        #expect(integers == integers.sorted() && integers.count < 60)
    }
}
