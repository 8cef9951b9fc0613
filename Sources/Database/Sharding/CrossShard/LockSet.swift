import Base
import RESP

/// The locks that a command needs in one shard.
///
/// A lock covers a hash tag in all databases, because a script may use any key with the tag of its declared keys. Tags are
/// represented by their hashes. A collision only makes a command wait.
///
///     UInt8 flags, 1 for the whole shard | `tags` | with flag 2: `readTags`, Int64 `sharedUntil`
///
/// Each list is a count (varint) and a UInt64 for each tag.
struct LockSet: Equatable {
    /// These are locked exclusively.
    var tags: [UInt64] = []
    var isWholeShard: Bool = false
    /// These are shared with other reads. Since cluster version 7.
    var readTags: [UInt64] = []
    /// The log time in ms at which the first key of the holder's reads expires. The holder reads as of the time at which it locked, so
    /// no other read may see that expiry before it has finished.
    var sharedUntil: Int64 = .max

    var isEmpty: Bool { tags.isEmpty && readTags.isEmpty && !isWholeShard }

    static func tag(of key: ByteView, _ execution: Execution) -> UInt64 {
        hash(execution.rules.tag(of: key), seed: execution.seed)
    }

    /// The tag under which a KV.ONCE id is locked while its transaction is open.
    static func tag(ofID id: ByteView, user: UInt64, seed: UInt64) -> UInt64 { hash(id, seed: ~seed &+ user) }

    mutating func add(_ command: Command, _ arguments: Arguments, _ execution: Execution) {
        switch command.placement {
        case .firstKey, .keys, .watch:
            let added: [UInt64] = command.routingKeys(in: arguments).map { LockSet.tag(of: arguments[$0], execution) }
            if tags.isEmpty { tags = added } else { tags += added }
        case .allShards, .namedShard: if command.scope == .write { isWholeShard = true }
        case .wrapped:
            let inner: Arguments = Arguments()
            inner.take(arguments.views, from: 2, count: arguments.count - 2)
            // KV.ONCE refuses to wrap itself.
            guard let wrapped = execution.table.command(for: inner.views)?.takeUnretainedValue(), wrapped.kind != .once else {
                return
            }
            add(wrapped, inner, execution)
        default: return
        }
    }

    mutating func add(_ command: Command, _ arguments: Arguments, isShared: Bool, _ execution: Execution) {
        if !isShared { return add(command, arguments, execution) }
        var read: LockSet = LockSet()
        read.add(command, arguments, execution)
        readTags += read.tags
    }

    /// Adds the commands of a `TransactionItem`.
    mutating func add(transaction arguments: Arguments, sharesReads: Bool = false, _ execution: Execution) {
        let inner: Arguments = Arguments()
        for range in TransactionItem.Reader(arguments)?.ranges ?? [] {
            inner.take(arguments.views, from: range.lowerBound, count: range.count)
            guard let command = execution.table.command(for: inner.views)?.takeUnretainedValue() else { continue }
            add(command, inner, isShared: sharesReads && execution.onlyReads(command, inner), execution)
        }
    }

    mutating func add(watchesOf client: ClientReference, _ execution: Execution) {
        for key in execution.indexes.watches.watcher(client)?.keys ?? [] {
            tags.append(key.name.withView { LockSet.tag(of: $0, execution) })
        }
    }

    /// Sorts the tags and removes duplicates, as `LockTable` requires. A tag that is also written is not shared.
    mutating func normalize() {
        LockSet.normalize(&tags)
        if readTags.isEmpty { return }
        let written: Set<UInt64> = Set(tags)
        readTags.removeAll(where: written.contains)
        LockSet.normalize(&readTags)
    }

    private static func normalize(_ tags: inout [UInt64]) {
        if tags.count < 2 { return }
        tags.sort()
        var last: Int = 0
        for position in 1..<tags.count where tags[position] != tags[last] {
            last += 1
            tags[last] = tags[position]
        }
        tags.removeLast(tags.count - 1 - last)
    }

    func append(to buffer: ByteBuffer) {
        buffer.append(byte: (isWholeShard ? 1 : 0) | (readTags.isEmpty ? 0 : 2))
        LockSet.append(tags, to: buffer)
        if readTags.isEmpty { return }
        LockSet.append(readTags, to: buffer)
        buffer.append(integer: sharedUntil)
    }

    private static func append(_ tags: [UInt64], to buffer: ByteBuffer) {
        buffer.append(variable: UInt64(tags.count))
        for tag in tags { buffer.append(integer: tag) }
    }
}

extension LockSet {
    /// Reads a normalized set.
    init?(_ reader: inout ByteReader) {
        guard let flags = reader.integer(UInt8.self), let tags = LockSet.tags(&reader) else { return nil }
        self.init(tags: tags, isWholeShard: flags & 1 != 0)
        if flags & 2 == 0 { return }
        guard let read = LockSet.tags(&reader), !read.isEmpty, let time = reader.integer(Int64.self) else { return nil }
        readTags = read
        sharedUntil = time
    }

    private static func tags(_ reader: inout ByteReader) -> [UInt64]? {
        guard let tags = reader.list({ $0.integer(UInt64.self) }), zip(tags, tags.dropFirst()).allSatisfy(<) else { return nil }
        return tags
    }
}
