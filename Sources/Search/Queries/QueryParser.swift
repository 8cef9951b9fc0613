import Base
import RESP

/// Parses the text of a query by recursive descent. A function returns nil if its part has only stop words.
///
/// The dialects differ in how far an operator reaches:
///
///                 dialect 1         dialects 2 and 3
///     a b | c     a (b | c)         (a b) | c
///     -a b        -(a b)            (-a) b
///     @f:a b      @f:(a b)          (@f:a) b
struct QueryParser {
    typealias Node = Query.Node

    let definition: IndexDefinition
    let request: SearchRequest
    var scanner: QueryScanner
    var query: Query = Query()
    /// The text fields in which words are looked for.
    private var scope: [Int]
    private var isInField: Bool = false
    /// Where the last name of a field began.
    private var fieldOffset: Int = 0
    private var depth: Int = 0
    private var partCount: Int = 0

    static func parse(_ request: SearchRequest, _ definition: IndexDefinition) throws(SearchError) -> Query {
        var parser: QueryParser = QueryParser(request, definition)
        var filters: [Node] = [try parser.whole()]
        for range in request.ranges {
            filters.append(
                try parser.field(range.field, .numeric).map { .numbers(field: $0, from: range.low, to: range.high) } ?? .nothing)
        }
        for circle in request.circles { filters.append(try .circle(field: parser.field(circle.field, .geo), circle.words)) }
        parser.query.filter = filters.count == 1 ? filters[0] : .every(filters)
        return parser.query
    }

    private init(_ request: SearchRequest, _ definition: IndexDefinition) {
        self.definition = definition
        self.request = request
        scanner = QueryScanner(request)
        scope = []
        scope = textFields(definition.fields.map(\.name))
    }

    /// Nil if the condition matches nothing. As in Redis, that is so for a field with NOINDEX, and in dialect 1 also for one that
    /// the schema lacks.
    func field(_ name: [UInt8], _ kind: Field.Kind) throws(SearchError) -> Int? {
        let position: Int? = definition.position(of: name)
        if let position, definition.fields[position].kind == kind {
            return definition.fields[position].isIndexed ? position : nil
        }
        if request.dialect == 1 { return nil }
        let problem: String = position == nil ? "Unknown field" : "Expected a \(kind.rawValue) field"
        throw SearchError("\(problem) at offset \(fieldOffset) near \(name.shown)")
    }

    private func textFields(_ names: [[UInt8]]) -> [Int] {
        let names: Set<[UInt8]> = Set(names)
        return definition.fields.indices.filter { position in
            let field: Field = definition.fields[position]
            return field.kind == .text && field.isIndexed && names.contains(field.name)
                && request.textFields?.contains(field.name) != false
        }
    }

    mutating func count(parts: Int) throws(SearchError) {
        partCount += parts
        if partCount > SearchLimits.queryPartsMax {
            throw scanner.error("a query has at most \(SearchLimits.queryPartsMax) parts")
        }
    }

    private mutating func whole() throws(SearchError) -> Node {
        scanner.skipSeparators()
        if scanner.next == nil { return .nothing }
        let filter: Node? = try expression()
        if scanner.take("=>") { try nearest() }
        scanner.skipSpaces()
        if scanner.next != nil { throw scanner.error("expected the end of the query") }
        return filter ?? .nothing
    }

    // MARK: operators

    private mutating func expression() throws(SearchError) -> Node? { request.dialect == 1 ? try sequence() : try alternatives() }

    private mutating func alternatives() throws(SearchError) -> Node? {
        var nodes: [Node] = []
        repeat {
            if let node = request.dialect == 1 ? try unary() : try sequence() { nodes.append(node) }
            scanner.skipSeparators()
        } while scanner.take("|")
        return nodes.count > 1 ? .any(nodes) : nodes.first
    }

    /// - Parameter endsAtField: it is the text after a field's name, which reaches up to the next name.
    private mutating func sequence(endsAtField: Bool = false) throws(SearchError) -> Node? {
        var nodes: [Node] = []
        repeat {
            if let node = request.dialect == 1 ? try alternatives() : try unary() { nodes.append(node) }
            scanner.skipSeparators()
        } while scanner.next != nil && !scanner.isAt(anyOf: ")|=") && !(endsAtField && scanner.isAt("@"))
        return nodes.count > 1 ? .every(nodes) : nodes.first
    }

    private mutating func unary() throws(SearchError) -> Node? {
        depth += 1
        defer { depth -= 1 }
        try count(parts: 1)
        if depth > SearchLimits.queryDepthMax { throw scanner.error("a query has at most \(SearchLimits.queryDepthMax) levels") }
        scanner.skipSeparators()
        if !scanner.isAtNumber && scanner.take("-") { return try (request.dialect == 1 ? sequence() : unary()).map { .not($0) } }
        let (terms, probes): (Int, Int) = (query.terms.count, query.probes.count)
        if scanner.take("~") {
            guard let node = request.dialect == 1 ? try sequence() : try unary() else { return nil }
            if query.terms.count == terms && query.probes.count == probes {
                throw .unsupported("`~` without a word, since only words score")
            }
            return .optional(node)
        }
        let node: Node? = try atom()
        return try attributes(of: node, hasWords: query.terms.count > terms)
    }

    private mutating func atom() throws(SearchError) -> Node? {
        if scanner.take("(") {
            let node: Node? = try expression()
            try scanner.expect(")")
            return node
        }
        if scanner.take("@") { return try condition() }
        if scanner.isAt("%") { throw .unsupported("fuzzy terms (offset \(scanner.offset))") }
        if scanner.take("\"") { return try phrase(scanner.quoted(until: "\"")) }
        if scanner.isAtSingleQuote && scanner.take("'") { return try phrase(scanner.quoted(until: "'")) }
        if request.dialect > 1 && scanner.take("ismissing(") { return try missing() }
        if request.dialect > 1 && scanner.take("w'") { return .term(try term(.wildcard, scanner.wildcard())) }
        return try word()
    }

    /// What follows an `@`.
    private mutating func condition() throws(SearchError) -> Node? {
        var names: [[UInt8]] = []
        repeat {
            if names.count == SearchLimits.fieldsMax {
                throw scanner.error("a list has at most \(SearchLimits.fieldsMax) fields")
            }
            names.append(try fieldName())
        } while scanner.take("|")
        if names.count == 1, request.dialect > 1, let node = try comparison(names[0]) { return node }
        if !scanner.take(":") {
            throw scanner.error(
                request.dialect == 1 ? "expected `:`; comparisons and `ismissing` need DIALECT 2" : "expected `:`")
        }
        if names.count == 1 && scanner.take("{") { return try tags(field(names[0], .tag)) }
        if names.count == 1 && scanner.take("[") { return try range(names[0]) }
        try count(parts: definition.fields.count / 16)
        for name in names { _ = try field(name, .text) }
        let outer: ([Int], Bool) = (exchange(&scope, with: textFields(names)), exchange(&isInField, with: true))
        defer { (scope, isInField) = outer }
        return request.dialect == 1 ? try sequence(endsAtField: true) : try unary()
    }

    mutating func fieldName() throws(SearchError) -> [UInt8] {
        scanner.skipSpaces()
        fieldOffset = max(0, scanner.offset - 1)
        let name: [UInt8] = scanner.word()
        if name.isEmpty { throw scanner.error("expected the name of a field") }
        return name
    }

    private mutating func missing() throws(SearchError) -> Node {
        try scanner.expect("@")
        let name: [UInt8] = try fieldName()
        try scanner.expect(")")
        guard let position = definition.position(of: name), definition.fields[position].indexesMissing else {
            throw SearchError("'ismissing' requires field '\(name.shown)' to be defined with 'INDEXMISSING'")
        }
        return .missing(field: position)
    }

    // MARK: text

    private func isStopWord(_ word: [UInt8]) -> Bool { !request.keepsStopWords && word.withView(definition.stopWords.contains) }

    private mutating func word() throws(SearchError) -> Node? {
        let hasStart: Bool = !scanner.take("*")
        let parameter: [UInt8]? = try scanner.parameter().map(QueryScanner.unescaped)
        let text: [UInt8] = parameter ?? scanner.number() ?? scanner.word()
        if hasStart && parameter == [] { return try phrase([]) }
        if text.isEmpty {
            if hasStart { throw scanner.error("expected a word or a condition") }
            if isInField { throw scanner.error("expected a word; for any value, use `-ismissing(@field)`") }
            return .all
        }
        let kind: Pattern.Kind = QueryParser.kind(hasStart: hasStart, hasEnd: !scanner.takeAdjacent("*"))
        if kind == .whole && isStopWord(text.withView(CaseFolding.folded)) { return nil }
        return .term(try term(kind, text, isStemmed: kind == .whole && !request.isVerbatim))
    }

    static func kind(hasStart: Bool, hasEnd: Bool) -> Pattern.Kind {
        hasStart ? hasEnd ? .whole : .prefix : hasEnd ? .suffix : .infix
    }

    private mutating func phrase(_ text: [UInt8]) throws(SearchError) -> Node? {
        if text.isEmpty {
            try requireEmptyValues(in: scope)
            return .term(try term(.whole, []))
        }
        var words: [[UInt8]] = []
        text.withView { Words.forEach(in: $0) { words.append($0.array) } }
        var terms: [Int] = []
        for word in words where !isStopWord(word) { terms.append(try term(.whole, word)) }
        return terms.count > 1 ? .phrase(terms) : terms.first.map { .term($0) }
    }

    private mutating func term(_ kind: Pattern.Kind, _ text: [UInt8], isStemmed: Bool = false) throws(SearchError) -> Int {
        if query.terms.count == SearchLimits.queryWordsMax {
            throw scanner.error("a query has at most \(SearchLimits.queryWordsMax) words")
        }
        try count(parts: scope.count)
        let word: [UInt8] = text.withView(CaseFolding.folded)
        query.terms.append(
            Query.Term(fields: scope, pattern: Pattern(kind: kind, text: word), stem: isStemmed ? Stemmer.stem(word) : nil))
        return query.terms.count - 1
    }

    func requireEmptyValues(in fields: [Int]) throws(SearchError) {
        if fields.isEmpty || fields.contains(where: { definition.fields[$0].indexesEmpty }) { return }
        throw SearchError("Use `INDEXEMPTY` in field creation in order to index and query for empty strings")
    }
}
