/// The limit for each of a transaction's fetched values, changed values and elements: `cross-shard-max-bytes`, or
/// less while a shard is short of memory. The log, the links and the state all hold copies of those bytes.
struct TransactionLimit {
    let bytes: Int
    private let parameters: CrossShardParameters

    /// - Parameters:
    ///   - announced: the origin's limit, which also protects the other shards.
    ///   - bytesMax: for arguments and replies, `TransactionOptions.bytesMax`. It takes the place of `cross-shard-max-bytes`.
    init(_ execution: Execution, announced: AnnouncedLimit?, bytesMax: Int? = nil) {
        parameters = execution.crossShard
        let spare: Int = min(AnnouncedLimit.bytes(forWork: execution.budget.workBytes), announced?.bytes ?? .max)
        bytes =
            execution.clusterVersion < .transactionMemoryLimits
            ? parameters.bytesMax : min(bytesMax ?? parameters.bytesMax, spare)
    }

    /// - Parameter what: a plural noun.
    func refusal(ofLarge what: String) -> String {
        if bytes == parameters.bytesMax { return parameters.refusal(ofLarge: what) }
        return ErrorText.tooLargeAcrossShards(what, limit: bytes)
    }

    /// Values in fragments may exceed `cross-shard-max-bytes`, but not the memory.
    var refusalOfLargeElements: TransactionRefusal {
        TransactionRefusal(refusal(ofLarge: "elements"), retry: bytes == parameters.bytesMax ? .largeElements : nil)
    }
}

/// What the shard with the least memory can take from a transaction, as its origin knows. It travels as a power of two, in spare
/// bits of the request and of the shares. Since cluster version 6.
package struct AnnouncedLimit {
    let exponent: UInt8

    /// Nil unless it is below `cross-shard-max-bytes`.
    package init?(workBytes: Int, _ parameters: CrossShardParameters) {
        let bytes: Int = max(2, AnnouncedLimit.bytes(forWork: workBytes))
        if bytes >= parameters.bytesMax { return nil }
        exponent = UInt8(Int.bitWidth - 1 - bytes.leadingZeroBitCount)
    }

    /// Nil for 0, which stands for no limit.
    init?(exponent: UInt8) {
        guard (1..<32).contains(exponent) else { return nil }
        self.exponent = exponent
    }

    var bytes: Int { 1 << Int(exponent) }

    static func bytes(forWork workBytes: Int) -> Int { WorkLimits(workBytes: workBytes).crossShardBytes }
}
