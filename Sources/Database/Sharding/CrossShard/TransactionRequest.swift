import Base
import RESP

/// A client's command or MULTI block that involves several shards: `InternalCommand.transactionRequested`.
///
/// The arguments are the internal command, a header, and those of the original item. The header is:
///
///     UInt8 kind and limit | UInt64 connection | `TransactionOptions`, if any | varint count, a byte for each shard with watches | `SlotMap`
///
/// The first byte has the `CommandBatch.ItemKind` in its low three bits, plus 1 if there are options, and the `AnnouncedLimit` above.
/// The map is the origin's, for the slots that the request uses. So the plan stays the same while slots move.
package struct TransactionRequest {
    /// The arguments of the original item. They point into the same bytes as those that were read.
    let arguments: Arguments
    let isMulti: Bool
    let connection: UInt64
    let limit: AnnouncedLimit?
    let options: TransactionOptions?
    let watched: [ShardID]
    let slots: SlotMap
    let onceID: ByteView?
    /// The arguments of each command, without an outer KV.ONCE.
    let commands: [Range<Int>]

    /// The two arguments that precede those of the original item.
    package static func leadingWords(
        _ kind: CommandBatch.ItemKind, _ arguments: Arguments, connection: UInt64, watched: [ShardID], _ slots: SlotMap,
        _ table: CommandTable, _ rules: PlacementRules, limit: AnnouncedLimit? = nil, options: TransactionOptions? = nil
    ) -> [[UInt8]] {
        let needs: ItemSlots = ItemSlots(arguments, isMulti: kind == .transaction, table, rules)
        let header: [UInt8] = ByteBuffer.bytes { header in
            header.append(byte: kind.rawValue | (options == nil ? 0 : 1) | (limit?.exponent ?? 0) << 3)
            header.append(integer: connection)
            options?.append(to: header)
            watched.map { UInt8($0.rawValue) }.withView { header.append(word: $0) }
            slots.routes(for: needs.usesAllKeys ? nil : needs.slots).append(to: header)
        }
        return [[InternalCommand.transactionRequested.rawValue], header]
    }

    static func isRequest(_ arguments: Arguments) -> Bool {
        InternalCommand.transactionRequested.isNamed(by: arguments[0])
    }

    /// What the client sent; nil if the arguments are no request.
    static func original(in all: Arguments) -> (arguments: Arguments, isMulti: Bool, connection: UInt64)? {
        guard isRequest(all), all.count > 2, all[1].count >= 9 else { return nil }
        let arguments: Arguments = Arguments()
        arguments.take(all.views, from: 2, count: all.count - 2)
        return (arguments, all[1][0] & 6 == CommandBatch.ItemKind.transaction.rawValue, all[1].integer(at: 1, as: UInt64.self))
    }

    package init?(_ all: Arguments, _ table: CommandTable) {
        guard let original = TransactionRequest.original(in: all) else { return nil }
        (arguments, isMulti, connection) = original
        limit = AnnouncedLimit(exponent: all[1][0] >> 3)
        var header: ByteReader = ByteReader(all[1].dropFirst(9))
        let hasOptions: Bool = all[1][0] & 1 != 0
        options = hasOptions ? TransactionOptions(&header) : nil
        if hasOptions && options == nil { return nil }
        guard let shards = header.word(), let slots = SlotMap(header.view.dropFirst(header.offset)) else { return nil }
        (watched, self.slots) = (shards.array.map { ShardID(Int($0)) }, slots)
        if isMulti {
            guard let reader = TransactionItem.Reader(arguments) else { return nil }
            (onceID, commands) = (reader.id, reader.ranges)
        } else {
            let isOnce: Bool = table.command(for: arguments.views)?.takeUnretainedValue().kind == .once
            (onceID, commands) = (isOnce ? arguments[1] : nil, [(isOnce ? 2 : 0)..<arguments.count])
        }
    }

    var isTyped: Bool { options?.isTyped == true }

    /// The keys of all commands.
    package func keys(_ table: CommandTable) -> [ByteView] {
        let inner: Arguments = Arguments()
        return commands.flatMap { range -> [ByteView] in
            inner.take(arguments.views, from: range.lowerBound, count: range.count)
            let indexes: [Int] = table.command(for: inner.views)?.takeUnretainedValue().routingKeys(in: inner) ?? []
            return indexes.map { arguments[range.lowerBound + $0] }
        }
    }
}

/// The reply to a `TransactionRequest`. It is an error, or an integer that is followed by the reply for the client.
enum TransactionReply {
    case refused(String)
    /// The reply is in the form of `ReplyWriter(versionNeutralIn:)`. The integer is the connection's database afterwards.
    case executed(reply: [UInt8], database: Int)
    /// The transaction is committed, but a shard has not executed its share in time. The integer is -1.
    case overdue
    /// Nothing was executed, because a slot has moved or is frozen. The integer is -2.
    case moved
    /// A refusal with a `RetryCause`. The integer is -2 less its raw value, and the error follows.
    case retry(RetryCause, error: String)

    func write(to writer: ReplyWriter) {
        switch self {
        case .refused(let error): writer.error(text: error)
        case .executed(let reply, let database):
            writer.integer(database)
            reply.withView { writer.replies(shaped: $0) }
        case .overdue: writer.integer(-1)
        case .moved: writer.integer(-2)
        case .retry(let cause, let error):
            writer.integer(-2 - Int(cause.rawValue))
            writer.error(text: error)
        }
    }
}

/// A `TransactionReply`, as the node that sent the request reads it.
package enum TransactionOutcome {
    /// What the client must be sent. The database is nil if it is unchanged.
    case reply(ByteView, database: Int?)
    /// Nothing was executed, and the request must be routed again.
    case moved
    /// Nothing was executed, and another attempt may succeed.
    case retry(RetryCause, error: ByteView)
    /// There is no reply for the client, so its connection must be closed.
    case unknown

    /// - Parameter isTyped: `TransactionOptions.isTyped`.
    package init(_ bytes: ByteView, isTyped: Bool = true) {
        self = .unknown
        if !bytes.isEmpty && bytes[0] == UInt8(ascii: "-") {
            let cause: RetryCause? = isTyped ? nil : UntypedTransactions.retryCause(of: bytes)
            self = cause.map { .retry($0, error: bytes) } ?? .reply(bytes, database: nil)
        } else if let end = bytes.firstIndex(of: 0x0A), end > 2, let number = parseInteger(bytes.slice(1, end - 2)) {
            let rest: ByteView = bytes.dropFirst(end + 1)
            if (0..<Int64(Execution.databases)).contains(number) {
                self = .reply(rest, database: Int(number))
            } else if number == -2 && rest.isEmpty {
                self = .moved
            } else if number < 0, let cause = UInt8(exactly: -2 - number).flatMap(RetryCause.init) {
                self = .retry(cause, error: rest)
            }
        }
    }
}
