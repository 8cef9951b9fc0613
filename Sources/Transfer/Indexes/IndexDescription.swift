import Base
import Client
import Database
import RESP
import Search

/// A search index of a server or an RDB file, from which FT.CREATE can be rebuilt (docs/internals/live-import.md#search-indexes).
package struct IndexDescription: Equatable {
    struct Field: Equatable {
        /// In the order that Redis requires.
        static let flagNames: [String] = [
            "NOSTEM", "CASESENSITIVE", "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING", "SORTABLE", "UNF", "NOINDEX",
        ]

        var identifier: [UInt8] = []
        var name: [UInt8] = []
        var type: String = ""
        /// FLAT or HNSW, for a vector.
        var algorithm: String?
        /// Options with a value, by their names in FT.CREATE.
        var values: [String: [UInt8]] = [:]
        var flags: Set<String> = []

        var words: Words {
            let pairs: Words = values.ordered { $0.key < $1.key }.flatMap { [Array($0.key.utf8), $0.value] }
            var words: Words = [identifier] + (name == identifier ? [] : [Array("AS".utf8), name]) + Words(type)
            if let algorithm { words += Words(algorithm, "\(pairs.count)") }
            return words + pairs + Field.flagNames.filter(flags.contains).map { Array($0.utf8) }
        }

        /// Whether it would be taken for an option of the field before it.
        var startsWithKeyword: Bool {
            (Field.flagNames + ["WEIGHT", "SEPARATOR", "PHONETIC"]).contains(identifier.shown.uppercased())
        }
    }

    package let name: [UInt8]
    var isJSON: Bool = false
    var prefixes: Words = []
    var score: Double = 1
    /// Nil for the default ones.
    var stopWords: Words?
    /// NOHL and MAXTEXTFIELDS.
    var storageOptions: [String] = []
    var fields: [Field] = []
    /// Nil if the server doesn't list them.
    var aliases: Words?
    /// What the other properties can't express.
    private(set) var unsupported: [String] = []

    init(name: [UInt8]) { self.name = name }

    mutating func refuse(_ feature: String, of field: Field? = nil) {
        let text: String = feature + (field.map { " in the field \(IndexDescription.quoted($0.name))" } ?? "")
        if !unsupported.contains(text) { unsupported.append(text) }
    }

    static func quoted(_ name: [UInt8]) -> String { ReplyText.quoted(Array(name.prefix(100))) }
    package var label: String { IndexDescription.quoted(name) }

    // MARK: commands

    /// The arguments of FT.CREATE after the name, and of each FT.ALTER after SCHEMA ADD.
    private var parts: [Words] {
        var options: Words = Words("ON", isJSON ? "JSON" : "HASH")
        if prefixes != [[]] && !prefixes.isEmpty { options += Words("PREFIX", "\(prefixes.count)") + prefixes }
        if score != 1 { options += Words("SCORE", formatDouble(score)) }
        options += storageOptions.map { Array($0.utf8) }
        if let stopWords { options += Words("STOPWORDS", "\(stopWords.count)") + stopWords }
        var parts: [Words] = [options + Words("SCHEMA")]
        for (position, field) in fields.enumerated() {
            if position > 0 && field.startsWithKeyword { parts.append([]) }
            parts[parts.count - 1] += field.words
        }
        return parts
    }

    /// They create the index, without its aliases.
    var commands: [Words] {
        let parts: [Words] = parts
        return [Words("FT.CREATE") + [name] + parts[0]] + parts.dropFirst().map(alter(adding:))
    }

    var aliasCommands: [Words] { (aliases ?? []).map { Words("FT.ALIASUPDATE") + [$0, name] } }

    static func drop(_ name: [UInt8]) -> Words { Words("FT.DROPINDEX") + [name] }

    private func alter(adding field: Words) -> Words { Words("FT.ALTER") + [name] + Words("SCHEMA", "ADD") + field }

    /// The commands that turn a server's index of the same name into this one; none if the two are equal.
    func commands(replacing present: IndexDescription?) -> [Words] {
        guard let present else { return commands }
        var start: IndexDescription = comparable
        start.fields = Array(start.fields.prefix(present.fields.count))
        if start != present.comparable { return [IndexDescription.drop(name)] + commands }
        return fields.dropFirst(present.fields.count).map { alter(adding: $0.words) }
    }

    func hasDefinition(of other: IndexDescription) -> Bool { comparable == other.comparable }

    /// Without the details that not every server's FT.INFO shows, or that Redis adds by itself.
    private var comparable: IndexDescription {
        var index: IndexDescription = self
        index.aliases = nil
        index.storageOptions = []
        index.stopWords = stopWords.map { (words: Words) -> Words in
            Set(words.map { String(decoding: $0, as: UTF8.self).lowercased() }).ordered().map { Array($0.utf8) }
        }
        for (position, field) in fields.enumerated() {
            for option in ["EF_RUNTIME", "EPSILON"] { index.fields[position].values[option] = nil }
            if isJSON || field.type == "NUMERIC" || field.flags.contains("CASESENSITIVE") {
                index.fields[position].flags.remove("UNF")
            }
        }
        return index
    }

    // MARK: what Coracle takes

    /// Parses the commands as a node would.
    func definition() throws(SearchError) -> IndexDefinition {
        if !unsupported.isEmpty { throw SearchError("search does not support \(unsupported.joined(separator: ", "))") }
        let parts: [Words] = parts
        var definition: IndexDefinition = try IndexDefinition(arguments: parts[0])
        for part in parts.dropFirst() { try definition.addFields(part) }
        for name in [name] + (aliases ?? []) { try IndexDescription.requireFit(name, definition) }
        return definition
    }

    static func requireFit(_ name: [UInt8], _ definition: IndexDefinition) throws(SearchError) {
        if name.count > SearchCatalog.nameBytesMax { throw SearchError("a name has at most \(SearchCatalog.nameBytesMax) bytes") }
        if name.count + definition.encoded.count > SearchCatalog.definitionBytesMax {
            throw SearchError("the definition of an index has at most \(SearchCatalog.definitionBytesMax) bytes")
        }
    }

    /// For each of a source's indexes, why Coracle can't take it beside the others; nil if it can.
    static func problems(of indexes: [IndexDescription]) -> [String?] {
        let names: Set<[UInt8]> = Set(indexes.map(\.name))
        var indexCount: Int = 0
        var aliasCount: Int = 0
        return indexes.map { (index: IndexDescription) -> String? in
            do throws(SearchError) { _ = try index.definition() } catch { return error.message }
            let aliases: Words = index.aliases ?? []
            if let alias = aliases.first(where: names.contains) { return "its alias \(quoted(alias)) is the name of an index" }
            if max(indexCount + 1, aliasCount + aliases.count) > SearchCatalog.countMax { return tooMany }
            indexCount += 1
            aliasCount += aliases.count
            return nil
        }
    }

    static let tooMany: String = "a cluster has at most \(SearchCatalog.countMax) indexes, and as many aliases"
}

extension [[UInt8]] {
    init(_ first: String, _ rest: String...) { self = ([first] + rest).map { [UInt8]($0.utf8) } }
}
