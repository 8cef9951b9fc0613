import Database

// Server commands without a body: the node that has the connection answers them (`LocalCommand` in Node).
extension ServerCommands {
    static let localDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "bgrewriteaof", arity: 1, [.admin, .noScript, .noAsyncLoading], group: .server, since: "1.0.0", complexity: "O(1)",
            summary: "Starts writing a state file (Raft snapshot) on this node, so that its log can be compacted."),
        CommandDefinition(
            "bgsave", "[SCHEDULE]",
            arity: -1, [.admin, .noScript, .noAsyncLoading], group: .server, since: "1.0.0", complexity: "O(1)",
            summary: "Starts writing a state file (Raft snapshot) on this node."),
        CommandDefinition(
            "command", arity: -1, [.loading, .stale], [.connection], group: .server, since: "2.8.13",
            complexity: "O(N) for N commands", summary: "Returns the arity, flags and key positions of every command.",
            tips: ["nondeterministic_output_order"], kind: .command,
            subcommands: [
                CommandDefinition(
                    "count", arity: 2, [.loading, .stale], [.connection], group: .server, since: "2.8.13", complexity: "O(1)",
                    summary: "Returns the number of commands.", kind: .commandCount),
                CommandDefinition(
                    "docs", "[command-name...]",
                    arity: -2, [.loading, .stale], [.connection], group: .server, since: "7.0.0",
                    complexity: "O(N) for N commands", summary: "Returns the documentation of commands.",
                    tips: ["nondeterministic_output_order"],
                    kind: .commandDocs),
                CommandDefinition(
                    "getkeys", "command [arg...]",
                    arity: -4, [.loading, .stale], [.connection], group: .server, since: "2.8.13",
                    complexity: "O(N) for N arguments", summary: "Lists the keys that a given command line would access.",
                    kind: .commandGetKeys),
                CommandDefinition(
                    "getkeysandflags", "command [arg...]",
                    arity: -4, [.loading, .stale], [.connection], group: .server, since: "7.0.0",
                    complexity: "O(N) for N arguments",
                    summary: "Lists the keys that a given command line would access, with their access flags.",
                    kind: .commandGetKeysAndFlags),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.connection], group: .server, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "info", "[command-name...]",
                    arity: -2, [.loading, .stale], [.connection], group: .server, since: "2.8.13",
                    complexity: "O(N) for N commands",
                    summary: "Returns the arity, flags and key positions of the given commands.",
                    tips: ["nondeterministic_output_order"], kind: .commandInfo),
                CommandDefinition(
                    "list", "[FILTERBY (MODULE module-name | ACLCAT category | PATTERN pattern:p)]",
                    arity: -2, [.loading, .stale], [.connection], group: .server, since: "7.0.0",
                    complexity: "O(N) for N commands", summary: "Lists command names.",
                    tips: ["nondeterministic_output_order"], kind: .commandList),
            ]),
        CommandDefinition(
            "config", arity: -2, [], group: .server, since: "2.0.0", complexity: "Depends on the subcommand.",
            summary: "Reads and changes configuration parameters.",
            subcommands: [
                CommandDefinition(
                    "get", "parameter...",
                    arity: -3, [.admin, .noScript, .loading, .stale], group: .server, since: "2.0.0",
                    complexity: "O(N) for N parameters",
                    summary: "Returns the configuration parameters that match the given patterns."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "resetstat", arity: 2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.0.0",
                    complexity: "O(1)", summary: "Resets the counters in INFO.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"]),
                CommandDefinition(
                    "rewrite", arity: 2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.0",
                    complexity: "O(1)", summary: "Not supported: kvd never writes its configuration file.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"]),
                CommandDefinition(
                    "set", "(parameter value)...",
                    arity: -4, [.admin, .noScript, .loading, .stale], group: .server, since: "2.0.0",
                    complexity: "O(N) for N parameters", summary: "Changes configuration parameters at run time.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"], kind: .configSet),
            ]),
        CommandDefinition(
            "failover", "[TO (host port:i [FORCE])] [ABORT] [TIMEOUT milliseconds:i]",
            arity: -1, [.admin, .noScript, .loading, .stale], group: .server, since: "6.2.0",
            complexity: "O(1)", summary: "Not supported: use KV.TRANSFER-LEADER.", kind: .failover),
        CommandDefinition(
            "info", "[section...]",
            arity: -1, [.loading, .stale], [.dangerous], group: .server, since: "1.0.0", complexity: "O(1)",
            summary: "Returns this node's status and metrics.",
            tips: ["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
        CommandDefinition(
            "lastsave", arity: 1, [.loading, .stale, .fast], [.admin, .dangerous], group: .server, since: "1.0.0",
            complexity: "O(1)", summary: "Returns the Unix time of this node's latest state file.",
            tips: ["nondeterministic_output"]),
        CommandDefinition(
            "latency", arity: -2, [], group: .server, since: "2.8.13",
            complexity: "Depends on the subcommand.", summary: "Reports latency spikes on this node.",
            subcommands: [
                CommandDefinition(
                    "doctor", arity: 2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Explains the recorded latency spikes.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "graph", "event",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Draws an ASCII graph of an event's latency spikes.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "histogram", "[command...]",
                    arity: -2, [.admin, .noScript, .loading, .stale], group: .server, since: "7.0.0",
                    complexity: "O(N) for N commands", summary: "Returns a cumulative latency histogram for each command.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "history", "event",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Returns the recorded latency spikes of an event.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "latest", arity: 2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Returns the latest latency spike of each event.",
                    tips: ["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
                CommandDefinition(
                    "reset", "[event...]",
                    arity: -2, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.13",
                    complexity: "O(1)", summary: "Clears the recorded latency spikes.",
                    tips: ["request_policy:all_nodes", "response_policy:agg_sum"]),
            ]),
        CommandDefinition(
            "lolwut", "[VERSION version:i]",
            arity: -1, [.readonly, .fast], group: .server, since: "5.0.0",
            complexity: "O(1)", summary: "Draws a boat."),
        CommandDefinition(
            "module", arity: -2, [], group: .server, since: "4.0.0",
            complexity: "Depends on the subcommand.", summary: "Exists for compatibility. Modules can't be loaded.",
            subcommands: [
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "5.0.0",
                    complexity: "O(1)", summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "list", arity: 2, [.admin, .noScript], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Lists the modules of Redis whose commands are built in.",
                    tips: ["nondeterministic_output_order"]),
                CommandDefinition(
                    "load", "path [arg...]",
                    arity: -3, [.admin, .noScript, .noAsyncLoading], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Not supported: Coracle can't load modules."),
                CommandDefinition(
                    "loadex", "path [argument...]",
                    arity: -3, [.admin, .noScript, .noAsyncLoading], group: .server, since: "7.0.0",
                    complexity: "O(1)", summary: "Not supported: Coracle can't load modules."),
                CommandDefinition(
                    "unload", "name",
                    arity: 3, [.admin, .noScript, .noAsyncLoading], group: .server, since: "4.0.0",
                    complexity: "O(1)", summary: "Not supported: Coracle can't load modules."),
            ]),
        CommandDefinition(
            "monitor", arity: 1, [.admin, .noScript, .loading, .stale], group: .server, since: "1.0.0", complexity: "O(1)",
            summary: "Streams every command that this node receives from its clients."),
        CommandDefinition(
            "psync", "replicationid offset:i",
            arity: -3, [.admin, .noScript, .loading, .stale], group: .server, since: "2.8.0",
            complexity: "O(1)", summary: "Not supported: nodes replicate through Raft.", kind: .replicationProtocol),
        CommandDefinition(
            "replconf", "[argument...]",
            arity: -1, [.admin, .noScript, .loading, .stale], group: .server, since: "3.0.0",
            complexity: "O(1)", summary: "Sets the options of `redis-cli --rdb`. Those of a replica are refused.",
            kind: .replicationProtocol,
            traits: [.system]),
        CommandDefinition(
            "replicaof", "(host | NO) (port | ONE)",
            arity: 3, [.admin, .noScript, .loading, .stale], group: .server, since: "5.0.0",
            complexity: "O(1)", summary: "Not supported: nodes replicate through Raft."),
        CommandDefinition(
            "role", arity: 1, [.noScript, .loading, .stale, .fast], [.admin, .dangerous], group: .server, since: "2.8.12",
            complexity: "O(1)", summary: "Returns this node's replication role."),
        CommandDefinition(
            "save", arity: 1, [.admin, .noScript, .noAsyncLoading, .noMulti], group: .server, since: "1.0.0",
            complexity: "O(N) for all data",
            summary: "Writes a state file (Raft snapshot) on this node and replies when it is complete."),
        CommandDefinition(
            "shutdown", "[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]",
            arity: -1, [.admin, .noScript, .loading, .stale, .noMulti, .allowBusy], group: .server, since: "1.0.0",
            complexity: "O(1)", summary: "Shuts down this node. Acknowledged writes are already durable."),
        CommandDefinition(
            "slaveof", "(host | NO) (port | ONE)",
            arity: 3, [.admin, .noScript, .loading, .stale], group: .server, since: "1.0.0",
            complexity: "O(1)", summary: "Not supported: nodes replicate through Raft.",
            deprecation: CommandDeprecation(since: "5.0.0", replacement: "`REPLICAOF`")),
        CommandDefinition(
            "slowlog", arity: -2, [], group: .server, since: "2.2.12",
            complexity: "Depends on the subcommand.", summary: "Inspects this node's slow log.",
            subcommands: [
                CommandDefinition(
                    "get", "[count:i]",
                    arity: -2, [.admin, .loading, .stale], group: .server, since: "2.2.12",
                    complexity: "O(N) for N entries", summary: "Returns the latest entries of this node's slow log.",
                    tips: ["request_policy:all_nodes", "nondeterministic_output"]),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "6.2.0",
                    complexity: "O(1)", summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "len", arity: 2, [.admin, .loading, .stale], group: .server, since: "2.2.12",
                    complexity: "O(1)", summary: "Counts the entries in this node's slow log.",
                    tips: ["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"]),
                CommandDefinition(
                    "reset", arity: 2, [.admin, .loading, .stale], group: .server, since: "2.2.12",
                    complexity: "O(1)", summary: "Clears this node's slow log.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"]),
            ]),
        CommandDefinition(
            "sync", arity: 1, [.admin, .noScript, .loading, .stale], group: .server, since: "1.0.0",
            complexity: "O(1)", summary: "Sends a point-in-time RDB file to `redis-cli --rdb`. A replica is refused.",
            kind: .replicationProtocol),
        CommandDefinition(
            "wait", "numreplicas:i timeout:i",
            arity: 3, [], [.connection], group: .generic, since: "3.0.0", complexity: "O(1)",
            summary: "Waits for writes to reach replicas. Acknowledged writes are already on a quorum.",
            tips: ["request_policy:all_shards", "response_policy:agg_min"], kind: .wait, traits: [.noScriptInVersion1]),
        CommandDefinition(
            "waitaof", "numlocal:i numreplicas:i timeout:i",
            arity: 4, [.noScript], [.connection], group: .generic, since: "7.2.0", complexity: "O(1)",
            summary: "Waits for writes to be fsynced. Acknowledged writes are already fsynced on a quorum.",
            tips: ["request_policy:all_shards", "response_policy:agg_min"]),
    ]

}
