/// An arbitrary-precision unsigned integer, for numbers that don't fit in 128 bits. It is rarely used, so it favours simplicity
/// over speed.
package struct LargeInteger: Equatable {
    /// The 32-bit digits, least significant first. The last one is never zero.
    private var limbs: [UInt32]

    /// Converts a 64-bit integer.
    package init(_ value: UInt64) {
        limbs = [UInt32(truncatingIfNeeded: value), UInt32(truncatingIfNeeded: value >> 32)]
        trim()
    }

    private mutating func trim() { while limbs.last == 0 { limbs.removeLast() } }

    /// The number of significant bits.
    package var bitCount: Int {
        guard let top = limbs.last else { return 0 }
        return limbs.count * 32 - top.leadingZeroBitCount
    }

    /// Multiplies by a small number and adds another.
    package mutating func multiply(by factor: UInt32, adding addend: UInt32) {
        var carry = UInt64(addend)
        for index in limbs.indices {
            let product = UInt64(limbs[index]) * UInt64(factor) + carry
            limbs[index] = UInt32(truncatingIfNeeded: product)
            carry = product >> 32
        }
        if carry > 0 { limbs.append(UInt32(carry)) }
    }

    /// Multiplies by `10^exponent`.
    package mutating func multiply(byPowerOfTen exponent: Int) {
        var rest = exponent
        while rest >= 9 {
            multiply(by: 1_000_000_000, adding: 0)
            rest -= 9
        }
        for _ in 0..<rest { multiply(by: 10, adding: 0) }
    }

    /// This value multiplied by `2^count`.
    package func shifted(left count: Int) -> LargeInteger {
        var result = LargeInteger(0)
        result.limbs = [UInt32](repeating: 0, count: count / 32)
        var carry: UInt64 = 0
        for limb in limbs {
            let wide = UInt64(limb) << UInt64(count % 32) | carry
            result.limbs.append(UInt32(truncatingIfNeeded: wide))
            carry = wide >> 32
        }
        result.limbs.append(UInt32(carry))
        result.trim()
        return result
    }

    private mutating func halve() {
        var carry: UInt32 = 0
        for index in limbs.indices.reversed() {
            let limb = limbs[index]
            limbs[index] = limb >> 1 | carry << 31
            carry = limb & 1
        }
        trim()
    }

    /// Subtracts `other` unless it is larger than this value. Returns whether it subtracted.
    private mutating func subtractIfPossible(_ other: LargeInteger) -> Bool {
        if limbs.count < other.limbs.count { return false }
        if limbs.count == other.limbs.count {
            for index in limbs.indices.reversed() where limbs[index] != other.limbs[index] {
                if limbs[index] < other.limbs[index] { return false }
                break
            }
        }
        var borrow: Int64 = 0
        for index in limbs.indices {
            let difference = Int64(limbs[index]) - (index < other.limbs.count ? Int64(other.limbs[index]) : 0) + borrow
            limbs[index] = UInt32(truncatingIfNeeded: difference)
            borrow = difference < 0 ? -1 : 0
        }
        check(borrow == 0, "a subtraction does not underflow")
        trim()
        return true
    }

    /// The quotient, which must fit in `bits` bits, and whether the remainder is zero.
    package func divided(by divisor: LargeInteger, bits: Int) -> (quotient: UInt128, isExact: Bool) {
        var rest = self
        var part = divisor.shifted(left: bits - 1)
        var quotient: UInt128 = 0
        for _ in 0..<bits {
            quotient <<= 1
            if rest.subtractIfPossible(part) { quotient |= 1 }
            part.halve()
        }
        return (quotient, rest.limbs.isEmpty)
    }

    /// The highest 97 to 128 bits (all bits of a shorter number), the binary exponent of the lowest of them, and whether all
    /// omitted bits are zero.
    package var top: (bits: UInt128, exponent: Int, isExact: Bool) {
        var bits: UInt128 = 0
        var isExact = true
        let skipped = max(0, limbs.count - 4)
        for index in limbs.indices.reversed() {
            if index >= skipped { bits = bits << 32 | UInt128(limbs[index]) } else if limbs[index] != 0 { isExact = false }
        }
        return (bits, skipped * 32, isExact)
    }

    /// Appends the decimal digits.
    package func appendDecimal(to buffer: ByteBuffer) {
        var rest = limbs
        var groups: [UInt32] = []
        while !rest.isEmpty {
            var remainder: UInt64 = 0
            for index in rest.indices.reversed() {
                let part = remainder << 32 | UInt64(rest[index])
                rest[index] = UInt32(part / 1_000_000_000)
                remainder = part % 1_000_000_000
            }
            while rest.last == 0 { rest.removeLast() }
            groups.append(UInt32(remainder))
        }
        if groups.isEmpty { return buffer.append("0") }
        buffer.append(decimal: Int64(groups.removeLast()))
        for group in groups.reversed() {
            for _ in decimalDigitCount(UInt64(group))..<9 { buffer.append("0") }
            buffer.append(decimal: Int64(group))
        }
    }
}
