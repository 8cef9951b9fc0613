import Base
import Database
import RESP

/// Writes of several connections that go to their shards as one MULTI block.
struct WriteGroup {
    struct Write {
        let command: Command
        let request: StoredRequest
        let shards: [ShardID]
        /// The write is executed even if its client has disconnected meanwhile.
        let connection: ClientConnection
    }

    /// Never empty.
    var writes: [Write]

    /// Whether the block's header suits a write. The replies are the same in all RESP versions.
    func admits(_ write: Write) -> Bool {
        let (own, other): (CommandBatch.Item, CommandBatch.Item) = (writes[0].request.item, write.request.item)
        return own.database == other.database && own.user == other.user && own.tracksAccess == other.tracksAccess
    }

    var shards: [ShardID] {
        var all: ShardSet = ShardSet()
        for write in writes { for shard in write.shards { all.insert(shard) } }
        return all.shards
    }

    /// Whether a write only adds its keys to the command before it. The shards then plan and answer one MSET instead of many.
    private func continuesCommand(at position: Int) -> Bool {
        position > 0 && writes[position].command.joinsCalls && writes[position].command === writes[position - 1].command
    }

    /// The block, as a request of the first write's connection.
    func request(from shard: ShardID) -> StoredRequest {
        var (words, counts): ([[UInt8]], [Int]) = ([], [])
        words.reserveCapacity(writes.reduce(1) { $0 + $1.request.words.count })
        for (position, write) in writes.enumerated() {
            let continues: Bool = continuesCommand(at: position)
            let added: ArraySlice<[UInt8]> = write.request.words.dropFirst(continues ? 1 : 0)
            words += added
            if continues { counts[counts.count - 1] += added.count } else { counts.append(added.count) }
        }
        words.append(TransactionItem.table(argumentCounts: counts))
        var item: CommandBatch.Item = writes[0].request.item
        item.kind = .transaction
        return StoredRequest(item, words, from: shard)
    }

    /// The reply of each write, given that of the block. An error is the reply of all. Nil if the reply is malformed.
    func replies(in reply: ByteView) -> [ByteView]? {
        guard let headerEnd = reply.firstIndex(of: 0x0A) else { return nil }
        if reply[0] == UInt8(ascii: "-") { return writes.map { _ in reply } }
        var (rest, scanner): (ByteView, ReplyScanner) = (reply.dropFirst(headerEnd + 1), ReplyScanner())
        var replies: [ByteView] = []
        for position in writes.indices {
            if continuesCommand(at: position) {
                replies.append(replies[position - 1])
                continue
            }
            guard case .reply(let count, _) = scanner.next(in: rest) else { return nil }
            replies.append(rest.slice(0, count))
            rest = rest.dropFirst(count)
        }
        return replies
    }
}
