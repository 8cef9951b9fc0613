import Database

// Server commands without a body: the node that has the connection answers them (`LocalCommand` in Node).
extension ServerCommands {
    static let localDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "bgrewriteaof", arity: 1, [.admin, .noScript, .noAsyncLoading], group: .server, since: "1.0.0", complexity: "O(1)",
            summary: "Begins a state file of the answering node, which lets the older part of its log go."),
        CommandDefinition(
            "bgsave", "[SCHEDULE]",
            arity: -1, [.admin, .noScript, .noAsyncLoading], group: .server, since: "1.0.0", complexity: "O(1)",
            summary: "Begins a state file of the answering node."),
        CommandDefinition(
            "command", arity: -1, [.loading, .stale], [.connection], group: .server, since: "2.8.13",
            complexity: "O(N) for N commands", summary: "Returns what is known of all commands.",
            tips: ["nondeterministic_output_order"], kind: .command,
            subcommands: [
                CommandDefinition(
                    "count", arity: 2, [.loading, .stale], [.connection], group: .server, since: "2.8.13", complexity: "O(1)",
                    summary: "Returns the number of commands.", kind: .commandCount),
                CommandDefinition(
                    "docs", "[command-name...]",
                    arity: -2, [.loading, .stale], [.connection], group: .server, since: "7.0.0",
                    complexity: "O(N) for N commands", summary: "Documents commands.", tips: ["nondeterministic_output_order"],
                    kind: .commandDocs),
                CommandDefinition(
                    "getkeys", "command [arg...]",
                    arity: -4, [.loading, .stale], [.connection], group: .server, since: "2.8.13",
                    complexity: "O(N) for N arguments", summary: "Finds the keys in the arguments of a command.",
                    kind: .commandGetKeys),
                CommandDefinition(
                    "getkeysandflags", "command [arg...]",
                    arity: -4, [.loading, .stale], [.connection], group: .server, since: "7.0.0",
                    complexity: "O(N) for N arguments",
                    summary: "Finds the keys in the arguments of a command, and what is done to them.",
                    kind: .commandGetKeysAndFlags),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.connection], group: .server, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "info", "[command-name...]",
                    arity: -2, [.loading, .stale], [.connection], group: .server, since: "2.8.13",
                    complexity: "O(N) for N commands", summary: "Returns what is known of some commands.",
                    tips: ["nondeterministic_output_order"], kind: .commandInfo),
                CommandDefinition(
                    "list", "[FILTERBY (MODULE module-name | ACLCAT category | PATTERN pattern:p)]",
                    arity: -2, [.loading, .stale], [.connection], group: .server, since: "7.0.0",
                    complexity: "O(N) for N commands", summary: "Lists the names of commands.",
                    tips: ["nondeterministic_output_order"], kind: .commandList),
            ]),
        CommandDefinition(
            "config", arity: -2, [], group: .server, since: "2.0.0", complexity: "Depends on the subcommand.",
            summary: "Commands about configuration.",
            subcommands: [
                CommandDefinition(
                    "get", "parameter...",
                    arity: -3, [.admin, .noScript, .loading, .stale], group: .server, since: "2.0.0",
                    complexity: "O(N) for N parameters", summary: "Returns parameters whose names match patterns."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "resetstat", arity: 2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.0.0",
                    complexity: "O(1)", summary: "Sets counters of INFO back to zero."),
                CommandDefinition(
                    "rewrite", arity: 2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.0",
                    complexity: "O(1)", summary: "Writes the parameters to the configuration file."),
                CommandDefinition(
                    "set", "(parameter value)...",
                    arity: -4, [.admin, .noScript, .loading, .stale], group: .server, since: "2.0.0",
                    complexity: "O(N) for N parameters", summary: "Sets parameters.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"], kind: .configSet),
            ]),
        CommandDefinition(
            "failover", "[TO (host port:i [FORCE])] [ABORT] [TIMEOUT milliseconds:i]",
            arity: -1, [.admin, .noScript, .loading, .stale], group: .server, since: "6.2.0",
            complexity: "O(1)", summary: "Refused: KV.TRANSFER-LEADER hands leadership on.", kind: .failover),
        CommandDefinition(
            "info", "[section...]",
            arity: -1, [.loading, .stale], [.dangerous], group: .server, since: "1.0.0", complexity: "O(1)",
            summary: "Returns facts and figures about the server.",
            tips: ["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
        CommandDefinition(
            "lastsave", arity: 1, [.loading, .stale, .fast], [.admin, .dangerous], group: .server, since: "1.0.0",
            complexity: "O(1)", summary: "Returns when the answering node wrote its newest state file.",
            tips: ["nondeterministic_output"]),
        CommandDefinition(
            "latency", arity: -2, [], group: .server, since: "2.8.13",
            complexity: "Depends on the subcommand.", summary: "Commands about delays of the answering node.",
            subcommands: [
                CommandDefinition(
                    "doctor", arity: 2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Explains the delays that were seen.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "graph", "event",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Draws the delays of an event.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "histogram", "[command...]",
                    arity: -2, [.admin, .noScript, .loading, .stale], group: .server, since: "7.0.0",
                    complexity: "O(N) for N commands", summary: "Returns how long commands took, as cumulative counts.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "history", "event",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Returns the delays of an event.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "latest", arity: 2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Returns the newest delay of each event.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "reset", "[event...]",
                    arity: -2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Forgets delays.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"]),
            ]),
        CommandDefinition(
            "lolwut", "[VERSION version:i]",
            arity: -1, [.readonly, .fast], group: .server, since: "5.0.0",
            complexity: "O(1)", summary: "Shows a boat."),
        CommandDefinition(
            "module", arity: -2, [], group: .server, since: "4.0.0",
            complexity: "Depends on the subcommand.", summary: "Commands about modules, of which there are none.",
            subcommands: [
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "5.0.0",
                    complexity: "O(1)", summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "list", arity: 2, [.admin, .noScript], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Returns the loaded modules: there are none.",
                    tips: ["nondeterministic_output_order"]),
                CommandDefinition(
                    "load", "path [arg...]",
                    arity: -3, [.admin, .noScript, .noAsyncLoading], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Refused: a node loads no code."),
                CommandDefinition(
                    "loadex", "path [argument...]",
                    arity: -3, [.admin, .noScript, .noAsyncLoading], group: .server, since: "7.0.0",
                    complexity: "O(1)", summary: "Refused: a node loads no code."),
                CommandDefinition(
                    "unload", "name",
                    arity: 3, [.admin, .noScript, .noAsyncLoading], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Refused: a node loads no code."),
            ]),
        CommandDefinition(
            "monitor", arity: 1, [.admin, .noScript, .loading, .stale], group: .server, since: "1.0.0", complexity: "O(1)",
            summary: "Shows every command that the answering node takes from its clients."),
        CommandDefinition(
            "psync", "replicationid offset:i",
            arity: -3, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.0",
            complexity: "O(1)", summary: "Refused: nodes replicate by Raft.", kind: .replicationProtocol),
        CommandDefinition(
            "replconf", "[argument...]",
            arity: -1, [.admin, .noScript, .loading, .stale], group: .server, since: "3.0.0",
            complexity: "O(1)", summary: "Refused: nodes replicate by Raft.", kind: .replicationProtocol, traits: [.system]),
        CommandDefinition(
            "replicaof", "(host | NO) (port | ONE)",
            arity: 3, [.admin, .noScript, .loading, .stale], group: .server, since: "5.0.0",
            complexity: "O(1)", summary: "Refused: nodes replicate by Raft."),
        CommandDefinition(
            "role", arity: 1, [.noScript, .loading, .stale, .fast], [.admin, .dangerous], group: .server, since: "2.8.12",
            complexity: "O(1)", summary: "Returns the role of the node."),
        CommandDefinition(
            "save", arity: 1, [.admin, .noScript, .noAsyncLoading, .noMulti], group: .server, since: "1.0.0",
            complexity: "O(N) for all data", summary: "Writes a state file of the answering node and waits for it."),
        CommandDefinition(
            "shutdown", "[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]",
            arity: -1, [.admin, .noScript, .loading, .stale, .noMulti, .allowBusy], group: .server, since: "1.0.0",
            complexity: "O(1)", summary: "Ends the answering node; what was acknowledged is durable already."),
        CommandDefinition(
            "slaveof", "(host | NO) (port | ONE)",
            arity: 3, [.admin, .noScript, .loading, .stale], group: .server, since: "1.0.0",
            complexity: "O(1)", summary: "Refused: nodes replicate by Raft.",
            deprecation: CommandDeprecation(since: "5.0.0", replacement: "`REPLICAOF`")),
        CommandDefinition(
            "slowlog", arity: -2, [], group: .server, since: "2.2.12",
            complexity: "Depends on the subcommand.", summary: "Commands about slow commands of the answering node.",
            subcommands: [
                CommandDefinition(
                    "get", "[count:i]",
                    arity: -2, [.admin, .loading, .stale], group: .server, since: "2.2.12",
                    complexity: "O(N) for N entries", summary: "Returns the slowest commands of the answering node.",
                    tips: ["request_policy:all_nodes", "nondeterministic_output"]),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "6.2.0",
                    complexity: "O(1)", summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "len", arity: 2, [.admin, .loading, .stale], group: .server, since: "2.2.12",
                    complexity: "O(1)", summary: "Returns the number of entries of the slow log.",
                    tips: ["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"]),
                CommandDefinition(
                    "reset", arity: 2, [.admin, .loading, .stale], group: .server, since: "2.2.12",
                    complexity: "O(1)", summary: "Forgets the entries of the slow log.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"]),
            ]),
        CommandDefinition(
            "sync", arity: 1, [.admin, .noScript, .loading, .stale], group: .server, since: "1.0.0",
            complexity: "O(1)", summary: "Refused: nodes replicate by Raft.", kind: .replicationProtocol),
        CommandDefinition(
            "wait", "numreplicas:i timeout:i",
            arity: 3, [], [.connection], group: .generic, since: "3.0.0", complexity: "O(1)",
            summary: "Waits until writes are on other nodes; every acknowledged write is on a majority already.",
            tips: ["request_policy:all_shards", "response_policy:agg_min"], kind: .wait, traits: [.noScriptInVersion1]),
        CommandDefinition(
            "waitaof", "numlocal:i numreplicas:i timeout:i",
            arity: 4, [.noScript], [.connection], group: .generic, since: "7.2.0", complexity: "O(1)",
            summary: "Waits until writes are on disks; every acknowledged write is on those of a majority already.",
            tips: ["request_policy:all_shards", "response_policy:agg_min"]),
    ]

}
