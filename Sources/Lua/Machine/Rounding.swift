/// Rounding in a few instructions, without a call into the C library.
extension Double {
    /// Whether the number has no fractional part. True for infinities.
    @inline(__always)
    var isWhole: Bool { abs(self) < 0x1p52 ? Double(Int64(self)) == self : self == self }

    /// The largest integer that is not greater than this number.
    @inline(__always)
    package var floored: Double {
        if !(abs(self) < 0x1p52) { return self }
        let toZero = Double(Int64(self))
        // Zero keeps its sign.
        if toZero == self { return self }
        return toZero > self ? toZero - 1 : toZero
    }
}
