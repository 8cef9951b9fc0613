import Base
import RESP

/// A position in JSON text, a path or a regular expression, and the tokens that they have in common.
struct Scanner {
    let text: ByteView
    let input: JSONError.Input
    var offset: Int = 0

    init(_ text: ByteView, _ input: JSONError.Input) {
        self.text = text
        self.input = input
    }

    var isAtEnd: Bool { offset == text.count }

    /// The next byte; 0 at the end.
    @inline(__always) var next: UInt8 { offset < text.count ? text[offset] : 0 }

    var isAtDigit: Bool { next &- 0x30 < 10 }

    func error(_ problem: String) -> JSONError { .invalid(input, problem, offset: offset) }

    @inline(__always) func isAt(_ character: Unicode.Scalar) -> Bool { UInt32(next) == character.value }

    /// Skips an ASCII character if it comes next.
    @inline(__always)
    mutating func take(_ character: Unicode.Scalar) -> Bool {
        if !isAt(character) { return false }
        offset += 1
        return true
    }

    mutating func take(word: StaticString) -> Bool {
        let bytes: ByteView = ByteView(word)
        if text.count - offset < bytes.count || !text.slice(offset, bytes.count).equals(bytes) { return false }
        offset += bytes.count
        return true
    }

    mutating func expect(_ character: Unicode.Scalar) throws(JSONError) {
        if !take(character) { throw error("expected '\(character)'") }
    }

    @inline(__always)
    mutating func skipSpace() {
        while case let byte = next, byte <= 0x20, byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09 { offset += 1 }
    }

    /// Reads decimal digits; nil if there are none. The value stops growing far above any count or exponent.
    mutating func digits() -> Int? {
        if !isAtDigit { return nil }
        var value: Int = 0
        while isAtDigit {
            value = min(value * 10 + Int(next - 0x30), 1 << 53)
            offset += 1
        }
        return value
    }

    mutating func hexDigit() -> UInt32? {
        guard let value = hexadecimalValue(next) else { return nil }
        offset += 1
        return UInt32(value)
    }

    mutating func hexDigits(_ count: Int) throws(JSONError) -> UInt32 {
        var value: UInt32 = 0
        for _ in 0..<count {
            guard let digit = hexDigit() else { throw error("expected a hexadecimal digit") }
            value = value << 4 | digit
        }
        return value
    }

    /// Reads a character of text that is known to be valid UTF-8; nil at the end.
    mutating func scalar() -> UInt32? {
        if isAtEnd { return nil }
        let lead: UInt8 = text[offset]
        offset += 1
        if lead < 0x80 { return UInt32(lead) }
        let following: Int = (~lead).leadingZeroBitCount - 1
        var value: UInt32 = UInt32(lead & (0x3F >> following))
        for _ in 0..<following {
            value = value << 6 | UInt32(text[offset] & 0x3F)
            offset += 1
        }
        return value
    }

    // MARK: JSON's tokens

    /// Reads what follows a backslash in a JSON string, and appends its meaning. Returns false if JSON has no such escape.
    mutating func escape(into output: ByteBuffer) throws(JSONError) -> Bool {
        switch Unicode.Scalar(next) {
        case "\"", "\\", "/": output.append(byte: next)
        case "b": output.append(byte: 0x08)
        case "f": output.append(byte: 0x0C)
        case "n": output.append(byte: 0x0A)
        case "r": output.append(byte: 0x0D)
        case "t": output.append(byte: 0x09)
        case "u":
            offset += 1
            var value: UInt32 = try hexDigits(4)
            if value & 0xFC00 == 0xD800, take(word: "\\u"), case let low = try hexDigits(4), low & 0xFC00 == 0xDC00 {
                value = 0x10000 + ((value & 0x3FF) << 10 | low & 0x3FF)
            }
            guard let scalar = Unicode.Scalar(value) else { throw error("unpaired surrogate") }
            UTF8.encode(scalar) { output.append(byte: $0) }
            return true
        default: return false
        }
        offset += 1
        return true
    }

    /// Reads a number. It is an integer if it has no fraction or exponent, fits 64 bits and is not -0.
    mutating func number() throws(JSONError) -> JSONNumber {
        let start: Int = offset
        let isNegative: Bool = take("-")
        let digitsStart: Int = offset
        if !take("0") && digits() == nil { throw error("expected a value") }
        let point: Int = offset
        if take(".") && digits() == nil { throw error("expected a digit") }
        var exponent: Int = 0
        if take("e") || take("E") {
            let sign: Int = !take("+") && take("-") ? -1 : 1
            guard let magnitude = digits() else { throw error("expected a digit") }
            exponent = sign * magnitude
        }
        let literal: ByteView = text.slice(start, offset - start)
        if offset == point {
            if isNegative, let value = parseInteger(literal) { return .integer(value) }
            if !isNegative, let value = parseUnsigned(literal) { return JSONNumber(value) }
        }
        if literal.count > JSONLimits.numberBytesMax { throw .exceeded(.numberBytes, JSONLimits.numberBytesMax) }
        if let value = parseDouble(literal) { return .float(value) }
        // The number is too large or too small, and so has a digit other than 0.
        var leading: Int = digitsStart
        while text[leading] <= 0x30 { leading += 1 }
        if point - leading + exponent > 0 { throw .invalid(input, "number out of range", offset: start) }
        return .float(isNegative ? -0.0 : 0.0)
    }
}
