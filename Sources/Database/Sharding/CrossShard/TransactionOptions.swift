import Base

/// What an origin adds to a `TransactionRequest` once its shards all have cluster version 6. Only such a request runs element
/// commands (`ElementCommand`), leaves overwritten values where they are, and may exceed `cross-shard-max-bytes` where it divides.
///
///     UInt8 home, or 255 | UInt32 `bytesMax`, plus `runFlag` if `isRun` and `groupFlag` if `isGroup`
///
/// No request is both a run and a group. Since cluster version 7, both flags together stand for `allowsFragments`, and a first byte
/// of 254 before the home for `copiesElements`. Since cluster version 8, a byte of 253 before all that stands for `allowsFilters`.
package struct TransactionOptions {
    /// The size of the largest MULTI block.
    private static let bytesLimit: Int = 576 << 20
    private static let noHome: UInt8 = 255
    private static let copiesElementsMark: UInt8 = 254
    private static let allowsFiltersMark: UInt8 = 253
    static let runFlag: UInt32 = 1 << 31
    private static let groupFlag: UInt32 = 1 << 30

    /// The shard that should run the gathered commands; nil for that of the first key.
    package var home: ShardID?
    /// The limit for the arguments, and for the replies of one shard.
    let bytesMax: Int
    /// The client has sent the commands as a pipeline, and the origin sends them one by one if they are refused. So the transaction
    /// waits for no lock, and may not pass a memory limit.
    let isRun: Bool
    /// The commands are those of several clients, and the origin sends them one by one if they are refused. So the transaction waits
    /// for locks only briefly, and may not pass a memory limit. Its `home` need not have any of the keys.
    let isGroup: Bool
    /// All its shards can send and receive `ValueTransfers`, so only their memory limits its values. They also vote again for
    /// `FetchedKeys`.
    let allowsFragments: Bool
    /// Its elements have been too large for a vote, so it has no element commands, and their values travel like any others.
    package var copiesElements: Bool = false
    /// All its shards can store Bloom filters.
    package var allowsFilters: Bool = false

    /// - Parameter workBytes: the least `MemoryBudget.workBytes` of the origin and the transaction's shards.
    package init(workBytes: Int, home: ShardID? = nil, isRun: Bool = false, isGroup: Bool = false, allowsFragments: Bool = false)
    {
        self.home = home
        self.isRun = isRun
        self.isGroup = isGroup
        self.allowsFragments = allowsFragments
        bytesMax = max(0, min(TransactionOptions.bytesLimit, AnnouncedLimit.bytes(forWork: workBytes)))
    }

    init?(_ reader: inout ByteReader) {
        var first: UInt8? = reader.integer(UInt8.self)
        allowsFilters = first == TransactionOptions.allowsFiltersMark
        if allowsFilters { first = reader.integer(UInt8.self) }
        copiesElements = first == TransactionOptions.copiesElementsMark
        guard let shard = copiesElements ? reader.integer(UInt8.self) : first, let bytes = reader.integer(UInt32.self) else {
            return nil
        }
        home = shard == TransactionOptions.noHome ? nil : ShardID(Int(shard))
        bytesMax = min(TransactionOptions.bytesLimit, Int(bytes & ~TransactionOptions.runFlag & ~TransactionOptions.groupFlag))
        let flags: UInt32 = bytes & (TransactionOptions.runFlag | TransactionOptions.groupFlag)
        isRun = flags == TransactionOptions.runFlag
        isGroup = flags == TransactionOptions.groupFlag
        allowsFragments = flags == TransactionOptions.runFlag | TransactionOptions.groupFlag
    }

    func append(to buffer: ByteBuffer) {
        if allowsFilters { buffer.append(byte: TransactionOptions.allowsFiltersMark) }
        if copiesElements { buffer.append(byte: TransactionOptions.copiesElementsMark) }
        buffer.append(byte: home.map { UInt8($0.rawValue) } ?? TransactionOptions.noHome)
        let flags: UInt32 =
            (isRun || allowsFragments ? TransactionOptions.runFlag : 0)
            | (isGroup || allowsFragments ? TransactionOptions.groupFlag : 0)
        buffer.append(integer: UInt32(bytesMax) | flags)
    }
}
