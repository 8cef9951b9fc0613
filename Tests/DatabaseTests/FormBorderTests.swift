import Base
import LongTests
import RESP
import Testing

@testable import Database

/// The borders that generators draw around, held against what values really look like when they are stored.
@Suite struct FormBorderTests {
    /// How a value is stored whose one element has so many bytes: its forms, and the bytes around those of the element.
    private struct Look: Equatable {
        var forms: StoredForms
        var encoding: String
        var state: Int
        /// Of a string alone: in others the element stands among others in a longer one.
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
        }
    }

    private static func look(_ type: ValueType, _ size: Int) throws -> Look {
        // From version 4 on the head of a state holds the memory budget, whose length also changes with the size.
        let subject = TestMachine(version: .third)
        // What can't be compressed, so that the length in a dump is the element's own.
        var random = RandomGenerator(seed: UInt64(size))
        let element = (0..<size).map { UInt8(truncatingIfNeeded: random.next()) | ($0 == 0 ? 0x80 : 0) }
        let reply = subject.run(bytes: commands(type, element))
        #expect(reply.first != UInt8(ascii: "-"), "\(String(decoding: reply, as: UTF8.self))")
        let bytes = ByteBuffer()
        let record = try #require(subject.machine.openView())
        while !record.encode(into: bytes, budgetBytes: 1 << 20) {}
        let entry = try #require(subject.machine.execution.keyspaces[0].find(ByteView("k")))
        let dump = ByteBuffer()
        RDBEncoder(dump).append(entry)
        let found = try subject.machine.readBack()
        // What frames the blocks is no form of a value.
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

    /// The sizes behind which something is stored in another way, between two sizes.
    private static func changes(_ type: ValueType, _ low: (Int, Look), _ high: (Int, Look)) throws -> [Int] {
        if low.1 == high.1 { return [] }
        if low.0 + 1 == high.0 { return [low.0] }
        let middle = (low.0 + high.0) / 2
        let look = try look(type, middle)
        return try changes(type, low, (middle, look)) + changes(type, (middle, look), high)
    }

    @Test(.long, arguments: ValueType.allCases)
    func everySizeAtWhichAFormChangesIsABorder(type: ValueType) throws {
        let borders = FormBorders(CollectionLimits()).bytes(of: type)
        // Some sizes, and what lies between where these differ: a form that has ended does not begin again.
        let sizes =
            Array(stride(from: 1, to: 320, by: 8)) + Array(stride(from: 320, to: 9000, by: 320))
            + Array(stride(from: 9000, to: FormBorders.bytesMax, by: 5000))
        var found: [Int] = []
        var last = (1, try FormBorderTests.look(type, 1))
        for size in sizes.dropFirst() {
            let next = (size, try FormBorderTests.look(type, size))
            found += try FormBorderTests.changes(type, last, next)
            last = next
        }
        #expect(found.count >= 3)
        for size in found { #expect(borders.contains(size), "a \(type.name) is stored otherwise from \(size + 1) bytes on") }
    }

    /// Elements on both sides of every border, and of those that are too large to be drawn, come back as they were.
    @Test(.long, arguments: ValueType.allCases)
    func elementsOfBorderSizesAreReadBack(type: ValueType) throws {
        let large = [1 << 20, 2_097_151 - 5, 1 << 21]
        for border in FormBorders(CollectionLimits()).bytes(of: type) + large {
            for size in [border, border + 1] {
                let subject = TestMachine()
                let element = [UInt8](repeating: UInt8(ascii: "m"), count: size)
                for words in [FormBorderTests.commands(type, element), FormBorderTests.commands(type, [0x61])] {
                    #expect(subject.run(bytes: words).first != UInt8(ascii: "-"))
                    _ = try subject.machine.readBack()
                }
            }
        }
    }

    /// A group that was told to have read as many entries as a number can say, and then reads one more.
    @Test func aStreamWithAnyCountOfEntriesReadIsReadBack() throws {
        for command in [
            "XGROUP CREATE q g 0 MKSTREAM ENTRIESREAD 9223372036854775807", "XSETID q 0-0 ENTRIESADDED 9223372036854775807",
        ] {
            let subject = TestMachine()
            subject.run("XGROUP CREATE q g 0 MKSTREAM")
            subject.run("XGROUP DESTROY q g")
            #expect(subject.run(command) == "+OK\r\n")
            subject.run("XGROUP CREATE q h 0")
            subject.run("XADD q 1-1 f v")
            for group in ["g", "h"] { subject.run("XREADGROUP GROUP \(group) c STREAMS q >") }
            _ = try subject.machine.readBack()
            #expect(subject.run("DUMP q").hasPrefix("$"))
        }
    }

    @Test func integersOfAllWidthsAreAmongTheBorders() {
        let integers = FormBorders.integers
        for last in [-1, 127, 4095, 32767, 8_388_607, Int64(Int32.max), -129, -4097, -32769, -8_388_609, Int64(Int32.min) - 1] {
            #expect(integers.contains(last), "\(last)")
        }
        #expect(integers == integers.sorted() && integers.count < 60)
    }
}
