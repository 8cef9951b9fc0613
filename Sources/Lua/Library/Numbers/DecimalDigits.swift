import Base

/// The decimal digits of a positive double, rounded as C's `printf` rounds: the exact value to nearest, ties to even.
///
/// Common numbers use 128-bit arithmetic. For the others, all digits are computed and then rounded.
enum DecimalDigits {
    /// 5^0 to 5^27: all powers of five that fit in 64 bits.
    private static let powersOfFive: InlineArray<28, UInt64> = [
        1, 5, 25, 125, 625, 3125, 15_625, 78_125, 390_625, 1_953_125, 9_765_625, 48_828_125, 244_140_625, 1_220_703_125,
        6_103_515_625, 30_517_578_125, 152_587_890_625, 762_939_453_125, 3_814_697_265_625, 19_073_486_328_125,
        95_367_431_640_625, 476_837_158_203_125, 2_384_185_791_015_625, 11_920_928_955_078_125, 59_604_644_775_390_625,
        298_023_223_876_953_125, 1_490_116_119_384_765_625, 7_450_580_596_923_828_125,
    ]

    /// 10^0 to 10^19: all powers of ten that fit in 64 bits.
    static let powersOfTen: InlineArray<20, UInt64> = [
        1, 10, 100, 1000, 10_000, 100_000, 1_000_000, 10_000_000, 100_000_000, 1_000_000_000, 10_000_000_000, 100_000_000_000,
        1_000_000_000_000, 10_000_000_000_000, 100_000_000_000_000, 1_000_000_000_000_000, 10_000_000_000_000_000,
        100_000_000_000_000_000, 1_000_000_000_000_000_000, 10_000_000_000_000_000_000,
    ]

    /// `value * 10^power`, rounded to the nearest integer. Nil if computing it needs more than 128 bits, or the result more than
    /// 64.
    private static func scaled(_ value: Double, power: Int) -> UInt64? {
        let (significand, exponent) = value.integerParts
        if power >= 0 {
            if power > 27 { return nil }
            let product = UInt128(significand) * UInt128(powersOfFive[power])
            let shift = -(exponent + power)
            if shift <= 0 {
                if product.leadingZeroBitCount + shift < 64 { return nil }
                return UInt64(truncatingIfNeeded: product << UInt128(-shift))
            }
            if shift > 120 { return 0 }
            let kept = product >> UInt128(shift)
            if kept >> 63 != 0 { return nil }
            let rest = product & ((1 << UInt128(shift)) - 1)
            let half: UInt128 = 1 << UInt128(shift - 1)
            return UInt64(truncatingIfNeeded: kept) + (rest > half || (rest == half && kept & 1 == 1) ? 1 : 0)
        }
        // Only large integers are handled here. Other numbers have few digits before the point, so they rarely need a negative
        // power.
        if power < -19 || exponent < 0 || exponent > 70 { return nil }
        let divisor = UInt128(powersOfTen[-power])
        let (quotient, rest) = (UInt128(significand) << UInt128(exponent)).quotientAndRemainder(dividingBy: divisor)
        if quotient >> 63 != 0 { return nil }
        return UInt64(truncatingIfNeeded: quotient) + (rest * 2 > divisor || (rest * 2 == divisor && quotient & 1 == 1) ? 1 : 0)
    }

    /// `count` significant digits (17 at most) as an integer, and the power of ten of the first one; nil if 128 bits are not
    /// enough.
    static func short(_ value: Double, significant count: Int) -> (digits: UInt64, exponent: Int)? {
        // floor(log10(2^e)), which is the decimal exponent or one less.
        let exponent = (Int(value.exponent) * 78_913) >> 18
        guard let digits = scaled(value, power: count - 1 - exponent) else { return nil }
        if digits < powersOfTen[count] { return (digits, exponent) }
        guard let fewer = scaled(value, power: count - 2 - exponent) else { return nil }
        if fewer == powersOfTen[count] { return (powersOfTen[count - 1], exponent + 2) }
        return (fewer, exponent + 1)
    }

    /// Calls `body` with `count` significant digits of a positive number as text, and the power of ten of the first one.
    static func withSignificant<Result>(
        _ value: Double, count: Int, _ body: (_ digits: ByteView, _ exponent: Int) throws -> Result
    ) rethrows -> Result {
        if count <= 17, let (digits, exponent) = short(value, significant: count) {
            return try withDigits(digits, count: count) { try body($0, exponent) }
        }
        let all = exact(value)
        let (digits, carried) = rounded(all.digits, count: count)
        return try digits.withView { try body($0, all.exponent + (carried ? 1 : 0)) }
    }

    /// Calls `body` with the digits of a non-negative number, rounded to `decimals` places. The digits have no decimal point and
    /// no leading zeros, so they are empty if the number rounds to zero.
    static func withFixed<Result>(_ value: Double, decimals: Int, _ body: (ByteView) throws -> Result) rethrows -> Result {
        if value == 0 { return try body(.empty) }
        if let digits = scaled(value, power: decimals) {
            return try digits == 0 ? body(.empty) : withDigits(digits, count: decimalDigitCount(digits), body)
        }
        let all = exact(value)
        let count = all.exponent + 1 + decimals
        if count < 0 { return try body(.empty) }
        let (digits, carried) = rounded(all.digits, count: count)
        if carried { return try (count == 0 ? [UInt8(ascii: "1")] : digits + [UInt8(ascii: "0")]).withView(body) }
        return try digits.withView(body)
    }

    private static func withDigits<Result>(_ value: UInt64, count: Int, _ body: (ByteView) throws -> Result) rethrows -> Result {
        try withUnsafeTemporaryAllocation(byteCount: 20, alignment: 8) { space in
            var rest = value
            var position = count
            while position > 0 {
                position -= 1
                let (quotient, digit) = rest.quotientAndRemainder(dividingBy: 10)
                space[position] = UInt8(ascii: "0") + UInt8(truncatingIfNeeded: digit)
                rest = quotient
            }
            return try body(ByteView(UnsafeRawBufferPointer(rebasing: space[..<count])))
        }
    }

    /// All digits of a positive number, without leading zeros, and the decimal exponent of the first digit.
    private static func exact(_ value: Double) -> (digits: [UInt8], exponent: Int) {
        let (significand, exponent) = value.integerParts
        var integer = LargeInteger(significand)
        if exponent >= 0 {
            integer = integer.shifted(left: exponent)
        } else {
            // significand / 2^n = significand * 5^n / 10^n
            var rest = -exponent
            while rest >= 13 {
                integer.multiply(by: 1_220_703_125, adding: 0)
                rest -= 13
            }
            integer.multiply(by: UInt32(powersOfFive[rest]), adding: 0)
        }
        let text = ByteBuffer()
        integer.appendDecimal(to: text)
        return (text.view.array, text.count - 1 + min(exponent, 0))
    }

    /// Rounds to `count` digits, padding with zeros. `carried` is true if the digits were all nines and became "10…0"; the
    /// decimal exponent is then one higher.
    private static func rounded(_ digits: [UInt8], count: Int) -> (digits: [UInt8], carried: Bool) {
        if count >= digits.count {
            return (digits + [UInt8](repeating: UInt8(ascii: "0"), count: count - digits.count), false)
        }
        var kept = Array(digits[..<count])
        let half = UInt8(ascii: "5")
        let isOdd = count > 0 && digits[count - 1] & 1 == 1
        let isAbove =
            digits[count] > half || (digits[count] == half && digits[(count + 1)...].contains { $0 != UInt8(ascii: "0") })
        if !isAbove && !(digits[count] == half && isOdd) { return (kept, false) }
        var position = count - 1
        while position >= 0, kept[position] == UInt8(ascii: "9") {
            kept[position] = UInt8(ascii: "0")
            position -= 1
        }
        if position >= 0 {
            kept[position] += 1
            return (kept, false)
        }
        if count > 0 { kept[0] = UInt8(ascii: "1") }
        return (kept, true)
    }
}
