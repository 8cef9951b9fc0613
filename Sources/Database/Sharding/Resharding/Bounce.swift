import Base
import RESP

/// An item that a shard has not executed and never will, on its way back to the client's node.
///
///     UInt8 1 if its client was blocked | varint length, error | the item
package struct Bounce {
    package let item: CommandBatch.Item
    package let words: [[UInt8]]
    package var wasBlocked: Bool = false
    /// If it is not empty, the client gets this error. The item may then lack all arguments but its first.
    package var error: String = ""

    package init(_ item: CommandBatch.Item, _ words: [[UInt8]]) { (self.item, self.words) = (item, words) }

    package init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        let arguments: Arguments = Arguments()
        guard let flag = reader.integer(UInt8.self), let error = reader.word(),
            let item = CommandBatch.item(&reader, end: bytes.count, arguments: arguments), item.kind.isUnfragmented,
            error.count > 0 || item.kind != .transaction || TransactionItem.Reader(arguments) != nil
        else { return nil }
        self.init(item, (0..<arguments.count).map { arguments[$0].array })
        (wasBlocked, self.error) = (flag == 1, error.text)
    }

    static func append(_ item: StateMachine.Item, _ arguments: Arguments, wasBlocked: Bool, error: String, to buffer: ByteBuffer)
    {
        buffer.append(byte: wasBlocked ? 1 : 0)
        Array(error.utf8).withView { StoredArguments.append($0, to: buffer) }
        item.append(arguments, to: buffer)
    }
}
