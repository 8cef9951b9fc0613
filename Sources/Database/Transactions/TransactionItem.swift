import Base
import RESP

/// The encoding of a transaction as a log item (`CommandBatch.ItemKind.transaction`): the arguments of all its commands in order,
/// then one more argument that holds a table:
///
///     UInt8 flags | varint commands | for each: varint argument count | the KV.ONCE id, if there is one
///
/// The table comes last so that a node can append arguments as they arrive, without moving them.
package enum TransactionItem {
    /// Flag: the client watches keys. If the state has no watch for it, the transaction aborts.
    package static let watches: UInt8 = 1
    /// Flag: the table ends with a KV.ONCE id.
    package static let once: UInt8 = 2

    /// What precedes the reason for which EXEC has executed nothing.
    package static let abortPrefix: String = "EXECABORT Transaction discarded because of: "

    /// Begins the table.
    package static func beginTable(flags: UInt8, commands: Int, to buffer: ByteBuffer) {
        buffer.append(byte: flags)
        buffer.append(variable: UInt64(commands))
    }

    /// The whole table of commands with these argument counts.
    package static func table(flags: UInt8 = 0, argumentCounts: [Int]) -> [UInt8] {
        ByteBuffer.bytes { table in
            beginTable(flags: flags, commands: argumentCounts.count, to: table)
            for count in argumentCounts { table.append(variable: UInt64(count)) }
        }
    }

    /// Reads the argument count of each command in turn.
    package struct Reader {
        let flags: UInt8
        package let commands: Int
        /// The KV.ONCE id.
        package let id: ByteView?
        private var table: ByteReader

        /// Nil if the table does not match the arguments. Then no command executes.
        package init?(_ arguments: Arguments) {
            table = ByteReader(arguments[arguments.count - 1])
            guard let flags = table.integer(UInt8.self), let commands = table.variable(), commands < UInt64(arguments.count)
            else { return nil }
            self.flags = flags
            self.commands = Int(commands)
            var counts = table
            var words = UInt64(0)
            for _ in 0..<commands {
                guard let count = counts.variable(), count > 0, count < UInt64(arguments.count) else { return nil }
                words += count
            }
            let rest = counts.view.dropFirst(counts.offset)
            id = flags & TransactionItem.once == 0 ? nil : rest
            if words != UInt64(arguments.count - 1) || rest.isEmpty != (id == nil) { return nil }
        }

        /// The arguments of each command. Only for a reader that is at its start.
        package var ranges: [Range<Int>] {
            var (reader, end): (Reader, Int) = (self, 0)
            return (0..<commands).map { _ in
                let start: Int = end
                end += reader.next()
                return start..<end
            }
        }

        /// The argument count of the next command.
        package mutating func next() -> Int {
            guard let count = table.variable() else {
                unreachable("no command is read past the end of a transaction")
            }
            return Int(count)
        }
    }
}
