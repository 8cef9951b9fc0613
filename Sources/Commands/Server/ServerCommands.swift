import Base
import Database
import RESP

// Server commands that work on the data.
enum ServerCommands {
    static let definitions: [CommandDefinition] = .sorted(
        basicDefinitions, debugDefinitions, localDefinitions, memoryDefinitions, profilingDefinitions)

    private static let basicDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "dbsize", arity: 1, [.readonly, .fast], [.keyspace], sharding: .allShards(.sum), group: .server, since: "1.0.0",
            complexity: "O(1), plus O(N) for N expired keys not yet removed",
            summary: "Counts the keys in the selected database.", tips: ["request_policy:all_shards", "response_policy:agg_sum"],
            kind: .keyCount, body: .read(dbsize, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "flushall", "[ASYNC | SYNC]",
            arity: -1, [.write], [.keyspace, .dangerous], sharding: .allShards(.status), group: .server, since: "1.0.0",
            complexity: "O(1): memory is freed incrementally afterwards", summary: "Deletes all keys in all databases.",
            tips: ["request_policy:all_shards", "response_policy:all_succeeded"],
            body: .write(flushall, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "flushdb", "[ASYNC | SYNC]",
            arity: -1, [.write], [.keyspace, .dangerous], sharding: .allShards(.status), group: .server, since: "1.0.0",
            complexity: "O(1): memory is freed incrementally afterwards", summary: "Deletes all keys in the selected database.",
            tips: ["request_policy:all_shards", "response_policy:all_succeeded"],
            body: .write(flushdb, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "swapdb", "index1:i index2:i",
            arity: 3, [.write, .fast], [.keyspace, .dangerous], sharding: .allShards(.status), group: .server, since: "4.0.0",
            complexity: "O(1)", summary: "Swaps two databases for all connections.",
            body: .write(swapdb, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "time", arity: 1, [.loading, .stale, .fast], sharding: .placed(.anyShard), group: .server, since: "2.6.0",
            complexity: "O(1)", summary: "Returns the Unix time in seconds and microseconds.", tips: ["nondeterministic_output"],
            body: .read(time, reply: .replicated, work: .argumentsAndReply)),
    ]

    private static func dbsize(_ execution: Execution) { execution.reply.integer(execution.unexpiredKeyCount()) }

    private static func flushdb(_ execution: Execution) {
        if !flushModeIsValid(execution) { return }
        execution.audit("FLUSHDB of database \(execution.database)")
        execution.flush(execution.keyspace)
        execution.captureChangeOfAllKeys("flushdb", in: [execution.database])
        execution.removePendingDeliveries(from: execution.database)
        if execution.database == 0 { SearchCatalog(execution).dropAllAfterFlush() }
        execution.reply.ok()
    }

    private static func flushall(_ execution: Execution) {
        if !flushModeIsValid(execution) { return }
        execution.audit("FLUSHALL")
        for keyspace in execution.databases { execution.flush(keyspace) }
        execution.captureChangeOfAllKeys("flushall", in: nil)
        for database in 0..<Execution.databases { execution.removePendingDeliveries(from: database) }
        SearchCatalog(execution).dropAllAfterFlush()
        execution.reply.ok()
    }

    /// ASYNC and SYNC behave alike: the keys disappear at once, and their memory is freed incrementally.
    private static func flushModeIsValid(_ execution: Execution) -> Bool {
        let arguments = execution.arguments
        if arguments.count == 1 { return true }
        if arguments.count == 2, Execution.isFlushMode(arguments[1]) { return true }
        execution.syntaxError()
        return false
    }

    private static func swapdb(_ execution: Execution) {
        guard let first = execution.intArgument(1, error: "ERR invalid first DB index"),
            let second = execution.intArgument(2, error: "ERR invalid second DB index")
        else { return }
        guard execution.keyspace(at: first) != nil, execution.keyspace(at: second) != nil else {
            return execution.reply.error("ERR DB index is out of range")
        }
        execution.swapDatabases(Int(first), Int(second))
        if first != second { execution.captureChangeOfAllKeys("swapdb", in: [Int(first), Int(second)]) }
        execution.reply.ok()
    }

    private static func time(_ execution: Execution) {
        let now = execution.commandTime().microseconds
        execution.reply.array(2)
        execution.reply.bulk(decimal: now / 1_000_000)
        execution.reply.bulk(decimal: now % 1_000_000)
    }
}
