import Base
import Database
import RESP
import Search

// The commands that change definitions and aliases. They are settings, so every shard executes them in the same order, and their
// outcome in a sharded cluster depends only on the `SearchCatalog`.
extension SearchCommands {
    static let catalogDefinitions: [CommandDefinition] = [
        setting("ft.aliasadd", "alias index", arity: 3, summary: "Gives an index another name.") { change($0, addAlias) },
        setting("ft.aliasdel", "alias", arity: 2, grows: false, summary: "Removes an alias.") { change($0, deleteAlias) },
        setting("ft.aliasupdate", "alias index", arity: 3, summary: "Points an alias to an index.") { change($0, setAlias) },
        setting("ft.alter", "index SCHEMA ADD field...", arity: -6, summary: "Adds fields to an index.") { change($0, alter) },
        setting(
            "ft.create", "index [ON (HASH | JSON)] [PREFIX (count:i prefix...)] [STOPWORDS (count:i word...)] SCHEMA field...",
            arity: -5, summary: "Defines an index of the hashes or JSON documents with some prefixes."
        ) { change($0, create) },
        CommandDefinition(
            "ft.dropindex", "index [DD]",
            arity: -2, [.write, .noScript], [.search, .dangerous], sharding: .placed(.setting), group: .search, since: "2.0.0",
            complexity: "O(1), or with DD O(N) for N keys", summary: "Removes an index, and with DD its documents.",
            kind: .searchDefinition, version: .search, body: .write({ change($0, drop) }, reply: .short, work: .argumentsAndReply)
        ),
    ]

    private static func setting(
        _ name: String, _ syntax: String, arity: Int, grows: Bool = true, summary: String, _ body: @escaping CommandFunction
    ) -> CommandDefinition {
        CommandDefinition(
            name, syntax, arity: arity, grows ? [.write, .denyOOM, .noScript] : [.write, .noScript], [.search],
            sharding: .placed(.setting), group: .search, since: "1.0.0", complexity: "O(N) for N indexes", summary: summary,
            kind: .searchDefinition, version: .search, body: .write(body, reply: .short, work: .argumentsAndReply))
    }

    /// - Parameter body: gets the first argument, and returns false if it has replied.
    private static func change(_ execution: Execution, _ body: ([UInt8], Execution) throws(SearchError) -> Bool) {
        if execution.database != 0 { return execution.reply.error("ERR Cannot create or change an index on db != 0") }
        let bytes: Int = (1..<execution.arguments.count).reduce(0) { $0 + 1 + execution.arguments[$1].count }
        do throws(SearchError) {
            if bytes > SearchCatalog.definitionBytesMax { throw tooLarge }
            // Shard 0 has checked that before it sent the command on.
            if !execution.isSharded, let error = denial(of: words(execution, from: 0), user: execution.item.user, execution) {
                return execution.reply.error(text: error)
            }
            if try body(execution.arguments[1].array, execution) { execution.reply.ok() }
        } catch {
            execution.reply.error(text: "ERR " + error.message)
        }
    }

    static func index(named name: [UInt8], _ execution: Execution) -> (name: [UInt8], IndexDefinition)? {
        let catalog: SearchCatalog = SearchCatalog(execution)
        let index: [UInt8] = catalog.value(.alias, name) ?? name
        return catalog.value(.index, index).flatMap { try? IndexDefinition(encoded: $0) }.map { (index, $0) }
    }

    /// Otherwise a user could empty or drop the index of other users' keys, and DD would leave those behind.
    static func denial(of command: [[UInt8]], user: UInt64, _ execution: Execution) -> String? {
        func has(name: StaticString) -> Bool { command[0].withView { $0.equalsIgnoringCase(name) } }
        let names: ArraySlice<[UInt8]> = command.dropFirst().prefix(
            has(name: "ft.aliasadd") || has(name: "ft.aliasupdate") ? 2 : 1)
        let prefixes: [[UInt8]] =
            has(name: "ft.create")
            ? (try? IndexDefinition(arguments: Array(command.dropFirst(2))))?.prefixes ?? []
            : names.flatMap { index(named: $0, execution)?.1.prefixes ?? [] }
        return prefixes.first { !execution.user(user, readsAllKeysWith: $0) }.map {
            "NOPERM changing this index needs the permission to read all keys with the prefix '\($0.shown)'"
        }
    }

    private static var tooLarge: SearchError {
        SearchError("the definition of an index has at most \(SearchCatalog.definitionBytesMax) bytes")
    }

    private static func store(_ kind: SearchCatalog.Kind, _ name: [UInt8], _ value: [UInt8], _ execution: Execution)
        throws(SearchError) -> Bool
    {
        let catalog: SearchCatalog = SearchCatalog(execution)
        if name.count > SearchCatalog.nameBytesMax { throw SearchError("a name has at most \(SearchCatalog.nameBytesMax) bytes") }
        if value.count > SearchCatalog.definitionBytesMax { throw tooLarge }
        if catalog.value(kind, name) == nil && catalog.all(kind).count >= SearchCatalog.countMax {
            throw SearchError("a cluster has at most \(SearchCatalog.countMax) \(kind == .index ? "indexes" : "aliases")")
        }
        catalog.set(kind, name, to: value)
        return true
    }

    private static func definition(_ name: [UInt8], _ execution: Execution) throws(SearchError) -> (
        name: [UInt8], encoded: [UInt8]
    ) {
        guard let index = resolve(name, execution), let encoded = SearchCatalog(execution).value(.index, index) else {
            throw unknownIndex(name)
        }
        return (index, encoded)
    }

    // MARK: indexes

    private static func create(_ name: [UInt8], _ execution: Execution) throws(SearchError) -> Bool {
        if resolve(name, execution) != nil { throw SearchError("Index already exists") }
        return try store(.index, name, IndexDefinition(arguments: words(execution, from: 2)).encoded, execution)
    }

    private static func alter(_ name: [UInt8], _ execution: Execution) throws(SearchError) -> Bool {
        let (index, encoded): ([UInt8], [UInt8]) = try definition(name, execution)
        if execution.arguments[2].equalsIgnoringCase("skipinitialscan") {
            throw SearchError("search does not support SKIPINITIALSCAN")
        }
        guard execution.arguments[2].equalsIgnoringCase("schema"), execution.arguments[3].equalsIgnoringCase("add") else {
            throw SearchError("ALTER must be followed by SCHEMA ADD")
        }
        var changed: IndexDefinition = try IndexDefinition(encoded: encoded)
        try changed.addFields(words(execution, from: 4))
        return try store(.index, index, changed.encoded, execution)
    }

    private static func drop(_ name: [UInt8], _ execution: Execution) throws(SearchError) -> Bool {
        let (index, encoded): ([UInt8], [UInt8]) = try definition(name, execution)
        let options: [[UInt8]] = words(execution, from: 2)
        let deletes: Bool = options.count == 1 && execution.arguments[2].equalsIgnoringCase("dd")
        // Libraries send an empty argument in place of DD.
        guard deletes || options.isEmpty || options == [[]] else { throw SearchError("syntax error") }
        if deletes, try !deleteDocuments(of: index, encoded, execution) { return false }
        SearchCatalog(execution).set(.index, index, to: nil)
        return true
    }

    /// Scans the keys, because a write must not depend on the node's index. Returns false after replying with an error.
    private static func deleteDocuments(of name: [UInt8], _ encoded: [UInt8], _ execution: Execution) throws(SearchError) -> Bool
    {
        // There the client's node deletes them first, and leaves out DD.
        if execution.isSharded {
            execution.reply.error(text: ErrorText.justSharded)
            return false
        }
        let source: KeyspaceSource = KeyspaceSource(execution: execution)
        let keys: [[UInt8]] = try Searcher(scanning: source, name: name, IndexDefinition(encoded: encoded), WorkMeter()).allKeys()
        if execution.checksPermissions, let unlink = execution.table.find(ByteView("unlink")) {
            let arguments: Arguments = Arguments()
            for key in keys {
                arguments.replace(with: [Array("unlink".utf8), key])
                if execution.refuses(unlink, arguments, .toplevel, execution.reply) { return false }
            }
        }
        for key in keys { key.withView { _ = execution.delete($0) } }
        return true
    }

    // MARK: aliases

    private static func addAlias(_ alias: [UInt8], _ execution: Execution) throws(SearchError) -> Bool {
        if SearchCatalog(execution).value(.alias, alias) != nil { throw SearchError("Alias already exists") }
        return try setAlias(alias, execution)
    }

    private static func setAlias(_ alias: [UInt8], _ execution: Execution) throws(SearchError) -> Bool {
        let (catalog, index): (SearchCatalog, [UInt8]) = (SearchCatalog(execution), execution.arguments[2].array)
        if catalog.value(.index, index) == nil { throw SearchError("Unknown index name (or name is an alias itself)") }
        if catalog.value(.index, alias) != nil { throw SearchError("Alias conflicts with an existing index name") }
        return try store(.alias, alias, index, execution)
    }

    private static func deleteAlias(_ alias: [UInt8], _ execution: Execution) throws(SearchError) -> Bool {
        if SearchCatalog(execution).value(.alias, alias) == nil { throw SearchError("Alias does not exist") }
        SearchCatalog(execution).set(.alias, alias, to: nil)
        return true
    }
}
