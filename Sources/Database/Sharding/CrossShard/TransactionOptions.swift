import Base

/// What an origin adds to a `TransactionRequest`, as `TaggedFields`. Only a request in an old log has none; it runs no element
/// commands (`ElementCommand`), copies overwritten values too, and may not exceed `cross-shard-max-bytes`.
package struct TransactionOptions {
    /// Raw values are part of the log format.
    private enum Tag: UInt8 {
        case bytesMax = 1
        /// The shard's number plus 1.
        case home
        case isRun, isGroup, allowsFragments, copiesElements, allowsFilters
    }

    /// The size of the largest MULTI block.
    static let bytesLimit: Int = 576 << 20

    /// The shard that should run the gathered commands; nil for that of the first key.
    package var home: ShardID?
    /// The limit for the arguments, and for the replies of one shard.
    var bytesMax: Int
    /// The client has sent the commands as a pipeline, and the origin sends them one by one if they are refused. So the transaction
    /// waits for no lock, and may not pass a memory limit.
    var isRun: Bool
    /// The commands are those of several clients, and the origin sends them one by one if they are refused. So the transaction waits
    /// for locks only briefly, and may not pass a memory limit. Its `home` need not have any of the keys.
    var isGroup: Bool
    /// Its shards use `ValueTransfers`, so only their memory limits its values. They also vote again for `FetchedKeys`.
    var allowsFragments: Bool
    /// Its elements have been too large for a vote, so it has no element commands, and their values travel like any others.
    package var copiesElements: Bool = false
    /// Bloom filters may travel.
    package var allowsFilters: Bool = false
    /// All its shards have `ClusterVersion.typedOutcomes`. Otherwise it has the formats of `UntypedTransactions`.
    package var isTyped: Bool = true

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
        guard let fields = TaggedFields<Tag>(&reader) else {
            guard let options = UntypedTransactions.options(&reader) else { return nil }
            self = options
            return
        }
        guard fields[.home] <= ShardID.countMax else { return nil }
        home = fields[.home] == 0 ? nil : ShardID(fields[.home] - 1)
        bytesMax = min(TransactionOptions.bytesLimit, fields[.bytesMax])
        isRun = fields[.isRun] != 0
        isGroup = fields[.isGroup] != 0
        allowsFragments = fields[.allowsFragments] != 0
        copiesElements = fields[.copiesElements] != 0
        allowsFilters = fields[.allowsFilters] != 0
        if [isRun, isGroup, allowsFragments].count(where: \.self) > 1 { return nil }
    }

    func append(to buffer: ByteBuffer) {
        if !isTyped { return UntypedTransactions.append(self, to: buffer) }
        var fields: TaggedFields<Tag> = TaggedFields()
        fields.add(.bytesMax, bytesMax)
        fields.add(.home, home.map { $0.rawValue + 1 } ?? 0)
        fields.add(.isRun, isRun ? 1 : 0)
        fields.add(.isGroup, isGroup ? 1 : 0)
        fields.add(.allowsFragments, allowsFragments ? 1 : 0)
        fields.add(.copiesElements, copiesElements ? 1 : 0)
        fields.add(.allowsFilters, allowsFilters ? 1 : 0)
        fields.append(to: buffer)
    }
}
