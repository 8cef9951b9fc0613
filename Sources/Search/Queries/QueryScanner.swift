import Base

/// Reads the symbols, words and strings of a query.
struct QueryScanner {
    private let text: [UInt8]
    private let request: SearchRequest
    var offset: Int = 0
    private var parameterBytes: Int = 0

    init(_ request: SearchRequest) {
        text = request.text
        self.request = request
    }

    var next: UInt8? { offset < text.count ? text[offset] : nil }

    /// Dialect 1 has no parameters, and a `$` is punctuation there. It must not turn the name of one into a word.
    private var isAtParameter: Bool {
        if !isAt("$") || request.dialect > 1 { return isAt("$") }
        var ahead: QueryScanner = self
        ahead.offset += 1
        return !request.parameters.isEmpty && request.parameters[ahead.word()] != nil
    }

    func isAt(_ symbol: StaticString) -> Bool { symbol.withUTF8Buffer { text[offset...].starts(with: $0) } }

    func isAt(anyOf symbols: StaticString) -> Bool { next.map { byte in symbols.withUTF8Buffer { $0.contains(byte) } } ?? false }

    var isAtWord: Bool { next.map(Words.isWordByte) == true || isAtEscape }

    private var isAtEscape: Bool { next == Words.backslash && offset + 1 < text.count }

    /// From dialect 2 on it opens a string, unless it is an apostrophe in or after a word.
    var isAtSingleQuote: Bool { request.dialect > 1 && isAt("'") && (offset == 0 || !Words.isWordByte(text[offset - 1])) }

    /// Takes a symbol that follows at once.
    mutating func takeAdjacent(_ symbol: StaticString) -> Bool {
        if !isAt(symbol) { return false }
        offset += symbol.utf8CodeUnitCount
        return true
    }

    /// Takes a symbol after any spaces.
    mutating func take(_ symbol: StaticString) -> Bool {
        skipSpaces()
        return takeAdjacent(symbol)
    }

    mutating func expect(_ symbol: StaticString) throws(SearchError) { if !take(symbol) { throw error("expected `\(symbol)`") } }

    mutating func skipSpaces() { while let byte = next, byte <= 0x20 { offset += 1 } }

    /// Between words, punctuation without a meaning counts as a space.
    mutating func skipSeparators() {
        while next != nil && !isAtWord && !isAt(anyOf: "()|-~@\"*%{}[]:;") && !isAt("=>") && !isAtParameter {
            if isAtSingleQuote { return }
            offset += 1
        }
    }

    func error(_ problem: String, at position: Int? = nil) -> SearchError {
        let start: Int = position ?? offset
        let place: String = start == text.count ? "at the end" : "near `\(Array(text[start...].prefix(20)).shown)`"
        return SearchError("Syntax error at offset \(start) \(place): \(problem)")
    }

    /// Reads bytes while `accepts`, and any byte after a backslash. The backslash stays only before a letter or digit.
    mutating func word(while accepts: (QueryScanner) -> Bool = { $0.isAtWord }) -> [UInt8] {
        var word: [UInt8] = []
        while offset < text.count && (isAtEscape || accepts(self)) {
            if isAtEscape && QueryScanner.isEscapable(text[offset + 1]) { offset += 1 }
            word.append(text[offset])
            offset += 1
        }
        return word
    }

    /// Removes the backslashes that `word` does.
    static func unescaped(_ text: [UInt8]) -> [UInt8] {
        var (result, position): ([UInt8], Int) = ([], 0)
        while position < text.count {
            if text[position] == Words.backslash && position + 1 < text.count && isEscapable(text[position + 1]) { position += 1 }
            result.append(text[position])
            position += 1
        }
        return result
    }

    private static func isEscapable(_ byte: UInt8) -> Bool { !Words.isWordByte(byte) || byte == UInt8(ascii: "_") }

    /// The end of a number such as -5 or 3.14, which is one word as in Redis; nil if none follows.
    private var numberEnd: Int? {
        func digitsEnd(from start: Int) -> Int? {
            let end: Int = text[start...].firstIndex { $0 &- 0x30 > 9 } ?? text.count
            return end > start ? end : nil
        }
        guard var end = digitsEnd(from: offset + (isAt("-") ? 1 : 0)) else { return nil }
        if end < text.count && text[end] == UInt8(ascii: ".") { end = digitsEnd(from: end + 1) ?? end }
        return end < text.count && (Words.isWordByte(text[end]) || text[end] == Words.backslash) ? nil : end
    }

    var isAtNumber: Bool { numberEnd != nil }

    mutating func number() -> [UInt8]? { numberEnd.map { Array(text[exchange(&offset, with: $0)..<$0]) } }

    /// What follows a `w'`.
    mutating func wildcard() throws(SearchError) -> [UInt8] {
        guard let value = try parameter() else { return try quoted(until: "'") }
        try expect("'")
        return value
    }

    /// Reads up to the closing quote, and keeps the backslashes.
    mutating func quoted(until quote: Unicode.Scalar) throws(SearchError) -> [UInt8] {
        let start: Int = offset
        while let byte = next, byte != UInt8(ascii: quote) { offset += isAtEscape ? 2 : 1 }
        if next == nil { throw error("the closing quote is missing", at: start - 1) }
        offset += 1
        return Array(text[start..<offset - 1])
    }

    /// The value of `$name`; nil if no parameter follows.
    mutating func parameter() throws(SearchError) -> [UInt8]? {
        guard isAtParameter else { return nil }
        if request.dialect == 1 { throw error("parameters need DIALECT 2") }
        offset += 1
        let (start, name): (Int, [UInt8]) = (offset - 1, word())
        guard let value = request.parameters[name] else {
            throw SearchError("No such parameter `\(name.shown)` at offset \(start)")
        }
        parameterBytes += value.count
        if parameterBytes > SearchLimits.parameterBytesMax {
            throw error("a query uses at most \(SearchLimits.parameterBytesMax) bytes of parameters", at: start)
        }
        return value
    }

    /// A parameter, or a number or name as it stands between brackets or after a comparison.
    mutating func operand() throws(SearchError) -> [UInt8] {
        skipSpaces()
        if let value = try parameter() { return value }
        let operand: [UInt8] = word { $0.isAtWord || $0.isAt(anyOf: "+-.") }
        if operand.isEmpty { throw error("expected a value") }
        return operand
    }
}
