import Database

// Coracle's own cluster administration commands. The node answers those that have no body.
enum ClusterCommands {
    static let definitions: [CommandDefinition] = .sorted(basicDefinitions, parametersDefinitions, ImportCommands.definitions)

    private static let basicDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "kv.consistency", "[DEFAULT | LINEARIZABLE | LEASE | LOCAL [max-staleness-ms:i]]",
            arity: -1, [.noScript, .loading, .stale, .fast], [.connection], group: .coracle, since: "0.4.0", complexity: "O(1)",
            summary: "Sets or returns the consistency of the connection's reads.", version: .fifth),
        CommandDefinition(
            "kv.member", arity: -2, [], group: .coracle, since: "0.3.0", complexity: "Depends on the subcommand.",
            summary: "Manages cluster membership.",
            subcommands: [
                CommandDefinition(
                    "add", "address",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.3.0",
                    complexity: "O(1)", summary: "Adds a node with the given peer address and returns its ID."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .coracle, since: "0.3.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "list", arity: 2, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.3.0",
                    complexity: "O(N) for N members", summary: "Lists the cluster's members, as seen by this node."),
                CommandDefinition(
                    "remove", "node:i",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.3.0",
                    complexity: "O(1)",
                    summary: "Removes a node permanently. To remove itself, the leader transfers leadership and answers TRYAGAIN."
                ),
            ]),
        CommandDefinition(
            "kv.snapshot", arity: -2, [], group: .coracle, since: "0.2.0", complexity: "Depends on the subcommand.",
            summary: "Manages distributed snapshots.",
            subcommands: [
                CommandDefinition(
                    "abort", "id:i",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(1)", summary: "Aborts a snapshot that this node started."),
                CommandDefinition(
                    "fetch", "id:i (PART | MANIFEST | OUTLINE) offset:i count:i",
                    arity: 6, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(N) for N bytes", summary: "Returns a byte range of a snapshot file stored on this node."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .coracle, since: "0.2.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "list", arity: 2, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(N) for N snapshots", summary: "Lists the snapshots known to this node."),
                CommandDefinition(
                    "log", "index:i",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(N) for N bytes", summary: "Returns committed log entries from an index on, for archiving.",
                    version: .fifth),
                CommandDefinition(
                    "remote", "lag-ms:i failure",
                    arity: 4, [.admin, .noScript], group: .coracle, since: "0.6.0", complexity: "O(1)",
                    summary: "Stores the age of the backup schedule's off-site copy: -1 if it has none, -2 if it is unknown.",
                    version: .remoteCopyReports),
                CommandDefinition(
                    "remove", "id:i",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(1)", summary: "Deletes this node's files of a snapshot."),
                CommandDefinition(
                    "report", "interval-seconds:i id failure archive-lag-ms:i archive-failure",
                    arity: 7, [.admin, .noScript], group: .coracle, since: "0.5.0", complexity: "O(1)",
                    summary: "Stores the backup schedule's last verified snapshot and the state of its archive in this shard.",
                    version: .sixth),
                CommandDefinition(
                    "retire", arity: 2, [.admin, .noScript], group: .coracle, since: "0.5.0", complexity: "O(1)",
                    summary: "Makes this shard forget the backup schedule's reports.", version: .sixth),
                CommandDefinition(
                    "status", "id:i",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(N) for N channels", summary: "Returns the status of a snapshot on this node."),
                CommandDefinition(
                    "take", "[STRICT | CAUSAL] [TIMEOUT milliseconds:i] [WHOLE]",
                    arity: -2, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(N) for N nodes", summary: "Starts a snapshot of all nodes and returns its ID."),
            ]),
        CommandDefinition(
            "kv.pipeline", "[DEFAULT | STRICT | PER-SLOT]",
            arity: -1, [.noScript, .loading, .stale, .fast], [.connection], group: .coracle, since: "0.4.0", complexity: "O(1)",
            summary: "Sets or returns the order in which shards execute the connection's pipelines.", version: .sixth),
        CommandDefinition(
            "kv.shard", arity: -2, [], group: .coracle, since: "0.4.0", complexity: "Depends on the subcommand.",
            summary: "Moves slots, and adds and removes shards. It acts on the shard of this node.", version: .fifth,
            subcommands: [
                shard(
                    "abort", arity: 2,
                    summary: "Aborts the move that this shard is in, or in shard 0, a change of the placement rules."),
                shard("add", "shard:i", arity: 3, summary: "In shard 0: adds a shard whose nodes were started with --new-shard."),
                shard(
                    "describe", "shard:i", arity: 3, complexity: "O(N) for N shards and open transactions",
                    summary: "For kvctl: returns what this shard knows about a lost one.", version: .sixth),
                shard(
                    "drop", "slot-map", arity: 3,
                    summary: "For kvctl, in shard 0: removes the last shard, which is lost and owns no slots.",
                    version: .sixth),
                shard("enable", arity: 2, summary: "Makes an unsharded cluster shard 0 of one, permanently."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .coracle, since: "0.4.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help, version: .fifth),
                shard(
                    "links", "shard:i", arity: 3,
                    summary: "Returns which nodes of another shard reach this node, and why others don't.",
                    version: .sixth),
                shard(
                    "move", "slots target:i [RATE bytes-per-second:i] [MAXPAUSE milliseconds:i]", arity: -4,
                    summary: "Starts moving slots, such as 0-99,512, to another shard, and returns the move's ID."),
                shard(
                    "place", "(PIN (pattern tag) | SPREAD pattern | REMOVE pattern)...", arity: -4,
                    complexity: "O(N) for N rules",
                    summary: "In shard 0: starts changing the placement rules, and returns the change's ID.", version: .sixth),
                shard(
                    "prefixes", "cursor:i", arity: 3, complexity: "O(1) for each call, and O(N) for all N keys",
                    summary: "Returns the number and size of the next keys by prefix.", version: .sixth),
                shard("remove", arity: 2, summary: "Removes this shard, which must be the last one and own no slots."),
                shard(
                    "replace", "order", arity: 3, complexity: "O(N) for N settings and open transactions",
                    summary: "For kvctl: cuts a lost shard off, and accepts its replacement.", version: .sixth),
                shard(
                    "rules", arity: 2, complexity: "O(N) for N rules",
                    summary: "Returns the placement rules, and their current or last change.", version: .sixth),
                shard(
                    "sizes", "cursor:i", arity: 3, complexity: "O(1) for each call, and O(N) for all N keys",
                    summary: "Returns the number and size of the next keys by slot, and the large keys among them."),
                shard("status", arity: 2, summary: "Returns this shard's slots, and its current or last move."),
                shard(
                    "workload", "[RESET]", arity: -2, complexity: "O(N) for N clients and remembered groups of keys",
                    summary: "Returns which keys this node has seen used together, or forgets that.", version: .sixth),
            ]),
        CommandDefinition(
            "kv.shards", arity: 1, [.noScript, .loading, .stale], [.dangerous], group: .coracle, since: "0.4.0",
            complexity: "O(N) for N nodes", summary: "Lists the shards with their slots, leaders and nodes.", version: .fifth),
        CommandDefinition(
            "kv.status", arity: 1, [.loading, .stale, .fast], [.dangerous], group: .coracle, since: "0.1.0", complexity: "O(1)",
            summary: "Returns the status of this node and its Raft group."),
        CommandDefinition(
            "kv.top", "[seconds:i]", arity: -1, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.6.0",
            complexity: "O(N) for N clients",
            summary:
                "For `kvctl top`: samples this node's load for some seconds, and returns what it has found since the last call.",
            version: .profiling),
        CommandDefinition(
            "kv.transfer-leader", "[node:i | DRAIN | UNDRAIN]",
            arity: -1, [.admin, .noScript], group: .coracle, since: "0.1.0", complexity: "O(1)",
            summary: "Starts a leadership transfer to another node. OK does not mean that it has completed. "
                + "DRAIN keeps the leadership away from this node, until UNDRAIN or its restart."),
    ]

    private static func shard(
        _ name: String, _ syntax: String = "", arity: Int, complexity: String = "O(1)", summary: String,
        version: ClusterVersion = .fifth
    ) -> CommandDefinition {
        CommandDefinition(
            name, syntax, arity: arity, [.admin, .noScript], group: .coracle, since: version == .fifth ? "0.4.0" : "0.5.0",
            complexity: complexity, summary: summary, version: version)
    }
}
