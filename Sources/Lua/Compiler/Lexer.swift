import Base

/// Splits Lua source code into tokens.
struct Lexer {
    let source: ByteView
    let heap: Heap
    /// The source's name in error messages.
    let chunk: [UInt8]
    private var place = 0
    /// `line` is the line of the next character; `lastLine` is the line of the previous token.
    private(set) var line = 1
    private(set) var lastLine = 1
    private(set) var token = Token.endOfSource
    /// The value of the current token, if it is a number.
    private(set) var number: Double = 0
    /// The text of the current token, if it is a name or a string.
    private(set) var string: ByteString
    /// Where the current token begins and ends, for messages.
    private var start = 0
    private var end = 0
    private var ahead: Saved?
    private var pool = StringPool()

    private struct Saved {
        var token: Token
        var number: Double
        var string: ByteString
        var start: Int
        var end: Int
    }

    /// The maximum nesting depth of blocks and expressions.
    static let levelsMax = 200
    var levels = 0
    /// How many numeric literals have counted against `Limits.longNumbersMax` so far.
    private var longNumbers = 0

    init(_ source: ByteView, chunk: [UInt8], heap: Heap) {
        self.source = source
        self.chunk = chunk
        self.heap = heap
        string = heap.state.pointee.emptyString
    }

    // MARK: errors

    func failure(_ text: String, line: Int) -> SyntaxError {
        SyntaxError(message: chunk + Array(":\(line): \(text)".utf8))
    }

    func failure(_ text: String) -> SyntaxError { failure(text, line: line) }

    /// A syntax error whose message quotes the current token.
    func failureNear(_ text: String) -> SyntaxError {
        switch token {
        case .name, .string, .number: return failure(text, near: source.slice(start, end - start).array)
        case .other:
            let byte = source[start]
            return failure(text, near: byte < 32 || byte == 127 ? Array("char(\(byte))".utf8) : [byte])
        default: return failure(text, near: Array(token.text.utf8))
        }
    }

    private func failure(_ text: String, near: [UInt8]) -> SyntaxError {
        // The quoted text ends at a zero byte, like a C string.
        SyntaxError(message: failure(text).message + Array(" near '".utf8) + near.prefix { $0 != 0 } + [0x27])
    }

    private func failure(_ text: String, from: Int) -> SyntaxError {
        failure(text, near: source.slice(from, place - from).array)
    }

    // MARK: tokens

    mutating func advance() throws(SyntaxError) {
        lastLine = line
        if let saved = ahead {
            (token, number, string, start, end) = (saved.token, saved.number, saved.string, saved.start, saved.end)
            ahead = nil
        } else {
            token = try read()
            end = place
        }
    }

    /// Returns the token after the current one without consuming it.
    mutating func peek() throws(SyntaxError) -> Token {
        if let ahead { return ahead.token }
        let current = Saved(token: token, number: number, string: string, start: start, end: end)
        let next = try read()
        ahead = Saved(token: next, number: number, string: string, start: start, end: place)
        (token, number, string, start, end) = (current.token, current.number, current.string, current.start, current.end)
        return next
    }

    @inline(__always)
    private func byte(_ offset: Int = 0) -> UInt8? { place + offset < source.count ? source[place + offset] : nil }

    private mutating func skipLineEnd() {
        let first = source[place]
        place += 1
        if let second = byte(), second != first, second == 10 || second == 13 { place += 1 }
        line += 1
    }

    private mutating func skipToLineEnd() { while let next = byte(), next != 10 && next != 13 { place += 1 } }

    private mutating func read() throws(SyntaxError) -> Token {
        while let first = byte() {
            start = place
            switch first {
            case 10, 13: skipLineEnd()
            case 9, 11, 12, 32: place += 1
            case UInt8(ascii: "-"):
                place += 1
                if byte() != UInt8(ascii: "-") { return .minus }
                place += 1
                if byte() == UInt8(ascii: "["), let level = longBracketLevel() {
                    _ = try readLong(level, isComment: true)
                } else {
                    skipToLineEnd()
                }
            case UInt8(ascii: "["):
                if let level = longBracketLevel() {
                    let range = try readLong(level, isComment: false)
                    string = intern(range)
                    return .string
                }
                if byte(1) == UInt8(ascii: "=") {
                    place += 1
                    while byte() == UInt8(ascii: "=") { place += 1 }
                    throw failure("invalid long string delimiter", from: start)
                }
                place += 1
                return .openBracket
            case UInt8(ascii: "\""), UInt8(ascii: "'"):
                try readString(first)
                return .string
            case UInt8(ascii: "."):
                if byte(1) == UInt8(ascii: ".") {
                    place += byte(2) == UInt8(ascii: ".") ? 3 : 2
                    return place - start == 3 ? .dots : .concat
                }
                if let next = byte(1), ASCIIClass.isDigit(next) { return try readNumber() }
                place += 1
                return .dot
            default:
                if ASCIIClass.isDigit(first) { return try readNumber() }
                if ASCIIClass.isLetter(first) || first == UInt8(ascii: "_") { return readName() }
                return readSign(first)
            }
        }
        start = place
        return .endOfSource
    }

    private mutating func readSign(_ first: UInt8) -> Token {
        place += 1
        if byte() == UInt8(ascii: "=") {
            let pair: Token? =
                switch first {
                case UInt8(ascii: "="): .equal
                case UInt8(ascii: "<"): .lessEqual
                case UInt8(ascii: ">"): .greaterEqual
                case UInt8(ascii: "~"): .notEqual
                default: nil
                }
            if let pair {
                place += 1
                return pair
            }
        }
        switch first {
        case UInt8(ascii: "+"): return .plus
        case UInt8(ascii: "*"): return .times
        case UInt8(ascii: "/"): return .divide
        case UInt8(ascii: "%"): return .modulo
        case UInt8(ascii: "^"): return .power
        case UInt8(ascii: "#"): return .length
        case UInt8(ascii: "<"): return .less
        case UInt8(ascii: ">"): return .greater
        case UInt8(ascii: "="): return .assign
        case UInt8(ascii: "("): return .openParenthesis
        case UInt8(ascii: ")"): return .closeParenthesis
        case UInt8(ascii: "{"): return .openBrace
        case UInt8(ascii: "}"): return .closeBrace
        case UInt8(ascii: "]"): return .closeBracket
        case UInt8(ascii: ";"): return .semicolon
        case UInt8(ascii: ":"): return .colon
        case UInt8(ascii: ","): return .comma
        default: return .other
        }
    }

    private mutating func readName() -> Token {
        var packed: UInt64 = 0
        while let next = byte(), ASCIIClass.isAlphanumeric(next) || next == UInt8(ascii: "_") {
            if place - start < 8 { packed |= UInt64(next) << UInt64((place - start) * 8) }
            place += 1
        }
        let name = source.slice(start, place - start)
        if name.count <= 8, let word = Token.word(packed) { return word }
        string = intern(name)
        return .name
    }

    private mutating func readNumber() throws(SyntaxError) -> Token {
        while let next = byte(), ASCIIClass.isDigit(next) || next == UInt8(ascii: ".") { place += 1 }
        if let next = byte(), lowercased(next) == UInt8(ascii: "e") {
            place += 1
            if let sign = byte(), sign == UInt8(ascii: "+") || sign == UInt8(ascii: "-") { place += 1 }
        }
        while let next = byte(), ASCIIClass.isAlphanumeric(next) || next == UInt8(ascii: "_") { place += 1 }
        guard let value = NumberText.parse(source.slice(start, place - start)) else {
            throw failure("malformed number", from: start)
        }
        if NumberScanner.isLong(source.slice(start, place - start)) {
            longNumbers += 1
            let maximum = heap.state.pointee.limits.longNumbersMax
            if longNumbers > maximum {
                throw failure("more than \(maximum) very long, large or small numbers, which is the limit")
            }
        }
        number = value
        return .number
    }

    /// Interns a string. Equal strings in this source share one object, which is the library's own if it has that name.
    mutating func intern(_ bytes: ByteView) -> ByteString {
        let hash = heap.hash(of: bytes)
        if let known = heap.state.pointee.names.find(bytes, hash: hash) ?? pool.find(bytes, hash: hash) { return known }
        let string = heap.makeString(bytes)
        string.storedHash = hash
        pool.add(string)
        return string
    }

    // MARK: strings

    /// The number of "=" in "[==[", if a long bracket starts here.
    private func longBracketLevel() -> Int? {
        var level = 0
        while byte(1 + level) == UInt8(ascii: "=") { level += 1 }
        return byte(1 + level) == UInt8(ascii: "[") ? level : nil
    }

    private mutating func readLong(_ level: Int, isComment: Bool) throws(SyntaxError) -> ByteView {
        place += level + 2
        if let next = byte(), next == 10 || next == 13 { skipLineEnd() }
        let first = place
        var converted: [UInt8]?
        while let next = byte() {
            if next == UInt8(ascii: "]") {
                var count = 0
                while byte(1 + count) == UInt8(ascii: "=") { count += 1 }
                if count == level && byte(1 + count) == UInt8(ascii: "]") {
                    let text = source.slice(first, place - first)
                    place += level + 2
                    if let converted, !isComment { return intern(converted).view }
                    return text
                }
            } else if next == UInt8(ascii: "[") && level == 0 && byte(1) == UInt8(ascii: "[") {
                place += 2
                token = .other
                throw failure("nesting of [[...]] is deprecated", near: [next])
            } else if next == 10 || next == 13 {
                // Every kind of line end becomes "\n".
                let isPlain = next == 10 && byte(1) != 13
                if !isPlain && converted == nil { converted = source.slice(first, place - first).array }
                skipLineEnd()
                converted?.append(10)
                continue
            }
            converted?.append(next)
            place += 1
        }
        throw failure(isComment ? "unfinished long comment" : "unfinished long string", near: Array("<eof>".utf8))
    }

    private mutating func intern(_ bytes: [UInt8]) -> ByteString { bytes.withView { intern($0) } }

    private mutating func readString(_ quote: UInt8) throws(SyntaxError) {
        place += 1
        let first = place
        // Fast path: most strings have no escapes.
        while let next = byte(), next != quote, next != UInt8(ascii: "\\"), next != 10, next != 13 { place += 1 }
        if byte() == quote {
            string = intern(source.slice(first, place - first))
            place += 1
            return
        }
        var bytes = source.slice(first, place - first).array
        while true {
            guard let next = byte() else { throw failure("unfinished string", near: Array("<eof>".utf8)) }
            if next == quote { break }
            if next == 10 || next == 13 { throw failure("unfinished string", near: [quote] + bytes) }
            if next != UInt8(ascii: "\\") {
                bytes.append(next)
                place += 1
                continue
            }
            place += 1
            try readEscape(quote, &bytes)
        }
        place += 1
        string = intern(bytes)
    }

    private mutating func readEscape(_ quote: UInt8, _ bytes: inout [UInt8]) throws(SyntaxError) {
        // At the end of the source, the caller's next iteration reports the error.
        guard let letter = byte() else { return }
        switch letter {
        case UInt8(ascii: "a"): bytes.append(7)
        case UInt8(ascii: "b"): bytes.append(8)
        case UInt8(ascii: "f"): bytes.append(12)
        case UInt8(ascii: "n"): bytes.append(10)
        case UInt8(ascii: "r"): bytes.append(13)
        case UInt8(ascii: "t"): bytes.append(9)
        case UInt8(ascii: "v"): bytes.append(11)
        case 10, 13:
            bytes.append(10)
            skipLineEnd()
            return
        default:
            if !ASCIIClass.isDigit(letter) {
                bytes.append(letter)
                break
            }
            var value = 0
            var count = 0
            while count < 3, let digit = byte(), ASCIIClass.isDigit(digit) {
                value = value * 10 + Int(digit - 0x30)
                place += 1
                count += 1
            }
            if value > 255 { throw failure("escape sequence too large", near: [quote] + bytes) }
            bytes.append(UInt8(value))
            return
        }
        place += 1
    }
}
