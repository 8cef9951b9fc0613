import Base
import Database
import RESP
import Search

/// The FT commands (docs/guides/search.md). Those that read are node-specific, because the work limit depends on the node's index.
enum SearchCommands {
    static let definitions: [CommandDefinition] = .sorted(readDefinitions, catalogDefinitions)

    private static let readDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "ft._list", arity: 1, [.readonly], [.search], sharding: .allShards(.search), group: .search, since: "2.0.0",
            complexity: "O(N) for N indexes", summary: "Returns the names of the indexes.", kind: .search, version: .search,
            body: .read({ answer($0, list) }, reply: .nodeSpecific, work: .argumentsAndReply)),
        CommandDefinition(
            "ft.info", "index",
            arity: 2, [.readonly], [.search], sharding: .allShards(.search), group: .search, since: "1.0.0",
            complexity: "O(1) once the index is built", summary: "Returns the definition and the size of an index.",
            kind: .search,
            version: .search, body: .read({ answer($0, info) }, reply: .nodeSpecific, work: .database)),
        CommandDefinition(
            "ft.search",
            "index query [NOCONTENT] [VERBATIM] [WITHSCORES] [RETURN (count:i field...)] [SORTBY (field [ASC | DESC])] "
                + "[LIMIT (offset:i count:i)] [PARAMS (count:i (name value)...)] [DIALECT dialect:i]",
            arity: -3, [.readonly], [.search], sharding: .allShards(.search), group: .search, since: "1.0.0",
            complexity: "O(N) for the N documents that meet the most selective condition",
            summary: "Returns the keys of an index that match a query.", kind: .search, version: .search,
            body: .read({ answer($0, search) }, reply: .nodeSpecific, work: .database)),
    ]

    static func words(_ execution: Execution, from first: Int) -> [[UInt8]] {
        (first..<execution.arguments.count).map { execution.arguments[$0].array }
    }

    /// The name of an index, given that or an alias.
    static func resolve(_ name: [UInt8], _ execution: Execution) -> [UInt8]? {
        let catalog: SearchCatalog = SearchCatalog(execution)
        if execution.database != 0 { return nil }
        return catalog.value(.index, name) != nil ? name : catalog.value(.alias, name)
    }

    /// Libraries recognize either half.
    static func unknownIndex(_ name: [UInt8]) -> SearchError { SearchError("Unknown index name '\(name.shown)': no such index") }

    // MARK: reads

    private static func answer(_ execution: Execution, _ body: (Execution) throws(SearchError) -> ShardPart?) {
        // Its node has sent it as if the cluster were not sharded. A shard's log may store the reply, so that must not run it.
        if execution.isSharded && !execution.local.search.isPart && !(execution.isRead && execution.hasAllKeys) {
            return execution.reply.error(text: ErrorText.justSharded)
        }
        // In the log, only the client's node needs the result.
        if execution.reply.discards { return }
        do {
            guard let part = try body(execution) else { return }
            if execution.local.search.isPart {
                part.encoded.withView { execution.reply.bulk($0) }
            } else {
                part.write(to: execution.reply)
            }
        } catch {
            execution.reply.error(text: "ERR " + error.message)
        }
    }

    private static func searcher(_ execution: Execution, finishesIndex: Bool = true) throws(SearchError) -> Searcher {
        let name: [UInt8] = execution.arguments[1].array
        if execution.database != 0 { throw SearchError("indexes exist only in database 0: no such index") }
        guard let index = resolve(name, execution), let engine = execution.searchEngine as? LocalSearch,
            let searcher = Searcher(
                KeyspaceSource(execution: execution), name: index, in: engine.indexes, finishesIndex: finishesIndex, WorkMeter())
        else { throw unknownIndex(name) }
        return searcher
    }

    private static func list(_ execution: Execution) -> ShardPart? {
        ShardPart(names: execution.database == 0 ? SearchCatalog(execution).all(.index).map(\.name) : [])
    }

    private static func info(_ execution: Execution) throws(SearchError) -> ShardPart? {
        var report: IndexReport = try searcher(execution, finishesIndex: false).describe()
        let index: [UInt8]? = resolve(execution.arguments[1].array, execution)
        report.aliases = SearchCatalog(execution).all(.alias).filter { $0.value == index }.map(\.name)
        return ShardPart(report)
    }

    private static func search(_ execution: Execution) throws(SearchError) -> ShardPart? {
        var arguments: [[UInt8]] = words(execution, from: 2)
        let shared: [UInt8]? = execution.local.search.isPart ? arguments.popLast() : nil
        let request: SearchRequest = try SearchRequest(arguments: arguments)
        // A part is copied twice before it is a reply, and is one bulk string.
        let bytesMax: Int = min(execution.budget.workBytes / 2, 256 << 20)
        if let shared {
            return try searcher(execution).part(request, shared: shared, LocalSearch.mathematics, bytesMax: bytesMax)
        }
        try searcher(execution).search(request, LocalSearch.mathematics, bytesMax: bytesMax).write(to: execution.reply)
        return nil
    }
}
