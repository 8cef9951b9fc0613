/// Decodes the payloads of committed entries, in order. It drops items that are repeated, out of order or from an earlier
/// incarnation, and reassembles fragments. The format is described in `CommandBatch`.
package struct LogDecoder: Sendable {
    package struct Malformed: Error {}

    private struct Sender {
        var incarnation: UInt64
        var lastNumber: UInt64 = 0
        var fragments: [UInt8] = []
    }

    private struct RawItem {
        var flags: UInt64
        var userID: UInt64 = 0
        var connection: UInt64 = 0
        var arguments: [ArraySlice<UInt8>] = []

        var kind: UInt64 { flags >> 4 & 7 }
    }

    private var senders: [UInt64: Sender] = [:]

    package init() {}

    package mutating func decode(_ payload: [UInt8], index: UInt64, term: UInt64) throws(Malformed) -> LogEntry {
        var reader: Reader = Reader(rest: payload[...])
        _ = try reader.fixed(1)
        var entry: LogEntry = LogEntry(index: index, term: term, time: Int(truncatingIfNeeded: try reader.fixed(8)), items: [])
        _ = try reader.fixed(8)
        var decodedCount: Int = 0
        while !reader.rest.isEmpty { try decodeBatch(&reader, into: &entry.items, &decodedCount) }
        return entry
    }

    private mutating func decodeBatch(_ reader: inout Reader, into items: inout [LogEntry.Item], _ decodedCount: inout Int)
        throws(Malformed)
    {
        var client: ClientID = ClientID(node: try reader.fixed(4), incarnation: try reader.fixed(8), connection: 0)
        let (first, count): (UInt64, UInt64) = (try reader.fixed(8), try reader.fixed(4))
        var batch: Reader = Reader(rest: try reader.take(try reader.fixed(4)))
        // An empty batch only carries causal time.
        if count == 0 && client.node == UInt32.max { return }
        var sender: Sender = senders[client.node] ?? Sender(incarnation: client.incarnation)
        if client.incarnation < sender.incarnation { return }
        if client.incarnation > sender.incarnation {
            sender = Sender(incarnation: client.incarnation)
            items.append(LogEntry.Item(client: client, number: 0, content: .incarnationBegins))
        }
        for number in first..<first + count {
            var item: RawItem = try batch.item()
            decodedCount += 1
            if number != sender.lastNumber + 1 { continue }
            sender.lastNumber = number
            if item.kind == 1 { sender.fragments = [] }
            if (1...3).contains(item.kind) { sender.fragments += item.arguments[item.arguments.count - 1] }
            if item.kind == 3 {
                var whole: Reader = Reader(rest: sender.fragments[...])
                item = try whole.item()
            }
            client.connection = item.connection
            items.append(
                LogEntry.Item(
                    client: client, number: number, content: try LogDecoder.content(of: item), isFirst: decodedCount == 1))
        }
        senders[client.node] = sender
    }

    private static func content(of item: RawItem) throws(Malformed) -> LogEntry.Item.Content {
        if item.kind == 1 || item.kind == 2 { return .fragment }
        if item.kind == 5, item.arguments[0] == [113] {
            let load: StoreOperation.Content = .command(["ACL", "LOAD", Array(item.arguments[1]).text])
            return .operation(
                StoreOperation(content: load, database: Model.databases[0], usesRESP3: item.flags & 0x80 != 0),
                userID: item.userID)
        }
        if item.kind == 5 {
            return .internalCommand(code: item.arguments[0].first ?? 0, item.arguments.dropFirst().map(Array.init))
        }
        let database: Int = Int(item.flags & 15)
        let text: (ArraySlice<UInt8>) -> String = { String(decoding: $0, as: UTF8.self) }
        let content: StoreOperation.Content
        if item.kind == 0, Model.databases.contains(database) || Model.clusterWideCommands.contains(text(item.arguments[0])) {
            content = .command(item.arguments.map(text))
        } else if item.kind == 4, Model.databases.contains(database) {
            var (words, table) = (
                item.arguments.dropLast().map(text)[...], Reader(rest: item.arguments[item.arguments.count - 1])
            )
            let flags: UInt64 = try table.fixed(1)
            var commands: [Words] = []
            for _ in 0..<(try table.variable()) {
                let count: Int = Int(try table.variable())
                commands.append(Array(words.prefix(count)))
                words = words.dropFirst(count)
            }
            content = .transaction(commands, watches: flags & 1 != 0, onceID: flags & 2 != 0 ? text(table.rest) : nil)
        } else {
            return .other
        }
        return .operation(
            StoreOperation(content: content, database: database, usesRESP3: item.flags & 0x80 != 0), userID: item.userID)
    }

    private struct Reader {
        var rest: ArraySlice<UInt8>

        mutating func take(_ count: UInt64) throws(Malformed) -> ArraySlice<UInt8> {
            if count > rest.count { throw Malformed() }
            defer { rest = rest.dropFirst(Int(count)) }
            return rest.prefix(Int(count))
        }

        mutating func fixed(_ count: UInt64) throws(Malformed) -> UInt64 {
            try take(count).reversed().reduce(0) { $0 << 8 | UInt64($1) }
        }

        mutating func variable() throws(Malformed) -> UInt64 {
            let byte: UInt64 = try fixed(1)
            return byte < 0x80 ? byte : try variable() << 7 | byte & 0x7F
        }

        mutating func item() throws(Malformed) -> RawItem {
            var item: RawItem = RawItem(flags: try fixed(1))
            if item.flags == 0x60 { (item.userID, item.flags) = (try variable(), try fixed(1)) }
            if item.flags == 0x70 { item.flags = try fixed(1) }
            item.connection = try variable()
            var lengths: [UInt64] = []
            for _ in 0..<(try variable()) { lengths.append(try variable()) }
            if lengths.isEmpty { throw Malformed() }
            for length in lengths { item.arguments.append(try take(length)) }
            return item
        }
    }
}
