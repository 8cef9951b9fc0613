import CIntrinsics

/// Loops over long byte strings, for bitmaps and HyperLogLogs.
///
/// Their results are replicated state, so every unit gives the same ones. Vector instructions handle whole blocks, and the
/// portable loop handles the rest.
package enum VectorUnit: Sendable {
    case portable, avx2

    /// The fastest unit of this processor.
    package static let best: VectorUnit = coracle_has_avx2() ? .avx2 : .portable

    // MARK: bits

    /// The number of set bits.
    package func countBits(_ view: ByteView) -> Int {
        var total: Int = 0
        var index: Int = self == .avx2 && view.count >= 32 ? coracle_count_bits_avx2(view.start, view.count, &total) : 0
        let words: Int = (view.count - index) / 8
        for word in 0..<words {
            total &+= view.start.loadUnaligned(fromByteOffset: index &+ 8 &* word, as: UInt64.self).nonzeroBitCount
        }
        index += 8 * words
        while index < view.count {
            total &+= view[index].nonzeroBitCount
            index += 1
        }
        return total
    }

    /// The number of bytes at the front that equal `byte`.
    package func countLeading(_ byte: UInt8, in view: ByteView) -> Int {
        var index: Int = self == .avx2 ? coracle_skip_avx2(view.start, view.count, byte) : 0
        let same: UInt64 = UInt64(byte) &* 0x0101_0101_0101_0101
        while index <= view.count - 8, view.start.loadUnaligned(fromByteOffset: index, as: UInt64.self) == same { index += 8 }
        while index < view.count, view[index] == byte { index += 1 }
        return index
    }

    /// `vectors.h` knows these by their raw values.
    package enum BitOperation: UInt8, CaseIterable, Sendable {
        case and, or, xor
        /// The bits that are set in the first operand and not in the second.
        case andNot
        /// The bits that are set in neither operand.
        case nor
    }

    /// Writes the combination of two strings of equal length to `target`, which is one of them or overlaps neither.
    package func combine(_ operation: BitOperation, _ first: ByteView, _ second: ByteView, into target: UnsafeMutableRawPointer) {
        check(first.count == second.count, "the operands have the same length")
        let done: Int =
            self == .avx2 ? coracle_combine_avx2(operation.rawValue, first.start, second.start, target, first.count) : 0
        let (a, b): (ByteView, ByteView) = (first.dropFirst(done), second.dropFirst(done))
        switch operation {
        case .and: VectorUnit.combine(a, b, target + done) { $0 & $1 }
        case .or: VectorUnit.combine(a, b, target + done) { $0 | $1 }
        case .xor: VectorUnit.combine(a, b, target + done) { $0 ^ $1 }
        case .andNot: VectorUnit.combine(a, b, target + done) { $0 & ~$1 }
        case .nor: VectorUnit.combine(a, b, target + done) { ~($0 | $1) }
        }
    }

    /// Every supported processor has vectors of this size.
    private typealias Block = SIMD2<UInt64>

    @inline(__always)
    private static func combine(
        _ first: ByteView, _ second: ByteView, _ target: UnsafeMutableRawPointer, _ body: (Block, Block) -> Block
    ) {
        var index: Int = 0
        while index <= first.count - 16 {
            let a: Block = first.start.loadUnaligned(fromByteOffset: index, as: Block.self)
            let b: Block = second.start.loadUnaligned(fromByteOffset: index, as: Block.self)
            target.storeBytes(of: body(a, b), toByteOffset: index, as: Block.self)
            index += 16
        }
        while index < first.count {
            let result: Block = body(Block(repeating: UInt64(first[index])), Block(repeating: UInt64(second[index])))
            target.storeBytes(of: UInt8(truncatingIfNeeded: result.x), toByteOffset: index, as: UInt8.self)
            index += 1
        }
    }

    // MARK: fields of six bits

    /// Raises each byte to the corresponding 6-bit field of `fields`, which are packed with the low bits first. The bytes must be
    /// less than 64, and their number a multiple of 8.
    package func raise(_ bytes: UnsafeMutableRawBufferPointer, toFields fields: ByteView) {
        check(bytes.count % 8 == 0 && fields.count == bytes.count / 8 * 6, "each byte has a field")
        guard let target = bytes.baseAddress else { return }
        let done: Int = self == .avx2 ? coracle_raise_avx2(target, bytes.count, fields.start) : 0
        for group in (done / 8)..<(bytes.count / 8) {
            let source: UnsafeRawPointer = fields.start + 6 &* group
            let low: UInt64 = UInt64(source.loadUnaligned(as: UInt32.self).littleEndian)
            var new: UInt64 = low | UInt64(source.loadUnaligned(fromByteOffset: 4, as: UInt16.self).littleEndian) << 32
            new = (new & 0xFF_FFFF) | (new >> 24) << 32
            new = (new & 0x0000_0FFF_0000_0FFF) | (new << 4 & 0x0FFF_0000_0FFF_0000)
            new = (new & 0x003F_003F_003F_003F) | (new << 2 & 0x3F00_3F00_3F00_3F00)
            let old: UInt64 = target.loadUnaligned(fromByteOffset: 8 &* group, as: UInt64.self).littleEndian
            // Each byte of the difference keeps its high bit unless the old value is greater. The mask then selects it.
            let difference: UInt64 = (new | 0x8080_8080_8080_8080) &- old
            let isNotLess: UInt64 = difference & 0x8080_8080_8080_8080
            let raised: UInt64 = old &+ (difference & (isNotLess &- isNotLess >> 7))
            target.storeBytes(of: raised.littleEndian, toByteOffset: 8 &* group, as: UInt64.self)
        }
    }

    /// Counts how many bytes have each value in their low six bits, and adds that to the 64 `counts`.
    package func addHistogram(of view: ByteView, to counts: UnsafeMutableBufferPointer<Int>) {
        guard let totals = counts.baseAddress, counts.count == 64 else { unreachable("a histogram has 64 counts") }
        var index: Int = self == .avx2 ? coracle_histogram_avx2(view.start, view.count, totals) : 0
        if index == view.count { return }
        // Four columns, so that consecutive equal bytes don't stall on one counter.
        var columns: InlineArray<256, Int> = .init(repeating: 0)
        while index <= view.count - 8 {
            let word: UInt64 = view.start.loadUnaligned(fromByteOffset: index, as: UInt64.self)
            for position in 0..<8 { columns[Int(word >> UInt64(8 * position) & 63) << 2 | position & 3] &+= 1 }
            index += 8
        }
        for rest in index..<view.count { totals[Int(view[rest] & 63)] += 1 }
        for column in 0..<256 { totals[column >> 2] += columns[column] }
    }
}
