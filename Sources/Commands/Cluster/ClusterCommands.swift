import Database

// Coracle's own cluster administration commands. The node answers those that have no body.
enum ClusterCommands {
    static let definitions: [CommandDefinition] = .sorted(basicDefinitions, parametersDefinitions)

    private static let basicDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "kv.member", arity: -2, [], group: .coracle, since: "0.3.0", complexity: "Depends on the subcommand.",
            summary: "Commands about the members of the cluster.",
            subcommands: [
                CommandDefinition(
                    "add", "address",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.3.0",
                    complexity: "O(1)", summary: "Adds a node that is reached at an address by the others; returns its id."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .coracle, since: "0.3.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "list", arity: 2, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.3.0",
                    complexity: "O(N) for N members", summary: "Lists the members as the answering node knows them."),
                CommandDefinition(
                    "remove", "node:i",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.3.0",
                    complexity: "O(1)", summary: "Removes a node from the cluster for good."),
            ]),
        CommandDefinition(
            "kv.snapshot", arity: -2, [], group: .coracle, since: "0.2.0", complexity: "Depends on the subcommand.",
            summary: "Commands about distributed snapshots.",
            subcommands: [
                CommandDefinition(
                    "abort", "id:i",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(1)", summary: "Gives up a snapshot that the answering node began."),
                CommandDefinition(
                    "fetch", "id:i (PART | MANIFEST) offset:i count:i",
                    arity: 6, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(N) for N bytes", summary: "Returns bytes of a file that the answering node has of a snapshot."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .coracle, since: "0.2.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "list", arity: 2, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(N) for N snapshots", summary: "Lists the snapshots that the answering node knows of."),
                CommandDefinition(
                    "remove", "id:i",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(1)", summary: "Removes the files that the answering node has of a snapshot."),
                CommandDefinition(
                    "status", "id:i",
                    arity: 3, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(N) for N channels", summary: "Returns what the answering node knows of a snapshot."),
                CommandDefinition(
                    "take", "[STRICT | CAUSAL] [TIMEOUT milliseconds:i] [WHOLE]",
                    arity: -2, [.admin, .noScript, .loading, .stale], group: .coracle, since: "0.2.0",
                    complexity: "O(N) for N nodes", summary: "Begins a snapshot of all nodes; returns its id."),
            ]),
        CommandDefinition(
            "kv.status", arity: 1, [.loading, .stale, .fast], [.dangerous], group: .coracle, since: "0.1.0", complexity: "O(1)",
            summary: "Returns the state of the node and its group."),
        CommandDefinition(
            "kv.transfer-leader", "[node:i]",
            arity: -1, [.admin, .noScript], group: .coracle, since: "0.1.0", complexity: "O(1)",
            summary: "Hands leadership to another node."),
    ]

}
