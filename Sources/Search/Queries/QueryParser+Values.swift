import Base
import RESP

// Conditions on tags, numbers, positions and vectors. A field is nil if the schema has none of that name and type.
extension QueryParser {
    // MARK: tags

    /// What follows a `{`.
    mutating func tags(_ field: Int?) throws(SearchError) -> Node {
        let isCaseSensitive: Bool = field.map { definition.fields[$0].isCaseSensitive } ?? false
        var patterns: [Pattern] = []
        repeat {
            try count(parts: 1)
            let pattern: Pattern = try tag()
            if pattern.text.isEmpty, let field { try requireEmptyValues(in: [field]) }
            patterns.append(
                isCaseSensitive ? pattern : Pattern(kind: pattern.kind, text: pattern.text.withView(CaseFolding.folded)))
        } while scanner.take("|")
        if !scanner.take("}") { throw scanner.error("expected `}`; punctuation in a tag needs a backslash") }
        return field.map { .tags(field: $0, patterns) } ?? .nothing
    }

    private mutating func tag() throws(SearchError) -> Pattern {
        if request.dialect > 1 && scanner.take("w'") { return Pattern(kind: .wildcard, text: try scanner.wildcard()) }
        let hasStart: Bool = !scanner.take("*")
        let text: [UInt8]
        if scanner.takeAdjacent("\"") {
            text = scanner.word { !$0.isAt("\"") }
            try scanner.expect("\"")
        } else if scanner.takeAdjacent("'") {
            text = scanner.word { !$0.isAt("'") }
            try scanner.expect("'")
        } else if let value = try scanner.parameter() {
            text = QueryScanner.unescaped(value)
        } else {
            text = try tagWords()
        }
        return Pattern(kind: QueryParser.kind(hasStart: hasStart, hasEnd: !scanner.takeAdjacent("*")), text: text)
    }

    /// Several words are joined by single spaces.
    private mutating func tagWords() throws(SearchError) -> [UInt8] {
        var words: [[UInt8]] = []
        while true {
            let (start, isNegative): (Int, Bool) = (scanner.offset, scanner.takeAdjacent("-"))
            let word: [UInt8] = scanner.word { $0.next ?? 0 > 0x20 && !$0.isAt(anyOf: "()|-~@\"*%{}[]:;$") }
            if word.isEmpty || isNegative && word.withView(parseDouble) == nil {
                scanner.offset = start
                break
            }
            words.append(isNegative ? [UInt8(ascii: "-")] + word : word)
            if scanner.next ?? 0xFF > 0x20 { break }
            scanner.skipSpaces()
        }
        if words.isEmpty { throw scanner.error("expected a tag") }
        return Array(words.joined(separator: [0x20]))
    }

    // MARK: numbers and positions

    private mutating func number() throws(SearchError) -> Double {
        scanner.skipSpaces()
        let start: Int = scanner.offset
        let sign: Double = scanner.isAt("-$") ? -1 : 1
        if scanner.isAt("-$") || scanner.isAt("+$") { scanner.offset += 1 }
        guard let value = try scanner.operand().withView(parseDouble) else { throw scanner.error("expected a number", at: start) }
        return sign * value
    }

    private mutating func bound() throws(SearchError) -> Bound {
        let isExcluded: Bool = scanner.take("(")
        defer { _ = scanner.take(",") }
        return Bound(value: try number(), isExcluded: isExcluded)
    }

    /// Nil if no operator follows.
    mutating func comparison(_ name: [UInt8]) throws(SearchError) -> Node? {
        let symbols: [StaticString] = ["==", "!=", "<=", ">=", "<", ">"]
        guard let symbol = symbols.first(where: { scanner.take($0) })?.description else { return nil }
        let bound: Bound = Bound(value: try number(), isExcluded: symbol.utf8.count == 1)
        guard let field = try field(name, .numeric) else { return .nothing }
        let node: Node = .numbers(
            field: field, from: symbol.hasPrefix("<") ? Bound(value: -.infinity) : bound,
            to: symbol.hasPrefix(">") ? Bound(value: .infinity) : bound)
        return symbol == "!=" ? .not(node) : node
    }

    /// What follows a `[`.
    mutating func range(_ name: [UInt8]) throws(SearchError) -> Node {
        scanner.skipSpaces()
        let start: Int = scanner.offset
        let keyword: [UInt8] = scanner.word()
        if keyword.isKeyword("vector_range") { return try vectorRange(name) }
        let shapes: [StaticString] = ["within", "contains", "intersects", "disjoint"]
        if shapes.contains(where: keyword.isKeyword) { throw .unsupported("GEOSHAPE") }
        scanner.offset = start
        let low: Bound = try bound()
        let isSingle: Bool = request.dialect > 1 && !low.isExcluded && scanner.take("]")
        let high: Bound = isSingle ? low : try bound()
        if isSingle || scanner.take("]") {
            return try field(name, .numeric).map { .numbers(field: $0, from: low, to: high) } ?? .nothing
        }
        if low.isExcluded || high.isExcluded { throw scanner.error("expected `]`") }
        let numbers: [Double] = [low.value, high.value, try bound().value]
        let unit: [UInt8] = try scanner.operand()
        try scanner.expect("]")
        return try .circle(field: field(name, .geo), numbers.map { Array(formatDouble($0).utf8) } + [unit])
    }

    // MARK: vectors

    private mutating func vectorRange(_ name: [UInt8]) throws(SearchError) -> Node {
        let radius: Double = try number()
        if radius < 0 { throw SearchError("the radius of VECTOR_RANGE is negative") }
        try probe(name)
        try scanner.expect("]")
        return .near(query.probes.count - 1, radius: radius)
    }

    private mutating func probe(_ name: [UInt8]) throws(SearchError) {
        scanner.skipSpaces()
        guard let blob = try scanner.parameter() else { throw scanner.error("expected a parameter, which needs DIALECT 2") }
        guard let position = try? field(name, .vector) else { throw SearchError("`\(name.shown)` is not a vector field") }
        if query.probes.count == SearchLimits.queryVectorsMax {
            throw scanner.error("a query has at most \(SearchLimits.queryVectorsMax) vectors")
        }
        let format: VectorFormat = definition.fields[position].vector
        if blob.count != format.blobBytes {
            throw SearchError("query vector blob size (\(blob.count)) does not match index's expected size (\(format.blobBytes))")
        }
        var isFinite: Bool = false
        let vector: [UInt8] = ByteBuffer.bytes { output in isFinite = blob.withView { format.append(blob: $0, to: output) } }
        if !isFinite { throw SearchError("the query vector has an element that is not a finite number") }
        query.probes.append(Query.Probe(field: position, vector: vector))
    }

    /// What follows the `=>` after the filter.
    mutating func nearest() throws(SearchError) {
        try scanner.expect("[")
        if try !scanner.operand().isKeyword("knn") { throw scanner.error("expected KNN") }
        guard let count = try scanner.operand().withView(parseInteger), (0...Int64(SearchLimits.resultsMax)).contains(count)
        else {
            throw scanner.error("KNN takes a count from 0 to \(SearchLimits.resultsMax)")
        }
        try scanner.expect("@")
        let name: [UInt8] = try fieldName()
        try probe(name)
        query.nearestCount = Int(count)
        let last: Int = query.probes.count - 1
        while !scanner.take("]") { try setVectorOption(scanner.operand(), to: scanner.operand(), probe: last) }
        _ = try attributes(of: .near(last, radius: .infinity), hasWords: false)
        if query.probes[last].name == nil { query.probes[last].name = Array("__".utf8) + name + Array("_score".utf8) }
    }

    private mutating func setVectorOption(_ option: [UInt8], to value: [UInt8], probe: Int) throws(SearchError) {
        // These tune an approximation.
        let ignored: [StaticString] = ["ef_runtime", "epsilon", "hybrid_policy", "batch_size", "shard_k_ratio"]
        if ignored.contains(where: option.isKeyword) { return }
        guard option.isKeyword("as") || option.isKeyword("yield_distance_as") else {
            throw .unsupported("the attribute \(option.shown)")
        }
        if definition.position(of: value) != nil || query.probes.contains(where: { $0.name == value }) {
            throw SearchError("Property `\(value.shown)` already exists in schema")
        }
        query.probes[probe].name = value
    }

    /// Applies `=>{$name: value; …}`, if that follows.
    mutating func attributes(of node: Node?, hasWords: Bool) throws(SearchError) -> Node? {
        let start: Int = scanner.offset
        guard scanner.take("=>"), scanner.take("{") else {
            scanner.offset = start
            return node
        }
        var weight: Double?
        while !scanner.take("}") {
            try scanner.expect("$")
            let name: [UInt8] = scanner.word()
            try scanner.expect(":")
            if name.isKeyword("weight") {
                weight = try number()
                if !(0...1e9).contains(weight ?? 0) { throw scanner.error("a weight is between 0 and 1e9") }
            } else if case .near(let probe, _)? = node {
                try setVectorOption(name, to: scanner.operand(), probe: probe)
            } else {
                throw .unsupported("the attribute $\(name.shown)")
            }
            _ = scanner.take(";")
        }
        guard let node, let weight else { return node }
        if !hasWords && weight != 1 { throw .unsupported("$weight without a word, since only words score") }
        return .weighted(node, weight)
    }
}
