import Base

/// A number in a document. As in Redis, 1 and 1.0 are different values that compare as equal.
package enum JSONNumber: Equatable, Sendable {
    case integer(Int64)
    /// An integer above `Int64.max`.
    case unsigned(UInt64)
    /// A finite number.
    case float(Double)

    init(_ value: UInt64) { self = value <= UInt64(Int64.max) ? .integer(Int64(value)) : .unsigned(value) }

    /// The nearest double.
    package var double: Double {
        switch self {
        case .integer(let value): Double(value)
        case .unsigned(let value): Double(value)
        case .float(let value): value
        }
    }

    /// Compares exactly. The result is negative, zero or positive.
    package func compare(_ other: JSONNumber) -> Int {
        if double != other.double { return double < other.double ? -1 : 1 }
        if case .float = self, case .float = other { return 0 }
        return Int((whole - other.whole).signum())
    }

    /// The value of an integer, or of a float that some integer rounds to.
    private var whole: Int128 {
        switch self {
        case .integer(let value): Int128(value)
        case .unsigned(let value): Int128(value)
        case .float(let value): value < 0 ? Int128(Int64(value)) : value < 0x1p64 ? Int128(UInt64(value)) : 1 << 64
        }
    }

    // MARK: Encoding

    private static let powersOfTen: InlineArray<8, Double> = [1, 10, 100, 1e3, 1e4, 1e5, 1e6, 1e7]

    /// Writes at most `Tag.headBytesMax` bytes, and returns the size of the encoding.
    func encode(to target: UnsafeMutableRawPointer) -> Int {
        switch self {
        case .integer(let value):
            if value >= 0 && value < 64 { return Tag.write(Tag.smallInteger + UInt8(value), bits: 0, bytes: 0, to: target) }
            let bytes: Int = (64 - (value < 0 ? ~value : value).leadingZeroBitCount) / 8 + 1
            return Tag.write(Tag.integer + UInt8(bytes - 1), bits: UInt64(bitPattern: value), bytes: bytes, to: target)
        case .unsigned(let value):
            return Tag.write(Tag.unsigned, bits: value, bytes: 8, to: target)
        case .float(let value):
            check(value.isFinite, "a document has only finite numbers")
            if let (digits, scale) = JSONNumber.decimal(value) {
                let zigzag: UInt64 = UInt64(bitPattern: digits << 1 ^ digits >> 63)
                return Tag.write(Tag.decimal + UInt8(scale), variable: zigzag, to: target)
            }
            if Double(Float(value)) != value { return Tag.write(Tag.double, bits: value.bitPattern, bytes: 8, to: target) }
            return Tag.write(Tag.single, bits: UInt64(Float(value).bitPattern), bytes: 4, to: target)
        }
    }

    /// The shortest `digits / 10^scale` that gives exactly these bits. Without it, 0.5 would take three times its text.
    private static func decimal(_ value: Double) -> (digits: Int64, scale: Int)? {
        for scale in 0..<powersOfTen.count {
            let scaled: Double = value * powersOfTen[scale]
            if scaled.magnitude >= 0x1p33 { return nil }
            let digits: Int64 = Int64(scaled + (value < 0 ? -0.5 : 0.5))
            if (Double(digits) / powersOfTen[scale]).bitPattern == value.bitPattern { return (digits, scale) }
        }
        return nil
    }

    /// Decodes one complete value; nil if it is not a number.
    init?(encoded bytes: ByteView) {
        let tag: UInt8 = bytes[0]
        switch tag {
        case Tag.smallInteger..<Tag.shortString:
            self = .integer(Int64(tag - Tag.smallInteger))
        case Tag.integer..<Tag.decimal:
            var value: Int64 = Int64(Int8(bitPattern: bytes[bytes.count - 1]))
            for offset in (1..<bytes.count - 1).reversed() { value = value << 8 | Int64(bytes[offset]) }
            self = .integer(value)
        case Tag.decimal...Tag.decimalLast:
            var reader: ByteReader = ByteReader(bytes.dropFirst(1))
            guard let zigzag = reader.variable() else { return nil }
            let digits: Int64 = Int64(zigzag >> 1) ^ -Int64(zigzag & 1)
            self = .float(Double(digits) / JSONNumber.powersOfTen[Int(tag - Tag.decimal)])
        case Tag.unsigned: self.init(bytes.integer(at: 1, as: UInt64.self))
        case Tag.double: self = .float(Double(bitPattern: bytes.integer(at: 1, as: UInt64.self)))
        case Tag.single: self = .float(Double(Float(bitPattern: bytes.integer(at: 1, as: UInt32.self))))
        default: return nil
        }
    }
}
