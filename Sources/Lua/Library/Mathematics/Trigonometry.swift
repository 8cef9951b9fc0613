/// Trigonometric functions and their inverses. They give identical bits on every machine, with an error below one unit in the
/// last place.
extension ElementaryFunctions {
    private static let halfPi = DoubleDouble(high: 0x1.921fb54442d18p0, low: 0x1.1a62633145c07p-54)
    private static let pi = DoubleDouble(high: 0x1.921fb54442d18p1, low: 0x1.1a62633145c07p-53)

    // MARK: sine, cosine, tangent

    /// Reduces a finite x to a remainder from -pi/4 to pi/4 and a number of quarter turns modulo 4.
    ///
    /// It multiplies x, in integer arithmetic, by the bits of 2/pi that matter modulo 4 (Payne and Hanek, 1983). So the reduction
    /// is accurate for any magnitude.
    private static func reduced(_ x: Double) -> (rest: DoubleDouble, quarters: Int) {
        if x.magnitude <= 0x1.921fb54442d18p-1 { return (DoubleDouble(high: x), 0) }
        let (significand, exponent) = x.magnitude.integerParts
        // The table starts with 64 zero bits.
        let first = exponent - 2 + 64
        let (word, shift) = (first >> 6, UInt64(first & 63))
        func bits(_ index: Int) -> UInt64 {
            let value = ElementaryTables.twoByPi[word + index]
            return shift == 0 ? value : value << shift | ElementaryTables.twoByPi[word + index + 1] >> (64 - shift)
        }
        // The low 192 bits of the product: the top two count quarter turns, and the rest are the fraction.
        let low = significand.multipliedFullWidth(by: bits(2))
        let middle = significand.multipliedFullWidth(by: bits(1))
        let (second, carry) = middle.low.addingReportingOverflow(low.high)
        let third = significand &* bits(0) &+ middle.high &+ (carry ? 1 : 0)
        var quarters = Int(third >> 62)
        var high = UInt128(third) << 66 | UInt128(second) << 2 | UInt128(low.low >> 62)
        var tail = low.low << 2
        let isAbove = high >> 127 == 1
        if isAbove {
            // Measure the remainder back from the next quarter turn.
            quarters += 1
            high = ~high &+ (tail == 0 ? 1 : 0)
            tail = 0 &- tail
        }
        let zeros = min(high.leadingZeroBitCount, 64)
        if zeros == 64 {
            high = high << 64 | UInt128(tail)
        } else if zeros > 0 {
            high = high << UInt128(zeros) | UInt128(tail >> UInt64(64 - zeros))
        }
        let scale = Double(bitPattern: UInt64(1023 - 53 - zeros) << 52)
        let fraction = DoubleDouble(
            high: Double(UInt64(high >> 75)) * scale, low: Double(UInt64(truncatingIfNeeded: high >> 11)) * 0x1p-64 * scale)
        let rest = fraction * halfPi
        return (isAbove != (x < 0) ? -rest : rest, (x < 0 ? 4 - quarters : quarters) & 3)
    }

    /// The sine of a number from -pi/4 to pi/4.
    private static func nearSine(_ x: DoubleDouble) -> DoubleDouble {
        let square = x.high * x.high
        let series =
            -1 / 6 + square
            * (1 / 120 + square
                * (-1 / 5040 + square
                    * (1 / 362_880 + square
                        * (-1 / 39_916_800 + square
                            * (1 / 6_227_020_800 + square * (-1 / 1_307_674_368_000 + square / 355_687_428_096_000))))))
        return DoubleDouble(larger: x.high, plus: x.low * (1 - square / 2) + x.high * square * series)
    }

    /// The cosine of a number from -pi/4 to pi/4.
    private static func nearCosine(_ x: DoubleDouble) -> DoubleDouble {
        let product = DoubleDouble(x.high, times: x.high)
        let square = product.high
        let series =
            1 / 24 + square
            * (-1 / 720 + square
                * (1 / 40_320 + square
                    * (-1 / 3_628_800 + square
                        * (1 / 479_001_600 + square
                            * (-1 / 87_178_291_200 + square * (1 / 20_922_789_888_000 - square / 6_402_373_705_728_000))))))
        let first = DoubleDouble(larger: 1, plus: -square / 2)
        return DoubleDouble(larger: first.high, plus: first.low + (square * square * series - (product.low / 2 + x.high * x.low)))
    }

    package static func sin(_ x: Double) -> Double {
        if x.magnitude < 0x1p-27 { return x }
        if !x.isFinite { return .nan }
        let (rest, quarters) = reduced(x)
        let value = (quarters & 1 == 0 ? nearSine(rest) : nearCosine(rest)).rounded
        return quarters & 2 == 0 ? value : -value
    }

    package static func cos(_ x: Double) -> Double {
        if !x.isFinite { return .nan }
        let (rest, quarters) = reduced(x)
        let value = (quarters & 1 == 0 ? nearCosine(rest) : nearSine(rest)).rounded
        return quarters == 1 || quarters == 2 ? -value : value
    }

    package static func tan(_ x: Double) -> Double {
        if x.magnitude < 0x1p-27 { return x }
        if !x.isFinite { return .nan }
        let (rest, quarters) = reduced(x)
        let (sine, cosine) = (nearSine(rest), nearCosine(rest))
        return (quarters & 1 == 0 ? sine / cosine : -(cosine / sine)).rounded
    }

    // MARK: inverse functions

    /// The arc tangent of a quotient from 0 to 1.
    private static func arc(_ quotient: DoubleDouble) -> DoubleDouble {
        let index = Int(quotient.high * 16 + 0.5)
        let center = Double(index) / 16
        // atan q = atan c + atan((q - c) / (1 + q c))
        let near =
            index == 0
            ? quotient
            : DoubleDouble(larger: quotient.high - center, plus: quotient.low)
                / (DoubleDouble(high: 1) + quotient * DoubleDouble(high: center))
        let square = near.high * near.high
        let series = square * (-1 / 3 + square * (1 / 5 + square * (-1 / 7 + square * (1 / 9 - square / 11))))
        let table = DoubleDouble(high: ElementaryTables.arcTangents[2 * index], low: ElementaryTables.arcTangents[2 * index + 1])
        return table + DoubleDouble(larger: near.high, plus: near.low + near.high * series)
    }

    /// The angle of the point (x, y). The coordinates must be finite, not both 0, and scaled so that products don't overflow or
    /// underflow.
    private static func angle(_ y: DoubleDouble, _ x: DoubleDouble) -> Double {
        let (height, width) = (y.high < 0 ? -y : y, x.high < 0 ? -x : x)
        var angle = height.high <= width.high ? arc(height / width) : halfPi + -arc(width / height)
        if x.high < 0 { angle = pi + -angle }
        return y.high < 0 ? -angle.rounded : angle.rounded
    }

    package static func atan2(_ y: Double, _ x: Double) -> Double {
        if x.isNaN || y.isNaN { return .nan }
        let signed = { (angle: Double) in y.sign == .minus ? -angle : angle }
        if y == 0 { return signed(x.sign == .minus ? pi.high : 0) }
        if x == 0 { return signed(halfPi.high) }
        if x.isInfinite { return signed(y.isInfinite ? (x < 0 ? 0x1.2d97c7f3321d2p1 : halfPi.high / 2) : (x < 0 ? pi.high : 0)) }
        if y.isInfinite { return signed(halfPi.high) }
        let exponents = (Int(y.exponent), Int(x.exponent))
        if exponents.0 - exponents.1 > 60 { return signed(halfPi.high) }
        if exponents.1 - exponents.0 > 60 { return x < 0 ? signed(pi.high) : y / x }
        let exponent = -max(exponents.0, exponents.1)
        return angle(DoubleDouble(high: scaled(y, exponent: exponent)), DoubleDouble(high: scaled(x, exponent: exponent)))
    }

    package static func atan(_ x: Double) -> Double {
        if x.magnitude < 0x1p-27 || x.isNaN { return x }
        if x.magnitude > 0x1p60 { return x < 0 ? -halfPi.high : halfPi.high }
        return angle(DoubleDouble(high: x), DoubleDouble(high: 1))
    }

    /// sqrt(1 - x^2), for |x| < 1.
    private static func sqrtOneMinusSquare(_ x: Double) -> DoubleDouble {
        let square = DoubleDouble(x, times: x)
        let rest = DoubleDouble(high: 1) + -square
        let root = rest.high.squareRoot()
        let product = DoubleDouble(root, times: root)
        return DoubleDouble(larger: root, plus: ((rest.high - product.high) - product.low + rest.low) / (2 * root))
    }

    package static func asin(_ x: Double) -> Double {
        if x.magnitude < 0x1p-27 { return x }
        if !(x.magnitude < 1) { return x == 1 ? halfPi.high : x == -1 ? -halfPi.high : .nan }
        return angle(DoubleDouble(high: x), sqrtOneMinusSquare(x))
    }

    package static func acos(_ x: Double) -> Double {
        if !(x.magnitude < 1) { return x == 1 ? 0 : x == -1 ? pi.high : .nan }
        return angle(sqrtOneMinusSquare(x), DoubleDouble(high: x))
    }
}
