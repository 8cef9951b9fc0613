extension Document {
    /// The options INDENT, NEWLINE and SPACE of JSON.GET.
    struct Style {
        var indent: String = ""
        var newline: String = ""
        var space: String = ""
    }

    /// Without white space.
    package var text: String { text(Style()) }

    func text(_ style: Style) -> String {
        var output: [UInt8] = []
        write(style, depth: 0, to: &output)
        return String(decoding: output, as: UTF8.self)
    }

    private func write(_ style: Style, depth: Int, to output: inout [UInt8]) {
        func beginLine(_ depth: Int) {
            output += style.newline.utf8
            for _ in 0..<depth { output += style.indent.utf8 }
        }
        switch self {
        case .null: output += "null".utf8
        case .boolean(let value): output += (value ? "true" : "false").utf8
        case .integer(let value): output += (Int(exactly: value)?.description ?? value.description).utf8
        case .float(let value): output += Document.text(of: value).utf8
        case .string(let value): Document.write(value, to: &output)
        case .array, .object:
            let (values, members): ([Document], [Member]) = (children, members)
            output += (type == "array" ? "[" : "{").utf8
            for (position, value) in values.enumerated() {
                if position > 0 { output += ",".utf8 }
                beginLine(depth + 1)
                if !members.isEmpty {
                    Document.write(members[position].name, to: &output)
                    output += (":" + style.space).utf8
                }
                value.write(style, depth: depth + 1, to: &output)
            }
            if !values.isEmpty { beginLine(depth) }
            output += (type == "array" ? "]" : "}").utf8
        }
    }

    /// The bytes with a short escape, and their letters.
    fileprivate static let escapes: [(byte: UInt8, letter: UInt8)] = Array(zip("\"\\\u{8}\t\n\u{C}\r".utf8, "\"\\btnfr".utf8))

    private static func write(_ string: String, to output: inout [UInt8]) {
        output.append(0x22)
        for byte in string.utf8 {
            if byte >= 0x20 && byte != 0x22 && byte != 0x5C {
                output.append(byte)
            } else if let escape = escapes.first(where: { $0.byte == byte }) {
                output += [0x5C, escape.letter]
            } else {
                output += ((byte < 0x10 ? "\\u000" : "\\u00") + String(byte, radix: 16)).utf8
            }
        }
        output.append(0x22)
    }

    /// The fewest digits, always with a point or an exponent: 15.0, 0.00001, 1e-6, 1.5e16.
    private static func text(of value: Double) -> String {
        let parts: [Substring] = value.description.split(separator: "e")
        guard parts.count == 2, let exponent = Int(parts[1]) else { return value.description }
        let (sign, digits): (String, Substring) = (value < 0 ? "-" : "", parts[0].filter(\.isNumber))
        if exponent == -5 { return "\(sign)0.0000\(digits)" }
        if exponent == 15 { return sign + (digits + String(repeating: "0", count: 16)).prefix(16) + ".0" }
        return "\(parts[0])e\(exponent)"
    }

    /// Parses valid JSON text.
    package init(text: String) {
        var reader: Reader = Reader(text)
        self = reader.value()
    }

    /// Reads the parts of valid documents and paths.
    struct Reader {
        private var rest: ArraySlice<UInt8>

        init(_ text: String) { rest = Array(text.utf8)[...] }

        /// Skips spaces first.
        mutating func isAt(_ word: String) -> Bool {
            while rest.first == 0x20 { rest.removeFirst() }
            return rest.starts(with: word.utf8)
        }

        mutating func take(_ word: String) -> Bool {
            if !isAt(word) { return false }
            rest.removeFirst(word.utf8.count)
            return true
        }

        /// Reads up to a byte of `ends`.
        mutating func word(until ends: String) -> String {
            let bytes: ArraySlice<UInt8> = rest.drop { $0 == 0x20 }.prefix { !ends.utf8.contains($0) }
            rest = rest[bytes.endIndex...]
            return String(decoding: bytes, as: UTF8.self)
        }

        /// A string in single or double quotes; nil if none follows.
        mutating func string() -> String? {
            guard isAt("\"") || isAt("'"), let quote = rest.popFirst() else { return nil }
            var bytes: [UInt8] = []
            while let byte = rest.popFirst(), byte != quote {
                guard byte == 0x5C, let letter = rest.popFirst() else {
                    bytes.append(byte)
                    continue
                }
                if letter == UInt8(ascii: "u") {
                    var units: [UInt16] = [codeUnit()]
                    if UTF16.isLeadSurrogate(units[0]) && take("\\u") { units.append(codeUnit()) }
                    bytes += String(decoding: units, as: UTF16.self).utf8
                } else {
                    bytes.append(Document.escapes.first { $0.letter == letter }?.byte ?? letter)
                }
            }
            return String(decoding: bytes, as: UTF8.self)
        }

        private mutating func codeUnit() -> UInt16 {
            defer { rest.removeFirst(4) }
            return UInt16(String(decoding: rest.prefix(4), as: UTF8.self), radix: 16) ?? 0
        }

        mutating func value() -> Document {
            if let string = string() { return .string(string) }
            if take("[") {
                var elements: [Document] = []
                while !take("]") && (elements.isEmpty || take(",")) { elements.append(value()) }
                return .array(elements)
            }
            if take("{") {
                var (members, positions): ([Member], [String: Int]) = ([], [:])
                while !take("}") && (members.isEmpty || take(",")), let name = string(), take(":") {
                    // A repeated name keeps its first position and its last value.
                    if let position = positions[name] {
                        members[position].value = value()
                    } else {
                        positions[name] = members.count
                        members.append(Member(name, value()))
                    }
                }
                return .object(members)
            }
            let word: String = word(until: " ,]})&|<>=!")
            if word == "true" || word == "false" { return .boolean(word == "true") }
            if word != "-0", let integer = Int128(word), (Int128(Int64.min)...Int128(UInt64.max)).contains(integer) {
                return .integer(integer)
            }
            return Double(word).map(Document.float) ?? .null
        }
    }
}
