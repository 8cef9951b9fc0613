import Base

/// Writes short text into a fixed buffer, which the caller must make large enough.
struct RawWriter {
    private let space: UnsafeMutableRawBufferPointer
    private(set) var count = 0

    init(_ space: UnsafeMutableRawBufferPointer) { self.space = space }

    @inline(__always)
    mutating func append(_ byte: UInt8) {
        check(count < space.count, "the text fits the buffer")
        space.storeBytes(of: byte, toByteOffset: count, as: UInt8.self)
        count += 1
    }

    mutating func append(_ byte: UInt8, count: Int) { for _ in 0..<max(count, 0) { append(byte) } }

    mutating func append(_ bytes: ByteView) {
        check(bytes.count <= space.count - count, "the text fits the buffer")
        if bytes.isEmpty { return }
        (space.baseAddress.unsafelyUnwrapped + count).copyMemory(from: bytes.start, byteCount: bytes.count)
        count += bytes.count
    }

    /// Appends a sign or prefix, which may be empty.
    mutating func append(_ sign: StaticString) {
        for index in 0..<sign.utf8CodeUnitCount { append(sign.utf8Start[index]) }
    }

    /// Inserts `times` copies of a byte at `position`.
    mutating func insert(_ byte: UInt8, count times: Int, at position: Int) {
        check(position <= count && times <= space.count - count, "the text fits the buffer")
        let start = space.baseAddress.unsafelyUnwrapped + position
        (start + times).copyMemory(from: start, byteCount: count - position)
        start.initializeMemory(as: UInt8.self, repeating: byte, count: times)
        count += times
    }

    mutating func append(decimal value: UInt64) {
        let digits = decimalDigitCount(value)
        check(count + digits <= space.count, "the text fits the buffer")
        var rest = value
        for position in stride(from: count + digits - 1, through: count, by: -1) {
            let (quotient, digit) = rest.quotientAndRemainder(dividingBy: 10)
            space.storeBytes(of: 0x30 + UInt8(truncatingIfNeeded: digit), toByteOffset: position, as: UInt8.self)
            rest = quotient
        }
        count += digits
    }

    /// Appends an exponent as C does, with a sign and at least two digits.
    mutating func append(exponent: Int, marker: UInt8) {
        append(marker)
        append(exponent < 0 ? UInt8(ascii: "-") : UInt8(ascii: "+"))
        if exponent.magnitude < 10 { append(UInt8(ascii: "0")) }
        append(decimal: UInt64(exponent.magnitude))
    }

    /// Appends a finite, non-negative number as `%g` does. It uses scientific notation if the exponent is below -4 or at least
    /// `precision`.
    mutating func append(general value: Double, precision: Int, keepsZeros: Bool, marker: UInt8) {
        if value == 0 {
            append(UInt8(ascii: "0"))
            if keepsZeros {
                append(UInt8(ascii: "."))
                append(UInt8(ascii: "0"), count: precision - 1)
            }
            return
        }
        let end = DecimalDigits.withSignificant(value, count: precision) { [self] digits, exponent in
            var writer = self
            writer.layOut(digits, exponent, keepsZeros: keepsZeros, marker: marker)
            return writer.count
        }
        count = end
    }

    private mutating func layOut(_ all: ByteView, _ exponent: Int, keepsZeros: Bool, marker: UInt8) {
        var count = all.count
        if !keepsZeros { while count > 1, all[count - 1] == UInt8(ascii: "0") { count -= 1 } }
        let digits = all.slice(0, count)
        if exponent < -4 || exponent >= all.count {
            append(digits[0])
            if count > 1 || keepsZeros { append(UInt8(ascii: ".")) }
            append(digits.dropFirst(1))
            append(exponent: exponent, marker: marker)
        } else if exponent < 0 {
            append(UInt8(ascii: "0"))
            append(UInt8(ascii: "."))
            append(UInt8(ascii: "0"), count: -exponent - 1)
            append(digits)
        } else {
            let whole = min(exponent + 1, count)
            append(digits.slice(0, whole))
            append(UInt8(ascii: "0"), count: exponent + 1 - whole)
            if count > exponent + 1 || keepsZeros { append(UInt8(ascii: ".")) }
            append(digits.dropFirst(whole))
        }
    }
}
