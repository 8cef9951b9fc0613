import Base

/// A request, resolved against a definition.
struct SearchPlan {
    enum Order: Equatable {
        case score
        /// A position in the query's probes.
        case distance(Int)
        case field(Int)
    }

    let request: SearchRequest
    let query: Query
    let matcher: Matcher
    let order: Order
    let page: Page
    let bytesMax: Int

    init(
        _ request: SearchRequest, _ definition: IndexDefinition, _ mathematics: SearchMathematics, _ meter: WorkMeter,
        bytesMax: Int
    )
        throws(SearchError)
    {
        self.request = request
        self.bytesMax = bytesMax
        query = try QueryParser.parse(request, definition)
        matcher = Matcher(query, definition, mathematics, meter)
        var page: Page = request.page
        if let name = request.sortField {
            if let probe = query.probes.firstIndex(where: { $0.name == name }) {
                order = .distance(probe)
            } else if let field = definition.position(of: name), definition.fields[field].kind != .vector {
                order = .field(field)
            } else {
                throw SearchError("Property `\(name.shown)` not loaded nor in schema")
            }
        } else {
            order = query.nearestCount == nil ? .score : .distance(query.probes.count - 1)
            page.isDescending = order == .score
        }
        self.page = page
    }

    /// Whether the reply depends on scores.
    var isRanked: Bool { !query.terms.isEmpty && page.end > 0 && (order == .score || page.hasScores) }

    var tooLarge: SearchError { SearchError("the results exceed the limit of \(bytesMax) bytes; ask for fewer") }
}

/// Keeps the rows that may be on the page.
struct BestRows {
    private let plan: SearchPlan
    private let meter: WorkMeter
    private let countMax: Int
    private var rows: [Row] = []
    private var bytes: Int = 0
    /// Set once there are enough rows that are not after it.
    private var last: Row?
    /// For KNN, its distance.
    private var distanceMax: Double = .infinity

    init(_ plan: SearchPlan, _ meter: WorkMeter) {
        self.plan = plan
        self.meter = meter
        countMax = plan.page.end == 0 ? 0 : plan.query.nearestCount ?? plan.page.end
    }

    private func precedes(_ a: Row, _ b: Row) -> Bool {
        plan.query.nearestCount == nil ? a.precedes(b, isDescending: plan.page.isDescending) : a.isNearer(than: b)
    }

    /// False if the row need not be made.
    func mayTake(distance: Double?) -> Bool {
        countMax > 0 && distance ?? 0 <= distanceMax
    }

    private static func bytes(of row: Row) -> Int {
        if case .text(let text) = row.sortValue { 192 + row.key.count + text.count } else { 160 + row.key.count }
    }

    mutating func add(_ row: Row) throws(SearchError) {
        meter.add(BestRows.bytes(of: row) / 16)
        if let last, !precedes(row, last) { return }
        // This pays for sorting.
        meter.add(40)
        rows.append(row)
        bytes += BestRows.bytes(of: row)
        if rows.count >= 2 * countMax + 16 {
            rows = finish()
            last = rows.last
            if plan.query.nearestCount != nil { distanceMax = last?.distance ?? .infinity }
            bytes = rows.reduce(0) { $0 + BestRows.bytes(of: $1) }
        }
        if bytes > plan.bytesMax { throw plan.tooLarge }
    }

    func finish() -> [Row] { Array(rows.ordered(by: precedes).prefix(countMax)) }
}
