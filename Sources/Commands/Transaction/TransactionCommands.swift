import Database

// The bodies of the commands about transactions. MULTI, EXEC and DISCARD are the node's.
extension TransactionCommands {
    /// WATCH key [key …]
    static func watch(_ execution: Execution) { execution.watchArguments() }

    /// UNWATCH
    static func unwatch(_ execution: Execution) {
        execution.stopWatching(execution.item.client)
        execution.reply.ok()
    }

    /// KV.ONCE id command [argument …]
    static func once(_ execution: Execution) { execution.carryOutOnce() }
}
