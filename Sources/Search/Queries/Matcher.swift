import Base

/// Decides whether a document matches a query, and scores it. The scan and the index both use it.
final class Matcher {
    /// BM25's k1 and b.
    private static let saturation: Double = 1.2
    private static let lengthShare: Double = 0.75

    private let query: Query
    private let fields: [Field]
    private let mathematics: SearchMathematics
    private let meter: WorkMeter
    /// The inverse document frequency of each term; empty if no scores are wanted.
    private var rarities: [Double] = []
    private var averageWordCount: Double = 1
    /// For each probe, the distance of the last document, if that was in range.
    private(set) var distances: [Double?]

    init(_ query: Query, _ definition: IndexDefinition, _ mathematics: SearchMathematics, _ meter: WorkMeter) {
        self.query = query
        fields = definition.fields
        self.mathematics = mathematics
        self.meter = meter
        distances = query.probes.map { _ in nil }
    }

    func rank(by statistics: TextStatistics) {
        let count: Double = Double(statistics.documentCount)
        rarities = statistics.matchCounts.map {
            mathematics.logarithm(1 + (max(0, count - Double($0)) + 0.5) / (Double($0) + 0.5))
        }
        if statistics.wordCount > 0 && count > 0 { averageWordCount = Double(statistics.wordCount) / count }
    }

    /// The score; nil if the document does not match. The caller must check the meter afterwards.
    func score(_ document: Document) -> Double? {
        for probe in distances.indices { distances[probe] = nil }
        guard let score = evaluate(query.filter, document) else { return nil }
        if query.nearestCount != nil && !isNear(distances.count - 1, radius: .infinity, document) { return nil }
        // Weights of weights may overflow.
        return score.isNaN ? 0 : score
    }

    private func evaluate(_ node: Query.Node, _ document: Document) -> Double? {
        meter.add(2)
        if meter.isExhausted { return nil }
        switch node {
        case .all: return 0
        case .nothing: return nil
        case .every(let nodes):
            var total: Double = 0
            for node in nodes {
                guard let score = evaluate(node, document) else { return nil }
                total += score
            }
            return total
        case .any(let nodes):
            var total: Double?
            for node in nodes {
                guard let score = evaluate(node, document) else { continue }
                if rarities.isEmpty && distances.isEmpty { return 0 }
                total = (total ?? 0) + score
            }
            return total
        case .not(let node): return evaluate(node, document) == nil ? 0 : nil
        case .optional(let node): return evaluate(node, document) ?? 0
        case .weighted(let node, let weight): return evaluate(node, document).map { $0 * weight }
        case .missing(let field): return document.has(field) ? nil : 0
        case .tags(let field, let patterns): return hasTag(patterns, document.values(of: field)) ? 0 : nil
        case .numbers(let field, let range): return hasNumber(in: range, document.values(of: field)) ? 0 : nil
        case .circle(let field, let center, let metres):
            return hasPoint(metres, from: center, document.values(of: field)) ? 0 : nil
        case .term(let term): return frequency(of: term, in: document).map { score(of: term, frequency: $0, document) }
        case .phrase(let terms):
            if !query.terms[terms[0]].fields.contains(where: { hasPhrase(terms, document.values(of: $0)) }) { return nil }
            if rarities.isEmpty { return 0 }
            return terms.reduce(0) { $0 + score(of: $1, frequency: frequency(of: $1, in: document) ?? 0, document) }
        case .near(let probe, let radius): return isNear(probe, radius: radius, document) ? 0 : nil
        }
    }

    // MARK: values

    private func hasTag(_ patterns: [Pattern], _ values: ByteReader) -> Bool {
        var values: ByteReader = values
        while !meter.isExhausted, let tag = values.word() {
            meter.add(patterns.count * (1 + tag.count / 256))
            if patterns.contains(where: { $0.matches(tag, meter) }) { return true }
        }
        return false
    }

    private func hasNumber(in range: ClosedRange<Double>, _ values: ByteReader) -> Bool {
        var values: ByteReader = values
        meter.add(values.remaining / 32)
        while let number = values.double() { if range.contains(number) { return true } }
        return false
    }

    private func hasPoint(_ metres: Double, from center: GeoPoint, _ values: ByteReader) -> Bool {
        var values: ByteReader = values
        meter.add(values.remaining)
        while let point = GeoPoint(&values) { if mathematics.distance(center, point) <= metres { return true } }
        return false
    }

    private func isNear(_ probe: Int, radius: Double, _ document: Document) -> Bool {
        let field: Int = query.probes[probe].field
        let format: VectorFormat = fields[field].vector
        var values: ByteReader = document.values(of: field)
        while let vector = values.bytes(format.storedBytes) {
            meter.add(format.steps)
            let distance: Double = query.probes[probe].vector.withView { format.distance($0, vector) }
            if distance <= radius { distances[probe] = min(distance, distances[probe] ?? .infinity) }
        }
        return distances[probe] != nil
    }

    // MARK: text

    /// The occurrences of a term, each with the weight of its field; nil if there are none.
    func frequency(of position: Int, in document: Document) -> Double? {
        let term: Query.Term = query.terms[position]
        var frequency: Double?
        for field in term.fields where !meter.isExhausted {
            var values: ByteReader = document.values(of: field)
            meter.add(1 + values.remaining / 16)
            let stem: [UInt8]? = fields[field].isStemmed ? term.stem : nil
            while let token = Token(&values) {
                let hasStem: Bool = stem?.withView { token.word.equals($0) || token.stem.equals($0) } ?? false
                if (hasStem || term.pattern.matches(token.word, meter)) && !token.isBoundary {
                    frequency = (frequency ?? 0) + fields[field].weight
                }
            }
        }
        return frequency
    }

    private func hasPhrase(_ terms: [Int], _ values: ByteReader) -> Bool {
        var start: ByteReader = values
        while start.remaining > 0 && !meter.isExhausted {
            var rest: ByteReader = start
            let isFound: Bool = terms.allSatisfy { term in
                meter.add(1)
                return Token(&rest).map { query.terms[term].pattern.matches($0.word, meter) } ?? false
            }
            if isFound { return true }
            _ = Token(&start)
        }
        return false
    }

    private func score(of term: Int, frequency: Double, _ document: Document) -> Double {
        if rarities.isEmpty { return 0 }
        let length: Double = 1 - Matcher.lengthShare + Matcher.lengthShare * Double(document.wordCount) / averageWordCount
        return rarities[term] * frequency * (Matcher.saturation + 1) / (frequency + Matcher.saturation * length)
    }
}
