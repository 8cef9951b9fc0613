import Base

/// Reads a path. docs/internals/json.md has the syntax.
struct PathParser {
    private var scanner: Scanner
    private let context: JSONContext
    /// The number of open filters and parentheses.
    private var depth: Int = 0
    /// The size of all regular expressions so far. They stay in memory together, and a short one may compile to many instructions.
    private var instructions: Int = 0

    init(_ text: ByteView, _ context: JSONContext) {
        scanner = Scanner(text, .path)
        self.context = context
    }

    mutating func path(isLegacy: Bool) throws(JSONError) -> Query {
        if !UTF8Validator.isValid(scanner.text) { throw scanner.error("invalid UTF-8") }
        try context.charge(4 * scanner.text.count)
        var segments: [Segment] = []
        if !isLegacy || scanner.text.equals(ByteView(".")) {
            scanner.offset = 1
        } else if !scanner.isAt(".") {
            segments.append(try segment(isRecursive: false))
        }
        try appendSegments(to: &segments)
        if !scanner.isAtEnd { throw scanner.error("expected '.' or '['") }
        return Query(isAbsolute: true, segments: segments)
    }

    // MARK: Segments

    private mutating func appendSegments(to segments: inout [Segment]) throws(JSONError) {
        while true {
            scanner.skipSpace()
            if !scanner.isAt("[") && !scanner.take(".") { return }
            segments.append(try segment(isRecursive: scanner.take(".")))
        }
    }

    /// Reads what may follow a dot.
    private mutating func segment(isRecursive: Bool) throws(JSONError) -> Segment {
        if scanner.take("*") { return Segment(isRecursive: isRecursive, selectors: [.wildcard]) }
        if !scanner.take("[") { return Segment(isRecursive: isRecursive, selectors: [.name(try unquotedName())]) }
        var selectors: [Selector] = []
        repeat {
            scanner.skipSpace()
            selectors.append(try selector())
            scanner.skipSpace()
        } while scanner.take(",")
        try scanner.expect("]")
        return Segment(isRecursive: isRecursive, selectors: selectors)
    }

    private mutating func unquotedName() throws(JSONError) -> [UInt8] {
        let start: Int = scanner.offset
        while scanner.next > 0x20 && ByteView(".[]()*,?'\"<>=!&|").firstIndex(of: scanner.next) == nil { scanner.offset += 1 }
        if scanner.offset == start { throw scanner.error("expected a name") }
        return scanner.text.slice(start, scanner.offset - start).array
    }

    private mutating func selector() throws(JSONError) -> Selector {
        if scanner.take("*") { return .wildcard }
        if scanner.take("?") { return .filter(try alternatives()) }
        if isAtQuote {
            let name: ByteBuffer = try quoted(isPattern: false)
            return .name(name.view.array)
        }
        let start: Int? = try integer()
        if !scanner.take(":") {
            guard let start else { throw scanner.error("expected an index, a quoted name, '*' or a filter") }
            return .index(start)
        }
        let end: Int? = try integer()
        let step: Int = (scanner.take(":") ? try integer() : nil) ?? 1
        if step <= 0 { throw scanner.error("the step of a slice must be positive") }
        return .slice(start: start ?? 0, end: end ?? .max, step: step)
    }

    /// Reads an optional integer with the space around it.
    private mutating func integer() throws(JSONError) -> Int? {
        scanner.skipSpace()
        let isNegative: Bool = scanner.take("-")
        let magnitude: Int? = scanner.digits()
        if isNegative && magnitude == nil { throw scanner.error("expected a digit") }
        scanner.skipSpace()
        return magnitude.map { isNegative ? -$0 : $0 }
    }

    private var isAtQuote: Bool { scanner.isAt("'") || scanner.isAt("\"") }

    /// Reads a string in single or double quotes. A backslash stays if it begins no escape. In a pattern, only quotes and
    /// backslashes have escapes, so that the others reach the regular expression.
    private mutating func quoted(isPattern: Bool) throws(JSONError) -> ByteBuffer {
        let quote: Unicode.Scalar = Unicode.Scalar(scanner.next)
        let bytes: ByteBuffer = ByteBuffer(capacity: 32)
        scanner.offset += 1
        while !scanner.take(quote) {
            if scanner.isAtEnd { throw scanner.error("unterminated string") }
            if scanner.take("\\") && !isAtQuote && !scanner.isAt("\\") {
                let isEscape: Bool = isPattern ? false : try scanner.escape(into: bytes)
                if !isEscape { bytes.append("\\") }
                continue
            }
            bytes.append(byte: scanner.next)
            scanner.offset += 1
        }
        return bytes
    }

    // MARK: Filters

    private mutating func alternatives() throws(JSONError) -> Filter {
        depth += 1
        defer { depth -= 1 }
        if depth > JSONLimits.pathDepthMax { throw .exceeded(.pathDepth, JSONLimits.pathDepthMax) }
        var alternatives: [Filter] = []
        repeat {
            var conditions: [Filter] = []
            repeat {
                conditions.append(try condition())
                scanner.skipSpace()
            } while scanner.take(word: "&&")
            alternatives.append(conditions.count == 1 ? conditions[0] : .all(conditions))
        } while scanner.take(word: "||")
        return alternatives.count == 1 ? alternatives[0] : .any(alternatives)
    }

    private mutating func condition() throws(JSONError) -> Filter {
        scanner.skipSpace()
        if scanner.take("(") {
            let inner: Filter = try alternatives()
            try scanner.expect(")")
            return inner
        }
        let left: Filter.Operand = try operand()
        scanner.skipSpace()
        if scanner.take(word: "=~") {
            scanner.skipSpace()
            if !isAtQuote { return .matches(left, try operand()) }
            let pattern: ByteBuffer = try quoted(isPattern: true)
            let expression: RegularExpression? = try RegularExpression(pattern.view, context)
            instructions += expression?.instructionCount ?? 0
            if instructions > JSONLimits.patternInstructionsMax {
                throw .exceeded(.patternInstructions, JSONLimits.patternInstructionsMax)
            }
            return .matchesLiteral(left, expression)
        }
        if let comparison = comparison() { return .comparison(left, comparison, try operand()) }
        guard case .query(let query) = left else { throw scanner.error("expected a comparison") }
        return .exists(query)
    }

    private mutating func comparison() -> Filter.Comparison? {
        if scanner.take(word: "==") { return .equal }
        if scanner.take(word: "!=") { return .notEqual }
        if scanner.take("<") { return scanner.take("=") ? .lessOrEqual : .less }
        if scanner.take(">") { return scanner.take("=") ? .greaterOrEqual : .greater }
        return nil
    }

    private mutating func operand() throws(JSONError) -> Filter.Operand {
        scanner.skipSpace()
        let isAbsolute: Bool = scanner.take("$")
        if isAbsolute || scanner.take("@") {
            var segments: [Segment] = []
            try appendSegments(to: &segments)
            return .query(Query(isAbsolute: isAbsolute, segments: segments))
        }
        if !isAtQuote { return .literal(try TextParser.document(from: &scanner, context)) }
        let text: ByteBuffer = try quoted(isPattern: false)
        return .literal(try DocumentBuilder.build(context) { builder throws(JSONError) in try builder.add(string: text.view) })
    }
}
