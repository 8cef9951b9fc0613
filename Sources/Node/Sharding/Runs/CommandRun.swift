import Base
import Database
import RESP

/// Consecutive commands of one connection that each stay in one shard, and what their shards have answered.
final class CommandRun {
    struct Entry {
        let command: Command
        let shard: ShardID
        /// Whether it can be served without the log.
        let isRead: Bool
        /// Its size in the connection's input.
        let inputBytes: Int
        fileprivate let range: Range<Int>
        fileprivate var reply: Range<Int>?
        /// These three are for `ReadRounds`. Whether its keys were unchanged in the last round.
        fileprivate(set) var isUnchanged: Bool = false
        /// Whether a shard has counted its hits and misses.
        fileprivate(set) var wasExecuted: Bool = false
        fileprivate(set) var nextInList: Int?

        var hasReply: Bool { reply != nil }
    }

    static let commandsMax: Int = 1024
    static let bytesMax: Int = 1 << 20
    /// The capacity of an empty buffer.
    static let retainedBytes: Int = 1024

    /// The header for each of its commands.
    var item: CommandBatch.Item
    let takenAt: Instant
    private(set) var entries: [Entry] = []
    /// In the order of their first commands.
    private(set) var shards: [ShardID] = []
    /// How many commands have another shard than the one before.
    private(set) var shardChanges: Int = 0
    private(set) var isRead: Bool = true
    /// Each command as `StoredArguments`.
    private let commands: ByteBuffer = ByteBuffer(capacity: CommandRun.retainedBytes)
    private let replies: ByteBuffer = ByteBuffer(capacity: CommandRun.retainedBytes)
    private let charge: MemoryCharge
    private let replyCharge: MemoryCharge

    init(_ item: CommandBatch.Item, _ context: NodeContext) {
        self.item = item
        takenAt = context.now.instant
        charge = MemoryCharge(to: context.account)
        replyCharge = MemoryCharge(to: context.account)
        commands.charge(to: context.account)
    }

    var count: Int { entries.count }
    /// Whether it has both reads and writes.
    var isMixed: Bool { !isRead && entries.contains(where: \.isRead) }
    /// How often a command could neither be sent together with the one before, nor join its read run.
    var waitCount: Int {
        zip(entries, entries.dropFirst()).count { $0.isRead != $1.isRead || !$0.isRead && $0.shard.rawValue != $1.shard.rawValue }
    }
    var inputBytes: Int { entries.reduce(0) { $0 + $1.inputBytes } }

    /// Empties it for another request.
    func removeAll() {
        entries.removeAll(keepingCapacity: true)
        shards.removeAll(keepingCapacity: true)
        shardChanges = 0
        isRead = true
        commands.removeAll(keeping: CommandRun.retainedBytes)
        if charge.bytes > 0 { charge.bytes = 0 }
        removeReplies()
    }

    // MARK: commands

    func append(_ command: Command, _ arguments: Arguments, in shard: ShardID, isRead: Bool, inputBytes: Int = 0) {
        append(command, in: shard, isRead: isRead, inputBytes: inputBytes) { output in
            output.append(count: arguments.count)
            for index in 0..<arguments.count { output.append(word: arguments[index]) }
        }
    }

    /// - Parameter encode: appends the command as `StoredArguments`.
    func append(_ command: Command, in shard: ShardID, isRead: Bool, inputBytes: Int = 0, _ encode: (ByteBuffer) -> Void) {
        let start: Int = commands.count
        encode(commands)
        if let last = entries.last, last.shard.rawValue != shard.rawValue { shardChanges += 1 }
        if !shards.contains(where: { $0.rawValue == shard.rawValue }) { shards.append(shard) }
        if !isRead { self.isRead = false }
        entries.append(
            Entry(command: command, shard: shard, isRead: isRead, inputBytes: inputBytes, range: start..<commands.count))
        // The array doubles. Its `capacity` depends on the allocator, and so differs between equal runs.
        if entries.count % 64 == 0 { charge.bytes = 2 * entries.count * MemoryLayout<Entry>.stride }
    }

    /// Valid until the next `append`.
    func encodedCommand(at position: Int) -> ByteView {
        commands.view.slice(entries[position].range.lowerBound, entries[position].range.count)
    }

    /// Makes `arguments` those of a command. They are valid as long as the run.
    func select(_ position: Int, into arguments: Arguments) {
        var reader: ByteReader = ByteReader(encodedCommand(at: position))
        let isWellFormed: Bool = StoredArguments.read(&reader, into: arguments)
        check(isWellFormed, "a command that this node encoded is well-formed")
    }

    /// The arguments of a MULTI block with its commands (`TransactionItem`).
    var transactionWords: [[UInt8]] {
        let arguments: Arguments = Arguments()
        var (words, counts): ([[UInt8]], [Int]) = ([], [])
        for position in entries.indices {
            select(position, into: arguments)
            words += arguments.copies
            counts.append(arguments.count)
        }
        words.append(TransactionItem.table(argumentCounts: counts))
        return words
    }

    // MARK: answers

    /// Valid until the next change of a reply.
    func reply(at position: Int) -> ByteView? { entries[position].reply.map { replies.view.slice($0.lowerBound, $0.count) } }

    func setReply(_ reply: ByteView, at position: Int) {
        entries[position].reply = replies.count..<replies.count + reply.count
        replies.append(reply)
        if replies.count > CommandRun.retainedBytes { replyCharge.bytes = replies.count }
    }

    /// Takes a shard's answer from a `ReadList`. The reply is empty if the shard has not executed the read.
    func setAnswer(_ reply: ByteView, isUnchanged: Bool, at position: Int) {
        entries[position].isUnchanged = isUnchanged && !reply.isEmpty
        if reply.isEmpty { return }
        entries[position].wasExecuted = true
        setReply(reply, at: position)
    }

    func link(_ position: Int, to next: Int?) { entries[position].nextInList = next }

    /// Whether all reads were unchanged in the last round, which must have been complete.
    var isUnchanged: Bool { entries.indices.allSatisfy { entries[$0].isUnchanged } }

    /// What the account has been charged for the replies.
    var replyBytes: Int { replyCharge.bytes }

    func releaseChargeForReplies() { if replyCharge.bytes > 0 { replyCharge.bytes = 0 } }

    /// Call before reads are asked again.
    func removeReplies() {
        for position in entries.indices { entries[position].reply = nil }
        replies.removeAll(keeping: CommandRun.retainedBytes)
        releaseChargeForReplies()
    }
}

extension Command {
    /// Whether it names all its keys, and runs in their shard with no help from the client's node.
    var suitsRun: Bool {
        (placement == .firstKey || placement == .keys) && body != nil && !isNodeSpecific && work != .sort && access != .migrate
            && !flags.contains(.pubsub) && !flags.contains(.admin) && !flags.contains(.blocking)
    }
}
