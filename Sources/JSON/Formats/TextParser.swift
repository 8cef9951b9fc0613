import Base

/// Reads JSON as RFC 8259 defines it.
struct TextParser {
    var scanner: Scanner
    private let builder: DocumentBuilder
    /// For strings with escapes.
    private var unescaped: ByteBuffer?

    /// Reads one value, and leaves `scanner` after it.
    static func document(from scanner: inout Scanner, _ context: JSONContext) throws(JSONError) -> JSONDocument {
        try DocumentBuilder.build(context) { builder throws(JSONError) in
            var parser: TextParser = TextParser(scanner: scanner, builder: builder)
            try parser.value()
            scanner = parser.scanner
        }
    }

    private mutating func value() throws(JSONError) {
        scanner.skipSpace()
        switch Unicode.Scalar(scanner.next) {
        case "\"": try string()
        case "[": try container(.array, closedBy: "]")
        case "{": try container(.object, closedBy: "}")
        case "n" where scanner.take(word: "null"): try builder.add(tag: Tag.null)
        case "t" where scanner.take(word: "true"): try builder.add(tag: Tag.trueValue)
        case "f" where scanner.take(word: "false"): try builder.add(tag: Tag.falseValue)
        default: try builder.add(scanner.number())
        }
    }

    private mutating func container(_ layout: Layout, closedBy closing: Unicode.Scalar) throws(JSONError) {
        try builder.begin(layout)
        scanner.offset += 1
        scanner.skipSpace()
        if scanner.take(closing) { return try builder.end() }
        repeat {
            if layout == .object {
                scanner.skipSpace()
                if !scanner.isAt("\"") { throw scanner.error("expected a name in double quotes") }
                try string()
                scanner.skipSpace()
                try scanner.expect(":")
            }
            try value()
            scanner.skipSpace()
        } while scanner.take(",")
        if !scanner.take(closing) { throw scanner.error("expected ',' or '\(closing)'") }
        try builder.end()
    }

    private mutating func string() throws(JSONError) {
        scanner.offset += 1
        let first: ByteView = try plainBytes()
        if scanner.take("\"") { return try builder.add(string: first) }
        let escaped: ByteBuffer = unescaped ?? ByteBuffer()
        unescaped = escaped
        try builder.begin(.string)
        try builder.append(toString: first)
        while !scanner.take("\"") {
            if !scanner.take("\\") {
                throw scanner.error(scanner.isAtEnd ? "unterminated string" : "control character in a string")
            }
            escaped.removeAll()
            if try !scanner.escape(into: escaped) { throw scanner.error("invalid escape") }
            try builder.append(toString: escaped.view)
            try builder.append(toString: plainBytes())
        }
        try builder.end()
    }

    /// Reads up to the next quote, backslash or control character.
    private mutating func plainBytes() throws(JSONError) -> ByteView {
        let rest: ByteView = scanner.text.dropFirst(scanner.offset)
        let bytes: ByteView = rest.slice(0, plainPrefixCount(of: rest))
        if !UTF8Validator.isValid(bytes) { throw scanner.error("invalid UTF-8 in a string") }
        scanner.offset += bytes.count
        return bytes
    }
}

/// The number of leading bytes that stand for themselves in a JSON string.
@inline(__always)
func plainPrefixCount(of bytes: ByteView) -> Int {
    var count: Int = 0
    while count < bytes.count, case let byte = bytes[count], byte >= 0x20, byte != 0x22, byte != 0x5C { count += 1 }
    return count
}

extension JSONDocument {
    /// Parses JSON text. Its size bounds the work, so only repeated names count as steps.
    package init(text: ByteView, _ context: JSONContext) throws(JSONError) {
        var scanner: Scanner = Scanner(text, .text)
        let document: JSONDocument = try TextParser.document(from: &scanner, context)
        scanner.skipSpace()
        if !scanner.isAtEnd { throw scanner.error("unexpected text after the value") }
        self = document
    }
}
