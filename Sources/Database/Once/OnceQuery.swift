import Base
import RESP
import Structures

/// Asks a shard for the stored reply of a KV.ONCE request that is about to be refused. It is a read, and so needs no log entry.
///
/// Its arguments are `kv.once`, the id, the request's digest with a byte of flags, and its first key if it has one.
package struct OnceQuery {
    /// What a query needs to know of a MULTI block, without its bytes.
    package struct Block {
        private var digest: Digest
        private var counts: [UInt8] = []
        package private(set) var commands: Int = 0
        private var key: [UInt8]?

        package init(_ item: CommandBatch.Item, _ machine: StateMachine) {
            digest = machine.execution.transactionDigest(database: item.database, user: item.user)
        }

        package mutating func add(_ arguments: Arguments, _ machine: StateMachine) {
            for index in 0..<arguments.count { digest.append(Digest(arguments[index], seed: machine.seed)) }
            counts += ByteBuffer.bytes { $0.append(variable: UInt64(arguments.count)) }
            commands += 1
            key = key ?? OnceQuery.firstKey(of: arguments, machine.table)
        }

        package mutating func add(_ ranges: [Range<Int>], of all: Arguments, _ machine: StateMachine) {
            let inner: Arguments = Arguments()
            for range in ranges {
                inner.take(all.views, from: range.lowerBound, count: range.count)
                add(inner, machine)
            }
        }

        package func query(id: ByteView, watches: Bool, _ machine: StateMachine) -> OnceQuery {
            let table: [UInt8] = ByteBuffer.bytes { TransactionItem.beginTable(flags: 0, commands: commands, to: $0) }
            var digest: Digest = digest
            (table + counts + id.array).withView { digest.append(Digest($0.dropFirst(1), seed: machine.seed)) }
            let flags: UInt8 = TransactionItem.once | (watches ? TransactionItem.watches : 0)
            return OnceQuery(id: id.array, digest: digest, flags: flags, key: key)
        }
    }

    /// The whole answer for an unused id, and what precedes the reply for a used one.
    package static let unused: StaticString = ":0\r\n"
    package static let used: StaticString = ":1\r\n"

    private let id: [UInt8]
    private let digest: Digest
    /// Those of its `TransactionItem`; 0 for a single command.
    private let flags: UInt8
    /// The id is in this key's shard, or else in shard 0.
    package let key: [UInt8]?

    package var words: [[UInt8]] {
        let head: [UInt8] = ByteBuffer.bytes { head in
            head.append(integer: digest.high)
            head.append(integer: digest.low)
            head.append(byte: flags)
        }
        return [Array("kv.once".utf8), id, head] + (key.map { [$0] } ?? [])
    }

    /// The key whose slot is the first of `ItemSlots`.
    private static func firstKey(of arguments: Arguments, _ table: CommandTable) -> [UInt8]? {
        var (command, arguments): (Command?, Arguments) = (table.command(for: arguments.views)?.takeUnretainedValue(), arguments)
        if command?.kind == .once {
            let inner: Arguments = Arguments()
            inner.take(arguments.views, from: 2, count: arguments.count - 2)
            (command, arguments) = (table.command(for: inner.views)?.takeUnretainedValue(), inner)
        }
        return command?.routingKeys(in: arguments).first.map { arguments[$0].array }
    }
}

extension OnceQuery {
    /// Nil unless the item has a valid id.
    package init?(_ item: CommandBatch.Item, _ arguments: Arguments, _ machine: StateMachine) {
        if item.kind == .transaction {
            guard let reader = TransactionItem.Reader(arguments), let id = reader.id else { return nil }
            var block: Block = Block(item, machine)
            block.add(reader.ranges, of: arguments, machine)
            self = block.query(id: id, watches: reader.flags & TransactionItem.watches != 0, machine)
            return
        }
        guard item.kind == .command, machine.table.command(for: arguments.views)?.takeUnretainedValue().kind == .once,
            Execution.rejectionReason(toID: arguments[1]) == nil
        else { return nil }
        let inner: Arguments = Arguments()
        inner.take(arguments.views, from: 2, count: arguments.count - 2)
        guard let command = machine.table.command(for: inner.views)?.takeUnretainedValue() else { return nil }
        self.init(
            id: arguments[1].array,
            digest: machine.execution.digest(of: command, inner, database: item.database, user: item.user),
            flags: 0, key: OnceQuery.firstKey(of: inner, machine.table))
    }
}

extension StateMachine {
    /// Answers an `OnceQuery`. It writes nothing if another shard has the id, or if an attempt with the id is under way.
    package func answerOnceQuery(_ arguments: Arguments, user: UInt64, reply: ReplyWriter) {
        guard (3...4).contains(arguments.count), arguments[2].count == 17 else { return reply.error("ERR malformed query") }
        if let shard {
            let isLocked: Bool = shard.transactions.locks.isHeld(LockSet.tag(ofID: arguments[1], user: user, seed: seed))
            if isLocked || arguments.count == 4 && !execution.owns(arguments[3]) { return }
        }
        execution.origin.beginRead(logTime: time, readTime: time, user: user, connection: 0, tracksAccess: false)
        let once: OnceID = OnceID(id: arguments[1].array, digest: Execution.commandDigest(in: arguments[2]), user: user)
        let flags: UInt8 = arguments[2][16]
        let isReusable: Bool = flags != 0 && execution.mayReuseID(once, watches: flags & TransactionItem.watches != 0)
        let isUsed: Bool = !isReusable && execution.indexes.onceReplies.find(once, execution) != nil
        reply.preformatted(ByteView(isUsed ? OnceQuery.used : OnceQuery.unused))
        if isUsed { _ = execution.repeatReply(of: once, reply) }
    }
}
