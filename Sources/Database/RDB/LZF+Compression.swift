import Base

extension LZF {
    /// The maximum distance of a back-reference, in bytes.
    private static let distanceMax = 1 << 13
    /// The maximum length of a back-reference.
    private static let matchMax = 264
    /// The maximum number of literal bytes after one control byte.
    private static let literalMax = 32

    /// Appends `input` compressed if that saves at least four bytes; otherwise appends nothing and returns false. It finds
    /// matches greedily through a small hash table of three-byte sequences, and gives the same output on every platform.
    static func compress(_ input: ByteView, to output: ByteBuffer) -> Bool {
        check(output.isEmpty, "a string is compressed into an empty buffer")
        let count = input.count
        if count <= 4 || count > Int(UInt32.max) { return false }
        // Size the table to the input, so that clearing it does not dominate for short strings.
        let bits = UInt32(min(14, max(6, Int.bitWidth - count.leadingZeroBitCount - 1)))
        return withUnsafeTemporaryAllocation(of: UInt32.self, capacity: 1 << Int(bits)) { table in
            table.initialize(repeating: 0)
            return compress(input, to: output, table, shift: 32 - bits)
        }
    }

    private static func compress(
        _ input: ByteView, to output: ByteBuffer, _ table: UnsafeMutableBufferPointer<UInt32>, shift: UInt32
    ) -> Bool {
        let count = input.count
        let limit = count - 4
        // Literals take one extra byte per 32. A reference is never longer than the bytes it replaces.
        let space = output.reserve(count + count / literalMax + 16)
        guard let start = space.baseAddress else { return false }
        let bytes = input.start
        var target = start
        var position = 0
        var literals = 0
        while position + 2 < count {
            let slot = Int((three(bytes + position, isLast: position + 3 == count) &* 0x9E37_79B1) >> shift)
            // Positions are stored plus one; 0 means empty.
            let before = Int(table[slot]) - 1
            table[slot] = UInt32(position + 1)
            let distance = position - before - 1
            if before < 0 || distance >= distanceMax {
                position += 1
                continue
            }
            let length = matching(bytes + before, bytes + position, most: min(matchMax, count - position))
            if length < 3 {
                position += 1
                continue
            }
            appendLiterals(bytes + literals, position - literals, readable: count - literals, to: &target)
            appendReference(distance: distance, length: length, to: &target)
            if target - start > limit { break }
            position += length
            literals = position
        }
        if target - start <= limit { appendLiterals(bytes + literals, count - literals, readable: count - literals, to: &target) }
        let written = target - start
        check(written <= space.count, "the compressed output fits the reserved space")
        if written > limit { return false }
        output.commit(written)
        return true
    }

    /// The next three bytes as a number.
    @inline(__always)
    private static func three(_ bytes: UnsafeRawPointer, isLast: Bool) -> UInt32 {
        if !isLast { return UInt32(littleEndian: bytes.loadUnaligned(as: UInt32.self)) & 0xFF_FFFF }
        return UInt32(UInt16(littleEndian: bytes.loadUnaligned(as: UInt16.self)))
            | UInt32(bytes.load(fromByteOffset: 2, as: UInt8.self)) << 16
    }

    /// Matches are compared byte by byte up to this length.
    private static let shortMatch = 16

    /// The length of the common prefix, up to `most`. Both pointers must have that many bytes.
    @inline(__always)
    private static func matching(_ first: UnsafeRawPointer, _ second: UnsafeRawPointer, most: Int) -> Int {
        var length = 0
        // Compare short matches byte by byte, so that branch prediction lets the next search start before the length is known.
        while length < min(most, shortMatch) {
            if first.load(fromByteOffset: length, as: UInt8.self) != second.load(fromByteOffset: length, as: UInt8.self) {
                return length
            }
            length += 1
        }
        while length + 8 <= most {
            let difference =
                first.loadUnaligned(fromByteOffset: length, as: UInt64.self)
                ^ second.loadUnaligned(fromByteOffset: length, as: UInt64.self)
            if difference != 0 { return length + difference.littleEndian.trailingZeroBitCount / 8 }
            length += 8
        }
        while length < most,
            first.load(fromByteOffset: length, as: UInt8.self) == second.load(fromByteOffset: length, as: UInt8.self)
        {
            length += 1
        }
        return length
    }

    /// Appends literal bytes. It may write up to eight bytes beyond them, which are overwritten later.
    @inline(__always)
    private static func appendLiterals(
        _ bytes: UnsafeRawPointer, _ count: Int, readable: Int, to target: inout UnsafeMutableRawPointer
    ) {
        if count == 0 { return }
        if count <= 8 && readable >= 8 {
            // The usual case: few bytes between two references.
            target.storeBytes(of: UInt8(count - 1), as: UInt8.self)
            target.storeBytes(of: bytes.loadUnaligned(as: UInt64.self), toByteOffset: 1, as: UInt64.self)
            target += count + 1
            return
        }
        var offset = 0
        while offset < count {
            let here = min(literalMax, count - offset)
            target.storeBytes(of: UInt8(here - 1), as: UInt8.self)
            (target + 1).copyMemory(from: bytes + offset, byteCount: here)
            target += here + 1
            offset += here
        }
    }

    @inline(__always)
    private static func appendReference(distance: Int, length: Int, to target: inout UnsafeMutableRawPointer) {
        check(length >= 3 && length <= matchMax && distance >= 0 && distance < distanceMax, "a reference fits its fields")
        let rest = length - 2
        target.storeBytes(of: UInt8(min(rest, 7) << 5 | distance >> 8), as: UInt8.self)
        target += 1
        if rest >= 7 {
            target.storeBytes(of: UInt8(rest - 7), as: UInt8.self)
            target += 1
        }
        target.storeBytes(of: UInt8(distance & 0xFF), as: UInt8.self)
        target += 1
    }
}
