import Database

// The data of Redis Cluster's commands. To its clients the nodes are one shard with all slots; the answering node tells what it knows.
extension RedisClusterCommands {
    private static let says: CommandFlags = [.loading, .stale]

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "asking", arity: 1, [.fast], [.connection], group: .cluster, since: "3.0.0", complexity: "O(1)",
            summary: "Changes nothing: no slot is on its way from one node to another."),
        CommandDefinition(
            "cluster", arity: -2, [], group: .cluster, since: "3.0.0", complexity: "Depends on the subcommand.",
            summary: "Commands for clients of Redis Cluster.",
            subcommands: [
                CommandDefinition(
                    "count-failure-reports", "node-id", arity: 3, [.admin, .stale], group: .cluster, since: "3.0.0",
                    complexity: "O(N) for N nodes", summary: "Counts the nodes that have no link with a node."),
                CommandDefinition(
                    "countkeysinslot", "slot:i", arity: 3, [.stale], group: .cluster, since: "3.0.0",
                    complexity: "O(N) for N keys of the database", summary: "Counts the keys in a hash slot.", version: .third,
                    body: countKeys),
                CommandDefinition(
                    "getkeysinslot", "slot:i count:i", arity: 4, [.stale], group: .cluster, since: "3.0.0",
                    complexity: "O(N) for N keys of the database", summary: "Returns keys in a hash slot.",
                    tips: ["nondeterministic_output"], version: .third, body: getKeys),
                CommandDefinition(
                    "help", arity: 2, says, group: .cluster, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands."),
                CommandDefinition(
                    "info", arity: 2, says, group: .cluster, since: "3.0.0", complexity: "O(1)",
                    summary: "Returns the state of the cluster.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "keyslot", "key", arity: 3, says, group: .cluster, since: "3.0.0",
                    complexity: "O(N) for N bytes of the key", summary: "Returns the hash slot of a key."),
                CommandDefinition(
                    "links", arity: 2, says, group: .cluster, since: "7.0.0", complexity: "O(N) for N nodes",
                    summary: "Lists the connections with the other nodes.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "myid", arity: 2, says, group: .cluster, since: "3.0.0", complexity: "O(1)",
                    summary: "Returns the node's name."),
                CommandDefinition(
                    "myshardid", arity: 2, says, group: .cluster, since: "7.2.0", complexity: "O(1)",
                    summary: "Returns the name of the one shard.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "nodes", arity: 2, says, group: .cluster, since: "3.0.0", complexity: "O(N) for N nodes",
                    summary: "Lists the nodes that take clients, as lines.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "replicas", "node-id", arity: 3, [.admin, .stale], group: .cluster, since: "5.0.0",
                    complexity: "O(N) for N nodes", summary: "Lists the replicas of a node, as lines.",
                    tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "shards", arity: 2, says, group: .cluster, since: "7.0.0", complexity: "O(N) for N nodes",
                    summary: "Lists the one shard with its nodes.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "slaves", "node-id", arity: 3, [.admin, .stale], group: .cluster, since: "3.0.0",
                    complexity: "O(N) for N nodes", summary: "The same as `CLUSTER REPLICAS`.",
                    tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "slots", arity: 2, says, group: .cluster, since: "3.0.0", complexity: "O(N) for N nodes",
                    summary: "Lists the one range of slots with its nodes.", tips: ["nondeterministic_output"]),
            ]),
        CommandDefinition(
            "readonly", arity: 1, [.loading, .stale, .fast], [.connection], group: .cluster, since: "3.0.0", complexity: "O(1)",
            summary: "Changes nothing: every node serves every read, and none is stale."),
        CommandDefinition(
            "readwrite", arity: 1, [.loading, .stale, .fast], [.connection], group: .cluster, since: "3.0.0", complexity: "O(1)",
            summary: "Changes nothing: every node serves every read, and none is stale."),
    ]
}
