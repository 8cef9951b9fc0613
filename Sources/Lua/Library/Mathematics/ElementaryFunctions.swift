/// Exponentials, logarithms and powers that give identical bits on every machine, because they use only basic IEEE 754
/// operations. The error is below 0.6 units in the last place, and below two for `sinh` and `tanh` of small numbers.
package enum ElementaryFunctions {
    /// `value * 2^exponent`, rounded once.
    static func scaled(_ value: Double, exponent: Int) -> Double {
        if value == 0 || !value.isFinite { return value }
        let limited = max(-5000, min(5000, exponent))
        let (significand, own) = value.integerParts
        let magnitude = Double(rounding: UInt128(significand), exponent: own + limited)
        return value < 0 ? -magnitude : magnitude
    }

    /// 2^exponent, for exponents from -1022 to 1023.
    @inline(__always)
    private static func powerOfTwo(_ exponent: Int) -> Double { Double(bitPattern: UInt64(exponent + 1023) << 52) }

    // MARK: exponentials

    /// e^x as `value * 2^exponent`, with `value` between 0.9 and 2.1. Requires |x| < 2000.
    private static func exponential(_ x: DoubleDouble) -> (value: DoubleDouble, exponent: Int) {
        // x = count * ln 2 / 32 + rest
        let count = (x.high * 0x1.71547652b82fep5 + 0x1.8p52) - 0x1.8p52
        let near = x.high - count * 0x1.62e42fef8p-6
        let far = count * 0x1.1cf79abc9e3b4p-41
        let rest = near - far
        let low = ((near - rest) - far) + x.low
        let series = rest * rest * (0.5 + rest * (1 / 6 + rest * (1 / 24 + rest * (1 / 120 + rest * (1 / 720)))))
        let index = Int(count) & 31
        let power = ElementaryTables.powersOfTwo[2 * index]
        let missing = ElementaryTables.powersOfTwo[2 * index + 1]
        return (DoubleDouble(larger: power, plus: missing + power * (rest + (low + rest * low + series))), Int(count) >> 5)
    }

    private static func exp(_ x: DoubleDouble) -> Double {
        if x.high > 710 { return .infinity }
        if x.high < -746 { return 0 }
        let (value, exponent) = exponential(x)
        if exponent >= -1021 && exponent < 1023 { return value.rounded * powerOfTwo(exponent) }
        if exponent > 0 { return value.rounded * powerOfTwo(exponent - 2) * 4 }
        // A subnormal result is rounded a second time.
        return value.rounded * powerOfTwo(exponent + 200) * powerOfTwo(-200)
    }

    /// e^x.
    package static func exp(_ x: Double) -> Double { x.isNaN ? x : exp(DoubleDouble(high: x)) }

    /// (e^x - e^-x) / 2.
    package static func sinh(_ x: Double) -> Double {
        let size = x.magnitude
        if size < 0x1p-28 || !x.isFinite { return x }
        if size < 1 {
            let square = x * x
            var sum = 0.0
            for factor in stride(from: 20.0, through: 4, by: -2) { sum = square * (1 + sum) / (factor * (factor + 1)) }
            return x + x * square * (1 + sum) / 6
        }
        return size < 40 ? (x < 0 ? -1 : 1) * hyperbolic(size, sign: -1) : (x < 0 ? -1 : 1) * halfExponential(size)
    }

    /// (e^x + e^-x) / 2.
    package static func cosh(_ x: Double) -> Double {
        if x.isNaN { return x }
        return x.magnitude < 40 ? hyperbolic(x.magnitude, sign: 1) : halfExponential(x.magnitude)
    }

    /// (e^x + sign * e^-x) / 2 for x from 0 to 40.
    private static func hyperbolic(_ x: Double, sign: Double) -> Double {
        let (value, exponent) = exponential(DoubleDouble(high: x))
        let scale = powerOfTwo(exponent)
        let power = DoubleDouble(high: value.high * scale, low: value.low * scale)
        let inverse = DoubleDouble(high: 1) / power
        return (power + DoubleDouble(high: sign * inverse.high, low: sign * inverse.low)).rounded / 2
    }

    /// e^x / 2, which may be finite even if e^x overflows.
    private static func halfExponential(_ x: Double) -> Double {
        if x > 711 { return .infinity }
        let (value, exponent) = exponential(DoubleDouble(high: x))
        return value.rounded * powerOfTwo(exponent - 3) * 4
    }

    /// sinh x / cosh x.
    package static func tanh(_ x: Double) -> Double {
        if x.isNaN { return x }
        let size = x.magnitude
        if size < 0.5 { return sinh(x) / cosh(x) }
        let magnitude = size > 22 ? 1 : 1 - 2 / (exp(2 * size) + 1)
        return x < 0 ? -magnitude : magnitude
    }

    // MARK: logarithms

    /// The natural logarithm of a positive, finite number.
    private static func logarithm(_ x: Double) -> DoubleDouble {
        let isSmall = x < 0x1p-1022
        let bits = (isSmall ? x * 0x1p54 : x).bitPattern
        // x = 2^exponent * part, with the part from 0.6875 to 1.375
        let offset = bits &- 0x3FE6_0000_0000_0000
        let exponent = Double((Int64(bitPattern: offset) >> 52) - (isSmall ? 54 : 0))
        let part = bits &- (offset & 0xFFF0_0000_0000_0000)
        let index = 3 * Int(truncatingIfNeeded: offset >> 46 & 63)
        let reciprocal = ElementaryTables.logarithms[index]
        // part * reciprocal = 1 + rest. This is exact, because both factors of each product have few significant bits.
        let high = Double(bitPattern: part & 0xFFFF_FFFF_F800_0000)
        let rest = DoubleDouble(high * reciprocal - 1, plus: (Double(bitPattern: part) - high) * reciprocal)
        let r = rest.high
        let square = DoubleDouble(r, times: r)
        let cubic =
            r
            * (1 / 3 - r * (1 / 4 - r * (1 / 5 - r * (1 / 6 - r * (1 / 7 - r * (1 / 8 - r * (1 / 9 - r * (1 / 10 - r / 11))))))))
        let first = DoubleDouble(larger: r, plus: -square.high / 2)
        let low = first.low + (rest.low - (square.low / 2 + r * rest.low)) + square.high * cubic
        let near = DoubleDouble(larger: first.high, plus: low)
        if exponent == 0 && reciprocal == 1 { return near }
        let whole = DoubleDouble(exponent * 0x1.62e42fefa2p-1, plus: ElementaryTables.logarithms[index + 1])
        let missing = exponent * 0x1.9ef35793c7673p-41 + ElementaryTables.logarithms[index + 2]
        return DoubleDouble(high: whole.high, low: whole.low + missing) + near
    }

    /// The natural logarithm.
    package static func log(_ x: Double) -> Double {
        if x > 0 && x < .infinity { return logarithm(x).rounded }
        return x == 0 ? -.infinity : x < 0 ? .nan : x
    }

    /// The logarithm to base 10.
    package static func log10(_ x: Double) -> Double {
        if !(x > 0 && x < .infinity) { return log(x) }
        return (logarithm(x) * DoubleDouble(high: 0x1.bcb7b1526e50ep-2, low: 0x1.95355baaafad3p-57)).rounded
    }

    // MARK: powers

    /// x to the power of y, as C's `pow`: the operator `^`.
    package static func pow(_ x: Double, _ y: Double) -> Double {
        if y == 2 { return x * x }
        if y == 1 { return x }
        if x == 1 || y == 0 { return 1 }
        if x > 0 && x < .infinity && y.magnitude < 0x1p70 {
            if y == 0.5 { return x.squareRoot() }
            if y == -1 { return 1 / x }
            return power(x, y)
        }
        return powSpecialCases(x, y)
    }

    /// x^y for a positive, finite x other than 1.
    private static func power(_ x: Double, _ y: Double) -> Double {
        let logarithm = logarithm(x)
        // Far outside the range of a double.
        if (logarithm.high * y).magnitude > 800 { return logarithm.high * y > 0 ? .infinity : 0 }
        let product = DoubleDouble(logarithm.high, times: y)
        return exp(DoubleDouble(larger: product.high, plus: product.low + logarithm.low * y))
    }

    @inline(never)
    private static func powSpecialCases(_ x: Double, _ y: Double) -> Double {
        if x.isNaN || y.isNaN { return .nan }
        if y.isInfinite {
            if x == -1 { return 1 }
            return (x.magnitude > 1) == (y > 0) ? .infinity : 0
        }
        let isInteger = y.isWhole
        // Every double of 2^53 or more is even.
        let isOdd = isInteger && y.magnitude < 0x1p53 && Int64(y) & 1 == 1
        let isNegative = x.sign == .minus && isOdd
        let magnitude: Double
        if x == 0 || x.isInfinite {
            magnitude = (x == 0) == (y < 0) ? .infinity : 0
        } else if x < 0 && !isInteger {
            return .nan
        } else if x.magnitude == 1 {
            magnitude = 1
        } else if y.magnitude >= 0x1p70 {
            magnitude = (x.magnitude > 1) == (y > 0) ? .infinity : 0
        } else {
            magnitude = power(x.magnitude, y)
        }
        return isNegative ? -magnitude : magnitude
    }

    // MARK: remainders

    /// The exact remainder of x / y, with the quotient truncated to an integer.
    package static func fmod(_ x: Double, _ y: Double) -> Double {
        let (size, divisor) = (x.magnitude, y.magnitude)
        if !(size < .infinity) || divisor == 0 || y.isNaN { return .nan }
        if size < divisor { return x }
        if size < 0x1p53 && divisor >= 1, x.isWhole, y.isWhole {
            let rest = Double(Int64(size) % Int64(divisor))
            return x < 0 ? -rest : rest
        }
        let (significand, exponent) = size.integerParts
        let (other, otherExponent) = divisor.integerParts
        var rest = UInt128(significand) % UInt128(other)
        // The remainder is in units of the divisor's last place. Close the exponent gap up to 64 bits at a time.
        var positions = exponent - otherExponent
        while positions > 0 && rest != 0 {
            let step = min(positions, 64)
            rest = (rest << UInt128(step)) % UInt128(other)
            positions -= step
        }
        let magnitude = scaled(Double(UInt64(rest)), exponent: otherExponent)
        return x < 0 ? -magnitude : magnitude
    }
}
