import Base

/// Reads the tokens of a JSON text. A zero byte ends the text.
struct JSONReader {
    enum Token {
        case objectBegin, objectEnd, arrayBegin, arrayEnd, string, number, boolean, null, colon, comma, end
        /// Invalid input; `problem` holds the reason.
        case invalid
    }

    private let text: ByteView
    private let heap: Heap
    /// Whether to accept numbers that are valid in C but not in JSON: "inf", "nan", "0x10", "+1".
    private let allowsInvalidNumbers: Bool
    /// The offset at which the next token is read.
    var place = 0
    private(set) var token = Token.end
    /// The offset of the current token, or of the invalid input.
    private(set) var tokenStart = 0
    /// The token's value.
    private(set) var value = Value.nil
    private var problem: StaticString = "invalid token"

    init(_ text: ByteView, _ heap: Heap, allowsInvalidNumbers: Bool) {
        self.text = text
        self.heap = heap
        self.allowsInvalidNumbers = allowsInvalidNumbers
    }

    /// The byte at a position; zero past the end.
    @inline(__always)
    private func byte(_ position: Int) -> UInt8 { position < text.count ? text[position] : 0 }

    /// The error for finding the current token instead of `expected`.
    func failure(_ expected: String) -> Failure {
        let found: StaticString
        switch token {
        case .objectBegin: found = "T_OBJ_BEGIN"
        case .objectEnd: found = "T_OBJ_END"
        case .arrayBegin: found = "T_ARR_BEGIN"
        case .arrayEnd: found = "T_ARR_END"
        case .string: found = "T_STRING"
        case .number: found = "T_NUMBER"
        case .boolean: found = "T_BOOLEAN"
        case .null: found = "T_NULL"
        case .colon: found = "T_COLON"
        case .comma: found = "T_COMMA"
        case .end: found = "T_END"
        case .invalid: found = problem
        }
        return .text("Expected \(expected) but found \(ByteView(found).text) at character \(tokenStart + 1)", heap)
    }

    private mutating func fail(_ text: StaticString) {
        token = .invalid
        problem = text
        tokenStart = place
    }

    /// Returns the current token as an object key, and advances to the token after the colon.
    mutating func key() throws(Failure) -> Value {
        if token != .string { throw failure("object key string") }
        let key = value
        try next()
        if token != .colon { throw failure("colon") }
        try next()
        return key
    }

    mutating func next() throws(Failure) {
        try heap.requireInstructions()
        var first = byte(place)
        while first == 0x20 || first == 0x0A || first == 0x0D || first == 0x09 {
            place += 1
            first = byte(place)
        }
        tokenStart = place
        switch first {
        case UInt8(ascii: "\""): return try readString()
        case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"):
            if !allowsInvalidNumbers && isInvalidNumber { return fail("invalid number") }
            return readNumber()
        case UInt8(ascii: "{"): token = .objectBegin
        case UInt8(ascii: "}"): token = .objectEnd
        case UInt8(ascii: "["): token = .arrayBegin
        case UInt8(ascii: "]"): token = .arrayEnd
        case UInt8(ascii: ","): token = .comma
        case UInt8(ascii: ":"): token = .colon
        case 0:
            token = .end
            return
        default: return readWord(first)
        }
        place += 1
    }

    private mutating func readWord(_ first: UInt8) {
        let rest = text.dropFirst(place)
        if rest.count >= 4 && rest.slice(0, 4).equals(ByteView("true")) {
            (token, value) = (.boolean, .true)
            place += 4
        } else if rest.count >= 5 && rest.slice(0, 5).equals(ByteView("false")) {
            (token, value) = (.boolean, .false)
            place += 5
        } else if rest.count >= 4 && rest.slice(0, 4).equals(ByteView("null")) {
            (token, value) = (.null, .null)
            place += 4
        } else if allowsInvalidNumbers && "+iInN".utf8.contains(first) && isInvalidNumber {
            readNumber()
        } else {
            fail("invalid token")
        }
    }

    /// Whether the text at `place` is a number in C but not in JSON.
    private var isInvalidNumber: Bool {
        if byte(place) == UInt8(ascii: "+") { return true }
        let start = place + (byte(place) == UInt8(ascii: "-") ? 1 : 0)
        if byte(start) == UInt8(ascii: "0") {
            return lowercased(byte(start + 1)) == UInt8(ascii: "x") || ASCIIClass.isDigit(byte(start + 1))
        }
        if byte(start) <= UInt8(ascii: "9") || text.count - start < 3 { return false }
        let word = text.slice(start, 3)
        return word.equalsIgnoringCase("inf") || word.equalsIgnoringCase("nan")
    }

    private mutating func readNumber() {
        // The usual case: a short integer.
        var end = place
        var integer = 0
        while end - place < 15, ASCIIClass.isDigit(byte(end)) {
            integer = integer * 10 + Int(byte(end) & 15)
            end += 1
        }
        let after = byte(end)
        if end > place, after == UInt8(ascii: ",") || after == UInt8(ascii: "]") || after == UInt8(ascii: "}") {
            (token, value, place) = (.number, Value(integer), end)
            return
        }
        guard let (number, count) = NumberScanner.double(text.dropFirst(place)) else { return fail("invalid number") }
        heap.charge(conversionOf: number, digits: count)
        (token, value, place) = (.number, Value(number), place + count)
    }

    // MARK: strings

    private mutating func readString() throws(Failure) {
        place += 1
        let start = place
        while place < text.count {
            let byte = text[place]
            if byte == UInt8(ascii: "\"") {
                (token, value) = (.string, Value(heap.makeString(text.slice(start, place - start))))
                place += 1
                return
            }
            if byte == UInt8(ascii: "\\") { return try readEscapedString(from: start) }
            if byte == 0 { break }
            place += 1
        }
        fail("unexpected end of string")
    }

    /// Reads the rest of a string, starting at its first escape.
    private mutating func readEscapedString(from start: Int) throws(Failure) {
        var string = try TextBuilder(heap, capacity: max(240, place - start + 64))
        defer { string.free() }
        try string.append(text.slice(start, place - start))
        while true {
            let byte = byte(place)
            if byte == UInt8(ascii: "\"") { break }
            if byte == 0 { return fail("unexpected end of string") }
            if byte != UInt8(ascii: "\\") {
                try string.append(byte)
                place += 1
                continue
            }
            let letter = self.byte(place + 1)
            switch letter {
            case UInt8(ascii: "u"):
                guard let (scalar, count) = unicodeEscape() else { return fail("invalid unicode escape code") }
                try JSONReader.append(scalar, to: &string)
                place += count
                continue
            case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): try string.append(letter)
            case UInt8(ascii: "b"): try string.append(8)
            case UInt8(ascii: "t"): try string.append(9)
            case UInt8(ascii: "n"): try string.append(10)
            case UInt8(ascii: "f"): try string.append(12)
            case UInt8(ascii: "r"): try string.append(13)
            default: return fail("invalid escape code")
            }
            place += 2
        }
        place += 1
        (token, value) = (.string, Value(heap.makeString(string.view)))
    }

    /// The code unit of a "\u" escape at a position.
    private func unicodeUnit(_ position: Int) -> UInt32? {
        if byte(position) != UInt8(ascii: "\\") || byte(position + 1) != UInt8(ascii: "u") { return nil }
        var unit: UInt32 = 0
        for index in 2..<6 {
            guard let digit = ASCIIClass.digitValue(byte(position + index)), digit < 16 else { return nil }
            unit = unit << 4 | UInt32(digit)
        }
        return unit
    }

    /// Decodes one "\u" escape or a surrogate pair. Returns the code point and the number of input bytes.
    private func unicodeEscape() -> (scalar: UInt32, count: Int)? {
        guard let first = unicodeUnit(place) else { return nil }
        if first & 0xF800 != 0xD800 { return (first, 6) }
        guard first & 0x400 == 0, let second = unicodeUnit(place + 6), second & 0xFC00 == 0xDC00 else { return nil }
        return ((first & 0x3FF) << 10 + (second & 0x3FF) + 0x10000, 12)
    }

    private static func append(_ scalar: UInt32, to string: inout TextBuilder) throws(Failure) {
        if scalar < 0x80 { return try string.append(UInt8(scalar)) }
        var shift: UInt32 = scalar < 0x800 ? 6 : scalar < 0x10000 ? 12 : 18
        try string.append(UInt8(truncatingIfNeeded: scalar >> shift | (shift == 6 ? 0xC0 : shift == 12 ? 0xE0 : 0xF0)))
        while shift > 0 {
            shift -= 6
            try string.append(UInt8(0x80 | (scalar >> shift & 0x3F)))
        }
    }
}
