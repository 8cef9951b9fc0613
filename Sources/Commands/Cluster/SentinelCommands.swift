import Database

// Sentinel's commands. Every node acts as a Sentinel and answers from its own view of the cluster.
enum SentinelCommands {
    private static let says: CommandFlags = [.admin, .loading, .stale]

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "sentinel", arity: -2, [.admin, .loading, .stale], group: .sentinel, since: "2.8.4",
            complexity: "Depends on the subcommand.", summary: "Commands for clients of Redis Sentinel.", kind: .sentinel,
            subcommands: [
                CommandDefinition(
                    "ckquorum", "master-name", arity: 3, says, group: .sentinel, since: "2.8.4", complexity: "O(N) for N nodes",
                    summary: "Says whether the answering node reaches a majority."),
                CommandDefinition(
                    "get-master-addr-by-name", "master-name", arity: 3, says, group: .sentinel, since: "2.8.4",
                    complexity: "O(N) for N nodes", summary: "Returns the address of the node that clients are sent to."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .sentinel, since: "6.2.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "master", "master-name", arity: 3, says, group: .sentinel, since: "2.8.4", complexity: "O(N) for N nodes",
                    summary: "Describes the node that clients are sent to."),
                CommandDefinition(
                    "masters", arity: 2, says, group: .sentinel, since: "2.8.4", complexity: "O(N) for N nodes",
                    summary: "Describes it under each name that the cluster has."),
                CommandDefinition(
                    "myid", arity: 2, says, group: .sentinel, since: "6.2.0", complexity: "O(1)",
                    summary: "Returns the answering node's name."),
                CommandDefinition(
                    "replicas", "master-name", arity: 3, says, group: .sentinel, since: "5.0.0", complexity: "O(N) for N nodes",
                    summary: "Describes the other nodes that take clients."),
                CommandDefinition(
                    "sentinels", "master-name", arity: 3, says, group: .sentinel, since: "2.8.4",
                    complexity: "O(N) for N nodes", summary: "Describes the nodes besides the answering one, as Sentinels."),
                CommandDefinition(
                    "slaves", "master-name", arity: 3, says, group: .sentinel, since: "2.8.0", complexity: "O(N) for N nodes",
                    summary: "The same as `SENTINEL REPLICAS`."),
            ])
    ]

}
