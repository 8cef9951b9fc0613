/// A number with about 106 bits of precision, stored as the sum of two doubles. `low` is at most half a unit in the last place of
/// `high`. (Dekker, A
/// floating-point technique for extending the available precision, 1971.)
struct DoubleDouble {
    var high: Double
    var low: Double

    @inline(__always)
    init(high: Double, low: Double = 0) {
        self.high = high
        self.low = low
    }

    /// The exact sum. Requires |a| >= |b|.
    @inline(__always)
    init(larger a: Double, plus b: Double) {
        high = a + b
        low = b - (high - a)
    }

    /// The exact sum.
    @inline(__always)
    init(_ a: Double, plus b: Double) {
        high = a + b
        let part = high - a
        low = (a - (high - part)) + (b - part)
    }

    /// The exact product, provided that nothing overflows.
    @inline(__always)
    init(_ a: Double, times b: Double) {
        let (aHigh, aLow) = DoubleDouble.halves(a)
        let (bHigh, bLow) = DoubleDouble.halves(b)
        high = a * b
        low = ((aHigh * bHigh - high) + aHigh * bLow + aLow * bHigh) + aLow * bLow
    }

    /// Splits a double into two parts of 26 significant bits each.
    @inline(__always)
    private static func halves(_ value: Double) -> (Double, Double) {
        let large = value * 134_217_729
        let high = large - (large - value)
        return (high, value - high)
    }

    static func * (a: DoubleDouble, b: DoubleDouble) -> DoubleDouble {
        let product = DoubleDouble(a.high, times: b.high)
        return DoubleDouble(larger: product.high, plus: product.low + (a.high * b.low + a.low * b.high))
    }

    static func + (a: DoubleDouble, b: DoubleDouble) -> DoubleDouble {
        let sum = DoubleDouble(a.high, plus: b.high)
        return DoubleDouble(larger: sum.high, plus: sum.low + (a.low + b.low))
    }

    static func / (a: DoubleDouble, b: DoubleDouble) -> DoubleDouble {
        let quotient = a.high / b.high
        let product = DoubleDouble(quotient, times: b.high)
        let rest = ((a.high - product.high) - product.low) + (a.low - quotient * b.low)
        return DoubleDouble(larger: quotient, plus: rest / b.high)
    }

    static prefix func - (a: DoubleDouble) -> DoubleDouble { DoubleDouble(high: -a.high, low: -a.low) }

    /// The nearest double.
    var rounded: Double { high + low }
}
