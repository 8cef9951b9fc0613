import Base

/// Bit operations on byte strings. As in the bitmap commands, bit 0 is the highest bit of the first byte.
enum Bits {
    /// Number of bits that are set.
    static func count(_ view: ByteView) -> Int { VectorUnit.best.countBits(view) }

    /// Number of bits in `range` that are set.
    static func count(_ view: ByteView, in range: ClosedRange<Int>) -> Int {
        let first = range.lowerBound >> 3
        let last = range.upperBound >> 3
        check(first >= 0 && last < view.count, "a range of bits lies inside its string")
        let before = UInt8(truncatingIfNeeded: 0xFF00 >> (range.lowerBound & 7))
        let after = UInt8(truncatingIfNeeded: 0x7F >> (range.upperBound & 7))
        let outside = (view[first] & before).nonzeroBitCount + (view[last] & after).nonzeroBitCount
        return count(view.slice(first, last - first + 1)) - outside
    }

    /// The index of the first bit in `range` that equals `bit`; nil if there is none.
    static func first(_ bit: Bool, in view: ByteView, _ range: ClosedRange<Int>) -> Int? {
        let end = range.upperBound >> 3
        check(range.lowerBound >= 0 && end < view.count, "a range of bits lies inside its string")
        // The value of a byte that does not contain the wanted bit.
        let flip: UInt8 = bit ? 0 : .max
        var index = range.lowerBound >> 3
        var found = (view[index] ^ flip) & UInt8(0xFF >> (range.lowerBound & 7))
        if found == 0 {
            index += 1 + VectorUnit.best.countLeading(flip, in: view.slice(index + 1, end - index))
            if index > end { return nil }
            found = view[index] ^ flip
        }
        let position = index * 8 + found.leadingZeroBitCount
        return position <= range.upperBound ? position : nil
    }

    /// Reads `bits` bits (at most 64) at bit `offset` as an unsigned number. Bits past the end are zero.
    static func field(_ view: ByteView, offset: Int, bits: Int) -> UInt64 {
        check(offset >= 0 && bits >= 1 && bits <= 64, "a field has 1 to 64 bits")
        let first = offset >> 3
        var window: UInt128 = 0
        for index in first..<(first + 9) { window = window << 8 | UInt128(index < view.count ? view[index] : 0) }
        return UInt64(truncatingIfNeeded: window >> UInt128(72 - (offset & 7) - bits)) & mask(bits)
    }

    /// Writes the lower `bits` bits of `value` from bit `offset` on.
    static func setField(_ bytes: UnsafeMutableRawBufferPointer, offset: Int, bits: Int, to value: UInt64) {
        check(offset >= 0 && bits >= 1 && bits <= 64, "a field has 1 to 64 bits")
        let first = offset >> 3
        let last = (offset + bits - 1) >> 3
        check(last < bytes.count, "a field that is written lies inside its string")
        let below = UInt128(7 - (offset + bits - 1) & 7)
        let position = UInt128(mask(bits)) << below
        let content = UInt128(value & mask(bits)) << below
        for index in first...last {
            let shift = UInt128(8 * (last - index))
            let old = bytes.load(fromByteOffset: index, as: UInt8.self)
            let new = old & ~UInt8(truncatingIfNeeded: position >> shift) | UInt8(truncatingIfNeeded: content >> shift)
            bytes.storeBytes(of: new, toByteOffset: index, as: UInt8.self)
        }
    }

    private static func mask(_ bits: Int) -> UInt64 { bits == 64 ? .max : (1 << UInt64(bits)) - 1 }

    /// A BITOP operation.
    enum Operation {
        case and, or, xor, not
        /// DIFF, DIFF1 and ANDOR, which compare the first source with the union of the others.
        case onlyFirst, onlyOthers, firstAndOthers
        /// ONE: the bits that are set in exactly one source.
        case exactlyOne

        var comparesFirstSource: Bool { self == .onlyFirst || self == .onlyOthers || self == .firstAndOthers }
    }

    /// Results are computed in chunks that stay in the cache while all sources are applied.
    private static let chunkBytes: Int = 1 << 14

    /// Writes the combination of `sources` to `target`, which is as long as the longest source. Shorter ones count as padded with
    /// zeros.
    static func combine(_ operation: Operation, _ sources: [ByteView], into target: UnsafeMutableRawBufferPointer) {
        guard let first = sources.first, let start = target.baseAddress else { return }
        check(first.count <= target.count, "a result is as long as the longest source")
        switch operation {
        case .and: fold(.and, sources[...], start, count: target.count)
        case .or: fold(.or, sources[...], start, count: target.count)
        case .xor: fold(.xor, sources[...], start, count: target.count)
        case .not:
            check(first.count == target.count, "a complement is as long as its source")
            VectorUnit.best.combine(.nor, first, first, into: start)
        case .exactlyOne: keepUniqueBits(of: sources, start, count: target.count)
        case .onlyOthers:
            fold(.or, sources.dropFirst(), start, count: target.count)
            apply(.andNot, first, to: start)
        case .onlyFirst, .firstAndOthers:
            fold(.or, sources.dropFirst(), start, count: target.count)
            let others: ByteView = ByteView(start: start, count: first.count)
            VectorUnit.best.combine(operation == .onlyFirst ? .andNot : .and, first, others, into: start)
            (start + first.count).initializeMemory(as: UInt8.self, repeating: 0, count: target.count - first.count)
        }
    }

    /// Computes BITOP AND, OR or XOR.
    private static func fold(
        _ operation: VectorUnit.BitOperation, _ sources: ArraySlice<ByteView>, _ target: UnsafeMutableRawPointer, count: Int
    ) {
        for begin in stride(from: 0, to: count, by: chunkBytes) {
            let size: Int = min(chunkBytes, count - begin)
            let chunk: UnsafeMutableRawPointer = target + begin
            // The result so far, without its padding. It starts in the first source, which saves copying that.
            var result: ByteView?
            for source in sources {
                let part: ByteView = source.count > begin ? source.slice(begin, min(size, source.count - begin)) : .empty
                result = result.map { combine(operation, $0, part, into: chunk) } ?? part
            }
            let bytes: ByteView = result ?? .empty
            if bytes.start != chunk { chunk.copyMemory(from: bytes.start, byteCount: bytes.count) }
            (chunk + bytes.count).initializeMemory(as: UInt8.self, repeating: 0, count: size - bytes.count)
        }
    }

    /// AND, OR or XOR of two strings of any lengths. Returns the result in `target`; the bytes after it count as zeros.
    private static func combine(
        _ operation: VectorUnit.BitOperation, _ first: ByteView, _ second: ByteView, into target: UnsafeMutableRawPointer
    ) -> ByteView {
        let shared: Int = min(first.count, second.count)
        VectorUnit.best.combine(operation, first.slice(0, shared), second.slice(0, shared), into: target)
        let rest: ByteView = operation == .and ? .empty : (first.count > shared ? first : second).dropFirst(shared)
        if rest.start != target + shared { (target + shared).copyMemory(from: rest.start, byteCount: rest.count) }
        return ByteView(start: target, count: shared + rest.count)
    }

    /// Computes BITOP ONE. A bit is set in exactly one source if it is set in an odd number of sources and in no pair of them.
    private static func keepUniqueBits(of sources: [ByteView], _ target: UnsafeMutableRawPointer, count: Int) {
        let repeated: UnsafeMutableRawPointer = .allocate(byteCount: 2 * min(count, chunkBytes), alignment: 8)
        defer { repeated.deallocate() }
        let overlap: UnsafeMutableRawPointer = repeated + min(count, chunkBytes)
        for begin in stride(from: 0, to: count, by: chunkBytes) {
            let size: Int = min(chunkBytes, count - begin)
            let odd: UnsafeMutableRawPointer = target + begin
            odd.initializeMemory(as: UInt8.self, repeating: 0, count: size)
            repeated.initializeMemory(as: UInt8.self, repeating: 0, count: size)
            for source in sources where source.count > begin {
                let part: ByteView = source.slice(begin, min(size, source.count - begin))
                VectorUnit.best.combine(.and, ByteView(start: odd, count: part.count), part, into: overlap)
                apply(.or, ByteView(start: overlap, count: part.count), to: repeated)
                apply(.xor, part, to: odd)
            }
            apply(.andNot, ByteView(start: repeated, count: size), to: odd)
        }
    }

    /// Combines the front of `target`, as the first operand, with `source`.
    private static func apply(_ operation: VectorUnit.BitOperation, _ source: ByteView, to target: UnsafeMutableRawPointer) {
        VectorUnit.best.combine(operation, ByteView(start: target, count: source.count), source, into: target)
    }
}
