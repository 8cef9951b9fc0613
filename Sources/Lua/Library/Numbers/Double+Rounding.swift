extension Double {
    /// The double nearest to `bits * 2^exponent`, with ties to even. Pass `isInexact` if the exact number is slightly larger than
    /// that; `bits` must then have more than 54 significant bits.
    init(rounding bits: UInt128, exponent: Int, isInexact: Bool = false) {
        if bits == 0 {
            self = 0
            return
        }
        let leading = exponent + 127 - bits.leadingZeroBitCount
        if leading > 1023 {
            self = .infinity
            return
        }
        // The binary exponent of the result's lowest bit.
        let last = max(leading - 52, -1074)
        let shift = last - exponent
        var kept: UInt128
        if shift <= 0 {
            kept = bits << UInt128(-shift)
        } else if shift > 128 {
            kept = 0
        } else {
            kept = shift == 128 ? 0 : bits >> UInt128(shift)
            let rest = shift == 128 ? bits : bits & ((1 << UInt128(shift)) - 1)
            let half: UInt128 = 1 << UInt128(shift - 1)
            if rest > half || (rest == half && (isInexact || kept & 1 == 1)) { kept += 1 }
        }
        // The implicit 53rd bit adds one to the exponent field, and so does a carry into the 54th bit.
        self = Double(bitPattern: UInt64(last + 1074) << 52 + UInt64(truncatingIfNeeded: kept))
    }

    /// The parts of a finite number: `significand * 2^exponent` is its magnitude.
    var integerParts: (significand: UInt64, exponent: Int) {
        let isNormal = exponentBitPattern > 0
        return (significandBitPattern | (isNormal ? 1 << 52 : 0), Int(isNormal ? exponentBitPattern : 1) - 1075)
    }
}
