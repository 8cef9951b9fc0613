import Base
import RESP

/// How a transaction stands in an item of the log (`CommandBatch.ItemKind.transaction`): the words of its commands one behind the other, and
/// behind them one more, its table:
///
///     UInt8 flags | varint commands | for each: varint words | the id of KV.ONCE, if there is one
///
/// The table stands last because it is known last: a node gathers the words as they come, and moves none of them.
package enum TransactionItem {
    /// The client watches keys: where the state does not know what it watches, nothing is carried out.
    package static let watches: UInt8 = 1
    /// It is carried out once: an id stands at the end.
    package static let once: UInt8 = 2

    /// Begins the table.
    package static func beginTable(flags: UInt8, commands: Int, to buffer: ByteBuffer) {
        buffer.append(byte: flags)
        buffer.append(variable: UInt64(commands))
    }

    /// Reads the words of one command after the other.
    struct Reader {
        let flags: UInt8
        let commands: Int
        /// Of KV.ONCE.
        let id: ByteView?
        private var table: ByteReader

        /// Nil where the table does not fit the words: then no command is carried out.
        init?(_ arguments: Arguments) {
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

        /// How many words the next command has.
        mutating func next() -> Int {
            guard let count = table.variable() else {
                unreachable("no more commands are read than there are")
            }
            return Int(count)
        }
    }
}
