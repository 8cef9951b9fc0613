/// This node's counters since it started. Not replicated.
package struct DatabaseStatistics: Sendable {
    /// Reads that found their key.
    package var hits: UInt64 = 0
    /// Reads that did not find their key.
    package var misses: UInt64 = 0
    /// Keys removed by expiry.
    package var expiredKeys: UInt64 = 0
    /// Hash fields removed by expiry.
    package var expiredFields: UInt64 = 0
    /// Keys that were evicted.
    package var evictedKeys: UInt64 = 0
    /// Commands that were refused with `OOM`.
    package var memoryRefusals: UInt64 = 0
    /// Keyspace events that did not fit into the outbox for shard 0.
    package var droppedEvents: UInt64 = 0
    /// Entries appended to change streams.
    package var changeEntries: UInt64 = 0
    /// Changes whose entries could not be stored, or were trimmed before a consumer group had read them.
    package var lostChanges: UInt64 = 0
    /// The log time of the last of those, in milliseconds since 1970.
    package var lastLostChangeTime: Int64 = 0
    /// Retries of blocked commands.
    package var waitersTried: UInt64 = 0
    /// Log items executed.
    package var itemsExecuted: UInt64 = 0
    /// Log items skipped as duplicates or out of order.
    package var itemsSkipped: UInt64 = 0
    /// Transactions across shards that this shard has coordinated.
    package var transactionsCommitted: UInt64 = 0
    package var transactionsAborted: UInt64 = 0
    /// How often one of them found keys locked, and so had to lock shard by shard.
    package var lockConflicts: UInt64 = 0
    /// Commands and shares that waited for locks, and for how long in total.
    package var lockWaits: UInt64 = 0
    package var lockWaitMicroseconds: UInt64 = 0
    package var lockTimeouts: UInt64 = 0
    /// Commands and transactions that were sent back to their node, because a slot had moved or was frozen.
    package var commandsBounced: UInt64 = 0
    package var slotsMovedOut: UInt64 = 0
    package var slotsMovedIn: UInt64 = 0
    package var movesAborted: UInt64 = 0

    package init() {}
}
