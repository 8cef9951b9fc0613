import Base
import RESP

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

    /// Exact up to 10^22. The last is beyond the digits of the smallest FP32.
    private static let powersOfTen: [Double] = Array(sequence(first: 1.0) { $0 * 10 }.prefix(56))

    /// The decimal number with the fewest digits that rounds to `value`, which must be a number of this format. As in Redis, the
    /// 16-bit formats drop no digit before the point, and round a last 5 up.
    func shortened(_ value: Double) -> Double {
        if self == .double || value == 0 || self != .single && value == value.rounded() { return value }
        // This is less than the decimal places of the first digit, because 2^10 is about 10^3.
        let start: Int = -Int(value.exponent) * 3 / 10 - 2
        for places in (self == .single ? start : max(start, 0))..<JSONFloatFormat.powersOfTen.count {
            let scale: Double = JSONFloatFormat.powersOfTen[abs(places)]
            let scaled: Double = places < 0 ? value / scale : value * scale
            let digits: Double = scaled.rounded(self == .single ? .toNearestOrEven : .toNearestOrAwayFromZero)
            let candidate: Double = places < 0 ? digits * scale : digits / scale
            if (try? rounded(candidate)) != value { continue }
            if abs(places) <= 22 { return candidate }
            // With an inexact scale, the candidate can miss the nearest double and would then print 17 digits.
            let nearest: Double? = Array("\(Int64(digits))e\(-places)".utf8).withView { parseDouble($0) }
            if let nearest, (try? rounded(nearest)) == value { return nearest }
        }
        return value
    }
}

extension JSONDocument {
    /// A copy in which every array that has only numbers holds floats, rounded to `format`.
    ///
    /// - Parameter shortens: whether an element is the shortest decimal number for the rounded value, instead of that value itself.
    package func roundingNumberArrays(to format: JSONFloatFormat, shortens: Bool, _ context: JSONContext) throws(JSONError)
        -> JSONDocument
    {
        func add(_ node: JSONNode, to builder: DocumentBuilder) throws(JSONError) {
            if let number = node.number { return try builder.add(number) }
            if node.type == .string { return try node.withBytes(builder.add(string:)) }
            if !node.isContainer { return try builder.add(tag: node.tag) }
            let isRounded: Bool = node.layout == .array && node.children.allSatisfy { $0.value.number != nil }
            try builder.begin(node.layout)
            for child in node.children {
                if node.layout == .object { try add(child.name, to: builder) }
                if isRounded, let number = child.value.number {
                    let rounded: Double = try format.rounded(number.double)
                    try builder.add(.float(shortens ? format.shortened(rounded) : rounded))
                } else {
                    try add(child.value, to: builder)
                }
            }
            try builder.end()
        }
        return try DocumentBuilder.build(context) { builder throws(JSONError) in try add(root, to: builder) }
    }
}
