import Database

// Transaction commands. The node answers MULTI, EXEC and DISCARD, and queues the commands in between.
enum TransactionCommands {
    private static let usual: CommandFlags = [.noScript, .loading, .stale, .fast, .allowBusy]

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "multi", arity: 1, usual, [.transaction], group: .transactions, since: "1.2.0", complexity: "O(1)",
            summary: "Begins a transaction. The following commands are queued until EXEC."),
        CommandDefinition(
            "exec", arity: 1, [.noScript, .loading, .stale, .skipSlowLog], [.transaction], group: .transactions, since: "1.2.0",
            complexity: "Depends on the commands of the transaction.",
            summary: "Executes the queued commands atomically.", kind: .exec),
        CommandDefinition(
            "discard", arity: 1, usual, [.transaction], group: .transactions, since: "2.0.0",
            complexity: "O(N) for N commands since MULTI", summary: "Drops the queued commands and ends the transaction."),
        CommandDefinition(
            "watch", "key:k...",
            arity: -2, usual, [.transaction], keys: [.keys(from: 1, [.readOnly])], sharding: .placed(.watch),
            group: .transactions, since: "2.2.0", complexity: "O(N) for N keys",
            summary: "Watches keys, so that the next EXEC aborts if any of them has changed.", kind: .watch,
            body: .write(watch, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "unwatch", arity: 1, usual, [.transaction], sharding: .placed(.unwatch), group: .transactions, since: "2.2.0",
            complexity: "O(N) for N watched keys",
            summary: "Stops watching all keys.",
            body: .write(unwatch, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "kv.once", "id command [arg...]",
            arity: -3, [.write, .noScript, .movableKeys, .blocking], sharding: .placed(.wrapped), group: .coracle, since: "0.2.0",
            complexity: "Depends on the wrapped command.",
            summary: "Executes a command at most once per ID. A retry through any node gets the original reply.",
            kind: .once, access: .once,
            body: .write(once, reply: .storedData, work: .argumentsAndReply)),
    ]

    /// WATCH key [key …]
    private static func watch(_ execution: Execution) { execution.watchArguments() }

    /// UNWATCH
    private static func unwatch(_ execution: Execution) {
        execution.stopWatching(execution.item.client)
        execution.reply.ok()
    }

    /// KV.ONCE id command [argument …]
    private static func once(_ execution: Execution) { execution.executeOnce() }
}
