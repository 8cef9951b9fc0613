import Base
import JSON

/// One entry of an index's schema.
struct Field {
    enum Kind: String, CaseIterable {
        case tag = "TAG"
        case text = "TEXT"
        case numeric = "NUMERIC"
        case geo = "GEO"
        case vector = "VECTOR"
    }

    /// The field of a hash, or the text of `path`.
    let identifier: [UInt8]
    /// What queries call it.
    let name: [UInt8]
    let kind: Kind
    /// Nil in an index of hashes.
    private(set) var path: JSONPath?
    private(set) var vector: VectorFormat = VectorFormat()
    private(set) var separator: UInt8?
    private(set) var weight: Double = 1
    private(set) var isCaseSensitive: Bool = false
    private(set) var isSortable: Bool = false
    /// UNF: it sorts by its original case.
    private(set) var isUnnormalized: Bool = false
    private(set) var isStemmed: Bool = true
    private(set) var isIndexed: Bool = true
    private(set) var indexesMissing: Bool = false
    private(set) var indexesEmpty: Bool = false
    /// It would only make suffix queries faster, so only FT.INFO shows it.
    private(set) var hasSuffixTrie: Bool = false

    init(_ reader: inout ArgumentReader, isJSON: Bool) throws(SearchError) {
        identifier = try reader.word()
        name = reader.take("as") ? try reader.word() : identifier
        try reader.refuse(["geoshape"])
        let type: [UInt8] = reader.isAtEnd ? [] : try reader.word().map(lowercased)
        guard let kind = Kind.allCases.first(where: { $0.rawValue.utf8.map(lowercased) == type }) else {
            throw SearchError("Invalid field type for field `\(name.shown)`")
        }
        self.kind = kind
        if isJSON { path = try Field.path(identifier) }
        if kind == .tag && !isJSON { separator = UInt8(ascii: ",") }
        if kind == .vector { vector = try VectorFormat(&reader) }
        while try takeOption(&reader) {}
    }

    static func path(_ text: [UInt8]) throws(SearchError) -> JSONPath {
        let parsed: Result<JSONPath, JSONError> = text.withView { view in
            Result { () throws(JSONError) in try JSONPath(view, JSONContext(seed: 0)) }
        }
        return try parsed.mapError { SearchError($0.message) }.get()
    }

    private mutating func takeOption(_ reader: inout ArgumentReader) throws(SearchError) -> Bool {
        let hasStrings: Bool = kind == .tag || kind == .text
        if kind == .text { try reader.refuse(["phonetic"]) }
        if kind == .tag && reader.take("separator") {
            let word: [UInt8] = try reader.word()
            if word.count != 1 { throw SearchError("Tag separator must be a single character") }
            separator = word[0]
        } else if kind == .tag && reader.take("casesensitive") {
            isCaseSensitive = true
        } else if kind == .text && reader.take("weight") {
            weight = try reader.number(in: 0...1e9)
        } else if kind == .text && reader.take("nostem") {
            isStemmed = false
        } else if hasStrings && reader.take("withsuffixtrie") {
            hasSuffixTrie = true
        } else if hasStrings && reader.take("indexempty") {
            indexesEmpty = true
        } else if reader.take("indexmissing") {
            indexesMissing = true
        } else if kind != .vector && reader.take("sortable") {
            isSortable = true
            // As in Redis, JSON values always keep their case.
            isUnnormalized = path != nil
        } else if isSortable && reader.take("unf") {
            isUnnormalized = true
        } else if kind != .vector && reader.take("noindex") {
            isIndexed = false
        } else {
            return false
        }
        return true
    }

    /// Whether SORTBY ignores the case of its values.
    var sortsFolded: Bool { isSortable && !isUnnormalized && !isCaseSensitive }
}
