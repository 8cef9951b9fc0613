import Base
import Database
import RESP

// Redis Cluster's commands. Each node answers from its own view of the cluster, and an unsharded cluster is one shard with all slots.
// There is no index of slots, only their counts (`SlotCounts`), so GETKEYSINSLOT walks the database unless the slot is empty.
enum RedisClusterCommands {
    private static let sharedFlags: CommandFlags = [.loading, .stale]

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "asking", arity: 1, [.fast], [.connection], group: .cluster, since: "3.0.0", complexity: "O(1)",
            summary: "Has no effect, because no node sends ASK.", kind: .clusterConnectionMode),
        CommandDefinition(
            "cluster", arity: -2, [], group: .cluster, since: "3.0.0", complexity: "Depends on the subcommand.",
            summary: "Describes the cluster to Redis Cluster clients.", kind: .cluster,
            subcommands: [
                CommandDefinition(
                    "count-failure-reports", "node-id", arity: 3, [.admin, .stale], group: .cluster, since: "3.0.0",
                    complexity: "O(N) for N nodes", summary: "Counts the nodes that are disconnected from a given node."),
                CommandDefinition(
                    "countkeysinslot", "slot:i", arity: 3, [.stale], sharding: .placed(.slot), group: .cluster, since: "3.0.0",
                    complexity: "O(1), after a first call that walks the database", summary: "Counts the keys in a hash slot.",
                    version: .third,
                    body: .read(countKeys, reply: .replicated, work: .database)),
                CommandDefinition(
                    "getkeysinslot", "slot:i count:i", arity: 4, [.stale], sharding: .placed(.slot), group: .cluster,
                    since: "3.0.0", complexity: "O(N) for N keys of the database",
                    summary: "Lists the keys in a hash slot that the user may read.",
                    tips: ["nondeterministic_output"], version: .third,
                    body: .read(getKeys, reply: .replicated, work: .database)),
                CommandDefinition(
                    "help", arity: 2, sharedFlags, group: .cluster, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "info", arity: 2, sharedFlags, group: .cluster, since: "3.0.0", complexity: "O(1)",
                    summary: "Returns the state of the cluster.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "keyslot", "key", arity: 3, sharedFlags, group: .cluster, since: "3.0.0",
                    complexity: "O(N) for N bytes of the key", summary: "Returns the hash slot of a key.", kind: .keySlot),
                CommandDefinition(
                    "links", arity: 2, sharedFlags, group: .cluster, since: "7.0.0", complexity: "O(N) for N nodes",
                    summary: "Lists this node's connections to its peers.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "myid", arity: 2, sharedFlags, group: .cluster, since: "3.0.0", complexity: "O(1)",
                    summary: "Returns this node's Redis Cluster ID."),
                CommandDefinition(
                    "myshardid", arity: 2, sharedFlags, group: .cluster, since: "7.2.0", complexity: "O(1)",
                    summary: "Returns the ID of this node's shard.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "nodes", arity: 2, sharedFlags, group: .cluster, since: "3.0.0", complexity: "O(N) for N nodes",
                    summary: "Lists the nodes that serve clients, one per line.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "replicas", "node-id", arity: 3, [.admin, .stale], group: .cluster, since: "5.0.0",
                    complexity: "O(N) for N nodes", summary: "Lists the replicas of a node, in the format of `CLUSTER NODES`.",
                    tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "shards", arity: 2, sharedFlags, group: .cluster, since: "7.0.0", complexity: "O(N) for N nodes",
                    summary: "Lists the shards with their slots and nodes.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "slaves", "node-id", arity: 3, [.admin, .stale], group: .cluster, since: "3.0.0",
                    complexity: "O(N) for N nodes", summary: "An alias of `CLUSTER REPLICAS`.",
                    tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "slot-stats", "(SLOTSRANGE (start-slot:i end-slot:i) | ORDERBY (metric [LIMIT limit:i] [ASC | DESC]))",
                    arity: -4,
                    sharedFlags, group: .cluster, since: "8.0.0",
                    complexity: "O(N) for N slots, after a first call that walks the database",
                    summary: "Returns the keys, execution time and traffic of this shard's slots.",
                    tips: ["nondeterministic_output", "request_policy:all_shards"], version: .profiling),
                CommandDefinition(
                    "slots", arity: 2, sharedFlags, group: .cluster, since: "3.0.0", complexity: "O(N) for N nodes",
                    summary: "Lists the slot ranges with their nodes.", tips: ["nondeterministic_output"]),
            ]),
        CommandDefinition(
            "readonly", arity: 1, [.loading, .stale, .fast], [.connection], group: .cluster, since: "3.0.0", complexity: "O(1)",
            summary: "Has no effect, because every node serves reads. See KV.CONSISTENCY.", kind: .clusterConnectionMode),
        CommandDefinition(
            "readwrite", arity: 1, [.loading, .stale, .fast], [.connection], group: .cluster, since: "3.0.0", complexity: "O(1)",
            summary: "Has no effect, because every node serves reads. See KV.CONSISTENCY.", kind: .clusterConnectionMode),
    ]

    private static func countKeys(_ execution: Execution) {
        guard let slot = slot(execution) else { return }
        execution.reply.integer(execution.listedKeyCount(inSlot: slot))
    }

    private static func getKeys(_ execution: Execution) {
        guard let slot = slot(execution) else { return }
        guard let maximum = parseInteger(execution.arguments[3]) else { return execution.notInteger() }
        if maximum < 0 { return execution.reply.error("ERR Invalid number of keys") }
        let list = execution.reply.beginArray()
        var count = 0
        if maximum > 0 {
            execution.forEachListedKey(inSlot: slot) { key in
                // Filter by key permissions: unlike KEYS and SCAN, this command is in no category that restricted users are
                // usually denied.
                if execution.clusterVersion >= .slotListingPermissions && !execution.mayList(key) { return true }
                execution.reply.bulk(key)
                count += 1
                return count < maximum
            }
        }
        execution.reply.end(list, count: count)
    }

    private static func slot(_ execution: Execution) -> Int? {
        guard let number = parseInteger(execution.arguments[2]) else {
            execution.notInteger()
            return nil
        }
        if number < 0 || number >= KeySlot.count {
            execution.reply.error("ERR Invalid slot")
            return nil
        }
        return Int(number)
    }
}
