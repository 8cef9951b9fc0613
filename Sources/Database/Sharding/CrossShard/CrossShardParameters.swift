import Base

/// The limits of commands across shards (docs/guides/sharding.md).
package struct CrossShardParameters: Equatable, Sendable {
    package static let timeoutRange: ClosedRange<Int64> = 10...60_000
    package static let bytesRange: ClosedRange<Int64> = 128...32 << 20
    /// The most keys that the gathered and element commands of one transaction may name. Without `TransactionOptions` all count.
    package static let keysMax: Int = 65_536
    /// The most bytes that a shard stores for each of these: parked commands, shares, and the transactions that it coordinates.
    static let storedBytesMax: Int = 64 << 20
    /// How long a group of several clients' writes waits for its votes (`TransactionOptions.isGroup`).
    static let groupWaitMilliseconds: Int = 250

    /// `cross-shard-timeout-ms`: how long a command waits for locks.
    package var timeoutMilliseconds: Int = 5_000
    /// `cross-shard-max-bytes`: the limit for each of a transaction's votes, commits and elements.
    /// Further values travel in fragments.
    package var bytesMax: Int = 8 << 20
    /// `pipeline-order`: the order of connections that have not chosen one. Only the nodes act on it.
    package var pipelineOrder: PipelineOrder = .strict

    package init() {}

    static let parameters: [ClusterParameter] = [
        ClusterParameter(name: "cross-shard-timeout-ms", range: timeoutRange, version: .fifth) { values, value in
            if let value { values.crossShard.timeoutMilliseconds = value }
            return values.crossShard.timeoutMilliseconds
        },
        ClusterParameter(name: "cross-shard-max-bytes", range: bytesRange, syntax: .size, version: .fifth) { values, value in
            if let value { values.crossShard.bytesMax = value }
            return values.crossShard.bytesMax
        },
        ClusterParameter(
            name: "pipeline-order", range: 0...Int64(PipelineOrder.allCases.count - 1), words: PipelineOrder.allCases.map(\.name),
            version: .sixth
        ) { values, value in
            if let order = value.flatMap(PipelineOrder.init) { values.crossShard.pipelineOrder = order }
            return values.crossShard.pipelineOrder.rawValue
        },
    ]

    /// - Parameter what: a plural noun.
    package func refusal(ofLarge what: String) -> String {
        ErrorText.needsOneShard(
            "the \(what) of a command across shards are over the limit of \(bytesMax) bytes (cross-shard-max-bytes)")
    }
}

extension Execution {
    @inline(__always) package var crossShard: CrossShardParameters { configuration.crossShard }

    /// `CrossShardParameters.storedBytesMax` on nodes of this size. The arguments and values of one transaction always fit.
    var transactionBytesMax: Int {
        min(CrossShardParameters.storedBytesMax, queuedBytesMax, max(share(of: .transactions), 2 * crossShard.bytesMax + 1 << 20))
    }

    /// Whether another transaction or share may be stored. One large one does not count, so that it neither needs an idle shard
    /// nor keeps small ones out.
    ///
    /// - Parameter limit: for the size of that one; nil without `TransactionOptions`.
    func mayStore(bytes: Int, beside stored: Int, largest: @autoclosure () -> Int, limit: TransactionLimit?) -> Bool {
        if stored + bytes <= transactionBytesMax { return true }
        guard let limit, bytes <= limit.bytes else { return false }
        return stored + bytes - max(bytes, largest()) <= transactionBytesMax
    }

    /// A limit for each queue of commands or messages that follows the free memory. Those can fill between two measurements.
    var queuedBytesMax: Int {
        clusterVersion < .transactionMemoryLimits ? MemoryBudget.unlimited : budget.limits.queuedBytes
    }

    /// The error at `transactionBytesMax`.
    func refusal(ofStoring what: String, in shard: ShardID) -> String {
        ErrorText.shardFull(shard, of: what, limit: transactionBytesMax)
    }
}
