import Base

/// Bit operations on byte strings. As in the bitmap commands, bit 0 is the highest bit of the first byte.
enum Bits {
    /// Number of bits that are set.
    static func count(_ view: ByteView) -> Int {
        var index = 0
        // Four independent sums, so that the CPU can run the additions in parallel.
        var (a, b, c, d) = (0, 0, 0, 0)
        while index <= view.count - 32 {
            let start = view.start + index
            a &+= start.loadUnaligned(as: UInt64.self).nonzeroBitCount
            b &+= start.loadUnaligned(fromByteOffset: 8, as: UInt64.self).nonzeroBitCount
            c &+= start.loadUnaligned(fromByteOffset: 16, as: UInt64.self).nonzeroBitCount
            d &+= start.loadUnaligned(fromByteOffset: 24, as: UInt64.self).nonzeroBitCount
            index += 32
        }
        while index < view.count {
            a &+= view[index].nonzeroBitCount
            index += 1
        }
        return a + b + c + d
    }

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
        // The value of a byte or word that does not contain the wanted bit.
        let flip: UInt64 = bit ? 0 : .max
        var index = range.lowerBound >> 3
        var found = (view[index] ^ UInt8(truncatingIfNeeded: flip)) & UInt8(0xFF >> (range.lowerBound & 7))
        if found == 0 {
            index += 1
            while index <= end - 8, view.start.loadUnaligned(fromByteOffset: index, as: UInt64.self) == flip { index += 8 }
            while index <= end, view[index] == UInt8(truncatingIfNeeded: flip) { index += 1 }
            if index > end { return nil }
            found = view[index] ^ UInt8(truncatingIfNeeded: flip)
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
        if operation == .not { return complement(first, into: target) }
        if operation == .exactlyOne { return keepUniqueBits(of: sources, start, count: target.count) }
        if operation.comparesFirstSource {
            combine(.or, Array(sources.dropFirst()), into: target)
            combine(operation, first, start)
            if operation == .onlyOthers { return }
            (start + first.count).initializeMemory(as: UInt8.self, repeating: 0, count: target.count - first.count)
            return
        }
        start.copyMemory(from: first.start, byteCount: first.count)
        (start + first.count).initializeMemory(as: UInt8.self, repeating: 0, count: target.count - first.count)
        for begin in stride(from: 0, to: target.count, by: chunkBytes) {
            let size = min(chunkBytes, target.count - begin)
            for source in sources.dropFirst() {
                let shared = max(0, min(size, source.count - begin))
                if shared > 0 { combine(operation, source.slice(begin, shared), start + begin) }
                if operation == .and, shared < size {
                    (start + begin + shared).initializeMemory(as: UInt8.self, repeating: 0, count: size - shared)
                }
            }
        }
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
                overlap.copyMemory(from: odd, byteCount: part.count)
                combine(.and, part, overlap)
                combine(.or, ByteView(start: UnsafeRawPointer(overlap), count: part.count), repeated)
                combine(.xor, part, odd)
            }
            combine(ByteView(start: UnsafeRawPointer(repeated), count: size), odd) { $0 & ~$1 }
        }
    }

    private static func complement(_ source: ByteView, into target: UnsafeMutableRawBufferPointer) {
        guard let start = target.baseAddress, source.count == target.count else {
            unreachable("a complement is as long as its source")
        }
        var index = 0
        while index <= source.count - 8 {
            let word = source.start.loadUnaligned(fromByteOffset: index, as: UInt64.self)
            start.storeBytes(of: ~word, toByteOffset: index, as: UInt64.self)
            index += 8
        }
        while index < source.count {
            target[index] = ~source[index]
            index += 1
        }
    }

    private static func combine(_ operation: Operation, _ source: ByteView, _ target: UnsafeMutableRawPointer) {
        switch operation {
        case .and, .firstAndOthers: combine(source, target) { $0 & $1 }
        case .onlyFirst: combine(source, target) { ~$0 & $1 }
        case .onlyOthers: combine(source, target) { $0 & ~$1 }
        case .or: combine(source, target) { $0 | $1 }
        case .xor: combine(source, target) { $0 ^ $1 }
        case .not, .exactlyOne: unreachable("the operation has two operands")
        }
    }

    @inline(__always)
    private static func combine(
        _ source: ByteView, _ target: UnsafeMutableRawPointer, _ body: (UInt64, UInt64) -> UInt64
    ) {
        var index = 0
        while index <= source.count - 8 {
            let theirs = source.start.loadUnaligned(fromByteOffset: index, as: UInt64.self)
            let word = body(target.loadUnaligned(fromByteOffset: index, as: UInt64.self), theirs)
            target.storeBytes(of: word, toByteOffset: index, as: UInt64.self)
            index += 8
        }
        while index < source.count {
            let byte = body(UInt64(target.load(fromByteOffset: index, as: UInt8.self)), UInt64(source[index]))
            target.storeBytes(of: UInt8(truncatingIfNeeded: byte), toByteOffset: index, as: UInt8.self)
            index += 1
        }
    }
}
