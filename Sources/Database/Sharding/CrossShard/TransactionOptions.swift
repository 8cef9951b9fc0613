import Base

/// What an origin adds to a `TransactionRequest` once its shards all have cluster version 6. Only such a request runs element
/// commands (`ElementCommand`), leaves overwritten values where they are, and may exceed `cross-shard-max-bytes` where it divides.
///
///     UInt8 home, or 255 | UInt32 `bytesMax`
package struct TransactionOptions {
    /// The size of the largest MULTI block.
    private static let bytesLimit: Int = 576 << 20
    private static let noHome: UInt8 = 255

    /// The shard that should run the gathered commands; nil for that of the first key.
    package var home: ShardID?
    /// The limit for the arguments, and for the replies of one shard.
    let bytesMax: Int

    /// - Parameter workBytes: the least `MemoryBudget.workBytes` of the origin and the transaction's shards.
    package init(workBytes: Int, home: ShardID? = nil) {
        self.home = home
        bytesMax = max(0, min(TransactionOptions.bytesLimit, AnnouncedLimit.bytes(forWork: workBytes)))
    }

    init?(_ reader: inout ByteReader) {
        guard let shard = reader.integer(UInt8.self), let bytes = reader.integer(UInt32.self) else { return nil }
        home = shard == TransactionOptions.noHome ? nil : ShardID(Int(shard))
        bytesMax = min(TransactionOptions.bytesLimit, Int(bytes))
    }

    func append(to buffer: ByteBuffer) {
        buffer.append(byte: home.map { UInt8($0.rawValue) } ?? TransactionOptions.noHome)
        buffer.append(integer: UInt32(bytesMax))
    }
}
