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
    var hasParameters: Bool { request.dialect > 1 }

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
        while next != nil && !isAtWord && !isAt(anyOf: "()|-~@\"*%{}[]:;") && !isAt("=>") && !(hasParameters && isAt("$")) {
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
            if isAtEscape && (!Words.isWordByte(text[offset + 1]) || text[offset + 1] == UInt8(ascii: "_")) { offset += 1 }
            word.append(text[offset])
            offset += 1
        }
        return word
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
        guard hasParameters, takeAdjacent("$") else { return nil }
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
