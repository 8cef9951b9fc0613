import Base
import Database
import RESP

extension ServerCommands {
    static let memoryDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "memory", arity: -2, [], group: .server, since: "4.0.0",
            complexity: "Depends on the subcommand.", summary: "Inspects memory usage.",
            subcommands: [
                CommandDefinition(
                    "doctor", arity: 2, [], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Reports memory problems, if there are any.",
                    tips: ["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "malloc-stats", arity: 2, [], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Replies that allocator statistics are not available.",
                    tips: ["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
                CommandDefinition(
                    "purge", arity: 2, [], group: .server, since: "4.0.0",
                    complexity: "O(N) for N deleted entries, at most 20,000",
                    summary: "Starts to return the memory of deleted data to the system now.",
                    tips: ["request_policy:all_shards", "response_policy:all_succeeded"]),
                CommandDefinition(
                    "stats", arity: 2, [], group: .server, since: "4.0.0",
                    complexity: "O(N) for N connections of the node", summary: "Returns a breakdown of memory usage.",
                    tips: ["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
                CommandDefinition(
                    "usage", "key:k [SAMPLES count:i]",
                    arity: -3, [.readonly], keys: [.key(2, [.readOnly])], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Returns the bytes of memory used by a key and its value.",
                    body: .read(memoryUsage, reply: .nodeSpecific, work: .argumentsAndReply)),
            ])
    ]

    /// MEMORY USAGE key [SAMPLES count]: the size of the entry and its value. No sampling is needed, so the count is validated
    /// and ignored.
    private static func memoryUsage(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count > 3 {
            guard arguments.count == 5, arguments[3].equalsIgnoringCase("samples") else { return execution.syntaxError() }
            guard let count = parseInteger(arguments[4]) else { return execution.notInteger() }
            if count < 0 { return execution.syntaxError() }
        }
        guard let entry = execution.peek(arguments[2]) else { return execution.reply.null() }
        let slot = MemoryLayout<UInt64>.size
        execution.reply.integer(slot + entry.memoryBytes)
    }
}
