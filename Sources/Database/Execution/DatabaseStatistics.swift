/// This node's figures since it started; not replicated.
package struct DatabaseStatistics: Sendable {
    /// Reads that found their key.
    package var hits: UInt64 = 0
    /// Reads that did not.
    package var misses: UInt64 = 0
    /// Keys that were removed because their deadline had come.
    package var expiredKeys: UInt64 = 0
    /// Fields of hashes that were removed because their deadline had come.
    package var expiredFields: UInt64 = 0
    /// Keys that were evicted.
    package var evictedKeys: UInt64 = 0
    /// Commands that were refused with `OOM`.
    package var memoryRefusals: UInt64 = 0
    /// Waiting commands that were tried again.
    package var waitersTried: UInt64 = 0
    /// Items of the log carried out.
    package var itemsExecuted: UInt64 = 0
    /// Items of the log skipped because they came twice or too early.
    package var itemsSkipped: UInt64 = 0

    package init() {}
}
