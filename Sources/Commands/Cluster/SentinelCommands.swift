import Database

// Sentinel's commands. Every node acts as a Sentinel and answers from its own view of the cluster.
enum SentinelCommands {
    private static let sharedFlags: CommandFlags = [.admin, .loading, .stale]

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "sentinel", arity: -2, [.admin, .loading, .stale], group: .sentinel, since: "2.8.4",
            complexity: "Depends on the subcommand.", summary: "Describes the cluster to Redis Sentinel clients.",
            kind: .sentinel,
            subcommands: [
                CommandDefinition(
                    "ckquorum", "master-name", arity: 3, sharedFlags, group: .sentinel, since: "2.8.4",
                    complexity: "O(N) for N nodes",
                    summary: "Checks whether this node can reach a quorum."),
                CommandDefinition(
                    "get-master-addr-by-name", "master-name", arity: 3, sharedFlags, group: .sentinel, since: "2.8.4",
                    complexity: "O(N) for N nodes",
                    summary: "Returns the address of the node that clients should use as the master."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .sentinel, since: "6.2.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "master", "master-name", arity: 3, sharedFlags, group: .sentinel, since: "2.8.4",
                    complexity: "O(N) for N nodes",
                    summary: "Describes the node that clients should use as the master."),
                CommandDefinition(
                    "masters", arity: 2, sharedFlags, group: .sentinel, since: "2.8.4", complexity: "O(N) for N nodes",
                    summary: "Describes the master once for each configured master name."),
                CommandDefinition(
                    "myid", arity: 2, sharedFlags, group: .sentinel, since: "6.2.0", complexity: "O(1)",
                    summary: "Returns this node's Sentinel ID."),
                CommandDefinition(
                    "replicas", "master-name", arity: 3, sharedFlags, group: .sentinel, since: "5.0.0",
                    complexity: "O(N) for N nodes",
                    summary: "Describes the nodes that serve clients, except the master."),
                CommandDefinition(
                    "sentinels", "master-name", arity: 3, sharedFlags, group: .sentinel, since: "2.8.4",
                    complexity: "O(N) for N nodes", summary: "Describes the other nodes as Sentinels."),
                CommandDefinition(
                    "slaves", "master-name", arity: 3, sharedFlags, group: .sentinel, since: "2.8.0",
                    complexity: "O(N) for N nodes",
                    summary: "An alias of `SENTINEL REPLICAS`."),
            ])
    ]

}
