/// The formats of typed arrays. The raw values are those of JSON.SET's option FPHA.
package enum JSONFloatFormat: String, Sendable, CaseIterable {
    case half = "FP16"
    case brain = "BF16"
    case single = "FP32"
    case double = "FP64"

    private static func powerOfTwo(_ exponent: Int) -> Double { Double(bitPattern: UInt64(exponent + 1023) << 52) }

    /// The exact value of a number in this format.
    func value(bits: UInt64) -> Double {
        switch self {
        case .double: return Double(bitPattern: bits)
        case .single: return Double(Float(bitPattern: UInt32(bits)))
        case .brain: return Double(Float(bitPattern: UInt32(bits << 16)))
        case .half:
            let exponent: Int = Int(bits >> 10 & 31)
            if exponent == 31 { return .nan }
            let significand: UInt64 = bits & 1023 | (exponent == 0 ? 0 : 1024)
            let magnitude: Double = Double(significand) * JSONFloatFormat.powerOfTwo(max(exponent, 1) - 25)
            return bits & 0x8000 == 0 ? magnitude : -magnitude
        }
    }

    /// The nearest number of this format, with ties to even.
    func rounded(_ value: Double) throws(JSONError) -> Double {
        if self == .double { return value }
        let fractionBits: Int = self == .half ? 10 : self == .brain ? 7 : 23
        let exponentMax: Int = self == .half ? 15 : 127
        let exponent: Int = min(max(Int(value.exponentBitPattern) - 1023, 1 - exponentMax), exponentMax)
        // The last bit of this sum has the weight of the format's last bit, so the addition does the rounding.
        let large: Double = JSONFloatFormat.powerOfTwo(exponent - fractionBits + 52)
        let magnitude: Double = (value.magnitude + large) - large
        if magnitude >= JSONFloatFormat.powerOfTwo(exponentMax + 1) { throw .outOfRange(self) }
        return value.sign == .minus ? -magnitude : magnitude
    }
}

extension JSONDocument {
    /// A copy in which every array that has only numbers holds floats, rounded to `format`.
    package func roundingNumberArrays(to format: JSONFloatFormat, _ context: JSONContext) throws(JSONError) -> JSONDocument {
        func add(_ node: JSONNode, to builder: DocumentBuilder) throws(JSONError) {
            if let number = node.number { return try builder.add(number) }
            if node.type == .string { return try node.withBytes(builder.add(string:)) }
            if !node.isContainer { return try builder.add(tag: node.tag) }
            let isRounded: Bool = node.layout == .array && node.children.allSatisfy { $0.value.number != nil }
            try builder.begin(node.layout)
            for child in node.children {
                if node.layout == .object { try add(child.name, to: builder) }
                if isRounded, let number = child.value.number {
                    try builder.add(.float(format.rounded(number.double)))
                } else {
                    try add(child.value, to: builder)
                }
            }
            try builder.end()
        }
        return try DocumentBuilder.build(context) { builder throws(JSONError) in try add(root, to: builder) }
    }
}
