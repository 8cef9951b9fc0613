import Base
import RESP

/// The arguments of FT.SEARCH after the name of the index.
package struct SearchRequest {
    struct Returned {
        let identifier: [UInt8]
        let name: [UInt8]
    }

    let text: [UInt8]
    private(set) var dialect: Int = 1
    private(set) var parameters: [[UInt8]: [UInt8]] = [:]
    private(set) var isVerbatim: Bool = false
    private(set) var keepsStopWords: Bool = false
    /// INKEYS and INFIELDS.
    private(set) var keys: Set<[UInt8]>?
    private(set) var textFields: Set<[UInt8]>?
    /// FILTER and GEOFILTER.
    private(set) var ranges: [(field: [UInt8], low: Bound, high: Bound)] = []
    private(set) var circles: [(field: [UInt8], words: [[UInt8]])] = []
    private(set) var sortField: [UInt8]?
    /// Nil for the whole value.
    private(set) var returned: [Returned]?
    private(set) var page: Page = Page()

    package init(arguments: [[UInt8]]) throws(SearchError) {
        if arguments.count > SearchLimits.argumentsMax {
            throw SearchError("a search has at most \(SearchLimits.argumentsMax) arguments")
        }
        var reader: ArgumentReader = ArgumentReader(arguments)
        text = try reader.word()
        if text.count > SearchLimits.queryBytesMax {
            throw SearchError("a query has at most \(SearchLimits.queryBytesMax) bytes")
        }
        while !reader.isAtEnd {
            try reader.refuse([
                "highlight", "summarize", "slop", "inorder", "expander", "explainscore", "payload", "withpayloads",
                "withcursor", "format",
            ])
            if try takeQueryOption(&reader) { continue }
            if try !takeReplyOption(&reader) { throw reader.unknownArgument }
        }
    }

    private mutating func takeQueryOption(_ reader: inout ArgumentReader) throws(SearchError) -> Bool {
        if reader.take("dialect") {
            dialect = try reader.integer(in: 1...4)
            if dialect == 4 { throw .unsupported("DIALECT 4") }
        } else if reader.take("params") {
            try takeParameters(reader.list())
        } else if reader.take("verbatim") {
            isVerbatim = true
        } else if reader.take("nostopwords") {
            keepsStopWords = true
        } else if reader.take("language") {
            try reader.requireEnglish()
        } else if reader.take("inkeys") {
            keys = Set(try reader.list())
        } else if reader.take("infields") {
            textFields = Set(try reader.list())
        } else if reader.take("filter") {
            ranges.append((try reader.word(), try SearchRequest.bound(reader.word()), try SearchRequest.bound(reader.word())))
        } else if reader.take("geofilter") {
            circles.append((try reader.word(), [try reader.word(), try reader.word(), try reader.word(), try reader.word()]))
        } else if reader.take("timeout") {
            // In Redis it says when to settle for a partial result. The limit of work takes its place.
            _ = try reader.integer(in: 0...Int.max)
        } else {
            return false
        }
        return true
    }

    private mutating func takeReplyOption(_ reader: inout ArgumentReader) throws(SearchError) -> Bool {
        if reader.take("nocontent") {
            page.hasContent = false
        } else if reader.take("withscores") {
            page.hasScores = true
        } else if reader.take("withsortkeys") {
            page.hasSortKeys = true
        } else if reader.take("scorer") {
            let name: [UInt8] = try reader.word()
            if !name.isKeyword("bm25std") { throw .unsupported("the scorer \(name.shown); it has BM25STD") }
        } else if reader.take("return") {
            try takeReturned(reader.list())
        } else if reader.take("sortby") {
            sortField = try reader.word()
            page.isSorted = true
            page.isDescending = !reader.take("asc") && reader.take("desc")
        } else if reader.take("limit") {
            page.offset = try reader.integer(in: 0...SearchLimits.resultsMax)
            page.count = try reader.integer(in: 0...SearchLimits.resultsMax)
            if page.end > SearchLimits.resultsMax { throw SearchError("LIMIT exceeds maximum of \(SearchLimits.resultsMax)") }
        } else {
            // The total is always exact.
            return reader.take("withcount")
        }
        return true
    }

    private mutating func takeParameters(_ words: [[UInt8]]) throws(SearchError) {
        if words.count % 2 != 0 { throw SearchError("Parameters must be specified in PARAM VALUE pairs") }
        for index in stride(from: 0, to: words.count, by: 2)
        where parameters.updateValue(words[index + 1], forKey: words[index]) != nil {
            throw SearchError("Duplicate parameter `\(words[index].shown)`")
        }
    }

    private mutating func takeReturned(_ words: [[UInt8]]) throws(SearchError) {
        var reader: ArgumentReader = ArgumentReader(words)
        var fields: [Returned] = returned ?? []
        while !reader.isAtEnd {
            let identifier: [UInt8] = try reader.word()
            let name: [UInt8] = reader.take("as") ? try reader.word() : identifier
            if fields.count == SearchLimits.fieldsMax {
                throw SearchError("RETURN takes at most \(SearchLimits.fieldsMax) fields")
            }
            if !fields.contains(where: { $0.name == name }) { fields.append(Returned(identifier: identifier, name: name)) }
        }
        if fields.isEmpty { page.hasContent = false }
        returned = fields
    }

    private static func bound(_ word: [UInt8]) throws(SearchError) -> Bound {
        let isExcluded: Bool = word.first == UInt8(ascii: "(")
        guard let value = word.withView({ parseDouble($0.dropFirst(isExcluded ? 1 : 0)) }) else {
            throw SearchError("Bad range: `\(word.shown)` is not a number")
        }
        return Bound(value: value, isExcluded: isExcluded)
    }
}
