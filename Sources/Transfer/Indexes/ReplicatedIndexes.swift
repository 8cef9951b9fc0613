import Base
import Client
import Database
import RESP
import Search

/// Turns the FT commands of a replication stream into Coracle's. It mirrors the indexes that shard 0 has after the batches, so it
/// never writes a command that would fail there, such as one for an index that was left out.
///
/// Nothing is stored about those. An importer that resumes reads the cluster's indexes instead.
final class ReplicatedIndexes {
    enum Change {
        case create, alter, drop, setAlias, deleteAlias, addSynonyms

        /// In a Redis Cluster the names begin with an underscore.
        private static let names: [String: Change] = [
            "ft.create": .create, "ft._createifnx": .create, "ft.alter": .alter, "ft._alterifnx": .alter,
            "ft.dropindex": .drop, "ft._dropindexifx": .drop, "ft.drop": .drop, "ft._dropifx": .drop,
            "ft.aliasadd": .setAlias, "ft._aliasaddifnx": .setAlias, "ft.aliasupdate": .setAlias,
            "ft.aliasdel": .deleteAlias, "ft._aliasdelifx": .deleteAlias, "ft.synupdate": .addSynonyms,
        ]

        init?(command: ByteView) {
            let name: ByteView = command.dropFirst(!command.isEmpty && command[0] == UInt8(ascii: "_") ? 1 : 0)
            guard name.count > 3, name[2] == UInt8(ascii: "."), let change = Change.names[name.text.lowercased()] else {
                return nil
            }
            self = change
        }
    }

    private var definitions: [[UInt8]: IndexDefinition] = [:]
    /// The index of each alias.
    private var aliases: [[UInt8]: [UInt8]] = [:]
    private let obstacle: String?
    private let skipsUnsupported: Bool
    private var notes: [String] = []

    init(_ indexes: [IndexDescription], obstacle: String?, skipsUnsupported: Bool) {
        self.obstacle = obstacle
        self.skipsUnsupported = skipsUnsupported
        for index in indexes {
            definitions[index.name] = try? index.definition()
            for alias in index.aliases ?? [] { aliases[alias] = index.name }
        }
    }

    /// What was left out since the last call.
    func takeNotes() -> [String] { exchange(&notes, with: []) }

    /// A flush of any database drops all indexes in Redis. Coracle's does so only for database 0.
    ///
    /// - Returns: the commands that drop them.
    func flush() -> [Words] { definitions.keys.ordered { $0.lexicographicallyPrecedes($1) }.flatMap(drop) }

    /// Whether a drop leaves it to the replica to delete the documents. Current versions replicate each deletion.
    static func deletesDocuments(_ words: Words) -> Bool {
        let options: [String] = words.dropFirst(2).map { $0.shown.uppercased() }
        if options.contains("_FORCEKEEPDOCS") || options.contains("KEEPDOCS") { return false }
        return options.contains("DD") || ["FT.DROP", "FT._DROPIFX"].contains(where: words[0].shown.uppercased().hasSuffix)
    }

    /// The commands for shard 0.
    func translate(_ change: Change, _ words: Words) throws(Failure) -> [Words] {
        guard words.count > (change == .setAlias ? 2 : 1) else {
            throw Failure("the replication stream has a malformed \(words[0].shown)")
        }
        let name: [UInt8] = words[1]
        let index: [UInt8] = definitions[name] == nil && change != .create ? aliases[name] ?? name : name
        do throws(SearchError) {
            if let obstacle { throw SearchError(obstacle) }
            switch change {
            case .create: return try create(name, Array(words[2...]))
            case .alter: return try alter(index, Array(words[2...]))
            case .drop: return drop(index)
            case .setAlias: return try setAlias(name, to: words[2])
            case .deleteAlias: return deleteAlias(name)
            case .addSynonyms:
                if definitions[index] == nil { return [] }
                throw SearchError("search does not support synonyms")
            }
        } catch {
            let isAlias: Bool = change == .setAlias
            let what: String = "\(isAlias ? "alias" : "search index") \(IndexDescription.quoted(isAlias ? name : index))"
            if !skipsUnsupported {
                throw Failure(
                    "can't import the \(what): \(error.message). To leave it out, run the command again with --skip-unsupported")
            }
            notes.append("the \(what) is left out: \(error.message)")
            // What remained would answer queries differently.
            return isAlias ? deleteAlias(name) : drop(index)
        }
    }

    private func create(_ name: [UInt8], _ arguments: Words) throws(SearchError) -> [Words] {
        let definition: IndexDefinition = try IndexDefinition(arguments: arguments)
        try IndexDescription.requireFit(name, definition)
        if aliases[name] != nil { throw SearchError("an alias has that name") }
        if definitions[name] == nil && definitions.count >= SearchCatalog.countMax { throw SearchError(IndexDescription.tooMany) }
        // The command took effect in the source, so that had no such index.
        let removal: [Words] = drop(name)
        definitions[name] = definition
        return removal + [Words("FT.CREATE") + [name] + arguments]
    }

    private func alter(_ name: [UInt8], _ arguments: Words) throws(SearchError) -> [Words] {
        guard var definition = definitions[name] else { return [] }
        guard arguments.prefix(2).map({ $0.shown.uppercased() }) == ["SCHEMA", "ADD"] else {
            throw SearchError("search does not support \(arguments.first?.shown.uppercased() ?? "this") in FT.ALTER")
        }
        do throws(SearchError) { try definition.addFields(Array(arguments[2...])) } catch {
            // Redis replicates FT._ALTERIFNX even if the field exists.
            if error.isDuplicateField { return [] }
            throw error
        }
        try IndexDescription.requireFit(name, definition)
        definitions[name] = definition
        return [Words("FT.ALTER") + [name] + arguments]
    }

    private func drop(_ name: [UInt8]) -> [Words] {
        guard definitions.removeValue(forKey: name) != nil else { return [] }
        aliases = aliases.filter { $0.value != name }
        return [IndexDescription.drop(name)]
    }

    private func setAlias(_ alias: [UInt8], to index: [UInt8]) throws(SearchError) -> [Words] {
        guard let definition = definitions[index] else {
            throw SearchError("Coracle lacks its index \(IndexDescription.quoted(index))")
        }
        try IndexDescription.requireFit(alias, definition)
        if definitions[alias] != nil { throw SearchError("an index has that name") }
        if aliases[alias] == nil && aliases.count >= SearchCatalog.countMax { throw SearchError(IndexDescription.tooMany) }
        aliases[alias] = index
        return [Words("FT.ALIASUPDATE") + [alias, index]]
    }

    private func deleteAlias(_ alias: [UInt8]) -> [Words] {
        aliases.removeValue(forKey: alias) == nil ? [] : [Words("FT.ALIASDEL") + [alias]]
    }
}
