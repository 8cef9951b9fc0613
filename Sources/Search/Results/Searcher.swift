import Base

/// Executes one command on the keys of one shard.
package struct Searcher {
    private let name: [UInt8]
    private let definition: IndexDefinition
    private let source: any DocumentSource
    private let meter: WorkMeter
    private let reader: DocumentReader
    private let mayHideKeys: Bool
    /// Nil if the keys are scanned.
    private var index: Index?
    private var isOversized: Bool = false

    /// Scans the keys, so its results and its work are the same on every replica.
    package init(scanning source: any DocumentSource, name: [UInt8], _ definition: IndexDefinition, _ meter: WorkMeter) {
        self.name = name
        self.definition = definition
        self.source = source
        self.meter = meter
        reader = DocumentReader(definition)
        mayHideKeys = source.mayHideKeys
    }

    /// Brings the index up to date if that is little work. Nil if there is no index of that name.
    ///
    /// - Parameter finishesIndex: whether to do so as far as the meter allows.
    package init?(
        _ source: any DocumentSource, name: [UInt8], in indexes: LocalIndexes, finishesIndex: Bool = true, _ meter: WorkMeter
    ) {
        guard let entry = indexes.entry(named: name) else { return nil }
        self.init(scanning: source, name: name, entry.definition, meter)
        entry.index?.noteExpiredFields(source)
        let brief: WorkMeter = WorkMeter(stepsMax: min(meter.stepsMax, SearchLimits.briefStepsMax))
        indexes.catchUp(entry, source, brief)
        meter.add(brief.steps)
        // Other clients would wait for a query that then fails all the same.
        let stepsMax: Int = min(meter.stepsMax - meter.steps, finishesIndex ? .max : 10 * SearchLimits.briefStepsMax)
        if let index = entry.index, index.stepsToBuild(source) < Double(stepsMax) {
            indexes.catchUp(entry, source, meter)
        }
        index = entry.index
        isOversized = index == nil
    }

    // MARK: visiting documents

    /// Calls `body` with at least the stored documents that match the node, including invalid and hidden ones.
    private func forEachCandidate(for node: Query.Node, in query: Query, _ body: (Document) throws(SearchError) -> Void)
        throws(SearchError)
    {
        func visit(_ document: Document) throws(SearchError) {
            try body(document)
            try meter.charge(4)
        }
        if let index {
            guard index.isCurrent else {
                throw SearchError(
                    "the index is still being built, and the rest exceeds the limit of \(meter.stepsMax) steps; try again")
            }
            return try index.forEachCandidate(for: node, in: query, meter, visit)
        }
        var cursor: UInt64 = 0
        repeat {
            var keys: [[UInt8]] = []
            cursor = source.scan(for: definition, from: cursor, meter) { keys.append($0.array) }
            for key in keys {
                let document: Document? = key.withView { key in
                    source.record(at: key, isJSON: definition.isJSON).map { reader.read($0, at: key, meter) }
                }
                if let document { try visit(document) }
            }
            try meter.charge(1)
        } while cursor != 0
    }

    private func isVisible(_ document: Document) -> Bool {
        if !mayHideKeys { return true }
        meter.add(20)
        return source.isVisible(document.key)
    }

    private func count(into counts: inout DocumentCounts) throws(SearchError) {
        if let index, index.isCurrent {
            counts = index.counts
            if !mayHideKeys { return }
            // Where keys have TTLs, a few are usually waiting for their removal.
            let isListed: Bool = source.listHiddenKeys { key in
                meter.add(40)
                if let document = index.document(at: key) { counts.add(document, times: -1) }
                return !meter.isExhausted
            }
            if isListed { return try meter.charge(1) }
            counts = DocumentCounts()
        }
        try forEachCandidate(for: .all, in: Query()) { if isVisible($0) { counts.add($0, times: 1) } }
    }

    /// The keys that `*` matches, in order.
    package func allKeys() throws(SearchError) -> [[UInt8]] {
        reader.keepsStrings = false
        defer { reader.keepsStrings = true }
        var keys: [[UInt8]] = []
        try forEachCandidate(for: .all, in: Query()) { if $0.isValid && isVisible($0) { keys.append($0.key.array) } }
        return keys.ordered { $0.lexicographicallyPrecedes($1) }
    }

    /// For FT.INFO, which answers even if the work limit stops the count.
    package func describe() -> IndexReport {
        var report: IndexReport = IndexReport(name: name, definition: definition.encoded)
        report.isComplete = (try? count(into: &report.counts)) != nil
        if let index, !index.isCurrent, source.listHiddenKeys({ _ in false }) { report.counts = index.counts }
        report.progress = index?.cursor.map { source.fraction(scannedBefore: $0) } ?? 1
        report.memoryBytes = index?.memoryBytes ?? 0
        report.failure = failure()
        report.oversizedShards = isOversized ? 1 : 0
        return report
    }

    /// A key that is left out, and its first unsuitable field. Only a short look is taken, since the user may not see any.
    private func failure() -> [[UInt8]] {
        guard let index, index.isCurrent else { return [] }
        let looks: WorkMeter = WorkMeter(stepsMax: 1000)
        var found: [[UInt8]] = []
        try? index.forEachInvalidDocument { (document: Document) throws(SearchError) in
            try looks.charge(1)
            guard found.isEmpty, isVisible(document), let record = source.record(at: document.key, isJSON: definition.isJSON)
            else { return }
            _ = reader.read(record, at: document.key, meter)
            found = [document.key.array, definition.fields[reader.lastField].name]
        }
        return found
    }

    // MARK: searching

    /// The whole result, if there is only this shard.
    ///
    /// - Parameter bytesMax: for the rows that are held at once.
    package func search(_ request: SearchRequest, _ mathematics: SearchMathematics, bytesMax: Int) throws(SearchError)
        -> SearchResult
    {
        let plan: SearchPlan = try SearchPlan(request, definition, mathematics, meter, bytesMax: bytesMax)
        if plan.isRanked { plan.matcher.rank(by: try statistics(plan)) }
        var result: SearchResult = try matches(plan)
        result.cutPage()
        try loadContent(of: &result, plan)
        return result
    }

    /// This shard's part. A ranked search first returns the statistics, and a deep page first has no content.
    ///
    /// - Parameter shared: empty, or the argument of `MergedParts.askAgain`.
    package func part(_ request: SearchRequest, shared: [UInt8], _ mathematics: SearchMathematics, bytesMax: Int)
        throws(SearchError) -> ShardPart
    {
        let plan: SearchPlan = try SearchPlan(request, definition, mathematics, meter, bytesMax: bytesMax)
        let (fingerprint, facts): (UInt64, SharedFacts) = (definition.fingerprint(name: name), SharedFacts(shared))
        if plan.isRanked {
            guard let all = facts.statistics, all.fingerprint == fingerprint, all.sums.matchCounts.count == plan.query.terms.count
            else { return ShardPart(content: .statistics(fingerprint, try statistics(plan))) }
            plan.matcher.rank(by: all.sums)
        }
        var result: SearchResult = try matches(plan)
        let isDeep: Bool = plan.page.offset > SharedFacts.spareRows && facts.loading != .all
        try loadContent(of: &result, plan, only: isDeep ? Set(facts.keys) : nil)
        return ShardPart(content: .result(fingerprint, result))
    }

    private func statistics(_ plan: SearchPlan) throws(SearchError) -> TextStatistics {
        var counts: DocumentCounts = DocumentCounts()
        var matchCounts: [Int] = plan.query.terms.map { _ in 0 }
        func count(_ term: Int, _ document: Document) {
            if document.isValid && plan.matcher.frequency(of: term, in: document) != nil && isVisible(document) {
                matchCounts[term] += 1
            }
        }
        try self.count(into: &counts)
        if index == nil {
            try forEachCandidate(for: .all, in: plan.query) { for term in plan.query.terms.indices { count(term, $0) } }
        } else {
            for term in plan.query.terms.indices { try forEachCandidate(for: .term(term), in: plan.query) { count(term, $0) } }
        }
        return TextStatistics(documentCount: counts.valid, wordCount: counts.words, matchCounts: matchCounts)
    }

    private func matches(_ plan: SearchPlan) throws(SearchError) -> SearchResult {
        var result: SearchResult = SearchResult(page: plan.page, nearestCount: plan.query.nearestCount)
        var best: BestRows = BestRows(plan, meter)
        try forEachCandidate(for: plan.query.filter, in: plan.query) { (document: Document) throws(SearchError) in
            guard document.isValid, plan.request.keys?.contains(document.key.array) != false,
                let score = plan.matcher.score(document), isVisible(document)
            else { return }
            result.total += 1
            guard best.mayTake(distance: plan.matcher.distances.last ?? nil) else { return }
            var row: Row = Row(key: document.key.array, score: score * definition.score, distances: plan.matcher.distances)
            if row.score.isNaN { row.score = 0 }
            row.sortValue = sortValue(of: row, document, plan.order)
            try best.add(row)
        }
        result.rows = best.finish()
        return result
    }

    private func sortValue(of row: Row, _ document: Document, _ order: SearchPlan.Order) -> Row.SortValue {
        switch order {
        case .score: return .number(row.score)
        case .distance(let probe): return row.distances[probe].map { .number($0) } ?? .missing
        case .field(let position):
            let field: Field = definition.fields[position]
            if !document.has(position) { return .missing }
            if field.kind == .numeric {
                var values: ByteReader = document.values(of: position)
                return values.double().map { .number($0) } ?? .missing
            }
            let text: [UInt8]? =
                field.isSortable && field.kind != .geo
                ? document.sortText(of: position)?.array
                : source.record(at: document.key, isJSON: definition.isJSON).flatMap { reader.sortText(of: field, in: $0, meter) }
            return text.map { .text($0) } ?? .missing
        }
    }

    private func loadContent(of result: inout SearchResult, _ plan: SearchPlan, only keys: Set<[UInt8]>? = nil)
        throws(SearchError)
    {
        if !plan.page.hasContent { return }
        var loader: ContentLoader = try ContentLoader(plan, definition, meter)
        for position in result.rows.indices where keys?.contains(result.rows[position].key) != false {
            guard let record = result.rows[position].key.withView({ source.record(at: $0, isJSON: definition.isJSON) }) else {
                unreachable("a key that has matched is stored")
            }
            result.rows[position].content = try loader.content(
                of: record, at: result.rows[position].key, distances: result.rows[position].distances)
        }
    }
}
