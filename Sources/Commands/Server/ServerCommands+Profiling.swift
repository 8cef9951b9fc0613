import Database

// Valkey's COMMANDLOG and Redis 8's HOTKEYS. The node that has the connection answers them.
extension ServerCommands {
    private static let logType: String = "(SLOW | LARGE-REQUEST | LARGE-REPLY)"

    static let profilingDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "commandlog", arity: -2, [], group: .server, since: "8.1.0", complexity: "Depends on the subcommand.",
            summary: "Inspects this node's logs of slow commands, large requests and large replies.", version: .profiling,
            subcommands: [
                CommandDefinition(
                    "get", "count:i " + logType, arity: 4, [.admin, .loading, .stale], group: .server, since: "8.1.0",
                    complexity: "O(N) for N entries", summary: "Returns the latest entries of a command log.",
                    tips: ["request_policy:all_nodes", "nondeterministic_output"], version: .profiling),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "8.1.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help, version: .profiling),
                CommandDefinition(
                    "len", logType, arity: 3, [.admin, .loading, .stale], group: .server, since: "8.1.0", complexity: "O(1)",
                    summary: "Counts the entries in a command log.",
                    tips: ["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"], version: .profiling),
                CommandDefinition(
                    "reset", logType, arity: 3, [.admin, .loading, .stale], group: .server, since: "8.1.0",
                    complexity: "O(N) for N entries", summary: "Clears a command log.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"], version: .profiling),
            ]),
        CommandDefinition(
            "hotkeys", arity: -2, [], group: .server, since: "8.6.0", complexity: "Depends on the subcommand.",
            summary: "Finds the keys that take most of this node's execution time or traffic.", version: .profiling,
            subcommands: [
                CommandDefinition(
                    "get", arity: 2, [.admin, .noScript], group: .server, since: "8.6.0", complexity: "O(1)",
                    summary: "Returns the results of the current or last tracking session.",
                    tips: ["nondeterministic_output", "request_policy:special", "response_policy:special"], version: .profiling),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "8.6.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help, version: .profiling),
                CommandDefinition(
                    "reset", arity: 2, [.admin, .noScript], group: .server, since: "8.6.0", complexity: "O(1)",
                    summary: "Discards the results of a stopped session.", tips: ["request_policy:special"], version: .profiling),
                CommandDefinition(
                    "start",
                    "METRICS metrics:i [CPU] [NET] [COUNT k:i] [DURATION seconds:i] [SAMPLE ratio:i] [SLOTS (count:i slot:i...)]",
                    arity: -2, [.admin, .noScript], group: .server, since: "8.6.0", complexity: "O(N) for N slots",
                    summary: "Starts tracking hot keys.", tips: ["request_policy:special"], version: .profiling),
                CommandDefinition(
                    "stop", arity: 2, [.admin, .noScript], group: .server, since: "8.6.0", complexity: "O(1)",
                    summary: "Stops tracking, and keeps the results.", tips: ["request_policy:special"], version: .profiling),
            ]),
    ]
}
