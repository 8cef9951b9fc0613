import Base

/// The formats of transactions across shards before `ClusterVersion.typedOutcomes`. The words of three errors are part of them.
///
/// `TransactionOptions` are:
///
///     253 if `allowsFilters` | 254 if `copiesElements` | UInt8 home, or 255 | UInt32 `bytesMax` and two flags
///
/// The flags are `isRun` and `isGroup`. Both together stand for `allowsFragments`.
enum UntypedTransactions {
    private static let noHome: UInt8 = 255
    private static let copiesElementsMark: UInt8 = 254
    private static let allowsFiltersMark: UInt8 = 253
    private static let runFlag: UInt32 = 1 << 31
    private static let groupFlag: UInt32 = 1 << 30

    static func options(_ reader: inout ByteReader) -> TransactionOptions? {
        var options: TransactionOptions = TransactionOptions(workBytes: 0)
        options.isTyped = false
        var first: UInt8? = reader.integer(UInt8.self)
        options.allowsFilters = first == allowsFiltersMark
        if options.allowsFilters { first = reader.integer(UInt8.self) }
        options.copiesElements = first == copiesElementsMark
        if options.copiesElements { first = reader.integer(UInt8.self) }
        guard let first, let bytes = reader.integer(UInt32.self) else { return nil }
        let flags: UInt32 = bytes & (runFlag | groupFlag)
        options.home = first == noHome ? nil : ShardID(Int(first))
        options.bytesMax = min(TransactionOptions.bytesLimit, Int(bytes ^ flags))
        options.isRun = flags == runFlag
        options.isGroup = flags == groupFlag
        options.allowsFragments = flags == runFlag | groupFlag
        return options
    }

    static func append(_ options: TransactionOptions, to buffer: ByteBuffer) {
        if options.allowsFilters { buffer.append(byte: allowsFiltersMark) }
        if options.copiesElements { buffer.append(byte: copiesElementsMark) }
        buffer.append(byte: options.home.map { UInt8($0.rawValue) } ?? noHome)
        let flags: UInt32 =
            options.allowsFragments ? runFlag | groupFlag : options.isRun ? runFlag : options.isGroup ? groupFlag : 0
        buffer.append(integer: UInt32(options.bytesMax) | flags)
    }

    /// A vote has only the error.
    static func memory(_ error: String) -> ShardMemory {
        let ending: String =
            "field TTLs and moves between shards stop at 90 %. The command was not executed. Delete data or add memory."
        return error.hasSuffix(ending) ? .exhausted(error) : .full(error)
    }

    /// So has the reply to the origin.
    static func retryCause(of reply: ByteView) -> RetryCause? {
        func begins(_ words: String) -> Bool {
            ["", "EXECABORT Transaction discarded because of: "].contains { reply.rawBuffer.starts(with: "-\($0)\(words)".utf8) }
        }
        if begins("\(ErrorCode.outOfMemory.rawValue) other replies have taken ") { return .otherReplies }
        return begins("\(ErrorCode.crossSlot.rawValue) the elements of a command across shards") ? .largeElements : nil
    }
}
