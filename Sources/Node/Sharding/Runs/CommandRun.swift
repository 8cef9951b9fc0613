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
        fileprivate var stamp: UInt64?
        /// Whether its last two stamps are equal.
        fileprivate(set) var isUnchanged: Bool = false

        var hasReply: Bool { reply != nil }
    }

    static let commandsMax: Int = 1024
    static let bytesMax: Int = 1 << 20

    /// The header for each of its commands.
    let item: CommandBatch.Item
    let takenAt: Instant
    private(set) var entries: [Entry] = []
    /// In the order of their first commands.
    private(set) var shards: [ShardID] = []
    /// How many commands have another shard than the one before.
    private(set) var shardChanges: Int = 0
    private(set) var isRead: Bool = true
    /// Each command as `StoredArguments`.
    private let commands: ByteBuffer = ByteBuffer(capacity: 1024)
    private let replies: ByteBuffer = ByteBuffer(capacity: 1024)
    private let charge: MemoryCharge

    init(_ item: CommandBatch.Item, _ context: NodeContext) {
        self.item = item
        takenAt = context.now.instant
        charge = MemoryCharge(to: context.account)
        commands.charge(to: context.account)
        replies.charge(to: context.account)
    }

    var count: Int { entries.count }

    // MARK: commands

    func append(_ command: Command, _ arguments: Arguments, in shard: ShardID, isRead: Bool, inputBytes: Int = 0) {
        let start: Int = commands.count
        StoredArguments.append(count: arguments.count, to: commands)
        for index in 0..<arguments.count { StoredArguments.append(arguments[index], to: commands) }
        if let last = entries.last, last.shard.rawValue != shard.rawValue { shardChanges += 1 }
        if !shards.contains(where: { $0.rawValue == shard.rawValue }) { shards.append(shard) }
        if !isRead { self.isRead = false }
        entries.append(
            Entry(command: command, shard: shard, isRead: isRead, inputBytes: inputBytes, range: start..<commands.count))
        if entries.count % 64 == 0 { charge.bytes = entries.capacity * MemoryLayout<Entry>.stride }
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
        let (arguments, table): (Arguments, ByteBuffer) = (Arguments(), ByteBuffer())
        var words: [[UInt8]] = []
        TransactionItem.beginTable(flags: 0, commands: count, to: table)
        for position in entries.indices {
            select(position, into: arguments)
            words += arguments.copies
            table.append(variable: UInt64(arguments.count))
        }
        words.append(withExtendedLifetime(table) { table.view.array })
        return words
    }

    // MARK: answers

    /// Valid until the next change of a reply.
    func reply(at position: Int) -> ByteView? { entries[position].reply.map { replies.view.slice($0.lowerBound, $0.count) } }

    func setReply(_ reply: ByteView, at position: Int) {
        entries[position].reply = replies.count..<replies.count + reply.count
        replies.append(reply)
    }

    func noteStamp(_ stamp: UInt64, at position: Int) {
        entries[position].isUnchanged = entries[position].stamp == stamp
        entries[position].stamp = stamp
    }

    /// Call before reads are asked again.
    func removeReplies() {
        for position in entries.indices { entries[position].reply = nil }
        replies.removeAll()
    }
}

extension Command {
    /// Whether it names all its keys, and runs in their shard with no help from the client's node.
    var suitsRun: Bool {
        (placement == .firstKey || placement == .keys) && body != nil && !isNodeSpecific && access != .sort && access != .migrate
            && !flags.contains(.pubsub) && !flags.contains(.admin) && !flags.contains(.blocking)
    }
}
