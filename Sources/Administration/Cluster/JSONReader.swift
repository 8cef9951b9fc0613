import Base
import Client

extension JSONValue {
    /// Parses a JSON document.
    ///
    /// - Throws: a failure with the position and the expected token.
    package init(_ bytes: [UInt8]) throws(Failure) {
        var reader = JSONReader(bytes)
        self = try reader.document()
    }
}

/// A recursive-descent JSON parser.
private struct JSONReader {
    private let bytes: [UInt8]
    private var position = 0
    /// The maximum nesting depth.
    private static let depthMax = 64

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    mutating func document() throws(Failure) -> JSONValue {
        let value = try value(depth: 0)
        if next() != nil { throw syntaxError("the end of the file") }
        return value
    }

    private func syntaxError(_ expected: String) -> Failure {
        Failure("\(position < bytes.count ? "at byte \(position)" : "at the end of the file"): expected \(expected)")
    }

    /// Skips whitespace and returns the next byte without consuming it.
    private mutating func next() -> UInt8? {
        while position < bytes.count, [0x20, 0x0A, 0x0D, 0x09].contains(bytes[position]) { position += 1 }
        return position < bytes.count ? bytes[position] : nil
    }

    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        if next() != UInt8(ascii: character) { return false }
        position += 1
        return true
    }

    private mutating func value(depth: Int) throws(Failure) -> JSONValue {
        if depth > JSONReader.depthMax { throw syntaxError("nesting at most \(JSONReader.depthMax) deep") }
        switch next() {
        case UInt8(ascii: "{"): return .object(try members(depth: depth))
        case UInt8(ascii: "["):
            position += 1
            var values: [JSONValue] = []
            if take("]") { return .array(values) }
            repeat { values.append(try value(depth: depth + 1)) } while take(",")
            if !take("]") { throw syntaxError("',' or ']'") }
            return .array(values)
        case UInt8(ascii: "\""): return .string(try string())
        default: return try word()
        }
    }

    private mutating func members(depth: Int) throws(Failure) -> [JSONValue.Member] {
        position += 1
        var members: [JSONValue.Member] = []
        if take("}") { return members }
        repeat {
            if next() != UInt8(ascii: "\"") { throw syntaxError("a name in quotes") }
            let name = try string()
            if !take(":") { throw syntaxError("':'") }
            members.append(.init(name, try value(depth: depth + 1)))
        } while take(",")
        if !take("}") { throw syntaxError("',' or '}'") }
        return members
    }

    /// Parses null, true, false or a number.
    private mutating func word() throws(Failure) -> JSONValue {
        let start = position
        let end = bytes[start...].firstIndex { ![0x2B, 0x2D, 0x2E].contains($0) && !isLetterOrDigit($0) } ?? bytes.count
        let text = String(decoding: bytes[start..<end], as: UTF8.self)
        let found: JSONValue? =
            switch text {
            case "null": .null
            case "true": .bool(true)
            case "false": .bool(false)
            default: number(text)
            }
        guard let found else { throw syntaxError("a value") }
        position = end
        return found
    }

    private func number(_ text: String) -> JSONValue? {
        let digits = text.hasPrefix("-") ? text.dropFirst() : text[...]
        // Reject forms that Swift parses but JSON forbids: "+1", "0x1", "inf", "01", "1.", ".5".
        let isPlain = digits.utf8.allSatisfy { $0 >= 0x30 && $0 <= 0x39 || [0x2E, 0x65, 0x45, 0x2B, 0x2D].contains($0) }
        let parts = digits.split(separator: ".", omittingEmptySubsequences: false)
        guard isPlain, let first = digits.first, first.isNumber,
            !(digits.hasPrefix("0") && digits.dropFirst().first?.isNumber == true),
            parts.allSatisfy({ $0.first?.isNumber == true })
        else { return nil }
        return Double(text)?.isFinite == true ? .number(text) : nil
    }

    private func isLetterOrDigit(_ byte: UInt8) -> Bool {
        byte >= 0x30 && byte <= 0x39 || byte | 0x20 >= 0x61 && byte | 0x20 <= 0x7A
    }

    private mutating func string() throws(Failure) -> String {
        position += 1
        var text: [UInt8] = []
        while position < bytes.count {
            let byte = bytes[position]
            if byte < 0x20 { throw syntaxError("no control character in a string") }
            position += 1
            if byte == UInt8(ascii: "\"") {
                guard let string = String(validating: text, as: UTF8.self) else { throw syntaxError("a valid UTF-8 string") }
                return string
            }
            if byte == UInt8(ascii: "\\") { try escape(&text) } else { text.append(byte) }
        }
        throw syntaxError("'\"'")
    }

    private mutating func escape(_ text: inout [UInt8]) throws(Failure) {
        guard position < bytes.count else { throw syntaxError("an escape") }
        let byte = bytes[position]
        position += 1
        switch byte {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): text.append(byte)
        case UInt8(ascii: "b"): text.append(0x08)
        case UInt8(ascii: "f"): text.append(0x0C)
        case UInt8(ascii: "n"): text.append(0x0A)
        case UInt8(ascii: "r"): text.append(0x0D)
        case UInt8(ascii: "t"): text.append(0x09)
        case UInt8(ascii: "u"):
            var code = UInt32(try unit())
            // A character outside the Basic Multilingual Plane is a surrogate pair.
            if code >> 10 == 0x36, position + 1 < bytes.count, bytes[position] == UInt8(ascii: "\\"),
                bytes[position + 1] == UInt8(ascii: "u")
            {
                position += 2
                let second = UInt32(try unit())
                guard second >> 10 == 0x37 else { throw syntaxError("a low surrogate") }
                code = 0x10000 + (code & 0x3FF) << 10 + (second & 0x3FF)
            }
            guard let scalar = Unicode.Scalar(code) else { throw syntaxError("a complete surrogate pair") }
            text += Array(String(Character(scalar)).utf8)
        default: throw syntaxError("a valid escape")
        }
    }

    /// Parses the four hexadecimal digits of a UTF-16 code unit.
    private mutating func unit() throws(Failure) -> UInt16 {
        let digits = bytes[position...].prefix(4)
        guard digits.count == 4, digits.allSatisfy({ isLetterOrDigit($0) }),
            let unit = UInt16(String(decoding: digits, as: UTF8.self), radix: 16)
        else { throw syntaxError("four hexadecimal digits") }
        position += 4
        return unit
    }
}
