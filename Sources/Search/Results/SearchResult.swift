import Base
import RESP

/// Which of the ordered matches the reply has, and in what form.
struct Page: Equatable {
    var offset: Int = 0
    var count: Int = 10
    var isDescending: Bool = false
    var hasContent: Bool = true
    var hasScores: Bool = false
    var hasSortKeys: Bool = false
    /// False if the rows are in the default order.
    var isSorted: Bool = false

    var end: Int { count == 0 ? 0 : offset + count }
    /// What a row has beside its key.
    var extraCount: Int { [hasScores, hasSortKeys, hasContent].count { $0 } }
}

/// A matching key.
struct Row: Equatable {
    enum SortValue: Equatable {
        case number(Double)
        case text([UInt8])
        case missing
    }

    struct Value: Equatable {
        let name: [UInt8]
        /// Nil for JSON's null.
        let text: [UInt8]?
    }

    let key: [UInt8]
    var score: Double = 0
    /// For each probe. The last one is that of KNN.
    var distances: [Double?] = []
    var sortValue: SortValue = .missing
    /// Nil until it is read.
    var content: [Value]?

    var distance: Double { distances.last.flatMap { $0 } ?? .infinity }

    /// Missing values come last in both directions, and keys break ties.
    func precedes(_ other: Row, isDescending: Bool) -> Bool {
        switch (sortValue, other.sortValue) {
        case (.number(let a), .number(let b)): if a != b { return (a < b) != isDescending }
        case (.text(let a), .text(let b)): if a != b { return a.lexicographicallyPrecedes(b) != isDescending }
        case (.missing, .missing): break
        case (.number, _), (_, .missing): return true
        case (_, .number), (.missing, _): return false
        }
        return key.lexicographicallyPrecedes(other.key)
    }

    func isNearer(than other: Row) -> Bool {
        distance != other.distance ? distance < other.distance : key.lexicographicallyPrecedes(other.key)
    }
}

/// The matches of one shard, or of several.
package struct SearchResult: Equatable {
    var page: Page
    var nearestCount: Int?
    var total: Int = 0
    /// All that may be on the page: the first `page.end`, or the `nearestCount` nearest.
    var rows: [Row] = []

    /// Orders the rows, and keeps those of the page.
    mutating func cutPage() {
        if let nearestCount {
            total = min(total, nearestCount)
            rows = Array(rows.ordered { $0.isNearer(than: $1) }.prefix(nearestCount))
        }
        let page: Page = page
        rows = Array(rows.ordered { $0.precedes($1, isDescending: page.isDescending) }.dropFirst(page.offset).prefix(page.count))
    }

    /// Call after `cutPage`.
    package func write(to reply: ReplyWriter) {
        if reply.version == .three { return writeMap(to: reply) }
        reply.array(1 + rows.count * (1 + page.extraCount))
        reply.integer(total)
        for row in rows {
            reply.bulk(bytes: row.key)
            if page.hasScores { reply.double(row.score) }
            if page.hasSortKeys { writeSortKey(of: row, to: reply) }
            if page.hasContent { writeContent(of: row, to: reply) }
        }
    }

    private func writeMap(to reply: ReplyWriter) {
        reply.map(5)
        reply.simple("attributes")
        reply.array(0)
        reply.simple("total_results")
        reply.integer(total)
        reply.simple("format")
        reply.simple("STRING")
        reply.simple("results")
        reply.array(rows.count)
        for row in rows {
            reply.map(2 + page.extraCount)
            reply.simple("id")
            reply.bulk(bytes: row.key)
            if page.hasScores {
                reply.simple("score")
                reply.double(row.score)
            }
            if page.hasSortKeys {
                reply.simple("sortkey")
                writeSortKey(of: row, to: reply)
            }
            if page.hasContent {
                reply.simple("extra_attributes")
                writeContent(of: row, to: reply)
            }
            reply.simple("values")
            reply.array(0)
        }
        reply.simple("warning")
        reply.array(0)
    }

    private func writeSortKey(of row: Row, to reply: ReplyWriter) {
        switch page.isSorted ? row.sortValue : .missing {
        case .number(let number): reply.bulk(text: "#" + formatDouble(number))
        case .text(let text): reply.bulk(bytes: [UInt8(ascii: "$")] + text)
        case .missing: reply.null()
        }
    }

    private func writeContent(of row: Row, to reply: ReplyWriter) {
        reply.map(row.content?.count ?? 0)
        for value in row.content ?? [] {
            reply.bulk(bytes: value.name)
            if let text = value.text { reply.bulk(bytes: text) } else { reply.null() }
        }
    }
}

extension ReplyWriter {
    func bulk(bytes: [UInt8]) { bytes.withView { bulk($0) } }
}

/// What BM25 needs to know about the documents that the user can find.
struct TextStatistics: Equatable {
    var documentCount: Int = 0
    var wordCount: Int = 0
    /// For each term of the query, the documents that have it.
    var matchCounts: [Int] = []
}
