import Base

/// The HyperLogLog values that the PF commands store in strings. The representation is Redis's, so a value gives the same count
/// in Redis and in Coracle.
///
///     header     "HYLL", UInt8 encoding (0 dense, 1 sparse), 3 bytes unused, UInt64 cached count (highest bit set: not valid)
///     dense      16384 registers of 6 bits, low bits first
///     sparse     opcodes that cover 16384 registers:
///                00xxxxxx            x + 1 registers that are 0
///                01xxxxxx yyyyyyyy   xy + 1 registers that are 0
///                1vvvvvxx            x + 1 registers that are v + 1
///
/// The bytes are untrusted, because SET can store anything in the key. No function reads past the end, and corrupt data is
/// reported.
///
/// Sources: the format's description in Redis's hyperloglog.c; Flajolet et al., 2007; Heule et al., 2013; the estimator is from
/// Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017.
@usableFromInline package enum HyperLogLog {
    @inlinable package static var registers: Int { 16384 }
    @inlinable package static var headerBytes: Int { 16 }
    /// The size of the dense form in bytes.
    @usableFromInline package static let denseBytes = headerBytes + registers * 6 / 8
    /// The hash bits left after those that select the register. The largest register value is one more.
    static let hashBits = 50

    // MARK: the header

    /// Whether the bytes have a HyperLogLog header and, if dense, the right length.
    package static func isValid(_ bytes: ByteView) -> Bool {
        if bytes.count < headerBytes || bytes.integer(at: 0, as: UInt32.self) != 0x4C4C_5948 { return false }
        return bytes[4] == 0 ? bytes.count == denseBytes : bytes[4] == 1
    }

    /// Whether a valid value has the dense form.
    package static func isDense(_ bytes: ByteView) -> Bool { bytes[4] == 0 }

    /// The count cached in the header; nil if it is marked invalid.
    package static func cachedCount(_ bytes: ByteView) -> UInt64? {
        let word = bytes.integer(at: 8, as: UInt64.self)
        return word >> 63 == 0 ? word : nil
    }

    /// Marks the cached count as invalid.
    package static func invalidateCount(_ bytes: UnsafeMutableRawBufferPointer) { bytes[15] |= 0x80 }

    /// An empty HyperLogLog in the sparse form.
    package static func empty() -> [UInt8] {
        var bytes: [UInt8] = Array("HYLL".utf8) + [1]
        bytes += [UInt8](repeating: 0, count: headerBytes - bytes.count)
        return bytes + [0x7F, 0xFF]
    }

    // MARK: elements

    /// An element's register, and the value to raise it to: the position of the first 1 bit in the rest of its hash.
    package static func place(of element: ByteView) -> (register: Int, value: UInt8) {
        let hash = murmurHash(element, seed: 0xADC8_3B19)
        let rest = hash >> 14 | 1 << UInt64(hashBits)
        return (Int(hash & 0x3FFF), UInt8(rest.trailingZeroBitCount + 1))
    }

    // MARK: dense registers

    /// A register of the dense form.
    @inline(__always)
    package static func denseValue(_ bytes: ByteView, _ register: Int) -> UInt8 {
        let bit = register * 6
        let position = headerBytes + bit >> 3
        let low = UInt16(bytes[position]) | (position + 1 < bytes.count ? UInt16(bytes[position + 1]) << 8 : 0)
        return UInt8(truncatingIfNeeded: low >> UInt16(bit & 7)) & 63
    }

    /// Sets a register of the dense form.
    package static func setDenseValue(_ bytes: UnsafeMutableRawBufferPointer, _ register: Int, _ value: UInt8) {
        check(bytes.count == denseBytes && value < 64, "a register of the dense form has six bits")
        let bit = register * 6
        let position = headerBytes + bit >> 3
        let shift = UInt16(bit & 7)
        let mask = UInt16(63) << shift
        let content = UInt16(value) << shift
        bytes[position] = bytes[position] & ~UInt8(truncatingIfNeeded: mask) | UInt8(truncatingIfNeeded: content)
        if mask >> 8 != 0 {
            bytes[position + 1] = bytes[position + 1] & ~UInt8(mask >> 8) | UInt8(content >> 8)
        }
    }

    /// Calls `body` with every register of the dense form. It decodes four registers from three bytes at a time.
    @inlinable @inline(__always)
    package static func forEachDense(_ bytes: ByteView, _ body: (_ register: Int, _ value: UInt8) -> Void) {
        check(bytes.count == denseBytes, "the dense form has its length")
        var position = bytes.start + headerBytes
        for register in stride(from: 0, to: registers, by: 4) {
            let low = UInt32(UInt16(littleEndian: position.loadUnaligned(as: UInt16.self)))
            let word = low | UInt32(position.load(fromByteOffset: 2, as: UInt8.self)) << 16
            body(register, UInt8(truncatingIfNeeded: word) & 63)
            body(register + 1, UInt8(truncatingIfNeeded: word >> 6) & 63)
            body(register + 2, UInt8(truncatingIfNeeded: word >> 12) & 63)
            body(register + 3, UInt8(truncatingIfNeeded: word >> 18))
            position += 3
        }
    }

    /// Calls `body` with each run of equal registers; false if the bytes don't cover the registers exactly.
    @inline(__always)
    static func forEachRun(_ bytes: ByteView, _ body: (_ value: UInt8, _ count: Int) -> Void) -> Bool {
        if isDense(bytes) {
            forEachDense(bytes) { body($1, 1) }
            return true
        }
        var covered = 0
        var position = headerBytes
        while position < bytes.count {
            guard let opcode = SparseOpcode(bytes, at: position), covered + opcode.count <= registers else { return false }
            body(opcode.value, opcode.count)
            covered += opcode.count
            position += opcode.bytes
        }
        return covered == registers
    }

    // MARK: counting

    /// How many registers have each of the 64 values.
    private typealias Histogram = UnsafeMutableBufferPointer<Int>

    /// Calls `body` with an empty histogram.
    private static func withHistogram<Result>(_ body: (Histogram) -> Result) -> Result {
        withUnsafeTemporaryAllocation(of: Int.self, capacity: 64) { histogram in
            histogram.initialize(repeating: 0)
            return body(histogram)
        }
    }

    /// The estimated number of elements; nil if the bytes are damaged.
    package static func count(_ bytes: ByteView) -> UInt64? {
        if !isDense(bytes) { return withHistogram { addSparse(bytes, to: $0) ? estimate($0) : nil } }
        var values: [UInt8] = [UInt8](repeating: 0, count: registers)
        return merge(bytes, into: &values) ? count(registers: values) : nil
    }

    /// Adds the registers of a sparse form to the histogram; false if its bytes don't cover them exactly. A faster special case
    /// of `forEachRun`.
    private static func addSparse(_ bytes: ByteView, to histogram: Histogram) -> Bool {
        var position = bytes.start + headerBytes
        let end = bytes.start + bytes.count
        var (zeros, values) = (0, 0)
        while position < end {
            let byte = position.load(as: UInt8.self)
            position += 1
            if byte & 0x80 != 0 {
                let count = Int(byte & 3) + 1
                histogram[Int((byte >> 2) & 0x1F) + 1] += count
                values += count
            } else if byte & 0x40 == 0 {
                zeros += Int(byte) + 1
            } else {
                if position == end { return false }
                zeros += (Int(byte & 0x3F) << 8 | Int(position.load(as: UInt8.self))) + 1
                position += 1
            }
        }
        histogram[0] = zeros
        return zeros + values == registers
    }

    /// The estimated number of elements, from one byte per register.
    package static func count(registers: [UInt8]) -> UInt64 {
        check(registers.count == self.registers, "all registers are counted")
        return withHistogram { histogram in
            registers.withView { VectorUnit.best.addHistogram(of: $0, to: histogram) }
            return estimate(histogram)
        }
    }

    /// Merges a value's registers into `target`. Returns false if the value is corrupt; `target` is then unusable.
    package static func merge(_ bytes: ByteView, into target: inout [UInt8]) -> Bool {
        check(target.count == registers, "all registers are merged")
        return target.withUnsafeMutableBufferPointer { target in
            if isDense(bytes) {
                VectorUnit.best.raise(UnsafeMutableRawBufferPointer(target), toFields: bytes.dropFirst(headerBytes))
                return true
            }
            var register = 0
            return forEachRun(bytes) { value, count in
                if value > 0 {
                    for position in register..<(register + count) where target[position] < value { target[position] = value }
                }
                register += count
            }
        }
    }

    /// Writes all registers, each less than 64, to a dense form. It encodes eight registers into six bytes at a time.
    package static func setDense(_ bytes: inout [UInt8], to values: [UInt8]) {
        check(bytes.count == denseBytes && values.count == registers, "the dense form has all registers")
        bytes.withUnsafeMutableBytes { target in
            values.withUnsafeBytes { values in
                for group in 0..<(registers / 8) {
                    var word: UInt64 = values.loadUnaligned(fromByteOffset: 8 * group, as: UInt64.self).littleEndian
                    word = (word & 0x003F_003F_003F_003F) | (word >> 2 & 0x0FC0_0FC0_0FC0_0FC0)
                    word = (word & 0x0000_0FFF_0000_0FFF) | (word >> 4 & 0x00FF_F000_00FF_F000)
                    word = (word & 0xFF_FFFF) | (word >> 32) << 24
                    let position: Int = headerBytes + 6 * group
                    target.storeBytes(of: UInt32(truncatingIfNeeded: word).littleEndian, toByteOffset: position, as: UInt32.self)
                    target.storeBytes(
                        of: UInt16(truncatingIfNeeded: word >> 32).littleEndian, toByteOffset: position + 4, as: UInt16.self)
                }
            }
        }
    }

    /// Ertl's estimator over a histogram of register values. It uses only basic arithmetic and square roots in a fixed order, so
    /// the result is bit-identical on every platform and to Redis's.
    private static func estimate(_ histogram: Histogram) -> UInt64 {
        let m = Double(registers)
        var z = m * tau((m - Double(histogram[hashBits + 1])) / m)
        var value = hashBits
        // Skip leading empty buckets: halving zero changes nothing.
        while z == 0, value > 0, histogram[value] == 0 { value -= 1 }
        while value > 0 {
            z += Double(histogram[value])
            z *= 0.5
            value -= 1
        }
        z += m * sigma(Double(histogram[0]) / m)
        let estimate = 0.721347520444481703680 * m * m / z
        // Register values that no hash can produce give no valid estimate. Redis returns the result of the CPU's conversion.
        if !(estimate < 9_223_372_036_854_774_784) { return 1 << 63 }
        let whole = UInt64(estimate)
        return estimate - Double(whole) >= 0.5 ? whole + 1 : whole
    }

    private static func sigma(_ value: Double) -> Double {
        if value == 1 { return .infinity }
        var x = value
        var y = 1.0
        var z = x
        while true {
            x *= x
            let before = z
            z += x * y
            y += y
            if before == z { return z }
        }
    }

    private static func tau(_ value: Double) -> Double {
        if value == 0 || value == 1 { return 0 }
        var x = value
        var y = 1.0
        var z = 1 - x
        while true {
            x = x.squareRoot()
            let before = z
            y *= 0.5
            z -= (1 - x) * (1 - x) * y
            if before == z { return z / 3 }
        }
    }
}
