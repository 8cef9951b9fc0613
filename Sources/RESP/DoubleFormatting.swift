import Base

/// Calls `body` with the text of a double as Redis 7.2 formats it in replies: the shortest digits that parse back to the same
/// number, integers up to 2^62 without an exponent, "inf", "-inf", "nan", "-0". The text is valid during the call.
///
/// The digits are the nearest of the shortest forms, as the standard library picks them on every platform. The layout follows
/// Redis's `d2string`: plain digits for a small decimal exponent, otherwise the form `1e+20`.
@inlinable @inline(__always)
package func withText<Result>(of value: Double, _ body: (ByteView) -> Result) -> Result {
    withUnsafeTemporaryAllocation(byteCount: 32, alignment: 8) { space in body(writeText(of: value, to: space)) }
}

/// The text of `withText(of:_:)` as a string. Not for hot paths.
package func formatDouble(_ value: Double) -> String { withText(of: value) { $0.text } }

/// Returns the text, which is a literal or at most 25 bytes of `space`.
@usableFromInline
func writeText(of value: Double, to space: UnsafeMutableRawBufferPointer) -> ByteView {
    if value.isNaN { return ByteView("nan") }
    if value.isInfinite { return ByteView(value < 0 ? "-inf" : "inf") }
    check(space.count >= 32, "the text of a double fits its buffer")
    let magnitude: Double = value.magnitude
    let start: Int = value.sign == .minus ? 1 : 0
    space[0] = ASCII.minus
    let end: Int
    // Converting to an integer and back drops the fraction. (`rounded` would need libm, which pure modules don't link.)
    if magnitude <= 0x1p62 && Double(Int64(magnitude)) == magnitude {
        end = decimal(space, start, Int64(magnitude))
    } else {
        end = (ShortestDecimal(ordinary: magnitude) ?? ShortestDecimal(describing: magnitude)).layOut(in: space, at: start)
    }
    return ByteView(UnsafeRawBufferPointer(space)).slice(0, end)
}

/// The shortest decimal form of a positive double: `digits * 10^exponent`, without zeros at the end of `digits`.
struct ShortestDecimal: Equatable {
    private var digits: UInt64
    private var exponent: Int

    private static let powersOfFive: InlineArray<27, UInt64> = [
        1, 5, 25, 125, 625, 3125, 15_625, 78_125, 390_625, 1_953_125, 9_765_625, 48_828_125, 244_140_625, 1_220_703_125,
        6_103_515_625, 30_517_578_125, 152_587_890_625, 762_939_453_125, 3_814_697_265_625, 19_073_486_328_125,
        95_367_431_640_625, 476_837_158_203_125, 2_384_185_791_015_625, 11_920_928_955_078_125, 59_604_644_775_390_625,
        298_023_223_876_953_125, 1_490_116_119_384_765_625,
    ]

    @inline(__always)
    private init(digits: UInt64, exponent: Int) {
        check(digits > 0, "a positive number has digits")
        self.digits = digits
        self.exponent = exponent
        if !dropZeros(1, unit: 10) { return }
        while dropZeros(8, unit: 100_000_000) {}
        _ = dropZeros(4, unit: 10_000)
        _ = dropZeros(2, unit: 100)
        _ = dropZeros(1, unit: 10)
    }

    @inline(__always)
    private mutating func dropZeros(_ count: Int, unit: UInt64) -> Bool {
        if digits % unit != 0 { return false }
        digits /= unit
        exponent += count
        return true
    }

    /// For a number from 2^-34 to 2^52, where 128 bits give the exact answer; otherwise nil.
    ///
    /// The number is scaled by a power of ten so that the interval that parses back to it is 1 to 10 wide. If that holds a multiple
    /// of ten, it holds only one, which is the shortest form. Otherwise the nearest integer is. (Giulietti, "The Schubfach way to
    /// render doubles", 2020.)
    @inline(__always)
    init?(ordinary value: Double) {
        // The value is `significand / 2^fractionBits`.
        let fractionBits: Int = 1075 - Int(value.exponentBitPattern)
        if fractionBits < 1 || fractionBits > 86 { return nil }
        // The factor is log10(2).
        let decimals: Int = (fractionBits * 78_913) >> 18 + 1
        let factor: UInt64 = ShortestDecimal.powersOfFive[decimals]
        // The unit is a quarter of the significand's last bit, because the gap below a power of two is half as wide.
        let scaled: UInt128 = UInt128((value.significandBitPattern | 1 << 52) << 2) &* UInt128(factor)
        let shift: UInt128 = UInt128(truncatingIfNeeded: (fractionBits - decimals + 2) & 63)
        // Neither end of the interval is an integer, so it doesn't matter whether they belong to it.
        let below: UInt64 = UInt64(
            truncatingIfNeeded: (scaled &- UInt128(value.significandBitPattern == 0 ? factor : 2 * factor)) &>> shift)
        let last: UInt64 = UInt64(truncatingIfNeeded: (scaled &+ UInt128(2 * factor)) &>> shift)
        if last / 10 * 10 > below {
            self.init(digits: last / 10, exponent: 1 - decimals)
            return
        }
        // Ties go to the even integer.
        let isOdd: UInt128 = (scaled &>> shift) & 1
        let nearest: UInt64 = UInt64(truncatingIfNeeded: (scaled &+ (1 &<< (shift &- 1)) &- 1 &+ isOdd) &>> shift)
        // The narrower interval of a power of two may miss it.
        if nearest <= below { return nil }
        self.init(digits: nearest, exponent: -decimals)
    }

    /// For any positive finite number, from the standard library's text.
    @inline(never)
    init(describing value: Double) {
        var digits: UInt64 = 0
        var exponent: Int = 0
        var isFraction: Bool = false
        var text: Substring.UTF8View = value.description[...].utf8
        while let byte = text.popFirst(), byte != UInt8(ascii: "e") {
            if byte == ASCII.point {
                isFraction = true
            } else {
                digits = digits * 10 + UInt64(byte - ASCII.zero)
                if isFraction { exponent -= 1 }
            }
        }
        self.init(digits: digits, exponent: exponent + (Int(Substring(text)) ?? 0))
    }

    /// Writes plain or scientific notation, as Redis chooses them; returns the offset after the text.
    @inline(__always)
    fileprivate func layOut(in space: UnsafeMutableRawBufferPointer, at start: Int) -> Int {
        let count: Int = decimalDigitCount(digits)
        check(count <= 17, "a double has 1 to 17 significant digits")
        // The power of ten of the first digit.
        let leading: Int = exponent + count - 1
        if exponent >= 0 && exponent < 8 {
            let end: Int = decimal(space, start, magnitude: digits)
            for index in end..<(end + exponent) { space[index] = ASCII.zero }
            return end + exponent
        }
        let isPlain: Bool = exponent < 0 && (exponent > -7 || leading.magnitude < 4)
        if isPlain && leading < 0 {
            copy(ByteView("0.00000"), to: space, at: start)
            return decimal(space, start + 1 - leading, magnitude: digits)
        }
        // Write the digits one byte to the right, and move those before the point back.
        var end: Int = decimal(space, start + 1, magnitude: digits)
        let point: Int = start + (isPlain ? leading + 1 : 1)
        for index in start..<point { space[index] = space[index + 1] }
        space[point] = ASCII.point
        if point + 1 == end { end = point }
        if isPlain { return end }
        space[end] = UInt8(ascii: "e")
        space[end + 1] = leading < 0 ? ASCII.minus : ASCII.plus
        return decimal(space, end + 2, magnitude: UInt64(leading.magnitude))
    }
}
