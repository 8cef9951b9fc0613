import Base

/// Maps values to the keys of `Postings`, and queries to ranges of them. Different values may share a key, because the `Matcher`
/// checks every candidate.
struct PostingKeys {
    /// The entries of one field.
    struct Span {
        let field: Int
        let keys: ClosedRange<UInt64>
    }

    /// A degree of latitude is longer than this.
    private static let metresPerDegree: Double = 111_000

    let hasher: SeededHash

    /// The first four bytes, so that a prefix is a range, and a hash of all.
    private func key(_ text: ByteView) -> UInt64 { keys(withPrefix: text).lowerBound | hasher.hash(text) >> 32 }

    private func keys(withPrefix text: ByteView) -> ClosedRange<UInt64> {
        let count: Int = min(4, text.count)
        var first: UInt64 = 0
        for index in 0..<count { first |= UInt64(text[index]) << (56 - 8 * index) }
        return first...(first | UInt64.max >> (8 * count))
    }

    /// It has the order of the numbers, and is the same for both zeros.
    private func key(_ number: Double) -> UInt64 {
        let bits: UInt64 = number == 0 ? 0 : number.bitPattern
        return bits >> 63 == 0 ? bits | 1 << 63 : ~bits
    }

    func forEachKey(of kind: Field.Kind, _ values: ByteReader, _ body: (UInt64) -> Void) {
        var values: ByteReader = values
        switch kind {
        case .tag: while let tag = values.word() { body(key(tag)) }
        case .text:
            while let token = Token(&values) {
                body(key(token.word))
                if !token.stem.isEmpty { body(key(token.stem)) }
            }
        case .numeric: while let number = values.double() { body(key(number)) }
        case .geo: while let point = GeoPoint(&values) { body(key(point.latitude)) }
        case .vector: break
        }
    }

    /// Spans that together have all documents that match; nil if any document may.
    ///
    /// - Parameter estimate: the number of entries in a span.
    func spans(for node: Query.Node, in query: Query, estimate: (Span) -> Int) -> [Span]? {
        func cheapest(_ nodes: [Query.Node]) -> [Span]? {
            var best: (spans: [Span], size: Int)?
            for node in nodes {
                guard let found = spans(for: node, in: query, estimate: estimate) else { continue }
                let size: Int = found.reduce(0) { $0 + estimate($1) }
                if size < best?.size ?? .max { best = (found, size) }
            }
            return best?.spans
        }
        switch node {
        case .all, .not, .optional, .missing, .near: return nil
        case .nothing: return []
        case .every(let nodes): return cheapest(nodes)
        case .phrase(let terms): return cheapest(terms.map { .term($0) })
        case .any(let nodes): return union(nodes) { spans(for: $0, in: query, estimate: estimate) }
        case .weighted(let node, _): return spans(for: node, in: query, estimate: estimate)
        case .tags(let field, let patterns): return union(patterns) { keys(for: $0).map { [Span(field: field, keys: $0)] } }
        case .numbers(let field, let range): return [Span(field: field, keys: key(range.lowerBound)...key(range.upperBound))]
        case .circle(let field, let center, let metres):
            let degrees: Double = metres / PostingKeys.metresPerDegree + 1e-6
            return [Span(field: field, keys: key(center.latitude - degrees)...key(center.latitude + degrees))]
        case .term(let position):
            let term: Query.Term = query.terms[position]
            let stems: [Pattern] = term.stem.flatMap { $0 == term.pattern.text ? nil : [Pattern(kind: .whole, text: $0)] } ?? []
            return union([term.pattern] + stems) { keys(for: $0).map { keys in term.fields.map { Span(field: $0, keys: keys) } } }
        }
    }

    private func union<Part>(_ parts: [Part], _ spans: (Part) -> [Span]?) -> [Span]? {
        var all: [Span] = []
        for part in parts {
            guard let found = spans(part) else { return nil }
            all += found
        }
        return all
    }

    private func keys(for pattern: Pattern) -> ClosedRange<UInt64>? {
        switch pattern.kind {
        case .whole: pattern.text.withView { key($0)...key($0) }
        case .prefix: pattern.text.withView(keys(withPrefix:))
        case .suffix, .infix, .wildcard: nil
        }
    }
}
