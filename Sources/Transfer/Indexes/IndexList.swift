import Base
import Client
import RESP
import Search

/// The search indexes of a server, by FT._LIST and FT.INFO. Database 0 must be selected.
package struct IndexList {
    /// What Redis's FT.INFO doesn't show.
    package static let hiddenFeatures: String = "aliases, synonyms, PHONETIC, TEMPORARY or SKIPINITIALSCAN"
    /// Coracle takes far fewer.
    private static let countMax: Int = 1 << 16

    /// Ordered by name.
    package private(set) var indexes: [IndexDescription] = []
    /// The error, if the server didn't list them.
    package private(set) var refusal: Reply?
    /// False if FT.INFO didn't know a listed index: it was just dropped, or has not reached all shards yet.
    package private(set) var isComplete: Bool = true

    /// - Parameter ask: sends a command and returns its reply.
    package init<Problem: Error>(ask: ([[UInt8]]) throws(Problem) -> Reply) throws(Problem) {
        let list: Reply = try ask([[UInt8]]("FT._LIST"))
        guard let names = list.elements?.compactMap(\.bytes), names.count <= IndexList.countMax else {
            refusal =
                list.isError ? list : .error(Array("ERR FT._LIST returned no list of at most \(IndexList.countMax) names".utf8))
            return
        }
        for name in Set(names).ordered(by: { $0.lexicographicallyPrecedes($1) }) {
            let info: Reply = try ask([Array("FT.INFO".utf8), name])
            if !info.isError {
                indexes.append(IndexDescription(name: name, info: info))
            } else if info.isRedisError(.noSuchIndex) {
                isComplete = false
            } else {
                indexes = []
                refusal = info
                return
            }
        }
    }

    subscript(name: [UInt8]) -> IndexDescription? { indexes.first { $0.name == name } }

    /// Whether the server has no search commands, and so no index.
    package var lacksSearch: Bool { refusal?.isRedisError(.unknownCommand) ?? false }

    /// Why the server takes no index; nil if it does.
    var obstacle: String? {
        if lacksSearch { return "the target has no search commands" }
        return refusal.map { "the target does not list its indexes: \(printable($0.text ?? "error"))" }
    }

}

extension IndexDescription {
    /// The options of FT.CREATE by their names in FT.INFO.
    private static let numberOptions: [String: String] = [
        "WEIGHT": "WEIGHT", "dim": "DIM", "M": "M", "ef_construction": "EF_CONSTRUCTION", "ef_runtime": "EF_RUNTIME",
        "epsilon": "EPSILON",
    ]
    private static let wordOptions: [String: String] = [
        "SEPARATOR": "SEPARATOR", "data_type": "TYPE", "distance_metric": "DISTANCE_METRIC",
    ]

    /// Takes a reply to FT.INFO in RESP2. An entry of the definition that it doesn't know makes the index unsupported.
    init(name: [UInt8], info: Reply) {
        self.init(name: name)
        guard let definition = info.value(named: "index_definition")?.elements,
            let attributes = info.value(named: "attributes")?.elements
        else {
            refuse("a definition in this form of FT.INFO")
            return
        }
        for option in info.value(named: "index_options")?.elements?.map({ $0.text ?? "?" }) ?? [] {
            if option == "NOHL" || option == "MAXTEXTFIELDS" { storageOptions.append(option) } else { refuse(option) }
        }
        // Redis leaves out a score of 0.
        score = 0
        for position in stride(from: 1, to: definition.count, by: 2) {
            take(definition[position - 1].text ?? "?", definition[position])
        }
        for attribute in attributes { takeField((attribute.elements ?? [])[...]) }
        stopWords = info.value(named: "stopwords_list")?.elements?.compactMap(\.bytes)
        aliases = info.value(named: "aliases")?.elements?.compactMap(\.bytes)
    }

    private mutating func take(_ entry: String, _ value: Reply) {
        switch (entry, value.text) {
        case ("key_type", "HASH"), ("default_language", "english"), ("indexes_all", "false"): break
        case ("key_type", "JSON"): isJSON = true
        case ("prefixes", _): prefixes = value.elements?.compactMap(\.bytes) ?? []
        case ("default_score", _): if let number = value.real { score = number } else { refuse("this SCORE") }
        case ("default_language", let language): refuse("LANGUAGE \(language ?? "?")")
        case ("indexes_all", _): refuse("INDEXALL")
        default: refuse(entry.uppercased())
        }
    }

    private mutating func takeField(_ entries: ArraySlice<Reply>) {
        var entries: ArraySlice<Reply> = entries
        var field: Field = Field()
        var unknown: String?
        while unknown == nil, let entry = entries.popFirst().map({ $0.text ?? "?" }) {
            if Field.flagNames.contains(entry) {
                field.flags.insert(entry)
                continue
            }
            let value: Reply = entries.popFirst() ?? .null
            if let option = IndexDescription.numberOptions[entry], let number = value.real {
                field.values[option] = Array(formatDouble(number).utf8)
            } else if let option = IndexDescription.wordOptions[entry], let word = value.bytes {
                field.values[option] = word
            } else {
                switch (entry, value.text) {
                case ("identifier", _): field.identifier = value.bytes ?? []
                case ("attribute", _): field.name = value.bytes ?? []
                case ("type", let type?): if type == "GEOSHAPE" { unknown = type } else { field.type = type }
                case ("algorithm", "FLAT"), ("algorithm", "HNSW"): field.algorithm = value.text
                case ("algorithm", let other?): unknown = other
                default: unknown = entry
                }
            }
        }
        if let unknown { refuse(unknown, of: field) }
        add(field)
    }

    /// Redis shows the lack of a separator as an empty one.
    mutating func add(_ field: Field) {
        var field: Field = field
        if field.values["SEPARATOR"] == [] {
            field.values["SEPARATOR"] = nil
            if !isJSON { refuse("an empty SEPARATOR", of: field) }
        }
        fields.append(field)
    }
}

extension Reply {
    fileprivate var bytes: [UInt8]? {
        switch self {
        case .simple(let bytes), .bulk(let bytes): bytes
        default: nil
        }
    }

    fileprivate var real: Double? {
        switch self {
        case .integer(let number): Double(number)
        case .double(let number): number
        default: bytes?.withView(parseDouble)
        }
    }
}
