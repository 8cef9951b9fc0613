import Testing

/// RESP values on one line: `+OK`, `-ERR x`, `:1`, `nil`, `[array]`, `{map}`, `~[set]`, `>[push]`, and strings without a mark.
func rendered(_ bytes: [UInt8]) -> String {
    var rest: ArraySlice<UInt8> = bytes[...]
    func next() -> String {
        guard let type = rest.first, let end = rest.firstIndex(of: 13) else {
            rest = []
            return "(missing)"
        }
        let (mark, head) = (Character(Unicode.Scalar(type)), String(decoding: rest[..<end].dropFirst(), as: UTF8.self))
        rest = rest[end...].dropFirst(2)
        if mark == "_" || "$*".contains(mark) && head == "-1" { return "nil" }
        guard "$=*%~>".contains(mark), let count = Int(head) else { return "\(mark)\(head)" }
        if "$=".contains(mark) {
            defer { rest = rest.dropFirst(count + 2) }
            return count == 0 ? "''" : String(decoding: rest.prefix(count), as: UTF8.self)
        }
        let elements: String = (0..<(mark == "%" ? 2 * count : count)).map { _ in next() }.joined(separator: " ")
        return mark == "%" ? "{\(elements)}" : mark == "*" ? "[\(elements)]" : "\(mark)[\(elements)]"
    }
    var values: [String] = []
    while !rest.isEmpty { values.append(next()) }
    return values.joined(separator: " ")
}

func infoFields(_ text: String) -> [String: String] {
    var fields: [String: String] = [:]
    for line in text.utf8.split(whereSeparator: { $0 == 13 || $0 == 10 }) {
        guard let colon = line.firstIndex(of: UInt8(ascii: ":")) else { continue }
        fields[String(decoding: line[..<colon], as: UTF8.self)] = String(decoding: line[colon...].dropFirst(), as: UTF8.self)
    }
    return fields
}

/// Expects each `name:value` of `expected`, which are separated by white space, among the fields.
func expectFields(_ fields: [String: String], _ expected: String, sourceLocation: SourceLocation = #_sourceLocation) {
    for (name, value) in infoFields(expected.split(whereSeparator: \.isWhitespace).joined(separator: "\n")) {
        #expect(fields[name] == value, "\(name)", sourceLocation: sourceLocation)
    }
}

/// Use it instead of `#expect(a == b)`, which takes ten times as long to compile. `#_sourceLocation` would triple the time.
func expectEqual<Value: Equatable>(
    _ value: Value, _ expected: Value, _ comment: Comment? = nil, fileID: String = #fileID, filePath: String = #filePath,
    line: Int = #line
) {
    if value == expected { return }
    let location = SourceLocation(fileID: fileID, filePath: filePath, line: line, column: 1)
    expectEqual(value, expected, comment, sourceLocation: location)
}

func expectEqual<Value: Equatable>(_ value: Value, _ expected: Value, _ comment: Comment? = nil, sourceLocation: SourceLocation) {
    #expect(value == expected, comment, sourceLocation: sourceLocation)
}

/// Expects these lines and no others. `…` stands for any text.
func expectLines(_ lines: [String], _ patterns: String..., sourceLocation: SourceLocation = #_sourceLocation) {
    if lines.count == patterns.count && zip(lines, patterns).allSatisfy({ $0.fits($1) }) { return }
    Issue.record("the lines are \(lines), not \(patterns)", sourceLocation: sourceLocation)
}

extension String {
    /// Whether the text equals `pattern`, in which `…` stands for any text.
    func fits(_ pattern: String) -> Bool {
        if self == pattern { return true }
        let parts: [[UInt8]] = pattern.split(separator: "…", omittingEmptySubsequences: false).map { Array($0.utf8) }
        var rest: ArraySlice<UInt8> = Array(utf8)[...]
        guard parts.count > 1, let first = parts.first, let last = parts.last else { return false }
        guard rest.starts(with: first) else { return false }
        rest = rest.dropFirst(first.count)
        for part in parts.dropFirst().dropLast() {
            guard let found = rest.firstRange(of: part) else { return false }
            rest = rest[found.upperBound...]
        }
        return rest.suffix(last.count).elementsEqual(last)
    }
}
