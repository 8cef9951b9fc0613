import Testing

@testable import Base
@testable import TestSupport

/// Each unit of this processor is compared with a plain loop, for lengths around the block sizes and unaligned starts.
@Suite struct VectorUnitTests {
    private static let units: [VectorUnit] = VectorUnit.best == .portable ? [.portable] : [.portable, .best]
    private let lengths: [Int] = Array(0..<140) + [511, 512, 513, 1100, 2047, 2048, 2049, 5000, 16_384]

    private func noise(_ count: Int, _ random: inout RandomGenerator) -> [UInt8] {
        (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }

    @Test(arguments: units) func bitsAreCounted(_ unit: VectorUnit) {
        var random = RandomGenerator(seed: 1)
        for length in lengths {
            let (bytes, full) = (noise(length + 3, &random), [UInt8](repeating: 0xFF, count: length))
            let expected: Int = bytes.dropFirst(3).reduce(0) { $0 + $1.nonzeroBitCount }
            expectEqual(bytes.withView { unit.countBits($0.dropFirst(3)) }, expected)
            expectEqual(full.withView { unit.countBits($0) }, 8 * length)
        }
    }

    @Test(arguments: units, [UInt8(0), 0xFF]) func theFirstOtherByteIsFound(_ unit: VectorUnit, _ byte: UInt8) {
        for position in 0..<400 {
            var bytes = [UInt8](repeating: byte, count: 400)
            bytes[position] ^= 1 << UInt8(position % 8)
            expectEqual(bytes.withView { unit.countLeading(byte, in: $0) }, position)
            expectEqual(bytes.withView { unit.countLeading(byte, in: $0.slice(0, position / 2)) }, position / 2)
        }
    }

    @Test(arguments: units, VectorUnit.BitOperation.allCases)
    func stringsAreCombinedInPlace(_ unit: VectorUnit, _ operation: VectorUnit.BitOperation) {
        var random = RandomGenerator(seed: 2)
        for length in lengths {
            var target: [UInt8] = noise(length + 2, &random)
            let other: [UInt8] = noise(length, &random)
            var expected: [UInt8] = target
            for (index, b) in other.enumerated() {
                let a: UInt8 = target[index + 1]
                switch operation {
                case .and: expected[index + 1] = a & b
                case .or: expected[index + 1] = a | b
                case .xor: expected[index + 1] = a ^ b
                case .andNot: expected[index + 1] = a & ~b
                case .nor: expected[index + 1] = ~(a | b)
                }
            }
            target.withUnsafeMutableBytes { space in
                guard let start = space.baseAddress else { return }
                other.withView { unit.combine(operation, ByteView(start: start + 1, count: length), $0, into: start + 1) }
            }
            expectEqual(target, expected)
        }
    }

    @Test(arguments: units) func bytesAreRaisedToTheirFields(_ unit: VectorUnit) {
        var random = RandomGenerator(seed: 3)
        for length in lengths where length % 8 == 0 {
            let fields: [UInt8] = noise(length / 8 * 6, &random)
            var bytes: [UInt8] = noise(length, &random).map { $0 & 63 }
            var expected: [UInt8] = bytes
            for index in 0..<length {
                var field: UInt8 = 0
                for bit in (6 * index..<6 * index + 6).reversed() { field = field << 1 | (fields[bit / 8] >> UInt8(bit % 8)) & 1 }
                expected[index] = max(bytes[index], field)
            }
            bytes.withUnsafeMutableBytes { bytes in fields.withView { unit.raise(bytes, toFields: $0) } }
            expectEqual(bytes, expected)
        }
    }

    @Test(arguments: units, [0...0, 63...63, 5...18, 0...255] as [ClosedRange<Int>])
    func valuesAreCounted(_ unit: VectorUnit, _ values: ClosedRange<Int>) {
        var random = RandomGenerator(seed: 4)
        for length in lengths {
            let bytes: [UInt8] = (0..<length).map { _ in UInt8(values.lowerBound + random.index(below: values.count)) }
            var counts = [Int](repeating: 1, count: 64)
            var expected: [Int] = counts
            for byte in bytes { expected[Int(byte & 63)] += 1 }
            counts.withUnsafeMutableBufferPointer { counts in bytes.withView { unit.addHistogram(of: $0, to: counts) } }
            expectEqual(counts, expected)
        }
    }
}
